/* Drops the message chunks that can no longer be read, when a cluster is recovered from a single damaged disk. */
#include "nodes/queue_node/log/queue_log_internal.h"

void queue_log_drop_lost(struct queue_log *q,
                         bool (*fetch)(void *arg, uint64_t file, uint32_t at, uint32_t bytes, struct buf *out),
                         void (*lost)(void *arg, uint64_t topic, uint32_t partition, uint64_t first, uint64_t last),
                         void *arg)
{
    struct buf bytes = {0};
    list_each (it, &q->parts) {
        struct part *p = CONTAINER_OF(it, struct part, all);
        for (uint32_t i = 0; i < p->n;) {
            const struct chunk *c = part_chunk(p, i);
            struct chunk_data d = {0};
            buf_clear(&bytes);
            if (c->state != CHUNK_STORED || (fetch(arg, c->file->number, c->at, c->bytes, &bytes) &&
                                             chunk_data_load(&d, buf_slice(&bytes), p->topic, p->partition, c))) {
                chunk_data_fini(&d);
                i++;
                continue;
            }
            lost(arg, p->topic, p->partition % FRAGMENT_PARTITION_STEP, c->base, chunk_last(c));
            chunk_drop(q, p, c->base);
        }
    }
    buf_fini(&bytes);
}
