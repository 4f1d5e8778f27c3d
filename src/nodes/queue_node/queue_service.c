/* Connects the queue to the node by implementing the hooks of struct service (service.h). They manage the state that
 * belongs to a replica, and dispatch requests. */
#include "nodes/queue_node/group_queue.h"

#include "nodes/base_node/reads.h"
#include "nodes/queue_node/directory_streams.h"
#include "nodes/queue_node/doors/queue_door.h"
#include "nodes/queue_node/queue_sim_probes.h"
#include "nodes/queue_node/machine/queue_authorize.h"
#include "nodes/queue_node/queue_reply_format.h"
#include "nodes/queue_node/queue_service.h"
#include "nodes/services.h"
#include "nodes/state_machine/counts.h"
#include "nodes/queue_node/queue_compaction.h"
#include "nodes/service_calls.h"
#include "nodes/queue_node/doors/limit_survey.h"
#include "nodes/queue_node/outcome_share.h"
#include "nodes/queue_node/queue_memory.h"
#include "nodes/queue_node/queue_usage.h"
#include "nodes/queue_node/machine/queue_sizes.h"

enum { TIDY_MS = 1000, CHECK_TURNS = 16 };

/* Zeroes the gauges, which describe a replica's current contents, and keeps the cumulative counters. */
static void clear_gauges(struct queue_sm_stats *s)
{
    s->topics = s->partitions = s->messages = s->backlog = s->bytes = s->in_flight = s->dead = s->memory =
        s->key_streams = 0;
}

void queue_counts(const struct node *n, const struct node_group *g, struct queue_sm_stats *out)
{
    *out = (struct queue_sm_stats){0};
    if (queue_machine(g) != NULL) {
        queue_sm_stats(queue_machine(g)->sm, out);
    }
    if (!group_takes_part(n, g)) {
        clear_gauges(out);
    }
    counts_merge_max(out, &group_queue(g)->past, sizeof *out);
}

static void topics_count(struct node *n, struct node_group *g, bool ours)
{
    struct topics_stats now = {0};
    if (queue_machine(g) != NULL && queue_machine(g)->topics != NULL) {
        topics_stats(queue_machine(g)->topics, &now);
        now.topics = now.groups = now.members = 0;
        counts_add_delta(&queue_here(n)->topics_counted, &group_queue(g)->topics_seen, &now, sizeof now, ours);
    }
}

void queue_count(struct node *n, struct node_group *g, bool ours)
{
    struct queue_sm_stats now;
    queue_counts(n, g, &now);
    clear_gauges(&now);
    counts_add_delta(&queue_here(n)->counted, &group_queue(g)->seen, &now, sizeof now, ours);
    topics_count(n, g, ours);
}

/* Called when this node gains or loses the leadership. `ours` is true if it was the leader until this call. The
 * per-topic publish counters need to know whether it leads from here on, which is !ours. */
static void collect_stats(struct node *n, struct node_group *g, bool ours)
{
    queue_count(n, g, ours);
    if (queue_machine(g) != NULL) {
        queue_sm_count_published(queue_machine(g)->sm, !ours);
    }
}

const struct queue_sm *node_queue(const struct node *n, uint32_t group)
{
    return n->groups[group].hosted ? queue_machine(&n->groups[group])->sm : NULL;
}

const struct topics *node_topics(const struct node *n)
{
    const struct node_group *g = &n->groups[topics_group(n)];
    return g->hosted ? queue_machine(g)->topics : NULL;
}

/* --- node */

static void close_queue(struct node *n)
{
    queue_out_fini(&queue_here(n)->out);
    topics_out_fini(&queue_here(n)->topics_out);
}

static void run_timers(struct node *n)
{
    local_members_timers(n);
    consume_timers(n);
    offers_timers(n);
}

void queue_on_peer(struct node *n, const struct peer_msg *m)
{
    doors_group_changed(n, m->u.queue_changed.topic, m->u.queue_changed.group, m->u.queue_changed.generation);
}

void queue_peer_restarted(struct node *n, node_id_t peer)
{
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        if (queue_machine(&n->groups[i]) != NULL) {
            queue_claims_drop(&n->groups[i], peer);
            replies_drop(n, &n->groups[i], peer, true);
        }
    }
}

