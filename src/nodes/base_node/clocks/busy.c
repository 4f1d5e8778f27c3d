/* Records the pauses that long commands cause, and passes them on to consensus and the grace periods (busy.h). */
#include "nodes/base_node/clocks/busy.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/replica/successor.h"
#include "nodes/base_node/requests.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"
#include "utils/compare.h"

enum {
    INTERVAL_MS_MAX = 100,
    /* A slow machine may take this many times WORK_CEILING to reach it. A log may hold entries from before the setting
     * was lowered, so the limit has a minimum. */
    CEILING_FACTOR = 60,
    LIMIT_MS_MIN = 300 * 1000,
    /* Under PBFT a peer may stay busy after this node for this multiple of the node's own pause. */
    CREDIT_FACTOR = 3,
    /* Pauses extend one timeout by at most this multiple of the longest of them, plus EXTENSION_EXTRA_MS. */
    EXTENSION_FACTOR = 4,
    EXTENSION_EXTRA_MS = 10000,
    /* The part of a pause beyond this length counts as downtime. Otherwise a resent request could wait in a socket
     * until the reply to its first copy has been forgotten. */
    OUTAGE_MS = LIMIT_IDEM_MS / 2,
    LOG_EVERY_MS = 10000,
    /* A node is starved if, in STARVED_COUNT measurements in a row, it works for at least 1 / WORKING_SHARE of the time
     * and lacks processor time. It then counts as starved for STARVED_MS. */
    STARVED_COUNT = 3,
    WORKING_SHARE = 3,
    STARVED_MS = 30000,
};

/* --- The record of pauses */

/* Returns the number of the oldest remembered pause that ends after `at_ms`, or n_pauses if there is none. */
static uint64_t first_pause_after(const struct busy *b, uint64_t at_ms)
{
    uint64_t i = b->n_pauses;
    while (i > 0 && b->n_pauses - i < BUSY_PAUSES_KEPT && b->pauses[(i - 1) % BUSY_PAUSES_KEPT].until_ms > at_ms) {
        i--;
    }
    return i;
}

/* The pauses during one wait, and the most by which they may extend it. */
struct extension {
    uint64_t paused_ms, limit_ms;
};

/* Adds up the pauses during a wait that would last from `since_ms` to `until_ms` without them. */
static struct extension extension_of(const struct busy *b, uint64_t since_ms, uint64_t until_ms)
{
    struct extension e = {0, EXTENSION_EXTRA_MS};
    for (uint64_t i = first_pause_after(b, since_ms); i < b->n_pauses; i++) {
        const struct busy_stretch *p = &b->pauses[i % BUSY_PAUSES_KEPT];
        if (p->from_ms < until_ms + e.paused_ms) {
            e.paused_ms += p->until_ms - max_u64(p->from_ms, since_ms);
            e.limit_ms = max_u64(e.limit_ms, EXTENSION_FACTOR * p->longest_ms + EXTENSION_EXTRA_MS);
        }
    }
    return e;
}

uint64_t busy_waited_ms(const struct node *n, uint64_t since_ms)
{
    struct extension e = extension_of(&n->busy, since_ms, n->now_ms);
    return n->now_ms - min_u64(since_ms + min_u64(e.paused_ms, e.limit_ms), n->now_ms);
}

uint64_t busy_deadline_ms(const struct node *n, uint64_t since_ms, uint64_t timeout_ms)
{
    struct extension e = extension_of(&n->busy, since_ms, since_ms + timeout_ms);
    return since_ms + timeout_ms + min_u64(e.paused_ms, e.limit_ms);
}

uint64_t busy_extended_ms(const struct node *n, uint64_t until_ms, uint64_t timeout_ms)
{
    timeout_ms = min_u64(timeout_ms, until_ms);
    return busy_deadline_ms(n, until_ms - timeout_ms, timeout_ms);
}

uint64_t busy_clock_ms(const struct node *n)
{
    return n->now_ms - n->busy.own_paused_ms;
}

uint64_t busy_request_extension_ms(const struct node *n, const struct request *r)
{
    if (r->paused_ms == UINT64_MAX) {
        return 0;
    }
    bool has_wait = r->waits && r->wait_ms != WAIT_FOREVER;
    struct extension e = extension_of(&n->busy, r->began_ms + (has_wait ? r->wait_ms : 0), n->now_ms);
    return min_u64(n->busy.paused_ms - r->paused_ms, e.limit_ms - min_u64(e.paused_ms, e.limit_ms));
}

