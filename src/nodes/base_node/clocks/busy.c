/* Records the pauses that long commands cause, and passes them on to consensus and the groups' clocks (busy.h). */
#include "nodes/base_node/clocks/busy.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/requests.h"
#include "nodes/node_state.h"

enum {
    INTERVAL_MS_MAX = 100,
    /* A slow machine may take this many times WORK_CEILING to reach it. A log may hold entries from before the setting
     * was lowered, so the limit has a minimum. */
    CEILING_FACTOR = 60,
    LIMIT_MS_MIN = 300 * 1000,
    /* Under PBFT a peer may stay busy after this node for this multiple of the node's own pause. */
    CREDIT_FACTOR = 3,
};

static uint64_t min_u64(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t max_u64(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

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

uint64_t busy_waited_ms(const struct node *n, uint64_t since_ms)
{
    uint64_t waited_ms = n->now_ms - min_u64(since_ms, n->now_ms);
    for (uint64_t i = first_pause_after(&n->busy, since_ms); i < n->busy.n_pauses; i++) {
        const struct busy_period *p = &n->busy.pauses[i % BUSY_PAUSES_KEPT];
        waited_ms -= p->until_ms - max_u64(p->from_ms, since_ms);
    }
    return waited_ms;
}

uint64_t busy_deadline_ms(const struct node *n, uint64_t since_ms, uint64_t timeout_ms)
{
    uint64_t at_ms = since_ms + timeout_ms;
    for (uint64_t i = first_pause_after(&n->busy, since_ms); i < n->busy.n_pauses; i++) {
        const struct busy_period *p = &n->busy.pauses[i % BUSY_PAUSES_KEPT];
        at_ms += p->from_ms < at_ms ? p->until_ms - max_u64(p->from_ms, since_ms) : 0;
    }
    return at_ms;
}

uint64_t busy_extended_ms(const struct node *n, uint64_t until_ms, uint64_t timeout_ms)
{
    timeout_ms = min_u64(timeout_ms, until_ms);
    return busy_deadline_ms(n, until_ms - timeout_ms, timeout_ms);
}

uint64_t busy_clock_ms(const struct node *n)
{
    return n->now_ms - (n->busy.paused_ms - n->busy.owed_ms);
}

uint64_t busy_request_extension_ms(const struct node *n, const struct request *r)
{
    if (r->paused_ms == UINT64_MAX) {
        return 0;
    }
    uint64_t ms = n->busy.paused_ms - r->paused_ms, slowed_ms = n->groups[r->group].clock_duty.slowed_at_ms;
    if (!r->waits || r->wait_ms == WAIT_FOREVER) {
        return ms;
    }
    /* The wait ends by the group's log time. A Raft leader may have measured the pauses as longer than this node, and
     * under PBFT log time also runs slowly after them. */
    uint64_t until_ms = slowed_ms > r->began_ms ? slowed_ms + r->wait_ms + n->opt.request_timeout_ms : 0;
    return max_u64(2 * ms, until_ms - min_u64(until_ms, n->now_ms));
}

/* Records the part of a pause that follows all recorded ones, and returns its length. */
static uint64_t add_pause(struct node *n, uint64_t from_ms, uint64_t until_ms)
{
    struct busy *b = &n->busy;
    struct busy_period *last = &b->pauses[(b->n_pauses + BUSY_PAUSES_KEPT - 1) % BUSY_PAUSES_KEPT];
    from_ms = max_u64(from_ms, last->until_ms);
    if (until_ms <= from_ms) {
        return 0;
    }
    if (b->n_pauses > 0 && from_ms == last->until_ms) {
        last->until_ms = until_ms;
    } else {
        b->pauses[b->n_pauses++ % BUSY_PAUSES_KEPT] = (struct busy_period){from_ms, until_ms};
    }
    b->paused_ms += until_ms - from_ms;
    b->owed_ms += until_ms - from_ms;
    b->active = true;
    return until_ms - from_ms;
}

static void pause_consensus(struct node *n, uint64_t ms, uint64_t now_ms)
{
    for (uint32_t i = 0; i < n->opt.groups && ms > 0; i++) {
        if (n->groups[i].hosted && n->groups[i].consensus != NULL) {
            consensus_on_pause(n->groups[i].consensus, ms, now_ms);
            schedule_mark(n, i);
        }
    }
}

/* --- Busy peers */

/* Returns until when the peers' claims to be busy are believed, or 0 if none is believed at `at_ms`. Under PBFT a claim
 * needs evidence: either this node has just been busy itself, or so many peers make the claim that one is correct. */
static uint64_t peers_busy_until_ms(const struct node *n, uint64_t at_ms)
{
    uint64_t earliest_ms = UINT64_MAX, latest_ms = 0;
    uint32_t n_busy = 0;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        const struct node_peer *p = &n->peers[i];
        if (peer_linked(p) && p->busy_until_ms > at_ms) {
            n_busy++;
            earliest_ms = min_u64(earliest_ms, p->busy_until_ms);
            latest_ms = max_u64(latest_ms, p->busy_until_ms);
        }
    }
    if (consensus_is_bft(n->opt.protocol)) {
        uint64_t agreed_ms = n_busy > (n->opt.n_members - 1) / 3 ? earliest_ms : 0;
        latest_ms = max_u64(agreed_ms, min_u64(latest_ms, n->busy.credit_until_ms));
    }
    return latest_ms > at_ms ? latest_ms : 0;
}

/* Raft judges each peer by itself (consensus_on_peer_busy), whereas PBFT has one timer for all of them. */
static void add_peer_pause(struct node *n, uint64_t from_ms, uint64_t until_ms)
{
    uint64_t added_ms = add_pause(n, from_ms, until_ms);
    if (consensus_is_bft(n->opt.protocol)) {
        pause_consensus(n, added_ms, n->now_ms);
    }
}

void busy_on_frame(struct node *n, struct node_peer *p, const struct busy_frame *f)
{
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        struct node_group *g = &n->groups[i];
        uint64_t index = i == f->group && f->index > g->applied ? f->index : 0;
        if (g->hosted) {
            consensus_on_peer_busy(g->consensus, p->member.id, index, f->term, n->now_ms);
        }
        if (g->hosted && index != 0) {
            group_touch(n, g);
        }
    }
    if (f->elapsed_ms >= BUSY_PAUSE_MS) {
        p->busy_until_ms = n->now_ms + n->opt.election_ms_min;
        if (peers_busy_until_ms(n, n->now_ms) != 0) {
            n->busy.active = true;
            add_peer_pause(n, n->now_ms - min_u64(BUSY_PAUSE_MS, n->now_ms), n->now_ms);
        }
    }
}