void queue_check_invariants(const struct node *n, const struct node_group *g)
{
    const struct queue_machine *m = queue_machine(g);
    /* Checking everything after every event would dominate the time of a simulator run. */
    if ((n->turn_no + g->id) % CHECK_TURNS == 0) {
        queue_sm_check(m->sm);
        queue_log_check(m->log);
        if (m->topics != NULL) {
            topics_check(m->topics);
        }
    }
}

/* --- replica */

static void open_replica(struct node *n, struct node_group *g)
{
    struct group_queue *q = group_queue(g);
    (void)n;
    list_init(&q->parked);
    list_init(&q->message_replies);
    list_init(&q->idle_readers);
    list_init(&q->captured);
    list_init(&q->chunk_reads);
    list_init(&q->queues_to_check);
    list_init(&q->queues_expecting);
    map_init(&q->parked_by_req);
    map_init(&q->parked_by_requester);
    map_init(&q->parked_at);
}

static void close_replica(struct node *n, struct node_group *g)
{
    struct group_queue *q = group_queue(g);
    struct queue_sm_stats past;
    queue_counts(n, g, &past);
    clear_gauges(&past);
    claims_free(q);
    replies_free(q);
    chunks_free(q);
    map_fini(&q->parked_by_req);
    map_fini(&q->parked_by_requester);
    map_fini(&q->parked_at);
    *q = (struct group_queue){.logs_made = q->logs_made, .past = past, .seen = past};
}

void queue_before_install(struct node *n, struct node_group *g)
{
    queue_claims_drop(g, 0);
    replies_drop(n, g, 0, false);
    group_queue(g)->rewrites = (struct leader_entry){0};
}

static void leader_changed(struct node *n, struct node_group *g)
{
    group_queue(g)->due = group_queue(g)->topics_due = group_queue(g)->adoption = group_queue(g)->memory =
        group_queue(g)->eviction = (struct leader_entry){0};
    queue_claims_drop(g, 0);
    memset(group_queue(g)->creating, 0, sizeof group_queue(g)->creating);
    replies_drop(n, g, 0, true);
    group_queue(g)->rewrites = (struct leader_entry){0};
}

static void cron(struct node *n, struct node_group *g)
{
    queue_carry_duty(n, g);
    directory_streams_continue(n, g);
    queue_sm_measure(queue_machine(g)->sm); /* This keeps the work for one poll of the metrics small. */
    queue_sm_rank_topics(queue_machine(g)->sm);
    queue_memory_duty(n, g);
    outcome_share_duty(n, g);
    limit_survey_duty(n, g);
    queue_claims_serve(n, g);
    if (n->now_ms >= group_queue(g)->tidy_ms) {
        group_queue(g)->tidy_ms = n->now_ms + TIDY_MS;
        compaction_tick(n, g);
        if (!list_empty(&group_queue(g)->message_replies)) {
            replies_go_on(n, g);
        }
    }
}

static void discard_results(struct node *n)
{
    queue_out_clear(&queue_here(n)->out);
    topics_out_clear(&queue_here(n)->topics_out);
}

/* Returns how much of a period without log entries a new leader may count as elapsed time, although the group may have
 * been down. That is a fraction of the time until the next deadline, so that outages alone never make a deadline
 * pass. */
static uint64_t idle_limit_ms(const struct node_group *g)
{
    enum { FRACTION = 8 };
    const struct queue_machine *m = queue_machine(g);
    uint64_t due = queue_sm_next_due_ms(m->sm);
    uint64_t members = m->topics != NULL ? topics_members_due_ms(m->topics) : UINT64_MAX;
    due = members < due ? members : due;
    if (due == UINT64_MAX) {
        /* Time must be kept even without a deadline, because XAUTOCLAIM compares how long deliveries have been
         * pending. */
        return queue_sm_has_pending(m->sm) ? CLOCK_IDLE_MS_MAX : UINT64_MAX;
    }
    return due > g->applied_time ? (due - g->applied_time) / FRACTION : 0;
}

uint64_t queue_tick_due_ms(const struct node *n, const struct node_group *g)
{
    const struct queue_sm *sm = queue_machine(g)->sm;
    return grace_due_ms(n, g, queue_sm_class_due_ms(sm, DEADLINE_FIXED), queue_sm_class_due_ms(sm, DEADLINE_RENEWABLE));
}

