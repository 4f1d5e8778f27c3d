/* Keeps the replies to blocked XREADs where only a change of their key or their own deadline reaches them, and gives
 * them their entries before the writer's next command can remove those (docs/internals/blocking.md, "Stream readers").
 */
#include "nodes/queue_node/message_reply.h"

#include "utils/alloc.h"

static struct name_index *index_of(const struct group_queue *q, const struct message_reply *f)
{
    return f->query.kind == QQ_DESCRIBE ? &q->readers->by_connection : &q->readers->by_key;
}

void reader_add(struct node_group *g, struct message_reply *f)
{
    struct group_queue *q = group_queue(g);
    const struct node *n = queue_machine(g)->n;
    if (q->readers == NULL) {
        q->readers = xcalloc(1, sizeof *q->readers);
        wheel_init(&q->readers->deadlines, n->now_ms);
        list_init(&q->readers->waits);
    }
    timer_init(&f->timer);
    list_init(&f->of_waits);
    if (f->query.kind == QQ_DESCRIBE) { /* It replaces the earlier ones of its connection. */
        for (struct name_entry *e = name_index_find(&q->readers->by_connection, f->key); e != NULL;
             e = name_index_next(e)) {
            CONTAINER_OF(e, struct message_reply, of_key)->until_ms = 0;
            reader_wake(q, CONTAINER_OF(e, struct message_reply, of_key));
        }
        list_push_back(&q->readers->waits, &f->of_waits);
    }
    name_index_add(index_of(q, f), &f->of_key, f->key, n->hash_key);
}

void reader_remove(struct group_queue *q, struct message_reply *f)
{
    wheel_cancel(&q->readers->deadlines, &f->timer);
    list_remove(&f->of_waits);
    name_index_remove(index_of(q, f), &f->of_key);
}

void reader_set_idle(struct group_queue *q, struct message_reply *f, uint64_t until_ms)
{
    reply_wake(q, f, UINT64_MAX);
    list_remove(&f->link);
    list_push_back(&q->idle_readers, &f->link);
    wheel_set(&q->readers->deadlines, &f->timer, until_ms);
}

void reader_wake(struct group_queue *q, struct message_reply *f)
{
    if (timer_armed(&f->timer)) {
        wheel_cancel(&q->readers->deadlines, &f->timer);
        list_remove(&f->link);
        list_push_back(&q->message_replies, &f->link);
        reply_wake(q, f, 0);
    }
}

void readers_wake_due(struct group_queue *q, uint64_t now_ms)
{
    struct list due;
    list_init(&due);
    if (q->readers != NULL) {
        wheel_advance(&q->readers->deadlines, now_ms, &due);
    }
    while (!list_empty(&due)) {
        reader_wake(q, CONTAINER_OF(due.next, struct message_reply, timer.link));
    }
}

void readers_wake(struct node_group *g, uint64_t topic)
{
    struct group_queue *q = group_queue(g);
    slice_t name;
    if (q->readers != NULL && queue_sm_topic(queue_machine(g)->sm, topic, NULL, &name, NULL)) {
        for (struct name_entry *e = name_index_find(&q->readers->by_key, name); e != NULL; e = name_index_next(e)) {
            reader_wake(q, CONTAINER_OF(e, struct message_reply, of_key));
        }
    }
}

void replies_capture(struct node_group *g, slice_t keys)
{
    struct group_queue *q = group_queue(g);
    for (struct reader r = reader_of(keys); q->n_waiting_replies > 0 && q->readers != NULL && reader_left(&r) > 0;) {
        struct name_entry *e = name_index_find(&q->readers->by_key, reader_bytes(&r));
        for (; e != NULL; e = name_index_next(e)) {
            struct message_reply *f = CONTAINER_OF(e, struct message_reply, of_key);
            uint32_t count = f->query.count;
            reader_wake(q, f);
            if (f->is_captured || q->captured_bytes >= CAPTURED_BYTES_MAX) {
                continue;
            }
            f->query.count += count == 0; /* Its node would come too late to fetch the first entry. */
            f->is_perishable = true;
            f->is_captured = reply_step_query(g, f);
            f->is_perishable = false;
            f->query.count = count;
            if (f->is_captured) {
                list_remove(&f->link);
                list_push_back(&q->captured, &f->link);
                q->captured_bytes += f->out.len;
                reply_wake(q, f, 0);
            }
        }
    }
}
