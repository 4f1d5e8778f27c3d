/* One call that asks several groups (or one) and makes one reply of their answers: settling, information, seeking, administration.
 *
 * The first error is the reply. When a group does not know the topic, this node's row of it may be old: the whole call is run again with a new one. One that
 * does not know a topic which is there has not been told of it yet: it has nothing to say where that is harmless (missing_ok), else it is asked again. */
#include "nodes/queue_node/doors/queue_door.h"

#include "nodes/queue_node/doors/consumer_groups.h"
#include "utils/array.h"

static void multi_fini(struct gather *g)
{
    struct multi *m = (struct multi *)g;
    if (m->topic != NULL) {
        topic_release(queue_doors(m->n), m->topic);
    }
    if (m->state != NULL) {
        m->free_state(m->state);
    }
    deferred_call_free(m->deferred);
    buf_fini(&m->out);
    buf_fini(&m->side);
    buf_fini(&m->name);
    buf_fini(&m->required_group);
    buf_fini(&m->found_groups);
    free(m->order);
    free(m->raft_groups);
}

void multi_no_topic(struct multi *m, bool harmless)
{
    m->missing = true;
    m->lacking |= !harmless;
}

/* False: the answers stand. */
static bool run_again(struct multi *m)
{
    struct node *n = m->n;
    struct deferred_call *k = m->deferred;
    bool late = busy_waited_ms(n, m->g.began_ms) >= n->opt.request_timeout_ms, missing = m->missing && (!m->row_is_new || (m->lacking && !late));
    if (!(m->again || missing)) {
        return false;
    }
    m->deferred = NULL;
    gather_leave(&m->g);
    if (m->again) {
        deferred_call_restart(n, k);
    } else if (m->row_is_new) {
        topic_invalidate(m->topic, m->topic_id);
        deferred_call_retry_later(n, k);
    } else {
        k->row_is_new = true;
        topic_invalidate(m->topic, m->topic_id);
        deferred_call_restart(n, k);
    }
    return true;
}

static void multi_end(struct node *n, struct gather *g, struct buf *reply)
{
    (void)n;
    struct multi *m = (struct multi *)g;
    if (run_again(m)) {
        return;
    }
    if (m->lacking) {
        topic_code_error(reply, TOPIC_UNKNOWN, topic_name(m->topic));
    } else if (group_search_has_failed(m)) {
        topic_code_error(reply, TOPIC_NO_GROUP, topic_name(m->topic));
    } else {
        m->end(m, reply);
    }
}

void multi_row_begin(struct multi *m, uint64_t key)
{
    *array_push(m->order, m->n_order, m->cap_order) = (struct multi_row){.key = key, .off = m->out.len};
}

void multi_row_end(struct multi *m)
{
    struct multi_row *row = &m->order[m->n_order - 1];
    row->len = m->out.len - row->off;
}

static int by_key(const void *a, const void *b)
{
    const struct multi_row *x = a, *y = b;
    return x->key < y->key ? -1 : x->key > y->key;
}

void multi_put_rows(struct multi *m, struct buf *reply)
{
    if (m->n_order > 1) {
        qsort(m->order, m->n_order, sizeof *m->order, by_key);
    }
    resp_array(reply, m->n_order);
    for (uint32_t i = 0; i < m->n_order; i++) {
        buf_append(reply, m->out.ptr + m->order[i].off, m->order[i].len);
    }
}

void multi_fail(struct multi *m, slice_t error)
{
    gather_fail(&m->g, error);
}

void multi_fail_code(struct multi *m, uint8_t code, slice_t topic)
{
    struct buf b = {0};
    topic_code_error(&b, code, topic);
    multi_fail(m, buf_slice(&b));
    buf_fini(&b);
}

void multi_reply_sum(struct multi *m, struct buf *reply)
{
    resp_int(reply, (int64_t)m->sum);
}

_Static_assert((int)QUEUE_NO_TOPIC == (int)TOPIC_UNKNOWN, "group 0 and the others say it in one way");

static void multi_refused(struct node *n, struct gather *g, uint32_t part, slice_t error)
{
    (void)n, (void)part;
    struct multi *m = (struct multi *)g;
    if (m->keep_errors) {
        m->stale++;
    } else if (m->is_partly_done) {
        gather_fail(g, SLICE_LIT("-UNCERTAIN a Raft group failed after a part of the command was done: check what is left before you repeat it\r\n"));
    } else {
        gather_fail(g, error);
    }
}

static void multi_take(struct node *n, struct gather *g, uint32_t part, slice_t result)
{
    (void)n;
    struct multi *m = (struct multi *)g;
    if (m->searches_groups && part >= PART_OF_GROUP_SEARCH) {
        group_search_take(m, result);
    } else if (m->topic != NULL && !m->keep_errors && !m->sees_missing && result.ptr[0] == QUEUE_NO_TOPIC) { /* or TOPIC_UNKNOWN */
        static const uint8_t empty[9] = {QUEUE_DONE}; /* no rows, none of them */
        bool key = m->topic->config.stream; /* it may have had another name, or have gone for one that has its name now */
        multi_no_topic(m, m->missing_ok && !key);
        if (m->missing_ok) {
            m->part(m, part, slice_of(empty, sizeof empty));
        }
    } else {
        m->part(m, part, result);
    }
}

static const struct gather_kind MULTI = {.size = sizeof(struct multi), .take = multi_take, .refused = multi_refused, .end = multi_end, .fini = multi_fini,
                                         .counted = true};

struct multi *multi_new(struct call *c, struct topic_ref *t, multi_part_fn part, multi_end_fn end)
{
    struct multi *m = gather_new(c->n, &MULTI, c);
    m->n = c->n;
    m->part = part;
    m->end = end;
    m->row_is_new = c->deferred != NULL && c->deferred->row_is_new;
    if (t != NULL) {
        m->topic = t;
        m->topic_id = t->id;
        if (t->groups != NULL) {
            m->n_partitions = t->config.partitions;
            m->raft_groups = memcpy(xcalloc(m->n_partitions, sizeof *t->groups), t->groups, m->n_partitions * sizeof *t->groups);
        }
        m->deferred = deferred_call_new(c);
        topic_hold(t);
    }
    return m;
}

struct request *multi_op(struct multi *m, uint32_t group, enum queue_op_kind kind, uint32_t part)
{
    struct request *r = queue_request(m->n, group, kind, gather_done);
    gather_await(&m->g, r, part);
    return r;
}

struct request *multi_topic_op(struct multi *m, enum topic_op_kind kind)
{
    struct request *r = topics_request(m->n, kind, gather_done);
    gather_await(&m->g, r, 0);
    return r;
}

struct request *multi_query(struct multi *m, uint32_t group, uint32_t part, const struct queue_query *q)
{
    struct request *r = gather_ask(m->n, &m->g, group, part);
    buf_put_u8(&r->payload, SERVICE_QUEUE);
    queue_query_encode(&r->payload, q);
    return r;
}

void multi_begin(struct multi *m)
{
    gather_go(m->n, &m->g);
}
