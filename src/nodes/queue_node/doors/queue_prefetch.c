/* Buffers surplus deliveries. A blocked CONSUME sends a claim (a request for messages) to several consensus groups, and
 * one of them may deliver messages after another has already supplied the reply (docs/internals/queue.md, "Claims").
 *
 * Such messages are kept for PREFETCH_MS. The consumer's next CONSUME receives them, once their consensus groups have
 * confirmed that they are still in flight to it. Otherwise they are given back: they return to the queue, and the
 * delivery is not counted.
 *
 * Invariant: a buffered message is in flight to the consumer for which it is buffered, and has not appeared in any
 * reply. */
#include "nodes/queue_node/doors/queue_consume.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/queue_node/machine/reply_rows.h"
#include "utils/alloc.h"

#include <stdlib.h>

enum {
    PREFETCH_MS = 100,
    VISIBILITY_FACTOR = 20,
    PREFETCH_BYTES_MAX = 16 << 20,
    CHECKS_MAX = 64,
    REPLY_BYTES_MAX = 2 << 20 /* the most buffered bytes in one reply, as for the reply to a claim */
};

/* The buffered reply of one consensus group to a claim. */
struct prefetch {
    struct list link; /* in local_member.prefetched, or in consume.prefetched while it is being checked */
    struct list all;  /* in queue_doors.prefetched, ordered by due_ms, until a CONSUME takes it */
    struct local_member *member;
    uint64_t due_ms;
    uint32_t group, count;
    struct consume_options o; /* the options of the CONSUME that claimed the messages */
    uint64_t seq;             /* the sequence number of the QQ_HELD query that checks them */
    bool held;                /* the group has confirmed that they are still in flight */
    struct buf reply;
};

static void prefetch_free(struct queue_doors *d, struct prefetch *h)
{
    d->prefetch_bytes -= h->reply.len;
    list_remove(&h->link);
    list_remove(&h->all);
    buf_fini(&h->reply);
    free(h);
}

void prefetch_free_list(struct queue_doors *d, struct list *prefetched)
{
    while (!list_empty(prefetched)) {
        prefetch_free(d, CONTAINER_OF(prefetched->next, struct prefetch, link));
    }
}

/* Returns the member's first partition in a Raft group, or NULL. */
static struct local_member_part *first_part_in(const struct local_member *m, uint32_t group)
{
    for (uint32_t i = 0; i < m->n_parts; i++) {
        if (m->parts[i].group == group) {
            return &m->parts[i];
        }
    }
    return NULL;
}

void prefetch_note_give_back(const struct node *n, struct local_member *m, uint32_t group)
{
    struct local_member_part *part = first_part_in(m, group);
    if (part != NULL) {
        part->given_back_seq = n->next_seq;
    }
}

static bool has_group(const struct list *prefetched, uint32_t group)
{
    list_each (it, prefetched) {
        if (CONTAINER_OF(it, struct prefetch, link)->group == group) {
            return true;
        }
    }
    return false;
}

/* Returns true if the leader may have run the claim after refusing an earlier give-back of the same consumer group. */
static bool passed_give_back(const struct node *n, const struct local_member *m, const struct request *claim)
{
    list_each (it, &n->groups[claim->group].pending[false]) {
        const struct request *r = CONTAINER_OF(it, struct request, in_group);
        if (r->seq >= claim->seq) {
            break;
        }
        if (!r->is_cleanup || r->payload.ptr[0] != SERVICE_QUEUE || (r->tries == 0 && r->state != REQUEST_PARKED)) {
            continue;
        }
        struct reader op = reader_of(slice_of(r->payload.ptr + 1, r->payload.len - 1));
        struct queue_head head;
        struct queue_settle settle;
        if (queue_get_head(&op, &head) && queue_get_settle(&op, CLUSTER_VERSION_NEWEST, &settle) &&
            settle.topic == m->topic_id && slice_eq(settle.group, local_member_group(m))) {
            return true;
        }
    }
    return false;
}