uint64_t topics_tick_due_ms(const struct node *n, const struct node_group *g)
{
    const struct topics *t = queue_machine(g)->topics;
    return t != NULL ? grace_due_ms(n, g, UINT64_MAX, topics_next_due_ms(t)) : UINT64_MAX;
}

static uint64_t leader_wake_ms(const struct node *n, const struct node_group *g)
{
    const struct group_queue *q = group_queue(g);
    uint64_t at = leader_entry_wake_ms(n, g, &q->due, queue_tick_due_ms(n, g));
    uint64_t topics = leader_entry_wake_ms(n, g, &q->topics_due, topics_tick_due_ms(n, g));
    return topics < at ? topics : at;
}

static uint64_t replica_wake_ms(const struct node_group *g)
{
    return replies_deadline(group_queue(g));
}

uint64_t queue_unwritten_bytes(const struct node_group *g)
{
    return queue_log_young_bytes(queue_machine(g)->log);
}

void queue_reclaimable_bytes(const struct node_group *g, uint64_t *now, uint64_t *after_snapshot, uint64_t *all)
{
    struct queue_log_reclaimable w;
    queue_log_reclaimable(queue_machine(g)->log, &w);
    *now = w.gone;
    *after_snapshot = w.pinned;
    *all = w.all;
}

/* --- requests */

static enum space_need space_needed(slice_t payload)
{
    uint8_t kind = payload.len > 1 ? payload.ptr[1] : 0;
    /* A nearly full disk accepts only requests that count as freeing space. Requests for messages (SERVICE_CLAIM) do,
     * so that consumers can drain the queue. */
    bool frees = true, deletes_topic = false;
    switch (payload.ptr[0]) {
    case SERVICE_CLAIM_CANCEL:
        return SPACE_NONE;
    case SERVICE_CLAIM:
        return (kind & CLAIM_WATCHES) != 0 ? SPACE_NONE : SPACE_FREES;
    /* OPEN frees nothing, but is accepted on a nearly full disk because the topic directory has already committed the
     * change that it carries. Without it, a renamed stream would be unreachable. QUEUE_OP_GROUP is accepted as a whole:
     * it is small, and is needed to forget a consumer group and to subscribe a new consumer. */
    case SERVICE_QUEUE:
        deletes_topic = kind == QUEUE_OP_DROP;
        frees = kind == QUEUE_OP_SETTLE || kind == QUEUE_OP_RELEASE || kind == QUEUE_OP_OPEN ||
                kind == QUEUE_OP_GROUP || kind == QUEUE_OP_SEEK || kind == QUEUE_OP_PURGE || kind == QUEUE_OP_CONTROL ||
                kind == QUEUE_OP_MANAGE_STREAM || kind == QUEUE_OP_EVICT;
        break;
    case SERVICE_TOPICS:
        deletes_topic = kind == TOPIC_OP_DELETE || kind == TOPIC_OP_CONFIRM;
        frees = kind == TOPIC_OP_JOIN || kind == TOPIC_OP_RENEW || kind == TOPIC_OP_LEAVE || kind == TOPIC_OP_FORGET;
        break;
    default:
        break;
    }
    return deletes_topic ? SPACE_BULK_DELETION : frees ? SPACE_FREES : SPACE_CONSUMES;
}

static bool is_publish(slice_t payload)
{
    bool queue = payload.len > 1 && payload.ptr[0] == SERVICE_QUEUE;
    return queue &&
           (payload.ptr[1] == QUEUE_OP_PUBLISH || queue_txn_publishes(slice_of(payload.ptr + 1, payload.len - 1)));
}

static bool intercept_write(struct node *n, struct node_group *g, const struct leader_request *a,
                            enum forward_status *st)
{
    if (a->payload.ptr[0] == SERVICE_CLAIM) {
        *st = queue_claim_take(n, g, a->from, a->seq, a->payload);
        return true;
    }
    if (a->payload.ptr[0] == SERVICE_CLAIM_CANCEL) {
        queue_claim_cancel(n, g, a->from, a->payload.len == 9 ? le64_get(a->payload.ptr + 1) : 0);
        *st = FORWARD_OK;
        return true;
    }
    if (a->payload.ptr[0] == SERVICE_TOPICS) {
        *st = FORWARD_NOT_READY;
        return creation_must_wait(n, g, slice_of(a->payload.ptr + 1, a->payload.len - 1));
    }
    *st = FORWARD_BUSY;
    return is_publish(a->payload) && node_memory_above(n, 4);
}

