/* Samples the peers' wall clocks, and derives the interval that a majority of the clocks agrees on.
 *
 * A peer reads its clock after this node sends the request and before the reply arrives. Those two moments bound the
 * reading, so a delayed message or a paused process widens a sample but never makes it wrong. */
#include "nodes/base_node/clocks/wall_clock.h"

#include "nodes/base_node/gateways/gateway_outage.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/node_state.h"

#include <stdlib.h>

enum {
    POLL_MS = 2000,
    SAMPLE_TTL_MS = 30000,
    PRECISE_MS = 400,
    JITTER_MS = 10,  /* Correct clocks can differ by this much. */
    DRIFT_MS = 5,    /* A larger change of this node's clock is a step (WALL_SLACK_MS in io/shell.c). */
    WRONG_MS = 2000, /* A clock is wrong if it is this far outside the agreed interval. */
    /* When all clocks are set at once, each is outvoted by its samples of the others until the next poll. */
    OUTVOTED_MS = POLL_MS + PRECISE_MS,
};

/* A peer's Unix time above this value is refused, so that sums and differences of times cannot overflow. */
static const uint64_t WALL_MS_MAX = UINT64_C(1) << 60;

static uint64_t own_reading_ms(const struct node *n)
{
    return n->wall_ms + (uint64_t)n->wall.correction_ms;
}

static void send_times(struct node *n, struct node_peer *p, uint8_t code, uint64_t requested_ms)
{
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_ADMIN);
    buf_put_u8(&op, code);
    buf_put_u64(&op, requested_ms);
    buf_put_u64(&op, own_reading_ms(n));
    admin_send(n, p, 0, buf_slice(&op));
    buf_fini(&op);
}

void wall_clock_poll(struct node *n, struct node_peer *p)
{
    send_times(n, p, ADMIN_CLOCK_REQUEST, n->now_ms);
}

/* Returns true if the reply to a request sent at `requested_ms` should replace the peer's sample. A late reply gives a
 * wide sample, with which a new leader would count too little downtime. The usual cause is a pause of either process,
 * so the peer is asked again. If that reply is late too, the link is slow and a wide sample is the best available. */
static bool accept_reply(struct node *n, struct node_peer *p, uint64_t requested_ms)
{
    if (n->now_ms - requested_ms <= PRECISE_MS) {
        p->wall.late_since_ms = 0;
    } else if (p->wall.late_since_ms == 0) {
        p->wall.late_since_ms = n->now_ms;
        wall_clock_poll(n, p);
    }
    return requested_ms >= p->wall.late_since_ms;
}

bool wall_clock_receive(struct node *n, struct node_peer *p, slice_t payload)
{
    struct reader r = reader_of(payload);
    uint8_t service = reader_u8(&r), code = reader_u8(&r);
    if (service != SERVICE_ADMIN || (code != ADMIN_CLOCK_REQUEST && code != ADMIN_CLOCK_REPLY)) {
        return false;
    }
    uint64_t requested_ms = reader_u64(&r), wall_ms = reader_u64(&r);
    if (!r.ok || (code == ADMIN_CLOCK_REPLY && (requested_ms > n->now_ms || wall_ms > WALL_MS_MAX))) {
        metrics_refused(&n->metrics, REFUSED_PEER);
    } else if (code == ADMIN_CLOCK_REQUEST) {
        send_times(n, p, ADMIN_CLOCK_REPLY, requested_ms);
    } else if (accept_reply(n, p, requested_ms)) {
        bool is_first = p->wall.taken_ms == 0;
        p->wall.offsets = (struct wall_offsets){(int64_t)(wall_ms - n->now_ms), (int64_t)(wall_ms - requested_ms)};
        p->wall.taken_ms = n->now_ms;
        if (is_first && consensus_is_bft(n->opt.protocol)) {
            wall_clock_update(n); /* A primary that has just started is about to stamp its first batch. */
        }
    }
    return true;
}

static int compare_offsets(const void *a, const void *b)
{
    int64_t x = *(const int64_t *)a, y = *(const int64_t *)b;
    return (x > y) - (x < y);
}

/* Returns true if this node replaces its clock, which is `distance_ms` outside the agreed interval, by that interval.
 */
static bool follows_peers(const struct node *n, int64_t distance_ms)
{
    if (n->opt.is_gateway) { /* A gateway's clock has no vote. */
        return n->wall.clocks > 0;
    }
    if (!consensus_is_bft(n->opt.protocol)) {
        return n->wall.clocks > 2 && distance_ms > WRONG_MS;
    }
    /* Among a quorum of samples, f liars cannot move the interval beyond the other clocks. The upper limit bounds
     * what they achieve if one of those is wrong too. The backups refuse the time of a clock that is further off. */
    return n->wall.clocks >= members_quorum(n) && distance_ms > JITTER_MS &&
           distance_ms <= 2 * (int64_t)n->opt.clock_slack_ms;
}

/* Returns the part of a correction that may be made now. Log time follows a PBFT primary's timestamps, so neither a
 * change of its correction nor a step of its clock may move them forward, or locks would expire early. `own` is the
 * offset of its clock. */