bool prefetch_is_overtaken(const struct node *n, const struct local_member *m, const struct request *claim)
{
    const struct local_member_part *part = first_part_in(m, claim->group);
    if (part == NULL || m->stream) { /* Entries that were read with NOACK cannot be given back. */
        return false;
    }
    bool is_overtaken = claim->seq < part->given_back_seq || has_group(&m->prefetched, claim->group);
    for (struct list *it = m->consumes.next; !m->shared && it != &m->consumes; it = it->next) {
        is_overtaken |= has_group(&CONTAINER_OF(it, struct consume, of_member)->prefetched, claim->group);
    }
    return is_overtaken || passed_give_back(n, m, claim);
}

static void prefetch_give_back(struct node *n, struct prefetch *h)
{
    consume_give_back(n, h->group, h->member->topic_id, local_member_group(h->member), buf_slice(&h->reply));
    prefetch_note_give_back(n, h->member, h->group);
    prefetch_free(queue_doors(n), h);
}

void prefetch_give_back_list(struct node *n, struct list *prefetched)
{
    while (!list_empty(prefetched)) {
        prefetch_give_back(n, CONTAINER_OF(prefetched->next, struct prefetch, link));
    }
}

/* Returns true if PREFETCH_MS is a small part of the visibility timeout, so that buffering leaves the client nearly all
 * of its time to process the messages. */
static bool visibility_is_long(const struct local_member *m, const struct consume_options *o)
{
    uint64_t ms = o->visibility_ms != 0 ? o->visibility_ms : m->topic->config.visibility_ms;
    return ms == 0 || ms >= (uint64_t)PREFETCH_MS * VISIBILITY_FACTOR;
}

/* Replies to the CONSUME with the buffered messages that are confirmed to be still in flight, and returns the rest to
 * the queue. Called when all checks have returned. Returns false if it sent no reply. */
static bool reply_prefetched(struct node *n, struct consume *x)
{
    struct claimed claims[CHECKS_MAX];
    uint32_t count = 0;
    list_each_safe (it, &x->prefetched) {
        struct prefetch *h = CONTAINER_OF(it, struct prefetch, link);
        if (h->held) {
            claims[count++] = (struct claimed){h->group, buf_slice(&h->reply)};
        } else {
            prefetch_give_back(n, h);
        }
    }
    if (count > 0) {
        consume_reply_messages(n, x, claims, count);
    }
    prefetch_free_list(queue_doors(n), &x->prefetched);
    return count > 0;
}

static void check_done(struct node *n, struct request *r, struct reply a)
{
    struct consume *x = (struct consume *)(uintptr_t)r->arg;
    struct reader rd = reader_of(a.bytes);
    bool held = a.kind == REPLY_RESULT && reader_u8(&rd) == QUEUE_DONE && reader_u8(&rd) == 1;
    list_each (it, &x->prefetched) {
        struct prefetch *h = CONTAINER_OF(it, struct prefetch, link);
        h->held |= held && h->seq == r->seq;
    }
    consume_on_reply(x, r->seq);
    x->busy++;
    if (--x->n_checks == 0 && !reply_prefetched(n, x) &&
        (x->state == CONSUME_TRYING || (x->state == CONSUME_WAITING && x->n_sent == 0))) {
        consume_start(n, x);
    }
    consume_leave(n, x);
}

/* Builds the query that checks whether all messages of `h` are still in flight to this consumer. A SEEK or a visibility
 * timeout may have ended the deliveries. The check also fails if the consumer group is paused. The caller submits the
 * query. */
static struct request *check_request(struct node *n, struct consume *x, struct prefetch *h)
{
    struct buf ids = {0};
    struct reader r = reader_of(buf_slice(&h->reply));
    reply_head_get(&r);
    for (uint32_t i = 0; i < h->count; i++) {
        struct delivery d;
        struct queue_message m;
        bool ok = queue_get_delivery(&r, &d) && reply_get_message(&r, &m);
        syn_assert(ok);
        queue_put_held(&ids, &d.receipt);
    }
    struct request *q = request_new(n, h->group, REQUEST_READ, false, check_done);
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
    x->n_checks++;
    return q;
}

/* Returns true if a CONSUME with options `o` can accept the buffered messages: they do not exceed its COUNT, and were
 * claimed with the same visibility timeout. */
