/* A group's messages on this node: queue_log's reads and writes as effects.
 *
 * Not responsible for what is kept where (queue_log.c) nor for files (storage/embedded/backlog.c). A backlog file is removed only when neither this
 * node's queue_log nor the newest durable snapshot of the group names it. */
#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/queue_compaction.h"
#include "nodes/service_calls.h"

#include "storage/store_job.h"
#include "utils/hash.h"

enum { FILE_NUMBERS_BITS = 20 };

static void on_write(void *arg, uint64_t file, uint64_t offset, struct buf *take_data)
{
    const struct queue_machine *q = arg;
    struct effect *e = effects_add(q->n->fx, EF_BACKLOG_WRITE);
    e->group = q->group;
    e->index = file;
    e->offset = offset;
    buf_swap(&e->data, take_data);
}

static void on_read(void *arg, uint64_t file, uint64_t offset, uint32_t bytes)
{
    const struct queue_machine *q = arg;
    struct effect *e = effects_add(q->n->fx, EF_BACKLOG_READ);
    e->group = q->group;
    e->index = file;
    e->offset = offset;
    e->value = bytes;
}

static bool on_read_now(void *arg, uint64_t file, uint64_t offset, uint32_t bytes, struct buf *out)
{
    const struct queue_machine *q = arg;
    const struct blocking_disk *disk = &q->n->blocking_disk;
    struct store_job job = {.kind = JOB_BACKLOG_READ, .group = q->group, .index = file, .offset = offset, .max = bytes};
    disk->run(disk->arg, &job);
    buf_swap(out, &job.data);
    buf_fini(&job.data);
    return job.status == STORE_OK;
}

static bool on_needed(void *arg, uint64_t topic, uint32_t partition, uint64_t from, uint64_t to)
{
    const struct queue_machine *q = arg;
    return q->filling || queue_sm_needs(q->sm, topic, partition, from, to);
}

/* Numbers of files are unique among all nodes, starts and instances: a restore takes over a backup's files under their names. */
struct queue_log *queue_log_make(struct node *n, struct node_group *g, struct queue_machine *m)
{
    uint64_t base = hash_u64(n->origin ^ hash_u64((uint64_t)g->id << 32 | ++group_queue(g)->logs_made));
    struct queue_log_options o = {
        .chunk_bytes = n->opt.queue_chunk_bytes,
        .fragment_bytes = n->opt.queue_fragment_bytes,
        .young_bytes = n->opt.queue_young_bytes,
        .cache_bytes = n->opt.queue_cache_bytes,
        .file_bytes = n->opt.queue_file_bytes,
        .arg = m,
        .file_base = (base >> FILE_NUMBERS_BITS << FILE_NUMBERS_BITS) + 1,
        .write = on_write,
        .read = on_read,
        .read_now = on_read_now,
        .needed = on_needed,
        .digest = consensus_is_bft(n->opt.protocol) ? chunks_digest : NULL,
    };
    compaction_configure(n, &o);
    return queue_log_new(&o);
}

/* What is put together from other replicas' chunks has files, too. */
static struct queue_log *coming_log(const struct node_group *g)
{
    const struct queue_machine *m = g->install.machine[SERVICE_QUEUE];
    return m != NULL ? m->log : NULL;
}

void queue_on_disk(struct node *n, struct node_group *g, const struct event *ev)
{
    if (ev->type == EV_BACKLOG_WRITTEN && coming_log(g) != NULL) {
        queue_log_written(coming_log(g), ev->index, ev->offset, ev->ok);
        g->install.write_failed = g->install.write_failed || !ev->ok;
        group_touch(n, g);
    }
    if (ev->type == EV_BACKLOG_WRITTEN) {
        queue_log_written(queue_machine(g)->log, ev->index, ev->offset, ev->ok);
        group_weigh(n, g);
    } else {
        queue_log_loaded(queue_machine(g)->log, ev->index, ev->offset, ev->data, ev->ok);
        replies_go_on(n, g);
        chunks_loaded(n, g, ev);
    }
    compaction_continue(n, g);
}

void queue_keep_files(struct node *n, struct node_group *g)
{
    struct effect *e = effects_add(n->fx, EF_BACKLOG_KEEP);
    e->group = g->id;
    queue_log_files(queue_machine(g)->log, &e->data);
    if (coming_log(g) != NULL) {
        queue_log_files(coming_log(g), &e->data);
    }
}
