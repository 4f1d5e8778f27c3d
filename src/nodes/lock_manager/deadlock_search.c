/* Detects and breaks deadlocks that span groups. A node asks the leader of every group for its holders and waiters, and
 * searches the combined wait-for graph (deadlock_graph.h).
 *
 * A group detects its own deadlocks at once, and refuses the request that would complete the cycle. A cycle that spans
 * groups is completed by a change in one of them, so that group's leader starts the search. It does so when the latest
 * change is QUIET_MS old, or BUSY_MS after the first change if changes keep coming. Nothing is sent while nothing
 * changes, and the traffic grows with the number of holders and waiters.
 *
 * The groups reply at different times, so the edges of a cycle may never have existed together. Each step of the cycle
 * is therefore queried a second time. A step that still exists has existed throughout, because a request waits only
 * once and gains no new blockers. If all steps are confirmed, the request with the highest sequence number is
 * refused. */
#include "nodes/lock_manager/deadlock_search.h"

#include "communication/resp.h"
#include "nodes/doors/gather.h"
#include "nodes/lock_manager/group_locks.h"
#include "nodes/lock_manager/deadlock_graph.h"
#include "utils/alloc.h"
#include "utils/hash.h"

#include <stdlib.h>

enum {
    QUIET_MS = 50,
    BUSY_MS = 1000,
    RETRY_MS = 1000, /* the pause after a search that some leader did not reply to */
    /* After a search, the next one waits for 1 ms per BYTES_PER_MS bytes of replies received. This limits the traffic
     * when there are many waiters. */
    BYTES_PER_MS = 1000,
    /* No further step is appended to the description of a cycle once it has this length. */
    CYCLE_TEXT_BYTES = 900
};

struct deadlock_search {
    struct gather g;
    /* The key with which owner names are hashed. Each search uses a new one, so that a collision does not persist. */
    uint64_t key;
    /* The total size of the replies so far. */
    uint64_t bytes;
    /* True if some group's waiters are missing from the graph. */
    bool partial;
    struct deadlock_graph *graph;
    struct wait_step *steps;
    uint32_t n_steps;
    /* The reply to the second query for each step. NULL during the first phase, while the graph is being collected. */
    struct buf *step_replies;
};

static void search_fini(struct gather *g)
{
    struct deadlock_search *s = (struct deadlock_search *)g;
    for (uint32_t i = 0; s->step_replies != NULL && i < s->n_steps; i++) {
        buf_fini(&s->step_replies[i]);
    }
    deadlock_graph_free(s->graph);
    free(s->step_replies);
    free(s->steps);
}

/* Ends the current search and sets the earliest time for the next one. `again` requests another search even if no new
 * waiter arrives. */
static void search_end(struct node *n, bool again)
{
    struct deadlocks *d = &locks_of_node(n)->deadlocks;
    uint64_t pause = d->search->bytes / BYTES_PER_MS;
    if (d->search->partial && pause < RETRY_MS) {
        pause = RETRY_MS;
    }
    d->next_ms = n->now_ms + pause;
    d->again = again || d->search->partial;
    d->search = NULL;
}

static void send_query(struct node *n, struct deadlock_search *s, uint32_t group, const struct lock_query *q,
                       uint32_t number)
{
    struct request *r = gather_ask(n, &s->g, group, number);
    buf_put_u8(&r->payload, SERVICE_LOCKS);
    lock_query_encode(&r->payload, q);
    request_submit(n, r);
}

static slice_t bulk_of(slice_t reply)
{
    struct reader r = reader_of(reply);
    struct resp_value v;
    return resp_next(&r, &v) && v.type == RT_BULK ? v.str : SLICE_NONE;
}

/* Describes the cycle as "a waits r held by b, b waits s behind c, c waits t held by a". Returns false if the cycle is
 * not confirmed: a step no longer exists, or two owner names had the same hash. */
static bool cycle_text(const struct deadlock_search *s, struct buf *text)
{
    slice_t last = SLICE_NONE;
    for (uint32_t i = 0; i <= s->n_steps; i++) {
        struct reader r = reader_of(buf_slice(&s->step_replies[i % s->n_steps]));
        slice_t owner = reader_bytes(&r), resource = reader_bytes(&r), other = reader_bytes(&r);
        if (!reader_done(&r) || (i > 0 && !slice_eq(owner, last))) {
            return false;
        }
        last = other;
        if (i < s->n_steps && text->len < CYCLE_TEXT_BYTES) {
            buf_printf(text, "%s%.*s waits %.*s %s %.*s", i > 0 ? ", " : "", (int)owner.len, (const char *)owner.ptr,
                       (int)resource.len, (const char *)resource.ptr,
                       s->steps[i].ahead.origin != 0 ? "behind" : "held by", (int)other.len, (const char *)other.ptr);
        }
    }
    return true;
}

static void abort_victim(struct node *n, struct deadlock_search *s)
{
    struct buf text = {0};
    if (cycle_text(s, &text)) {
        route_victim(n, s->steps[0].group, s->steps[0].req, buf_slice(&text));
    }
    buf_fini(&text);
    search_end(n, true);
}