static int64_t limit_correction(const struct node *n, int64_t own, int64_t correction_ms)
{
    bool stamps = consensus_is_bft(n->opt.protocol) && n->groups[0].is_primary && n->groups[0].ready;
    int64_t steady_ms = own - n->wall.offset_ms;
    if (!stamps || (correction_ms == 0 && n->wall.correction_ms == 0 && steady_ms <= DRIFT_MS)) {
        return correction_ms;
    }
    return steady_ms > correction_ms && steady_ms <= 2 * (int64_t)n->opt.clock_slack_ms ? steady_ms : correction_ms;
}

void wall_clock_set(struct node *n, uint64_t reading_ms)
{
    int64_t own = (int64_t)(reading_ms - n->now_ms);
    int64_t ahead_ms = own - n->wall.agreed.high_ms, behind_ms = n->wall.agreed.low_ms - own;
    int64_t error_ms = ahead_ms > 0 ? ahead_ms : behind_ms > 0 ? -behind_ms : 0;
    n->wall.correction_ms = limit_correction(n, own, follows_peers(n, llabs(error_ms)) ? error_ms : 0);
    n->wall.offset_ms = own - n->wall.correction_ms;
    n->wall_ms = reading_ms - (uint64_t)n->wall.correction_ms;
}

/* Stores the ends of all current samples, each in ascending order, and returns their number. */
static uint32_t sort_samples(const struct node *n, int64_t *low, int64_t *high)
{
    uint32_t count = !n->opt.is_gateway;
    low[0] = high[0] = (int64_t)(own_reading_ms(n) - n->now_ms);
    for (uint32_t i = 0; i < n->n_peers; i++) {
        const struct node_peer *p = &n->peers[i];
        if (p->wall.taken_ms != 0 && n->now_ms - p->wall.taken_ms < gateway_extend_ms(n, SAMPLE_TTL_MS)) {
            low[count] = p->wall.offsets.low_ms;
            high[count++] = p->wall.offsets.high_ms;
        }
    }
    qsort(low, count, sizeof low[0], compare_offsets);
    qsort(high, count, sizeof high[0], compare_offsets);
    return count;
}

uint64_t wall_clock_limit(const struct node *n, uint64_t wall_ms)
{
    if (n->wall.clocks < 2 || consensus_is_bft(n->opt.protocol) ||
        wall_ms <= n->now_ms + (uint64_t)n->wall.agreed.low_ms + JITTER_MS) {
        return wall_ms;
    }
    /* Half of the clocks have not passed this time. A low end would count a link's delay as an error of the clock. */
    int64_t low[NODE_PEERS_MAX + 1], high[NODE_PEERS_MAX + 1];
    uint32_t count = sort_samples(n, low, high);
    uint64_t limit_ms = count > 1 ? n->now_ms + (uint64_t)high[(count - 1) / 2] : wall_ms;
    return wall_ms > limit_ms + JITTER_MS ? limit_ms : wall_ms;
}

int64_t wall_clock_error_ms(const struct node *n)
{
    if (consensus_is_bft(n->opt.protocol) && n->groups[0].consensus != NULL) {
        struct consensus_status status;
        consensus_status(n->groups[0].consensus, &status);
        if (status.clock_off_ms != 0 || llabs(n->wall.correction_ms) <= (int64_t)n->opt.clock_slack_ms) {
            return status.clock_off_ms;
        }
    }
    return !n->opt.is_gateway && n->wall.outvoted_ms != 0 && n->now_ms >= n->wall.outvoted_ms + OUTVOTED_MS
               ? n->wall.correction_ms
               : 0;
}

void wall_clock_update(struct node *n)
{
    int64_t low[NODE_PEERS_MAX + 1], high[NODE_PEERS_MAX + 1];
    bool poll =
        n->now_ms >= n->wall.poll_ms || (!n->opt.is_gateway && n->wall.correction_ms != 0 && n->wall.outvoted_ms == 0);
    n->wall.poll_ms = poll ? n->now_ms + POLL_MS : n->wall.poll_ms;
    for (uint32_t i = 0; poll && i < n->n_peers; i++) {
        if (peer_linked(&n->peers[i])) {
            wall_clock_poll(n, &n->peers[i]);
        }
    }
    uint32_t count = sort_samples(n, low, high);
    if (count == 0) {
        return;
    }
    uint32_t majority = count / 2 + 1;
    n->wall.agreed = (struct wall_offsets){low[count - majority], high[majority - 1]};
    n->wall.clocks = count;
    wall_clock_set(n, own_reading_ms(n));
    n->wall.outvoted_ms = n->wall.correction_ms == 0 ? 0 : n->wall.outvoted_ms != 0 ? n->wall.outvoted_ms : n->now_ms;
    schedule_mark_all(n);
}

bool wall_clock_is_confirmed(const struct node *n)
{
    return n->wall.clocks > 1 || (n->wall.clocks == 1 && n->opt.n_members == 1);
}

bool wall_clock_is_precise(const struct node *n)
{
    return wall_clock_is_confirmed(n) && n->wall.agreed.high_ms - n->wall.agreed.low_ms <= PRECISE_MS;
}
