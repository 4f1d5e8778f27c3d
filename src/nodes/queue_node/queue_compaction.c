/* Implements queue_compaction.h. */
#include "nodes/queue_node/queue_compaction.h"

#include "nodes/base_node/requests.h"
#include "nodes/queue_node/log/queue_log_compaction.h"
#include "nodes/queue_node/machine/queue_retained.h"
#include "nodes/service_calls.h"
#include "utils/array.h"
#include "utils/compare.h"

enum {
    OP_REWRITES = 160,                   /* It differs from every queue_op_kind, and from the steps of adoption. */
    NODE_SLACK_BYTES = 32 * 1024 * 1024, /* for all groups together */
    LOG_RESERVE_BYTES = 1024 * 1024,     /* Compaction leaves this much of a nearly full disk to the log. */
    TIGHT_BYTES = 64 * 1024 * 1024,      /* With less headroom, it treats the disk as nearly full. */
};

/* A machine that only collects the messages of a Raft leader's snapshot has no version of its own. */
static bool compacts(void *arg)
{
    const struct queue_machine *m = arg;
    return m->wanted != NULL || queue_sm_allows_rewrites(m->sm);
}

static uint64_t count_needed(void *arg, uint64_t topic, uint32_t partition, uint64_t from, uint64_t to, uint64_t *work)
{
    const struct queue_machine *m = arg;
    return m->filling ? to + 1 - from : queue_sm_count_needed(m->sm, topic, partition, from, to, work);
}

void compaction_configure(const struct node *n, struct queue_log_options *o)
{
    o->compacts = compacts;
    o->count_needed = count_needed;
    o->slack_bytes = (o->file_bytes > 0 ? 2 * o->file_bytes : NODE_SLACK_BYTES) / n->opt.groups;
}

void compaction_continue(struct node *n, struct node_group *g)
{
    struct queue_log *log = queue_machine(g)->log;
    struct leader_entry *entry = &group_queue(g)->rewrites;
    if (g->consensus == NULL) { /* The log is being replayed. */
        return;
    }
    queue_log_compact(log);
    leader_entry_applied(g, entry);
    if (!consensus_is_bft(n->opt.protocol) || entry->index != 0) {
        return;
    }
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_QUEUE);
    buf_put_u8(&op, OP_REWRITES);
    /* The sweep finds rewrites again if they cannot be proposed now. */
    if (queue_log_take_rewrites(log, &op) && leader_entry_can_propose(n, g, entry) && leader_entry_has_room(n, entry)) {
        leader_entry_propose(n, g, entry, buf_slice(&op));
    }
    buf_fini(&op);
}

/* Emptied files are deleted after the next snapshot, which under Raft needs a newer entry than the last one. A node
 * also learns its free space only when it writes to the log. In an idle group, an operation that settles nothing serves
 * both. */
static void write_if_needed(struct node *n, const struct node_group *g)
{
    bool awaits_snapshot = g->applied == g->snapshot_index && g->space.dead_bytes > 0 && space_wants_snapshot(n, g);
    bool has_copied = g->space.file_bytes != group_queue(g)->tidied_file_bytes && compacts(queue_machine(g));
    if (!consensus_is_bft(n->opt.protocol) && g->leader != 0 && g->receiver == NULL &&
        (awaits_snapshot || has_copied)) {
        struct request *r = request_new(n, g->id, REQUEST_WRITE, false, request_done_ignore);
        struct queue_head head = {.kind = QUEUE_OP_SETTLE,
                                  .req = request_id_of(n, r),
                                  .low = request_low(n, g->id, false),
                                  .wall_ms = n->wall_ms};
        buf_put_u8(&r->payload, SERVICE_QUEUE);
        queue_put_head(&r->payload, &head);
        queue_put_settle(&r->payload, 0, SLICE_LIT("-"), 0);
        request_submit(n, r);
    }
}

/* Returns how much a group may copy on a nearly full disk. Only one does at a time, and the largest snapshot must still
 * fit, because it is what frees the emptied file. */
static uint64_t spare_bytes(const struct node *n, const struct node_group *g)
{
    /* A node with smaller files than usual is meant for a smaller disk, of which the log needs less. */
    uint64_t file_bytes =
        n->opt.queue_file_bytes > 0 ? max_u64(n->opt.queue_file_bytes, n->disk.segment) : LOG_RESERVE_BYTES;
    uint64_t reserve =
        min_u64(LOG_RESERVE_BYTES, 2 * file_bytes) + n->disk.reserve + queue_log_young_bytes(queue_machine(g)->log);
    for (const struct node_group *other = n->groups; other < n->groups + n->opt.groups; other++) {
        bool precedes = other < g || !queue_log_is_emptying(queue_machine(g)->log);
        if (precedes && queue_machine(other) != NULL && queue_log_is_emptying(queue_machine(other)->log)) {
            return 0;
        }
    }
    return n->disk.free_bytes > reserve ? n->disk.free_bytes - reserve : 0;
}

