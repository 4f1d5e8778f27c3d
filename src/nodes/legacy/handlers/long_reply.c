/* Keeps long replies at the node that made them, and fetches them at the client's node (long_reply.h). */
#include "nodes/legacy/handlers/long_reply.h"

#include "communication/resp.h"
#include "nodes/doors/gather.h"
#include "nodes/keyspace/routing/client_queue.h"
#include "utils/alloc.h"

enum {
    PIECE_BYTES = 1024 * 1024,
    KEPT_BYTES_MAX = 2 * LONG_REPLY_BYTES_MAX, /* No further reply is kept while the others have this size. */
    PIECE_MARK = 'P',
};

struct long_reply {
    struct long_reply *next;
    uint64_t id; /* random, because a new leader must not mistake it for one of its own */
    uint64_t used_ms;
    size_t len;
    uint8_t bytes[];
};

static void drop(struct long_reply **link)
{
    struct long_reply *reply = *link;
    *link = reply->next;
    free(reply);
}

void long_replies_expire(struct node *n)
{
    for (struct long_reply **link = &engine_node(n)->long_replies; *link != NULL;) {
        if (n->now_ms - (*link)->used_ms > n->opt.request_timeout_ms) {
            drop(link);
        } else {
            link = &(*link)->next;
        }
    }
}

void long_replies_drop_after(struct node *n, const struct long_reply *newest)
{
    while (engine_node(n)->long_replies != newest) {
        drop(&engine_node(n)->long_replies);
    }
}

bool long_replies_have_room(const struct node *n)
{
    uint64_t bytes = 0;
    for (const struct long_reply *reply = engine_node(n)->long_replies; reply != NULL; reply = reply->next) {
        bytes += reply->len;
    }
    return bytes < KEPT_BYTES_MAX;
}

void long_reply_keep(struct node *n, struct buf *out, size_t start)
{
    struct long_reply *reply = xmalloc(sizeof *reply + out->len - start);
    *reply = (struct long_reply){engine_node(n)->long_replies, prng_u64(&n->prng), n->now_ms, out->len - start};
    memcpy(reply->bytes, out->ptr + start, reply->len);
    engine_node(n)->long_replies = reply;
    uint8_t placeholder[LONG_REPLY_PLACEHOLDER_BYTES] = {LONG_REPLY_PLACEHOLDER_KIND};
    le64_put(placeholder + 1, reply->id);
    le64_put(placeholder + 1 + sizeof reply->id, reply->len);
    out->len = start;
    resp_verbatim(out, "ref", slice_of(placeholder, sizeof placeholder));
}

/* The query holds the reply's ID and an offset. The answer is the byte PIECE_MARK and then the piece. The piece is
 * empty if this node does not have the reply, as after a leader change, and the mark keeps the answer from being empty.
 */
bool long_reply_query(struct node *n, slice_t query, struct buf *piece)
{
    struct reader r = reader_of(query);
    uint64_t id = reader_u64(&r), offset = reader_u64(&r);
    struct long_reply **link = &engine_node(n)->long_replies;
    while (*link != NULL && (*link)->id != id) {
        link = &(*link)->next;
    }
    if (!reader_done(&r)) {
        return false;
    }
    buf_put_u8(piece, PIECE_MARK);
    if (*link != NULL && offset < (*link)->len) {
        size_t left = (*link)->len - offset;
        buf_append(piece, (*link)->bytes + offset, left < PIECE_BYTES ? left : PIECE_BYTES);
        (*link)->used_ms = n->now_ms;
        if (left <= PIECE_BYTES) {
            drop(link);
        }
    }
    return true;
}

/* --- The client's node */

struct fetch {
    struct gather g;
    struct incomplete_unit of;
    uint64_t id, len;
    struct buf reply, keys_read;
    bool failed; /* `reply` holds an error, or is empty if the command must be repeated */
};

static void on_refused(struct node *n, struct gather *g, uint32_t number, slice_t error)
{
    struct fetch *f = (struct fetch *)g;
    (void)n, (void)number;
    buf_clear(&f->reply);
    buf_append_slice(&f->reply, error);
    f->failed = true;
}

static void on_piece(struct node *n, struct gather *g, uint32_t number, slice_t answer)
{
    struct fetch *f = (struct fetch *)g;
    if (answer.len == 0 || answer.ptr[0] != PIECE_MARK) {
        on_refused(n, g, number, reply_malformed().bytes);
        return;
    }
    slice_t piece = slice_of(answer.ptr + 1, answer.len - 1);
    buf_append_slice(&f->reply, piece);
    if (piece.len == 0) {
        on_refused(n, g, number, SLICE_NONE);
    } else if (f->reply.len >= f->len && resp_reply_size(buf_slice(&f->reply)) != f->reply.len) {
        on_refused(n, g, number, reply_malformed().bytes);
    }
}

/* Runs at the start and after each piece. */
static void advance(struct node *n, struct gather *g, struct buf *unused)
{
    struct fetch *f = (struct fetch *)g;
    (void)unused;
    if (f->failed || f->reply.len >= f->len) {
        struct unit_result result = {.body = buf_slice(&f->reply), .keys_read = buf_slice(&f->keys_read)};
        client_queue_finish(n, f->of.unit, &result, f->of.index);
        return;
    }
    struct request *r = gather_ask(n, g, f->of.group, 0);
    buf_put_u8(&r->payload, SERVICE_OLD_TRANSACTION);
    buf_put_u64(&r->payload, f->id);
    buf_put_u64(&r->payload, f->reply.len);
    request_submit(n, r);
}

static void fetch_fini(struct gather *g)
{
    struct fetch *f = (struct fetch *)g;
    buf_fini(&f->reply);
    buf_fini(&f->keys_read);
}

void long_reply_fetch(struct node *n, const struct incomplete_unit *unit, slice_t placeholder, slice_t keys_read)
{
    static const struct gather_kind FETCH = {
        .size = sizeof(struct fetch), .take = on_piece, .refused = on_refused, .end = advance, .fini = fetch_fini};
    struct fetch *f = gather_new(n, &FETCH, NULL);
    f->of = *unit;
    f->id = le64_get(placeholder.ptr + 1);
    f->len = le64_get(placeholder.ptr + 1 + sizeof f->id);
    buf_append_slice(&f->keys_read, keys_read);
    gather_go(n, &f->g);
}
