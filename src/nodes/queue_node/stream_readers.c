/* Gives a blocked XREAD its entries before the writer's next command can remove them (docs/internals/blocking.md,
 * "Stream readers"). */
#include "nodes/queue_node/message_reply.h"

#include "utils/alloc.h"
#include "utils/hash.h"

/* Readers beyond CAPTURED_BYTES_MAX get only the entries that remain after the log entry. */
enum { READER_BUCKETS = 1024, CAPTURED_BYTES_MAX = 16 * 1024 * 1024 };

struct list *readers_of(struct node_group *g, slice_t key)
{
    struct group_queue *q = group_queue(g);
    if (q->readers_by_key == NULL) {
        q->readers_by_key = xcalloc(READER_BUCKETS, sizeof *q->readers_by_key);
        for (uint32_t i = 0; i < READER_BUCKETS; i++) {
            list_init(&q->readers_by_key[i]);
        }
    }
    return &q->readers_by_key[hash_bytes(queue_machine(g)->n->hash_key, key) % READER_BUCKETS];
}

void replies_capture(struct node_group *g, slice_t keys)
{
    struct group_queue *q = group_queue(g);
    for (struct reader r = reader_of(keys); q->n_waiting_replies > 0 && reader_left(&r) > 0;) {
        slice_t key = reader_bytes(&r);
        struct list *readers = readers_of(g, key);
        list_each_safe (it, readers) {
            struct message_reply *f = CONTAINER_OF(it, struct message_reply, of_key);
            uint32_t count = f->query.count;
            if (q->captured_bytes >= CAPTURED_BYTES_MAX) {
                return;
            }
            f->query.count += count == 0; /* Its node would come too late to fetch the first entry. */
            f->is_captured = slice_eq(f->key, key) && reply_step_query(g, f);
            f->query.count = count;
            if (f->is_captured) {
                list_remove(it);
                list_push_back(&q->captured, it);
                q->captured_bytes += f->out.len;
                reply_wake(q, f, 0);
            }
        }
    }
}
