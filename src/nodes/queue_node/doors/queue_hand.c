/* Messages that came for a CONSUME which another group had answered already (docs/internals/queue.md, "Claims").
 *
 * They are kept for a moment: the next CONSUME of that consumer gets them, once their groups have said that they are
 * still its own. Else they are given back, uncounted. Invariant: what lies here is in flight for the member that has
 * it, and in no answer. */
#include "nodes/queue_node/doors/queue_consume.h"

#include "nodes/base_node/rules.h"
#include "utils/alloc.h"

#include <stdlib.h>

enum {
    HAND_MS = 100,
    HAND_PART_OF_VISIBILITY = 20,
    HAND_BYTES_MAX = 16 << 20,
    LOOKS_MAX = 64,
    TOGETHER_BYTES_MAX = 2 << 20 /* in one answer, as of a group */
};

/* A claim's answer. */
struct hand {
    struct list link; /* local_member.hands, or consume.hands while its group is asked */
    struct list all;  /* queue_doors.hands while it is a member's: they are due in this order */
    struct local_member *member;
    uint64_t due_ms;
    uint32_t group, count;
    struct consume_options o; /* of the consume that asked for them */
    uint64_t seq;             /* of the request to its group */
    bool held;                /* it said so */
    struct buf reply;
};

static void hand_free(struct queue_doors *d, struct hand *h)
{
    d->hand_bytes -= h->reply.len;
    list_remove(&h->link);
    list_remove(&h->all);
    buf_fini(&h->reply);
    free(h);
}

void hands_free(struct queue_doors *d, struct list *hands)
{
    while (!list_empty(hands)) {
        hand_free(d, CONTAINER_OF(hands->next, struct hand, link));
    }
}

static void hand_give_back(struct node *n, struct hand *h)
{
    consume_give_back(n, h->group, h->member->topic_id, local_member_group(h->member), buf_slice(&h->reply));
    hand_free(queue_doors(n), h);
}

/* So that what its client sees of the time that it has for them is next to all of it. */
static bool has_time(const struct local_member *m, const struct consume_options *o)
{
    uint64_t ms = o->visibility_ms != 0 ? o->visibility_ms : m->topic->config.visibility_ms;
    return ms == 0 || ms >= (uint64_t)HAND_MS * HAND_PART_OF_VISIBILITY;
}

/* All looks are back. True: what is still its own is its answer. */
static bool answer_of(struct node *n, struct consume *x)
{
    struct claimed of[LOOKS_MAX];
    uint32_t count = 0;
    list_each (it, &x->hands) {
        const struct hand *h = CONTAINER_OF(it, struct hand, link);
        if (h->held && x->state != CONSUME_ENDED) {
            of[count++] = (struct claimed){h->group, buf_slice(&h->reply)};
        } else {
            consume_give_back(n, h->group, x->topic_id, buf_slice(&x->group), buf_slice(&h->reply));
        }
    }
    if (count > 0) {
        consume_reply_messages(n, x, of, count);
    }
    hands_free(queue_doors(n), &x->hands);
    return count > 0;
}

static void look_done(struct node *n, struct request *r, struct answer a)
{
    struct consume *x = (struct consume *)(uintptr_t)r->arg;
    struct reader rd = reader_of(a.bytes);
    bool held = a.kind == ANSWER_RESULT && reader_u8(&rd) == QUEUE_DONE && reader_u8(&rd) == 1;
    list_each (it, &x->hands) {
        struct hand *h = CONTAINER_OF(it, struct hand, link);
        h->held |= held && h->seq == r->seq;
    }
    consume_heard(x, r->seq);
    x->busy++;
    if (--x->looks == 0 && !answer_of(n, x) &&
        (x->state == CONSUME_TRYING || (x->state == CONSUME_WAITING && x->n_sent == 0))) {
        consume_start(n, x);
    }
    consume_leave(n, x);
}

/* Whether all of it is still in flight to this consumer: a SEEK, or the deadline of a delivery, may have come between.
 */