/* Records the part of a pause of `length_ms` that follows all recorded ones, and returns the length of that part. */
static uint64_t add_pause(struct node *n, uint64_t from_ms, uint64_t until_ms, uint64_t length_ms)
{
    struct busy *b = &n->busy;
    struct busy_stretch *last = &b->pauses[(b->n_pauses + BUSY_PAUSES_KEPT - 1) % BUSY_PAUSES_KEPT];
    from_ms = max_u64(from_ms, last->until_ms);
    if (until_ms <= from_ms) {
        return 0;
    }
    if (b->n_pauses > 0 && from_ms == last->until_ms) {
        last->until_ms = until_ms;
        last->longest_ms = max_u64(last->longest_ms, length_ms);
    } else {
        b->pauses[b->n_pauses++ % BUSY_PAUSES_KEPT] = (struct busy_stretch){from_ms, until_ms, length_ms};
    }
    b->paused_ms += until_ms - from_ms;
    return until_ms - from_ms;
}

static void pause_consensus(struct node *n, uint64_t ms, uint64_t length_ms, uint64_t now_ms)
{
    for (uint32_t i = 0; i < n->opt.groups && ms > 0; i++) {
        if (n->groups[i].hosted && n->groups[i].consensus != NULL) {
            consensus_on_pause(n->groups[i].consensus, ms, length_ms, now_ms);
            schedule_mark(n, i);
        }
    }
}

/* Raft judges each peer by itself (consensus_on_peer_busy), whereas PBFT has one timer for all of them. */
static void add_peer_pause(struct node *n, uint64_t from_ms, uint64_t until_ms)
{
    uint64_t added_ms = add_pause(n, from_ms, until_ms, n->busy.peers_length_ms);
    if (consensus_is_bft(n->opt.protocol)) {
        pause_consensus(n, added_ms, n->busy.peers_length_ms, n->now_ms);
    }
}

void busy_wait_for_peers(struct node *n, uint64_t until_ms, uint64_t length_ms)
{
    struct busy *b = &n->busy;
    b->active = true;
    b->peers_until_ms = max_u64(b->peers_until_ms, until_ms);
    b->peers_length_ms = max_u64(b->peers_length_ms, length_ms);
    add_peer_pause(n, n->now_ms - min_u64(BUSY_PAUSE_MS, n->now_ms), n->now_ms);
}

void busy_advance(struct node *n, uint64_t previous_ms)
{
    struct busy *b = &n->busy;
    if (n->now_ms > previous_ms) {
        add_peer_pause(n, previous_ms, min_u64(b->peers_until_ms, n->now_ms));
        b->peers_length_ms = 0;
    }
    /* Log time cannot go back, so it makes up later for the downtime that it has already counted. */
    uint64_t stopped_ms = min_u64(b->owed_ms, n->now_ms - previous_ms);
    for (uint32_t i = 0; i < n->opt.groups && stopped_ms > 0; i++) {
        group_clock_stop(n, &n->groups[i], stopped_ms);
    }
    b->owed_ms -= stopped_ms;
    grace_advance(n);
    b->active = b->owed_ms > 0 || b->peers_until_ms > n->now_ms || b->grace.n_periods > 0;
}

static void count_own_pause(struct node *n)
{
    struct busy *b = &n->busy;
    uint64_t length_ms = b->own_pause.until_ms - b->own_pause.from_ms;
    b->is_uncounted = false;
    b->unlogged_count++;
    b->unlogged_longest_ms = max_u64(b->unlogged_longest_ms, length_ms);
    metrics_observe_us(&n->metrics, METRIC_PAUSE_SECONDS, length_ms * 1000);
}

/* Records a pause of this node, or the continuation of its latest one. */
static void add_own_pause(struct node *n, struct busy_period period)
{
    struct busy *b = &n->busy;
    uint64_t from_ms = max_u64(period.from_ms, b->own_pause.until_ms), length_ms = period.until_ms - period.from_ms;
    if (b->is_uncounted && period.from_ms + BUSY_PAUSE_MS / 2 > b->own_pause.until_ms) {
        count_own_pause(n);
    }
    b->own_paused_ms += period.until_ms - min_u64(max_u64(from_ms, n->now_ms), period.until_ms);
    b->owed_ms += period.until_ms - min_u64(max_u64(from_ms, period.from_ms + OUTAGE_MS), period.until_ms);
    b->own_pause = period;
    b->is_uncounted = true;
    add_pause(n, period.from_ms, period.until_ms, length_ms);
    grace_cover(n, period.from_ms, period.until_ms);
}

/* --- Reporting */

bool busy_is_starved(const struct node *n)
{
    return n->now_ms < n->busy.starved_until_ms;
}

