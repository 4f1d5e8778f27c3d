/* Applies a transaction's key operations (CACHE_MULTI_TXN) in order, either all or none. The limits on memory and on
 * reply size are checked before the first operation runs. */
#include "nodes/cache_node/machine/cache_sm_internal.h"
#include "nodes/legacy/replay/cache_sm_entries.h"

enum {
    HEAD_BYTES = 1 + 3 * 8,
    STILL_BYTES = 1 + 8 + 1,
    ITEM_MORE_BYTES = 256 /* expiry, guard, what the table has of it */
};
enum {
    ANSWERS_BYTES = LIMIT_FRAME_BYTES / 4 * 3 /* of values; errors and other services have the rest */,
    ANSWER_MORE_BYTES = 16,
    PLACES = 4096,
    REACHED_PLACES = 512
};
enum { PASSED_BYTES = 64 * 1024 * 1024 /* of values: nobody else is served meanwhile, on any replica */ };

static uint8_t first_of(slice_t op)
{
    return op.len > 0 ? op.ptr[0] : 0;
}

/* Of SEVERAL: as it follows the head of an ATOMIC entry. */
static struct reader several(slice_t op)
{
    return reader_of(slice_of(op.ptr + 1, op.len - 1));
}

bool txn_op_valid(const struct cache_sm *m, slice_t op)
{
    switch (first_of(op)) {
    case CACHE_WATCHED:
        return op.len == STILL_BYTES;
    case CACHE_NAMED:
        return op.len == 1;
    case CACHE_SEVERAL:
        return op.len > 1 && op.ptr[1] != CACHE_MULTI_TXN && op.ptr[1] != CACHE_MULTI_SCRIPTS &&
               multi_valid(m, several(op));
    default:
        return cache_op_valid(op);
    }
}

/* One that has expired since keeps its version. */
static bool has_changed(struct cache_sm *m, const struct batch_op *o)
{
    struct reader r = several(o->op);
    uint64_t index = reader_u64(&r);
    const struct cell *c = sm_cell(m, o->key);
    uint8_t was = reader_u8(&r);
    bool existed = was & CACHE_WAS_THERE, exists = c != NULL && cell_lives(c, m->now_ms);
    return existed != exists ||
           (exists || was & CACHE_WAS_OWNED ? sm_version(m, o->key, c) > index : sm_changed_after(m, o->key, index));
}

static bool is_fenced(const struct cache_sm *m, const struct batch_op *o)
{
    if (first_of(o->op) >= CACHE_NAMED) {
        return false;
    }
    const struct cell *c = sm_cell(m, o->key);
    struct cache_item item = c != NULL ? cell_item(c) : (struct cache_item){0};
    sm_guard_from_floor(m, o->key, o->op, &item);
    return item.guard.len > 0 && cache_op_is_fenced(o->op, &item);
}

/* RENAME moves a value, COPY doubles one, MSETNX brings its own. */
static uint64_t growth(const struct batch_op *o)
{
    switch (first_of(o->op)) {
    case CACHE_WATCHED:
    case CACHE_NAMED:
        return 0;
    case CACHE_SEVERAL:
        return o->op.len + (o->op.ptr[1] == CACHE_MULTI_COPY || o->op.ptr[1] == CACHE_MULTI_COPY_REPLACE
                                ? LIMIT_VALUE_BYTES
                                : ITEM_MORE_BYTES);
    default:
        break;
    }
    size_t value = cache_op_growth(o->op);
    return value > 0 ? value + o->key.len + ITEM_MORE_BYTES : 0;
}

static bool moves_values(struct reader r, const struct multi *x)
{
    struct batch_op o;
    bool moves = false;
    for (uint32_t i = 0; i < x->n && !moves && next_op(&r, &o); i++) {
        moves = first_of(o.op) == CACHE_SEVERAL;
    }
    return moves;
}

/* How long the value of a key may be after what came before in the transaction. */
struct reached {
    slice_t key;
    size_t bytes;
};

/* The same where no value leaves its key: what a key had, or was given before, is there already. A thousand SETBITs of
 * one bitmap need it once. */
static uint64_t more(const struct cache_sm *m, struct reached *places, const struct batch_op *o)
{
    uint64_t most = growth(o);
    if (most == 0) {
        return 0;
    }
    struct reached *at = &places[grave_hash(o->key) % REACHED_PLACES];
    const struct cell *c = sm_cell(m, o->key);
    size_t had = c != NULL ? cell_item(c).value.len : 0;
    had = at->key.ptr != NULL && slice_eq(at->key, o->key) && at->bytes > had ? at->bytes : had;
    size_t now = cache_op_leaves(o->op, had), alone = cache_op_growth(o->op);
    now = now > alone ? now : alone;
    *at = (struct reached){.key = o->key, .bytes = now > had ? now : had};
    return now > had ? now - had + o->key.len + ITEM_MORE_BYTES : 0;
}

static bool has_room_for_all(struct cache_sm *m, struct reader r, const struct multi *x)
{
    struct reached places[REACHED_PLACES] = {0};
    struct batch_op o;
    uint64_t bytes = 0;
    bool moves = m->bound != 0 && moves_values(r, x);
    for (uint32_t i = 0; i < x->n && m->bound != 0 && next_op(&r, &o); i++) {
        bytes += moves ? growth(&o) : more(m, places, &o);
    }
    return bytes == 0 || sm_has_room(m, 0, bytes);
}

/* How long values may have become by now, by hash of their keys. Keys that share a place are thought to be as long as
 * the longest. */
struct lengths {
    const struct cache_sm *m;
    uint32_t longest[PLACES];
    bool scripted[PLACES]; /* a script may have made it as long as values get */
};

