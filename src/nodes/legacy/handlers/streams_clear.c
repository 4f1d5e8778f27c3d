/* Deletes streams for FLUSHALL and FLUSHDB, one page at a time and one group after another. It also deletes the streams
 * that do not count as keys, because each has an entry in the topic directory and no other key command can find it.
 *
 * A group is listed to its end before any of its streams is deleted, and streams that are created after that are kept.
 * Otherwise a client could find a stream deleted, write it again, and lose that write to the same command. */
#include "nodes/queue_node/doors/queue_door.h"

#include "nodes/legacy/handlers/other_types.h"

enum { KNOWN, ENDED, DROPPED /* answers to what is asked of a group, in this order */, PAGE = 1000 };

struct clear {
    struct gather g;
    struct gather *of;   /* whose question this is, ... */
    uint32_t number;     /* ... and which */
    uint32_t database;   /* DATABASES: all */
    uint32_t group, end; /* whose turn it is, and the one behind the last */
    uint64_t cursor;
    bool listed;     /* The group has been listed to its end once, so `newest` is final. */
    uint64_t newest; /* The highest topic_root() in that listing. A stream that is created later has a higher one. */
    struct buf page; /* u64 each: streams that are to end */
    bool renamed;    /* one of them, or ended, by somebody else: the group is asked again until it has heard of that */
};

static void ask(struct node *n, struct clear *x)
{
    struct request *r = gather_ask(n, &x->g, x->group, KNOWN);
    buf_put_u8(&r->payload, SERVICE_QUEUE);
    queue_query_encode(
        &r->payload,
        &(struct queue_query){
            .kind = QQ_KEYS, .first = {x->cursor, 0}, .count = PAGE, .partition = x->database, .by_id = true});
    request_submit(n, r);
}

static void next(struct node *n, struct clear *x)
{
    x->cursor = x->renamed ? 0 : x->cursor;
    if (x->cursor == 0 && !x->renamed) {
        x->group++;
        x->listed = false;
        x->newest = 0;
    }
    if (x->group < x->end) {
        ask(n, x);
    }
}

static void known(struct node *n, struct clear *x, struct reader *r)
{
    bool is_first_page = x->cursor == 0;
    x->cursor = reader_u64(r);
    x->renamed = false;
    buf_clear(&x->page);
    for (uint32_t i = reader_u32(r); i > 0 && r->ok; i--) {
        reader_bytes(r);
        uint64_t id = reader_u64(r);
        if (!x->listed && topic_root(id) > x->newest) {
            x->newest = topic_root(id);
        }
        if (topic_root(id) <= x->newest) {
            buf_put_u64(&x->page, id);
        }
    }
    if (!x->listed) {
        x->listed = x->cursor == 0;
        if (!x->listed || !is_first_page) { /* A listing that fits one page need not be repeated. */
            ask(n, x);
            return;
        }
    }
    if (x->page.len == 0) {
        next(n, x);
        return;
    }
    struct request *e = topics_request(n, TOPIC_OP_END, gather_done);
    gather_await(&x->g, e, ENDED);
    buf_append_slice(&e->payload, buf_slice(&x->page));
    request_submit(n, e);
}

/* Whoever asks for one of them from now on must not find its partition. */
static void ended(struct node *n, struct clear *x, struct reader *r)
{
    uint32_t went = reader_u32(r);
    x->renamed = went < x->page.len / sizeof(uint64_t);
    buf_clear(&x->page);
    buf_append_slice(&x->page, reader_take(r, reader_left(r)));
    if (!groups_need_notify(n) || went == 0) {
        next(n, x);
        return;
    }
    struct request *d = queue_request(n, x->group, QUEUE_OP_DROP, gather_done);
    gather_await(&x->g, d, DROPPED);
    buf_append_slice(&d->payload, buf_slice(&x->page));
    request_submit(n, d);
}

static void refused(struct node *n, struct gather *g, uint32_t number, slice_t error)
{
    const struct clear *x = (struct clear *)g;
    (void)number;
    gather_fail(g, error);
    gather_answer(n, x->of, x->number, error);
}

static void take(struct node *n, struct gather *g, uint32_t number, slice_t result)
{
    struct clear *x = (struct clear *)g;
    struct reader r = reader_of(result);
    uint8_t code = reader_u8(&r);
    if (number == KNOWN && code != QUEUE_DONE) {
        refused(n, g, number, SLICE_LIT(UPGRADED_DURING_FLUSH_REPLY));
    } else if (number == KNOWN) {
        known(n, x, &r);
    } else if (number == ENDED) {
        ended(n, x, &r);
    } else {
        next(n, x);
    }
}

static void end(struct node *n, struct gather *g, struct buf *reply)
{
    const struct clear *x = (struct clear *)g;
    (void)reply;
    gather_answer(n, x->of, x->number, SLICE_LIT("+OK\r\n"));
}

static void fini(struct gather *g)
{
    buf_fini(&((struct clear *)g)->page);
}

static const struct gather_kind CLEAR = {
    .size = sizeof(struct clear), .take = take, .refused = refused, .end = end, .fini = fini};

void streams_clear(struct node *n, uint32_t database, struct gather *g, uint32_t number)
{
    struct clear *x = gather_new(n, &CLEAR, NULL);
    struct group_span of = database_groups(n, SERVICE_QUEUE, database);
    x->of = g;
    x->number = number;
    x->database = database;
    x->group = of.first;
    x->end = of.first + of.count;
    ask(n, x);
    gather_go(n, &x->g);
}