void busy_duty(struct node *n)
{
    struct busy *b = &n->busy;
    if (b->is_uncounted && n->now_ms > b->own_pause.until_ms + INTERVAL_MS_MAX) {
        count_own_pause(n);
    }
    if (b->unlogged_count > 0 && n->now_ms >= b->log_at_ms) {
        node_log(n, LOG_INFO, ABOUT(PAUSE),
                 "work blocked this node for up to %llu ms (pauses since the last report: %llu); SLOWLOG GET lists "
                 "long commands",
                 (unsigned long long)b->unlogged_longest_ms, (unsigned long long)b->unlogged_count);
        b->unlogged_count = b->unlogged_longest_ms = 0;
        b->log_at_ms = n->now_ms + LOG_EVERY_MS;
    }
    if (b->starved_count >= STARVED_COUNT) {
        if (!busy_is_starved(n)) {
            node_log(n, LOG_WARN, ABOUT(PAUSE),
                     "this node gets less than a sixth of the processor time that it needs, and hands its leaderships "
                     "to other nodes. Check its CPU limit, and the load and memory of its machine");
        }
        b->starved_until_ms = n->now_ms + STARVED_MS;
    }
    for (uint32_t i = 0; i < n->opt.groups && busy_is_starved(n); i++) {
        if (n->groups[i].hosted && n->groups[i].is_primary) {
            successor_hand_over(n, &n->groups[i], HANDOVER_STARVED, 0);
        }
    }
    metrics_set(&n->metrics, METRIC_CPU_STARVED, busy_is_starved(n));
}

/* --- The driver's interface */

/* The last heartbeat may be a whole heartbeat interval old when the node becomes busy, and the driver needs up to two
 * of its own intervals to notice. That leaves half of the remaining election timeout for the frame to arrive. */
uint64_t node_busy_interval_ms(const struct node *n)
{
    return min_u64((n->opt.election_ms_min - n->opt.heartbeat_ms + 3) / 4, INTERVAL_MS_MAX);
}

uint64_t node_busy_limit_ms(const struct node *n)
{
    uint64_t limit_ms = (uint64_t)ceiling_work_ms(n) * CEILING_FACTOR;
    return limit_ms > LIMIT_MS_MIN ? limit_ms : LIMIT_MS_MIN;
}

bool node_busy_link(struct node *n, uint64_t link, struct frame_mac *mac)
{
    const struct link *l = !n->opt.is_gateway ? link_find(n, link) : NULL;
    const struct node_peer *p = l != NULL ? requester_by_id(n, l->peer) : NULL;
    bool takes_frames = p != NULL && p->link == link && peer_linked(p);
    if (takes_frames) {
        *mac = busy_frame_mac(p->macs);
    }
    return takes_frames;
}

struct busy_frame node_busy_frame(const struct node *n, uint64_t elapsed_ms)
{
    const struct busy_progress *p = &n->busy.progress;
    uint64_t changes = atomic_load(&p->changes);
    struct busy_frame f = {elapsed_ms, atomic_load(&p->group), atomic_load(&p->index), atomic_load(&p->term), false};
    return changes % 2 == 0 && changes == atomic_load(&p->changes) ? f : (struct busy_frame){.elapsed_ms = elapsed_ms};
}

void node_was_busy(struct node *n, struct busy_period period)
{
    struct busy *b = &n->busy;
    uint64_t from_ms = max_u64(period.from_ms, b->own_until_ms);
    if (period.until_ms <= from_ms) {
        return;
    }
    uint64_t ms = period.until_ms - from_ms, length_ms = period.until_ms - period.from_ms;
    uint64_t now_ms = max_u64(n->now_ms, period.until_ms);
    b->own_until_ms = period.until_ms;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        struct node_peer *p = &n->peers[i];
        p->heard_ms = peer_linked(p) ? min_u64(p->heard_ms + ms, now_ms) : p->heard_ms;
        p->conditions_until_ms += p->conditions_until_ms > from_ms ? ms : 0; /* Its next notice is still unread. */
    }
    gateways_each (w, n) {
        w->peer.heard_ms = peer_linked(&w->peer) ? min_u64(w->peer.heard_ms + ms, now_ms) : w->peer.heard_ms;
    }
    pause_consensus(n, ms, length_ms, now_ms);
    if (period.until_ms + CREDIT_FACTOR * length_ms > b->credit_until_ms) {
        b->credit_until_ms = period.until_ms + CREDIT_FACTOR * length_ms;
        b->credit_length_ms = length_ms;
    }
    if (length_ms >= BUSY_PAUSE_MS) {
        add_own_pause(n, period);
    }
}

void node_usage_measured(struct node *n, struct busy_usage usage)
{
    bool lacked_cpu =
        usage.working_ms * WORKING_SHARE >= usage.elapsed_ms && usage.cpu_ms * BUSY_STARVED_SHARE < usage.working_ms;
    /* A long measurement counts twice. It is not enough by itself, because the process may have been stopped once. */
    uint64_t weight = usage.elapsed_ms >= BUSY_USAGE_MS * 3 / 2 ? 2 : 1;
    n->busy.starved_count = lacked_cpu ? n->busy.starved_count + weight : 0;
}
