/* Implements struct machine_ops (service.h) for the queue. A consensus group's machine combines its partitions, this
 * replica's message store and, in the queue's first group, the topic directory.
 *
 * The queue adds two parts to the head of a snapshot. The first is the topic directory under cluster version 1. Later
 * versions leave it empty and write the directory in steps. The second is the table of chunks, the runs of consecutive
 * messages that the message store writes as a unit. */
#include "nodes/keyspace/host/stream_links.h"
#include "nodes/queue_node/group_queue.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/legacy/replay/snapshots/v1.h"
#include "nodes/lock_manager/fencing.h"
#include "nodes/queue_node/machine/queue_key_streams.h"
#include "nodes/queue_node/log/queue_log_bft.h"
#include "nodes/service_calls.h"
#include "utils/alloc.h"

#include <stdlib.h>

/* Reading the lock state from the queue is deterministic, because every replica applies the entries of all services of
 * a group in the same order. */
static bool lock_fence(void *arg, slice_t resource, uint64_t token, uint64_t *newest)
{
    return locks_token_is_fenced(arg, resource, token, newest);
}

static bool has_string(void *arg, slice_t name)
{
    const struct node_group *g = arg;
    return g->cluster_version >= FEATURE_STREAM_KEYS && cache_has_string(g, name);
}

static bool topic_assigned(void *arg, uint64_t topic, slice_t group, slice_t consumer, uint32_t partition,
                           uint64_t generation, uint64_t *since)
{
    return topics_assigned(queue_machine(arg)->topics, topic, group, consumer, partition, generation, since);
}

/* Under PBFT, returns true if the chunk table would be at its limit after `more` further chunks. */
static bool chunks_full(void *arg, uint32_t more)
{
    const struct queue_machine *m = queue_machine(arg);
    const struct bounds *b = m->n->opt.bounds;
    uint64_t limit = bound_of(b, BOUND_CHUNKS);
    return queue_log_full(m->log, limit > more ? limit - more : 0) && bound_reached(b, BOUND_CHUNKS, limit);
}

static bool colocates_topics(const struct node *n)
{
    return n->keyspace_layout.single && n->layout.n_classes == 0 && node_groups_of(n, SERVICE_QUEUE).count > 1;
}

static struct queue_sm *new_sm(struct node *n, uint32_t group)
{
    struct queue_sm_options o = {.group = group,
                                 .hash_key = n->hash_key,
                                 .dedup_ms = bound_of(n->opt.bounds, BOUND_IDEM_MS),
                                 .dedup_count = (uint32_t)bound_of(n->opt.bounds, BOUND_IDEM_ENTRIES),
                                 .spread_groups = colocates_topics(n) ? node_groups_of(n, SERVICE_QUEUE).count : 0,
                                 .usage = n->tenants.of[RESOURCE_QUEUES],
                                 .bounds = n->opt.bounds,
                                 .lock_fence = lock_fence,
                                 .has_string = has_string,
                                 .key_stream = group_stream_root,
                                 .has_room = group_stream_has_room,
                                 .has_free_room = group_stream_has_free_room,
                                 .lock_arg = &n->groups[group],
                                 .without_cache = n->layout.stream_service == SERVICE_QUEUE,
                                 .assigned_arg = &n->groups[group]};
    if (consensus_is_bft(n->opt.protocol)) {
        o.assigned = topic_assigned;
        o.full = chunks_full;
    }
    return queue_sm_new(&o);
}

static struct topics *new_topics(const struct node *n)
{
    struct group_span span = node_groups_of(n, SERVICE_QUEUE);
    struct topics_options o = {.groups = n->opt.groups,
                               .first = span.first,
                               .count = span.count,
                               .spread = node_name_spread(n, SERVICE_QUEUE),
                               .splits = n->layout.splits,
                               .colocates = colocates_topics(n),
                               .hash_key = n->hash_key,
                               .dedup_ms = bound_of(n->opt.bounds, BOUND_IDEM_MS),
                               .dedup_count = (uint32_t)bound_of(n->opt.bounds, BOUND_IDEM_ENTRIES),
                               .bounds = n->opt.bounds};
    return topics_new(&o);
}

static void *create(struct node *n, uint32_t group)
{
    struct queue_machine *m = xcalloc(1, sizeof *m);
    m->n = n;
    m->group = group;
    m->sm = new_sm(n, group);
    m->log = queue_log_make(n, &n->groups[group], m);
    m->topics = group == topics_group(n) ? new_topics(n) : NULL;
    return m;
}

static void destroy(void *machine)
{
    struct queue_machine *m = machine;
    queue_sm_free(m->sm);
    queue_log_free(m->log);
    queue_log_free(m->wanted);
    if (m->topics != NULL) {
        topics_free(m->topics);
    }
    buf_fini(&m->table);
    buf_fini(&m->locations);
    free(m);
}