void busy_advance(struct node *n, uint64_t previous_ms)
{
    struct busy *b = &n->busy;
    uint64_t until_ms = peers_busy_until_ms(n, previous_ms);
    add_peer_pause(n, previous_ms, min_u64(until_ms, n->now_ms));
    /* Log time cannot go back, so it makes up later for the part of a pause that it has already counted. */
    uint64_t stopped_ms = min_u64(b->owed_ms, n->now_ms - previous_ms);
    for (uint32_t i = 0; i < n->opt.groups && stopped_ms > 0; i++) {
        group_clock_stop(n, &n->groups[i], stopped_ms);
    }
    b->owed_ms -= stopped_ms;
    b->active = b->owed_ms > 0 || until_ms > n->now_ms;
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
    uint64_t limit_ms = (uint64_t)n->opt.work_ceiling_ms * CEILING_FACTOR;
    return limit_ms > LIMIT_MS_MIN ? limit_ms : LIMIT_MS_MIN;
}

bool node_busy_link(const struct node *n, uint64_t link, struct frame_mac *mac)
{
    for (uint32_t i = 0; i < n->n_peers && n->opt.version_max >= FEATURE_LONG_COMMANDS; i++) {
        const struct node_peer *p = &n->peers[i];
        if (p->link == link && peer_linked(p) && p->version_max >= FEATURE_LONG_COMMANDS) {
            *mac = busy_frame_mac(p->macs);
            return true;
        }
    }
    return false;
}

struct busy_frame node_busy_frame(const struct node *n, uint64_t elapsed_ms)
{
    const struct busy_progress *p = &n->busy.progress;
    uint64_t changes = atomic_load(&p->changes);
    struct busy_frame f = {elapsed_ms, atomic_load(&p->group), atomic_load(&p->index), atomic_load(&p->term)};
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
    }
    pause_consensus(n, ms, now_ms);
    b->credit_until_ms = max_u64(b->credit_until_ms, period.until_ms + CREDIT_FACTOR * length_ms);
    if (length_ms >= BUSY_PAUSE_MS) {
        add_pause(n, period.from_ms, period.until_ms);
    }
}
