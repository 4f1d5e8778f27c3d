/* Moves streams and partitions to their new groups when a restore reshards the cluster (service.split).
 *
 * Each child copies the parent's state machine, which has no payloads, and drops what it does not own. It then collects
 * its messages as a follower does from a leader's snapshot, so each message is copied at most once. */
#include "nodes/base_node/recovery/reshard.h"
#include "nodes/queue_node/machine/queue_batches.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/log/queue_log_merge.h"
#include "nodes/queue_node/machine/queue_key_streams.h"

struct foreign_topics {
    const struct shard_map *map;
    uint32_t group, original;
    struct buf ids;
};

static void collect_foreign(void *arg, uint64_t topic, slice_t name, const struct topic_config *config)
{
    struct foreign_topics *f = arg;
    (void)config;
    if (shard_map_follow(f->map, f->original, name) != f->group) {
        buf_put_u64(&f->ids, topic);
    }
}

static uint32_t group_of_topic(void *arg, slice_t name)
{
    const struct foreign_topics *f = arg;
    return shard_map_follow(f->map, f->original, name);
}

static void drop_foreign(struct node *n, const struct node_group *g)
{
    struct queue_machine *m = queue_machine(g);
    struct queue_out *out = &queue_here(n)->out;
    const struct shard_map *map = &n->layout.splits;
    struct foreign_topics f = {.map = map, .group = g->id, .original = shard_map_ancestor(map, g->id, 0)};
    queue_sm_topics(m->sm, collect_foreign, &f);
    queue_sm_begin(m->sm, g->applied, g->applied_term, g->applied_time, false, out);
    for (struct reader ids = reader_of(buf_slice(&f.ids)); reader_left(&ids) > 0;) {
        queue_sm_drop_stream(m->sm, reader_u64(&ids));
    }
    queue_sm_end(m->sm);
    for (uint32_t i = 0; i < out->n_trimmed; i++) {
        queue_log_trim(m->log, out->trimmed[i].topic, out->trimmed[i].partition, out->trimmed[i].start);
    }
    queue_out_clear(out);
    buf_fini(&f.ids);
}

/* Replaces the child's message store, which so far refers to the parent's files. */
static void collect_messages(struct group_split *s, struct node_group *child)
{
    struct queue_machine *m = queue_machine(child);
    struct queue_log *wanted = m->log;
    struct buf missing = {0}, chunk = {0};
    group_queue(child)->logs_made += group_queue(s->parent)->logs_made; /* This keeps the files' numbers apart. */
    m->log = queue_log_make(s->n, child, m);
    m->filling = true;
    if (child->id == s->parent->id) {
        queue_log_merge_own(m->log, wanted, queue_machine(s->parent)->log);
    }
    queue_log_missing(m->log, wanted, &missing);
    for (struct reader r = reader_of(buf_slice(&missing)); reader_left(&r) > 0 && s->status == STORE_OK;) {
        uint64_t file = reader_u64(&r);
        uint32_t at = reader_u32(&r), bytes = reader_u32(&r);
        buf_clear(&chunk);
        enum store_status st = store_backlog_read(s->store, s->parent->id, file, at, bytes, &chunk);
        if (st != STORE_OK) {
            split_fail(s, st, store_error(s->store, STORE_UPKEEP));
        } else if (!queue_log_merge_fetched(m->log, wanted, buf_slice(&chunk))) {
            split_fail(s, STORE_CORRUPT, "some of its messages are damaged");
        }
        split_write_messages(s);
    }
    chunks_restored(m);
    queue_log_free(wanted);
    buf_fini(&missing);
    buf_fini(&chunk);
}

void queue_split(struct group_split *s)
{
    struct queue_machine *parent = queue_machine(s->parent), *first = queue_machine(s->children[0]);
    struct topics *directory = parent->topics;
    if (queue_sm_directory_streams(parent->sm) > 0 || (directory != NULL && topics_has_streams(directory))) {
        split_fail(s, STORE_MISMATCH,
                   "its streams have an older format: restore without --shards, start the cluster, and reshard a new "
                   "backup of it");
        return;
    }
    const struct shard_map *map = &s->n->layout.splits;
    struct foreign_topics topics = {.map = map, .original = shard_map_ancestor(map, s->parent->id, 0)};
    if (batches_would_split(parent->sm, group_of_topic, &topics)) {
        split_fail(s, STORE_MISMATCH,
                   "the topics of an unfinished batch would end up in different groups: restore without --shards, "
                   "let the batch end or cancel it, and reshard a new backup");
        return;
    }
    /* The topic directory stays in group 0, and is left out of the copies. */
    if (directory != NULL) {
        topics_reshard(directory, first->topics);
        topics_free(first->topics);
        parent->topics = first->topics = NULL;
    }
    for (uint32_t i = 0; i < s->n_children && split_copy_machine(s, s->children[i], SERVICE_QUEUE); i++) {
        drop_foreign(s->n, s->children[i]);
        collect_messages(s, s->children[i]);
    }
    first->topics = directory;
}