void compaction_tick(struct node *n, struct node_group *g)
{
    bool is_bft = consensus_is_bft(n->opt.protocol);
    uint64_t headroom = space_headroom_bytes(n);
    bool is_tight = n->disk.low || headroom < TIGHT_BYTES;
    struct compaction_conditions conditions = {.has_changed = g->applied != group_queue(g)->tidied_index,
                                               .is_space_low = is_tight,
                                               .spare_bytes =
                                                   is_tight ? spare_bytes(n, g) : headroom / 4 / n->opt.groups,
                                               .is_backup = is_bft && g->may.turn > 0,
                                               .chunk_limit = is_bft ? bound_of(n->opt.bounds, BOUND_CHUNKS) : 0};
    group_queue(g)->tidied_index = g->applied;
    queue_log_set_conditions(queue_machine(g)->log, &conditions);
    queue_log_tidy(queue_machine(g)->log);
    compaction_continue(n, g);
    if (!group_queue(g)->has_logged_damage && queue_log_has_found_damage(queue_machine(g)->log)) {
        group_queue(g)->has_logged_damage = true;
        node_log(
            n, LOG_ERROR, ABOUT_GROUP(DAMAGED, g->id),
            "group %u: messages on this node's disk could not be read, so their file is not "
            "compacted; check the disk, and if they are damaged, move the data directory away and let the node rejoin",
            g->id);
    }
    if (!conditions.has_changed) {
        write_if_needed(n, g);
        group_queue(g)->tidied_file_bytes = g->space.file_bytes;
    }
}

void queue_tidy_replayed(struct node *n, struct node_group *g)
{
    struct queue_log *log = queue_machine(g)->log;
    struct queue_log_reclaimable reclaimable;
    struct compaction_conditions conditions = {.has_changed = g->applied != group_queue(g)->tidied_index,
                                               .spare_bytes = UINT64_MAX};
    group_queue(g)->tidied_index = g->applied;
    queue_log_set_conditions(log, &conditions);
    queue_log_tidy(log);
    queue_log_reclaimable(log, &reclaimable);
    if (reclaimable.gone > 0) {
        queue_keep_files(n, g);
    }
}

void queue_continue_tidying(struct node_group *g)
{
    queue_log_compact(queue_machine(g)->log);
}

bool compaction_owns_entry(const struct node_group *g, const struct applied_op *e)
{
    return e->id == SERVICE_QUEUE && e->op.len > 0 && e->op.ptr[0] == OP_REWRITES &&
           consensus_is_bft(queue_machine(g)->n->opt.protocol) && queue_sm_allows_rewrites(queue_machine(g)->sm);
}

void compaction_apply(struct node *n, struct node_group *g, const struct applied_op *e)
{
    if (!queue_log_apply_rewrites(queue_machine(g)->log, slice_of(e->op.ptr + 1, e->op.len - 1)) && !n->opt.salvages) {
        n->unreadable = g;
    }
}

struct topic_usage {
    uint64_t topic, bytes;
    const struct queue_sm *sm;
};

struct usages {
    struct topic_usage *rows;
    uint32_t n, cap;
    const struct queue_sm *sm;
};

static void add_usage(void *arg, uint64_t topic, uint64_t bytes)
{
    struct usages *u = arg;
    *array_push(u->rows, u->n, u->cap) = (struct topic_usage){topic, bytes, u->sm};
}

static int by_topic(const void *a, const void *b)
{
    const struct topic_usage *x = a, *y = b;
    return x->topic < y->topic ? -1 : x->topic > y->topic;
}

static int by_bytes(const void *a, const void *b)
{
    const struct topic_usage *x = a, *y = b;
    return x->bytes == y->bytes ? by_topic(a, b) : x->bytes > y->bytes ? -1 : 1;
}

void compaction_metrics(struct node *n)
{
    struct usages u = {0};
    for (const struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        if (queue_machine(g) != NULL) {
            u.sm = queue_machine(g)->sm;
            queue_log_disk_usage(queue_machine(g)->log, add_usage, &u);
        }
    }
    metrics_forget_named(&n->metrics, METRIC_QUEUE_TOPIC_DISK_BYTES);
    if (u.rows == NULL) {
        return;
    }
    qsort(u.rows, u.n, sizeof *u.rows, by_topic);
    uint32_t topics = 1;
    for (uint32_t i = 1; i < u.n; i++) {
        if (u.rows[i].topic == u.rows[topics - 1].topic) {
            u.rows[topics - 1].bytes += u.rows[i].bytes;
        } else {
            u.rows[topics++] = u.rows[i];
        }
    }
    qsort(u.rows, topics, sizeof *u.rows, by_bytes);
    for (uint32_t i = 0; i < topics && i < QUEUE_LARGEST_MAX; i++) {
        const struct topic_usage *row = &u.rows[i];
        slice_t name;
        if (queue_sm_topic(row->sm, queue_sm_topic_now(row->sm, row->topic), NULL, &name, NULL)) {
            metrics_set_named(&n->metrics, METRIC_QUEUE_TOPIC_DISK_BYTES, name, SLICE_NONE, row->bytes);
        }
    }
    free(u.rows);
}
