/* Implements struct machine_chunks (service.h), through which a lagging replica fetches the messages that it lacks.
 * Under PBFT it builds on log/queue_log_bft.h, and under Raft on log/queue_log_merge.h. */
#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/log/queue_log_bft.h"
#include "nodes/queue_node/log/queue_log_merge.h"
#include "utils/alloc.h"

#include <stdlib.h>

_Static_assert((int)QUEUE_DIGEST_BYTES == (int)CONSENSUS_DIGEST_BYTES, "others compare what they fetch with it");

/* A disk read in progress for a chunk that another replica has requested. */
struct chunk_read {
    struct list link;
    uint64_t file, arg;
    uint32_t at, bytes;
    chunk_read_fn done;
};

void chunks_digest(void *arg, slice_t bytes, uint8_t *out)
{
    const struct queue_machine *m = arg;
    consensus_digest(m->n->opt.crypto, bytes, out);
}

static void get_manifest(void *machine, struct buf *digests, struct buf *locations)
{
    struct queue_machine *m = machine;
    bool ok = queue_table_digests(buf_slice(&m->table), digests);
    syn_assert(ok);
    buf_append_slice(locations, buf_slice(&m->locations));
    buf_fini(&m->table);
    buf_fini(&m->locations);
}

static bool restore(void *machine, slice_t locations)
{
    struct queue_machine *m = machine;
    bool ok = queue_log_bft_restore(m->log, buf_slice(&m->table), locations);
    buf_fini(&m->table);
    return ok;
}

static void adopt(void *machine, void *old, slice_t digests, uint8_t *present)
{
    struct queue_machine *m = machine;
    m->filling = true;
    queue_log_adopt(m->log, ((struct queue_machine *)old)->log, digests, present);
}

static bool merge(void *machine, slice_t table, void *own, void *earlier, struct buf *missing)
{
    struct queue_machine *m = machine;
    m->filling = true;
    m->wanted = queue_log_make(m->n, &m->n->groups[m->group], m);
    if (!queue_log_restore(m->wanted, table)) {
        return false;
    }
    if (earlier != NULL) {
        queue_log_merge_own(m->log, m->wanted, ((struct queue_machine *)earlier)->log);
    }
    queue_log_merge_own(m->log, m->wanted, ((struct queue_machine *)own)->log);
    queue_log_missing(m->log, m->wanted, missing);
    return true;
}

static void take_over(void *machine, void *from)
{
    struct queue_machine *m = machine, *old = from;
    struct queue_log *empty = m->log;
    m->log = old->log;
    m->filling = true;
    old->log = empty;
    queue_log_set_arg(m->log, m);
    queue_log_set_arg(old->log, old);
}

static bool import_chunk(void *machine, slice_t chunk)
{
    struct queue_machine *m = machine;
    m->filling = true;
    return m->wanted != NULL ? queue_log_merge_fetched(m->log, m->wanted, chunk) : queue_log_import(m->log, chunk);
}

static uint64_t importing_bytes(const void *machine)
{
    return queue_log_young_bytes(((const struct queue_machine *)machine)->log);
}

bool chunks_restored(struct queue_machine *m)
{
    struct buf table = {0}, locations = {0}, files = {0};
    bool same = true;
    if (m->table.len > 0) {
        queue_log_describe(m->log, &table, &locations, &files);
        same = slice_eq(buf_slice(&table), buf_slice(&m->table));
    }
    if (same && m->filling) {
        m->filling = false;
        queue_log_import_done(m->log);
    }
    buf_fini(&m->table);
    buf_fini(&table);
    buf_fini(&locations);
    buf_fini(&files);
    return same;
}

static void get_locations(void *machine, struct buf *locations, struct buf *files)
{
    struct queue_machine *m = machine;
    struct buf table = {0};
    if (m->wanted != NULL) {
        queue_log_snapshot(m->log, locations, files);
    } else {
        queue_log_describe(m->log, &table, locations, files);
    }
    buf_fini(&table);
}

static void read_chunk(struct node *n, struct node_group *g, slice_t locations, uint32_t number, chunk_read_fn done,
                       uint64_t arg)
{
    struct chunk_read *r = xcalloc(1, sizeof *r);
    *r = (struct chunk_read){.done = done, .arg = arg};
    bool found = queue_chunk_location(locations, number, &r->file, &r->at, &r->bytes);
    syn_assert(found);
    list_push_back(&group_queue(g)->chunk_reads, &r->link);
    struct effect *e = effects_add(n->fx, EF_BACKLOG_READ);
    e->group = g->id;
    e->index = r->file;
    e->offset = r->at;
    e->value = r->bytes;
}

void chunks_loaded(struct node *n, struct node_group *g, const struct event *ev)
{
    list_each_safe (it, &group_queue(g)->chunk_reads) {
        struct chunk_read r = *CONTAINER_OF(it, struct chunk_read, link);
        if (r.file == ev->index && r.at == ev->offset) {
            list_remove(it);
            free(CONTAINER_OF(it, struct chunk_read, link));
            r.done(n, g, r.arg, ev->ok && ev->data.len == r.bytes ? ev->data : SLICE_NONE);
        }
    }
}

void chunks_free(struct group_queue *q)
{
    list_each_safe (it, &q->chunk_reads) {
        list_remove(it);
        free(CONTAINER_OF(it, struct chunk_read, link));
    }
}

const struct machine_chunks QUEUE_CHUNKS = {
    .get_manifest = get_manifest,
    .restore = restore,
    .reuse = adopt,
    .table_part = HEAD_TABLE,
    .merge = merge,
    .take_over = take_over,
    .receive = import_chunk,
    .unwritten_bytes = importing_bytes,
    .get_locations = get_locations,
    .read = read_chunk,
};