static bool fits(const struct prefetch *h, const struct consume_options *o)
{
    return h->count <= o->count && h->o.visibility_ms == o->visibility_ms;
}

/* Returns true if `h` may be a last redelivery, which must be alone in its reply. It does not compare with MAXDELIVER,
 * because this node's copy of the topic's options may be out of date. */
static bool is_lone_redelivery(const struct prefetch *h)
{
    struct reader r = reader_of(buf_slice(&h->reply));
    struct delivery d;
    return reply_head_get(&r).count == 1 && queue_get_delivery(&r, &d) && d.deliveries > 1;
}

bool prefetch_deliver(struct node *n, struct consume *x)
{
    struct request *checks[CHECKS_MAX];
    uint32_t n_checks = 0, left = x->o.count;
    size_t bytes = 0;
    list_each_safe (it, &x->member->prefetched) {
        struct prefetch *h = CONTAINER_OF(it, struct prefetch, link);
        if (!fits(h, &x->o)) {
            prefetch_give_back(n, h);
        } else if (h->count <= left && n_checks < CHECKS_MAX &&
                   (bytes == 0 || (bytes + h->reply.len <= REPLY_BYTES_MAX && !is_lone_redelivery(h)))) {
            left = is_lone_redelivery(h) ? 0 : left - h->count;
            bytes += h->reply.len;
            list_remove(&h->link);
            list_remove(&h->all);
            list_push_back(&x->prefetched, &h->link);
            checks[n_checks++] = check_request(n, x, h);
        }
    }
    for (uint32_t i = 0; i < n_checks; i++) {
        request_submit(n, checks[i]); /* The reply may arrive during this call. */
    }
    return n_checks > 0;
}

/* Offers the member's buffered messages to another of its CONSUME commands, if one is waiting. */
static void wake_another(struct node *n, struct local_member *m)
{
    list_each (it, &m->consumes) {
        struct consume *x = CONTAINER_OF(it, struct consume, of_member);
        if (x->state == CONSUME_WAITING && x->n_checks == 0) {
            x->busy++;
            prefetch_deliver(n, x);
            consume_leave(n, x);
            return;
        }
    }
}

bool prefetch_store(struct node *n, struct local_member *m, const struct consume_options *o, uint32_t group,
                    uint32_t count, slice_t reply)
{
    struct queue_doors *d = queue_doors(n);
    if (n->cluster_version < FEATURE_HELD_QUERY || o->no_ack || d->prefetch_bytes + reply.len > PREFETCH_BYTES_MAX ||
        !visibility_is_long(m, o)) {
        return false;
    }
    struct prefetch *h = xcalloc(1, sizeof *h);
    *h = (struct prefetch){.member = m, .due_ms = n->now_ms + PREFETCH_MS, .group = group, .count = count, .o = *o};
    buf_append_slice(&h->reply, reply);
    d->prefetch_bytes += h->reply.len;
    list_push_back(&m->prefetched, &h->link);
    list_push_back(&d->prefetched, &h->all);
    wake_another(n, m);
    return true;
}

void prefetch_drop(struct node *n, struct local_member *m)
{
    prefetch_give_back_list(n, &m->prefetched);
}

/* Returns expired buffered messages to the queue. Their consumer is too slow to collect them, so `idle` is cleared. It
 * then asks one consensus group at a time for messages, which produces no surplus. */
void prefetch_timers(struct node *n)
{
    struct list *all = &queue_doors(n)->prefetched;
    while (!list_empty(all) && CONTAINER_OF(all->next, struct prefetch, all)->due_ms <= n->now_ms) {
        struct prefetch *h = CONTAINER_OF(all->next, struct prefetch, all);
        h->member->idle = false;
        prefetch_give_back(n, h);
    }
}

uint64_t prefetch_deadline(const struct node *n)
{
    const struct list *all = &queue_doors(n)->prefetched;
    return list_empty(all) ? UINT64_MAX : CONTAINER_OF(all->next, struct prefetch, all)->due_ms;
}

void prefetch_fini(struct queue_doors *d)
{
    while (!list_empty(&d->prefetched)) {
        prefetch_free(d, CONTAINER_OF(d->prefetched.next, struct prefetch, all));
    }
}