static uint32_t *longest(struct lengths *l, slice_t key)
{
    return &l->longest[grave_hash(key) % PLACES];
}

static size_t length(struct lengths *l, slice_t key)
{
    const struct cell *c = sm_cell(l->m, key);
    size_t now = c != NULL ? cache_value_length(cell_item(c).value) : 0, then = *longest(l, key);
    return now > then ? now : then;
}

/* What the op looks through, or copies. INCRBYFLOAT takes long for each digit, but what has more than these is no
 * number. */
static uint64_t passes(struct lengths *l, const struct batch_op *o, size_t before)
{
    if (!l->scripted[grave_hash(o->key) % PLACES]) {
        return cache_op_passes(o->op, before);
    }
    uint64_t most = cache_op_passes(o->op, LIMIT_VALUE_BYTES);
    return most <= LIMIT_VALUE_BYTES ? most : cache_op_passes(o->op, CACHE_REAL_BYTES);
}

/* RENAME and COPY have the value of the first key at the second. Returns how much is copied. */
static uint64_t several_leave(struct lengths *l, slice_t op)
{
    struct reader r = several(op);
    struct multi x;
    struct batch_op o;
    bool ok = get_multi(&r, &x);
    size_t before = 0;
    uint64_t passed = 0;
    for (uint32_t i = 0; ok && x.kind == CACHE_MULTI_SCRIPT && i < x.n && next_op(&r, &o);
         i++) { /* its own work is bounded */
        l->scripted[grave_hash(o.key) % PLACES] = true;
    }
    ok = ok && x.kind != CACHE_MULTI_SCRIPT;
    for (uint32_t i = 0; ok && i < x.n && next_op(&r, &o); i++) {
        size_t now = x.kind == CACHE_MULTI_MSETNX ? cache_op_leaves(o.op, length(l, o.key)) : length(l, o.key);
        *longest(l, o.key) = (uint32_t)(now > before ? now : before);
        before = x.kind == CACHE_MULTI_MSETNX ? 0 : now;
        passed += i == 0 ? before / CACHE_COPY_SHARE : 0;
    }
    return passed;
}

/* An answer travels in one frame, and every replica remembers it. */
static enum cache_txn_verdict is_bounded(const struct cache_sm *m, struct reader r, const struct multi *x)
{
    struct lengths l = {.m = m};
    struct batch_op o;
    uint64_t bytes = 0, passed = 0;
    for (uint32_t i = 0; i < x->n && next_op(&r, &o); i++) {
        uint8_t first = first_of(o.op);
        if (first == CACHE_SEVERAL) {
            passed += several_leave(&l, o.op);
        } else if (first != CACHE_WATCHED && first != CACHE_NAMED) {
            size_t before = length(&l, o.key);
            bytes += cache_op_shows(o.op, before) + ANSWER_MORE_BYTES;
            passed += passes(&l, &o, before);
            *longest(&l, o.key) = (uint32_t)cache_op_leaves(o.op, before);
        }
    }
    return bytes > ANSWERS_BYTES ? CACHE_TXN_REPLY_LIMIT : passed > PASSED_BYTES ? CACHE_TXN_WORK_LIMIT : CACHE_TXN_OK;
}

enum cache_txn_verdict cache_sm_validate(struct cache_sm *m, uint64_t now_ms, slice_t entry)
{
    struct reader r = reader_of(entry);
    struct multi x;
    struct batch_op o;
    bool atomic =
        reader_take(&r, HEAD_BYTES).len == HEAD_BYTES && entry.ptr[0] == CACHE_ENTRY_ATOMIC && multi_valid(m, r);
    if (!atomic || !get_multi(&r, &x) || x.kind != CACHE_MULTI_TXN) {
        return CACHE_TXN_MALFORMED;
    }
    m->now_ms = now_ms + m->downtime_ms;
    struct reader at = r;
    for (uint32_t i = 0; i < x.n && next_op(&at, &o); i++) {
        if (first_of(o.op) == CACHE_WATCHED && has_changed(m, &o)) {
            return CACHE_TXN_WATCH_FAILED;
        }
        if (is_fenced(m, &o)) {
            return CACHE_TXN_FENCED;
        }
    }
    enum cache_txn_verdict bounded = is_bounded(m, r, &x);
    if (bounded != CACHE_TXN_OK) {
        return bounded;
    }
    return has_room_for_all(m, r, &x) ? CACHE_TXN_OK : CACHE_TXN_OOM;
}

bool txn_run(struct cache_sm *m, struct reader r, const struct multi *x, struct buf *out)
{
    struct batch_op o;
    bool changed = false;
    size_t from = out->len;
    m->has_room = m->combined_reply = true;
    for (uint32_t i = 0; i < x->n && next_op(&r, &o); i++) {
        uint8_t first = first_of(o.op);
        if (first == CACHE_WATCHED || first == CACHE_NAMED) {
            continue;
        }
        buf_put_u32(out, 0);
        size_t at = out->len;
        changed |= first == CACHE_SEVERAL ? multi_run(m, several(o.op), out) : sm_run(m, &o, x->wall_ms, out);
        if (at - from > LIMIT_FRAME_BYTES) { /* is_bounded cannot know what a script leaves. No answer is sent, then */
            out->len = at;
        }
        le32_put(out->ptr + at - 4, (uint32_t)(out->len - at));
    }
    m->has_room = m->combined_reply = false;
    return changed;
}

bool cache_op_is_transaction(slice_t op)
{
    enum { MULTI_AT = 1 + 3 * 8 };
    return op.len > MULTI_AT && op.ptr[0] == CACHE_ENTRY_ATOMIC && op.ptr[MULTI_AT] == CACHE_MULTI_TXN;
}