/* Searches the graph once all groups have replied. If there is a cycle, sends a query for each step to confirm it. */
static void find_cycle(struct node *n, struct deadlock_search *s)
{
    s->n_steps = deadlock_graph_find_cycle(s->graph, &s->steps);
    if (s->n_steps == 0) {
        search_end(n, false);
        return;
    }
    s->step_replies = xcalloc(s->n_steps, sizeof *s->step_replies);
    struct buf scratch = {0};
    for (uint32_t i = 0; i < s->n_steps; i++) {
        struct lock_query q;
        deadlock_query_for_step(&s->steps[i], s->key, &q, &scratch);
        send_query(n, s, s->steps[i].group, &q, i);
    }
    buf_fini(&scratch);
}

static void on_all_replies(struct node *n, struct gather *g, struct buf *reply)
{
    (void)reply;
    struct deadlock_search *s = (struct deadlock_search *)g;
    if (s->step_replies == NULL) {
        find_cycle(n, s);
    } else {
        abort_victim(n, s);
    }
}

static void query_group(struct node *n, struct deadlock_search *s, uint32_t group, uint64_t cursor)
{
    send_query(n, s, group, &(struct lock_query){.kind = LOCK_Q_WAITS, .token = s->key, .cursor = cursor}, group);
}

static void on_reply(struct node *n, struct gather *g, uint32_t number, slice_t result)
{
    struct deadlock_search *s = (struct deadlock_search *)g;
    slice_t body = bulk_of(result);
    uint64_t next = 0;
    s->bytes += result.len;
    if (s->step_replies != NULL) {
        buf_append_slice(&s->step_replies[number], body);
    } else if (body.len == 0 || !deadlock_graph_add(s->graph, number, body, &next)) {
        s->partial = true; /* e.g. the leader runs a release without this query */
    } else if (next != 0) {
        query_group(n, s, number, next);
    }
}

static void on_error(struct node *n, struct gather *g, uint32_t number, slice_t error)
{
    (void)n, (void)number;
    struct deadlock_search *s = (struct deadlock_search *)g;
    s->bytes += error.len;
    s->partial |= s->step_replies == NULL;
}

static const struct gather_kind SEARCH = {.size = sizeof(struct deadlock_search),
                                          .take = on_reply,
                                          .refused = on_error,
                                          .end = on_all_replies,
                                          .fini = search_fini};

static void search_begin(struct node *n)
{
    struct deadlocks *d = &locks_of_node(n)->deadlocks;
    struct deadlock_search *s = d->search = gather_new(n, &SEARCH, NULL);
    d->search_no++;
    s->key = hash_u64(n->hash_key ^ d->search_no);
    s->graph = deadlock_graph_new();
    d->since_ms = 0;
    d->again = false;
    struct group_span span = node_groups_of(n, SERVICE_LOCKS);
    for (uint32_t i = 0; i < span.count; i++) {
        query_group(n, s, span.first + i, 0);
    }
    gather_go(n, &s->g);
}

/* Returns true if a request has begun to wait, since the last search, in a group that this node leads. Sets *quiet if
 * all such changes are at least QUIET_MS old, and *waits_here if those groups have any waiters at all. */
static bool waits_are_new(struct node *n, bool *quiet, bool *waits_here)
{
    bool any = false;
    *quiet = true;
    *waits_here = false;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        struct node_group *g = &n->groups[i];
        uint64_t since, waits = g->leads && g->ready ? lock_sm_waits(lock_machine(g), &since) : 0;
        *waits_here |= waits != 0;
        if (waits != 0 && (waits != group_locks(g)->waits_searched || g->term != group_locks(g)->waits_term)) {
            any = true;
            *quiet = *quiet && group_log_now(n, g) >= since + QUIET_MS;
        }
    }
    return any;
}

/* Records the current waiters of the groups that this node leads as searched, so that waits_are_new() ignores them. */
static void note_waits(struct node *n)
{
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        struct node_group *g = &n->groups[i];
        if (g->leads && g->ready) {
            uint64_t since;
            group_locks(g)->waits_searched = lock_sm_waits(lock_machine(g), &since);
            group_locks(g)->waits_term = g->term;
        }
    }
}

void deadlocks_duty(struct node *n)
{
    struct deadlocks *d = &locks_of_node(n)->deadlocks;
    if (node_groups_of(n, SERVICE_LOCKS).count == 1 || d->search != NULL || n->stopping || n->now_ms < d->next_ms) {
        return;
    }
    bool quiet, waits_here, any = waits_are_new(n, &quiet, &waits_here);
    d->since_ms = !any ? 0 : d->since_ms != 0 ? d->since_ms : n->now_ms;
    /* Without local waiters an incomplete search is not repeated, so that a group without a leader is not polled
     * forever. */
    d->again = d->again && waits_here;
    if (d->again || (any && (quiet || n->now_ms >= d->since_ms + BUSY_MS))) {
        note_waits(n);
        search_begin(n);
    }
}