static struct request *look(struct node *n, struct consume *x, struct hand *h)
{
    struct buf ids = {0};
    struct reader r = reader_of(buf_slice(&h->reply));
    reader_u8(&r), reader_u32(&r);
    for (uint32_t i = 0; i < h->count; i++) {
        struct delivery d;
        struct queue_message m;
        bool ok = queue_get_delivery(&r, &d) && reply_get_message(&r, &m);
        syn_assert(ok);
        queue_put_held(&ids, &d.receipt);
    }
    struct request *q = request_new(n, h->group, REQUEST_READ, false, look_done);
    q->arg = (uintptr_t)x;
    buf_put_u8(&q->payload, SERVICE_QUEUE);
    queue_query_encode(&q->payload, &(struct queue_query){.kind = QQ_HELD,
                                                          .topic = x->topic_id,
                                                          .name = buf_slice(&x->group),
                                                          .count = h->count,
                                                          .ids = buf_slice(&ids)});
    buf_fini(&ids);
    h->seq = q->seq;
    consume_sent(x, q, true);
    x->looks++;
    return q;
}

/* Whether its consume may have it at all. */
static bool fits(const struct hand *h, const struct consume_options *o)
{
    return h->count <= o->count && h->o.visibility_ms == o->visibility_ms;
}

bool hand_take(struct node *n, struct consume *x)
{
    struct request *looks[LOOKS_MAX];
    uint32_t n_looks = 0, left = x->o.count;
    size_t bytes = 0;
    list_each_safe (it, &x->member->hands) {
        struct hand *h = CONTAINER_OF(it, struct hand, link);
        if (!fits(h, &x->o)) {
            hand_give_back(n, h);
        } else if (h->count <= left && n_looks < LOOKS_MAX &&
                   (bytes == 0 || bytes + h->reply.len <= TOGETHER_BYTES_MAX)) {
            left -= h->count;
            bytes += h->reply.len;
            list_remove(&h->link);
            list_remove(&h->all);
            list_push_back(&x->hands, &h->link);
            looks[n_looks++] = look(n, x, h);
        }
    }
    for (uint32_t i = 0; i < n_looks; i++) {
        request_submit(n, looks[i]); /* the answer may come at once */
    }
    return n_looks > 0;
}

/* One that waits beside the consume that they came for. */
static void wake_another(struct node *n, struct local_member *m)
{
    list_each (it, &m->consumes) {
        struct consume *x = CONTAINER_OF(it, struct consume, of_member);
        if (x->state == CONSUME_WAITING && x->looks == 0) {
            x->busy++;
            hand_take(n, x);
            consume_leave(n, x);
            return;
        }
    }
}

bool hand_keep(struct node *n, struct local_member *m, const struct consume_options *o, uint32_t group, uint32_t count,
               slice_t reply)
{
    struct queue_doors *d = queue_doors(n);
    if (n->rules < RULES_HELD || o->no_ack || d->hand_bytes + reply.len > HAND_BYTES_MAX || !has_time(m, o)) {
        return false;
    }
    struct hand *h = xcalloc(1, sizeof *h);
    *h = (struct hand){.member = m, .due_ms = n->now_ms + HAND_MS, .group = group, .count = count, .o = *o};
    buf_append_slice(&h->reply, reply);
    d->hand_bytes += h->reply.len;
    list_push_back(&m->hands, &h->link);
    list_push_back(&d->hands, &h->all);
    wake_another(n, m);
    return true;
}

void hands_drop(struct node *n, struct local_member *m)
{
    while (!list_empty(&m->hands)) {
        hand_give_back(n, CONTAINER_OF(m->hands.next, struct hand, link));
    }
}

/* A consumer that takes its time is served by one group after the other from then on. */
void hands_timers(struct node *n)
{
    struct list *all = &queue_doors(n)->hands;
    while (!list_empty(all) && CONTAINER_OF(all->next, struct hand, all)->due_ms <= n->now_ms) {
        struct hand *h = CONTAINER_OF(all->next, struct hand, all);
        h->member->idle = false;
        hand_give_back(n, h);
    }
}

uint64_t hands_deadline(const struct node *n)
{
    const struct list *all = &queue_doors(n)->hands;
    return list_empty(all) ? UINT64_MAX : CONTAINER_OF(all->next, struct hand, all)->due_ms;
}

void hands_fini(struct queue_doors *d)
{
    while (!list_empty(&d->hands)) {
        hand_free(d, CONTAINER_OF(d->hands.next, struct hand, all));
    }
}
