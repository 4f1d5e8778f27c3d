/* Stores a long message as several fragments, so that every chunk fits into a frame and into the cache.
 *
 * The first fragment is an ordinary record. Fragment k is a chunk of its own, which has the message's offset and
 * belongs to the auxiliary partition fragment_partition(partition, k). Every fragment but the last has the flag
 * MESSAGE_CONTINUES. Snapshots, state transfer and backups therefore handle fragments like any other chunk. */
#include "nodes/queue_node/log/queue_log_internal.h"

enum {
    FRAGMENT_CHUNKS = 8, /* the default size of a fragment, in units of chunk_bytes */
    FRAGMENTS_MAX = 4095,
};

static uint32_t fragment_partition(uint32_t partition, uint32_t fragment)
{
    return partition + fragment * FRAGMENT_PARTITION_STEP;
}

void queue_log_append_split(struct queue_log *q, const struct queue_appended *m)
{
    size_t size = q->o.fragment_bytes != 0 ? q->o.fragment_bytes : (size_t)q->o.chunk_bytes * FRAGMENT_CHUNKS;
    if (m->body.len <= size || m->partition >= FRAGMENT_PARTITION_STEP) {
        queue_log_append(q, m);
        return;
    }
    size = m->body.len / FRAGMENTS_MAX < size ? size : m->body.len / FRAGMENTS_MAX + 1;
    struct queue_appended fragment = *m;
    struct reader rest = reader_of(m->body);
    for (uint32_t k = 0; reader_left(&rest) > 0; k++) {
        bool continues = reader_left(&rest) > size;
        fragment.partition = fragment_partition(m->partition, k);
        fragment.flags = continues ? m->flags | MESSAGE_CONTINUES : m->flags;
        fragment.body = reader_take(&rest, continues ? size : reader_left(&rest));
        queue_log_append(q, &fragment);
    }
}

void fragments_trim(struct queue_log *q, uint64_t topic, uint32_t partition, uint64_t start)
{
    struct part *p;
    for (uint32_t k = 1; k < FRAGMENTS_MAX && (p = part_find(q, topic, fragment_partition(partition, k))) != NULL;
         k++) {
        part_trim(q, p, start);
        if (start != UINT64_MAX && p->n == 0) {
            part_free(q, p);
        }
    }
}

enum queue_log_got queue_log_read(struct queue_log *q, struct message_reader *r, uint64_t topic, uint32_t partition,
                                  uint64_t offset, struct queue_message *out)
{
    if (r->fragments == 0 || r->topic != topic || r->partition != partition || r->offset != offset) {
        *r = (struct message_reader){
            .blocks = r->blocks, .topic = topic, .partition = partition, .offset = offset, .body = r->body};
        r->body.len = 0;
    }
    do {
        enum queue_log_got got =
            record_get(q, topic, fragment_partition(partition, r->fragments), offset, r->blocks, out);
        if (got != QUEUE_LOG_OK || (r->fragments == 0 && !(out->flags & MESSAGE_CONTINUES))) {
            return got;
        }
        buf_append_slice(&r->body, out->body);
    } while (out->flags & MESSAGE_CONTINUES && ++r->fragments < FRAGMENTS_MAX);
    r->fragments = 0;
    out->body = buf_slice(&r->body);
    return QUEUE_LOG_OK;
}