static void write_proposed(struct node *n, struct node_group *g, const struct leader_request *a)
{
    if (a->payload.ptr[0] == SERVICE_QUEUE) {
        slice_t op = slice_of(a->payload.ptr + 1, a->payload.len - 1);
        queue_claims_behind(n, g, op);
        for (struct reader steps = queue_txn_steps(op); steps.ok && reader_left(&steps) > 0;) {
            queue_claims_behind(n, g, reader_bytes(&steps));
        }
    } else if (a->payload.ptr[0] == SERVICE_TOPICS) {
        creation_proposed(n, g, slice_of(a->payload.ptr + 1, a->payload.len - 1));
    }
}

static enum query_result query(struct node *n, struct node_group *g, const struct pending_read *rd, struct buf *reply,
                               enum reply_kind *kind)
{
    struct queue_query q;
    (void)kind;
    if (!queue_query_decode(slice_of(rd->query.ptr + 1, rd->query.len - 1), &q)) {
        return QUERY_UNKNOWN;
    }
    if (!queue_query_execute(n, g, &q, reply)) {
        reply_to_query(n, g, rd->req, rd->from, &q);
        return QUERY_LATER;
    }
    return QUERY_DONE;
}

struct reply_format queue_reply_format(bool query, slice_t asked)
{
    uint8_t id = asked.ptr[0];
    slice_t op = id == SERVICE_CLAIM ? claim_operation(asked) : slice_of(asked.ptr + 1, asked.len - 1);
    return queue_reply_format_of(id == SERVICE_TOPICS ? QUEUE_REQUEST_TOPICS
                                 : query              ? QUEUE_REQUEST_QUERY
                                                      : QUEUE_REQUEST_OPERATION,
                                 op);
}

static bool authorize(const struct node_group *g, const struct applied_op *e)
{
    return e->id == SERVICE_QUEUE
               ? directory_streams_own_entry(g, e) || compaction_owns_entry(g, e) ||
                     queue_authorize(queue_machine(g)->sm, e->op, e->origin)
               : e->id == SERVICE_TOPICS && topics_authorize(e->op, e->origin, e->requester, g->cluster_version);
}

const struct service QUEUE_SERVICE = {
    .name = "queue",
    .node_type = "queue_node",
    .id = SERVICE_QUEUE,
    .extra_ids = {SERVICE_TOPICS, SERVICE_CLAIM, SERVICE_CLAIM_CANCEL},
    .machine = &QUEUE_MACHINE,
    .api = &queue_api,
    .views = {&QUEUE_VIEW, &TOPIC_COUNTS_VIEW},
    .txn_ops = &QUEUE_TXN_OPS,
    .node_bytes = sizeof(struct node_queue),
    .group_bytes = sizeof(struct group_queue),
    .close = close_queue,
    .run_timers = run_timers,
    .next_timer_ms = doors_queue_deadline,
    .open_replica = open_replica,
    .close_replica = close_replica,
    .collect_stats = collect_stats,
    .leader_changed = leader_changed,
    .cron = cron,
    .measure_tenants = queue_measure_tenants,
    .set_levels = queue_set_levels,
    .authorize = authorize,
    .apply = queue_apply,
    .send_results = queue_deliver,
    .discard_results = discard_results,
    .propose_due = queue_propose_due,
    .next_due_ms = queue_next_due_ms,
    .leader_wake_ms = leader_wake_ms,
    .replica_wake_ms = replica_wake_ms,
    .idle_limit_ms = idle_limit_ms,
    .inspect = queue_inspect,
    .reseed = queue_reseed,
    .split = queue_split,
    .space_needed = space_needed,
    .intercept_write = intercept_write,
    .write_proposed = write_proposed,
    .query = query,
    .reply_format = queue_reply_format,
};