static void set_version(void *machine, uint32_t cluster_version, uint64_t log_ms)
{
    struct queue_machine *m = machine;
    (void)log_ms;
    bool key_streams = cluster_version >= layout_first_engine_version(&m->n->layout);
    queue_sm_set_version(m->sm, cluster_version);
    queue_sm_enable_key_streams(m->sm, key_streams);
    if (m->topics != NULL) {
        topics_freeze_streams(m->topics, key_streams);
        topics_set_version(m->topics, cluster_version);
    }
}

static void set_downtime(void *machine, uint64_t downtime_ms)
{
    struct queue_machine *m = machine;
    if (m->topics != NULL) {
        topics_set_downtime(m->topics, downtime_ms);
    }
}

static uint64_t digest(const void *machine)
{
    const struct queue_machine *m = machine;
    return queue_sm_digest(m->sm) ^ (m->topics != NULL ? topics_digest(m->topics) : 0);
}

static void reset_digest(void *machine)
{
    struct queue_machine *m = machine;
    queue_sm_reset_digest(m->sm);
    if (m->topics != NULL) {
        topics_reset_digest(m->topics);
    }
}

static uint64_t state_hash(const void *machine)
{
    const struct queue_machine *m = machine;
    return queue_sm_state_hash(m->sm) ^ (m->topics != NULL ? topics_state_hash(m->topics) : 0);
}

static uint64_t snapshot_bytes(const void *machine)
{
    const struct queue_machine *m = machine;
    struct queue_sm_stats s;
    queue_sm_stats(m->sm, &s);
    return s.memory;
}

static void begin_snapshot(void *machine, struct buf *head, struct buf *files)
{
    struct queue_machine *m = machine;
    struct buf part = {0};
    m->snap_topics = m->topics != NULL;
    if (m->snap_topics) {
        topics_snapshot_begin(m->topics);
    }
    buf_put_bytes(head, SLICE_NONE); /* Cluster version 1 had the topic directory here. */
    if (files != NULL && consensus_is_bft(m->n->opt.protocol)) {
        buf_clear(&m->table);
        buf_clear(&m->locations);
        queue_log_bft_snapshot(m->log, &m->table, &m->locations, files);
        buf_put_bytes(head, buf_slice(&m->table));
    } else if (files != NULL) {
        queue_log_snapshot(m->log, &part, files);
        buf_put_bytes(head, buf_slice(&part));
    }
    buf_fini(&part);
    queue_sm_snapshot_begin(m->sm);
}

static bool step_snapshot(void *machine, size_t bytes, struct buf *out, uint8_t *id)
{
    struct queue_machine *m = machine;
    *id = m->snap_topics ? SERVICE_TOPICS : SERVICE_QUEUE;
    if (m->snap_topics) {
        m->snap_topics = !topics_snapshot_step(m->topics, bytes, out);
        return false;
    }
    return queue_sm_snapshot_step(m->sm, bytes, out);
}

static void abort_snapshot(void *machine)
{
    struct queue_machine *m = machine;
    queue_sm_snapshot_abort(m->sm);
    if (m->topics != NULL) {
        topics_snapshot_abort(m->topics);
    }
}

static bool restore_head(void *machine, uint32_t part, slice_t bytes)
{
    struct queue_machine *m = machine;
    if (part == HEAD_TABLE && consensus_is_bft(m->n->opt.protocol)) {
        buf_clear(&m->table);
        buf_append_slice(&m->table, bytes);
        return true;
    }
    return part == HEAD_TABLE ? queue_log_restore(m->log, bytes)
                              : bytes.len == 0 || (m->topics != NULL && topics_restore(m->topics, bytes));
}

static bool restore_piece(void *machine, uint8_t id, slice_t bytes)
{
    struct queue_machine *m = machine;
    return id == SERVICE_QUEUE ? queue_sm_restore_piece(m->sm, bytes)
                               : id == SERVICE_TOPICS && m->topics != NULL && topics_restore_piece(m->topics, bytes);
}

static bool restore_end(void *machine)
{
    struct queue_machine *m = machine;
    return (m->topics == NULL || topics_restore_end(m->topics)) && queue_sm_restore_end(m->sm) && chunks_restored(m);
}

static bool is_ahead(const void *machine, uint64_t index, uint64_t log_ms, uint64_t downtime_ms)
{
    const struct queue_machine *m = machine;
    (void)downtime_ms;
    return queue_sm_is_ahead(m->sm, index, log_ms) || (m->topics != NULL && topics_is_ahead(m->topics, index, log_ms));
}

const struct machine_ops QUEUE_MACHINE = {
    .create = create,
    .free = destroy,
    .set_version = set_version,
    .set_downtime = set_downtime,
    .digest = digest,
    .state_hash = state_hash,
    .snapshot_bytes = snapshot_bytes,
    .reset_digest = reset_digest,
    .snapshot_begin = begin_snapshot,
    .snapshot_step = step_snapshot,
    .snapshot_abort = abort_snapshot,
    .n_head_parts = HEAD_PARTS,
    .restore_head = restore_head,
    .restore_piece = restore_piece,
    .restore_end = restore_end,
    .is_ahead = is_ahead,
    .chunks = &QUEUE_CHUNKS,
};
