/* Applies BATCH and ATOMIC entries to a group's store: each operation on its key, with the versions in its result. */
#include "nodes/legacy/replay/cache_sm_entries.h"

#include "communication/resp.h"
#include "nodes/base_node/membership/cluster_version.h"

enum {
    BATCH_FETCH = 16,
    REPLIES_BYTES_MAX =
        256 * 1024 * 1024, /* of an entry of somebody who may lie: a few bytes ask for a value of a megabyte */
};

void cache_put_op(struct buf *out, slice_t key, slice_t op)
{
    buf_put_bytes(out, key);
    buf_put_bytes(out, op);
}

bool next_op(struct reader *r, struct batch_op *o)
{
    o->key = reader_bytes(r);
    o->op = reader_bytes(r);
    return r->ok && o->key.len <= LIMIT_KEY_BYTES;
}

bool sm_has_version(const struct cache_sm *m, uint32_t cluster_version)
{
    return m->cluster_version == 0 || m->cluster_version >= cluster_version;
}

/* A liar may ask for what programs of the cluster's version do not know yet. All replicas must leave that alone. */
bool sm_entry_has_version(const struct cache_sm *m, enum cache_entry_kind kind, struct reader r)
{
    bool newer = (kind == CACHE_ENTRY_ATOMIC && reader_u8(&r) >= CACHE_MULTI_SCRIPT) ||
                 (kind == CACHE_ENTRY_CLEAR && reader_left(&r) > 0);
    return !newer || sm_has_version(m, FEATURE_SCRIPTS);
}

void sm_guard_from_floor(const struct cache_sm *m, slice_t key, slice_t op, struct cache_item *item)
{
    if (item->guard.len > 0 || m->guards.floors[database_of(key)] == NULL) {
        return;
    }
    item->guard = cache_op_fence_resource(op);
    item->token = item->guard.len > 0 ? cache_sm_fence_floor(m, key, item->guard) : 0;
    item->guard = item->token > 0 ? item->guard : SLICE_NONE;
}

/* The item after the change; false: it stays as it was. */
static bool changed_item(const struct cache_change *ch, struct cache_item *item)
{
    switch (ch->kind) {
    case CACHE_KEEP:
        break;
    case CACHE_PUT:
        item->exists = true;
        item->value = buf_slice(&ch->value);
        item->large = ch->large;
        item->type = 0;
        item->expire_ms = ch->expire_ms;
        break;
    case CACHE_EXPIRE:
        item->expire_ms = ch->expire_ms;
        break;
    case CACHE_DELETE:
        item->exists = false;
        item->value = SLICE_NONE;
        item->expire_ms = 0;
        break;
    }
    if (ch->guarded) {
        item->guard = ch->guard;
        item->token = ch->token;
    }
    return ch->kind != CACHE_KEEP || ch->guarded;
}

/* A command whose answer is a part of another one's cannot show a value in parts, nor may a script see its stand-in. */
static bool shows_part(const struct cache_sm *m, const struct cell *c, slice_t op, struct buf *out)
{
    bool shows = m->combined_reply && c != NULL && c->key_bits & CELL_LARGE && cell_lives(c, m->now_ms) &&
                 cache_op_shows(op, 1) > 0;
    if (shows) {
        resp_error(
            out, "LIMIT",
            "the value has more than %d bytes: read it by a command of its own, outside of transactions and scripts",
            LIMIT_VALUE_BYTES);
    }
    return shows;
}

/* A value in parts that the op brings is whole, or the op is refused; whatever becomes of it otherwise, a key has it
 * then or it goes. */
static bool lacks_parts(struct cache_sm *m, bool puts, slice_t value, struct buf *out, size_t start)
{
    if (puts && cache_sm_has_large(m, value)) {
        return false;
    }
    cache_sm_discard_large(m, value);
    if (puts) {
        out->len = start;
        resp_error(out, "BUSY", "parts of the value are not in memory any more: nothing was done, send it again");
    }
    return puts;
}

/* Alone such a command is answered that no string has the key, and its node asks further; here nobody would. */
static bool is_about_other(const struct cache_sm *m, const struct batch_op *o, struct buf *out)
{
    const char *type = m->combined_reply && cache_op_is_any_key(o->op) ? sm_other_type(m, o->key) : NULL;
    if (type != NULL) {
        cache_op_on_other(o->op, type, out);
    }
    return type != NULL;
}

bool sm_refuses_typed(const struct cache_sm *m, const struct cell *c, struct buf *out)
{
    bool typed = c != NULL && c->type != 0 && cell_lives(c, m->now_ms);
    if (typed) {
        buf_append_str(out, TYPED_KEY_REPLY);
    }
    return typed;
}

/* *at: the key's cell, before and after. */
static bool run_on(struct cache_sm *m, struct cell **at, const struct batch_op *o, uint64_t wall_ms, struct buf *out)
{
    struct cell *c = *at;
    struct cache_item item = c != NULL ? cell_item(c) : (struct cache_item){0};
    size_t start = out->len;
    slice_t large;
    bool lives = c != NULL && cell_lives(c, m->now_ms);
    if (sm_refuses_typed(m, c, out) || shows_part(m, c, o->op, out) || (!lives && is_about_other(m, o, out))) {
        return false;
    }
    item.other = !lives && cache_op_heeds_other(o->op) && sm_other_type(m, o->key) != NULL;
    sm_guard_from_floor(m, o->key, o->op, &item);
    cache_op_run(o->op, &item, (struct cache_clock){m->now_ms, wall_ms}, &m->change, out);
    if (cache_op_large(o->op, &large) && lacks_parts(m, m->change.kind == CACHE_PUT, large, out, start)) {
        return false;
    }
    if (cache_op_ends_fill(o->op)) {
        cache_sm_end_fill(m, o->key); /* F2: whether it found anything to do or not */
    }
    if (!changed_item(&m->change, &item)) {
        return false;
    }
    if (m->change.kind == CACHE_PUT && !sm_has_room(m, c != NULL ? cell_cost(c) : 0, item_cost(o->key, &item))) {
        out->len = start;
        sm_say_full(out);
        return false;
    }
    *at = sm_put(m, c, o->key, &item, m->index);
    sm_touched(m, o->key, m->index, item.exists);
    return true;
}

bool sm_run(struct cache_sm *m, const struct batch_op *o, uint64_t wall_ms, struct buf *out)
{
    struct cell *c = sm_cell(m, o->key);
    return run_on(m, &c, o, wall_ms, out);
}

bool sm_batch_valid(struct reader r)
{
    struct batch_op o;
    reader_u64(&r);
    uint32_t n = reader_u32(&r);
    if (!r.ok || n == 0 || n > reader_left(&r) / 8) {
        return false;
    }
    for (uint32_t i = 0; i < n; i++) {
        if (!next_op(&r, &o) || !cache_op_valid(o.op)) {
            return false;
        }
    }
    return reader_done(&r);
}

static bool answers_too_much(const struct cache_sm *m, struct buf *out)
{
    bool too_much = m->opt.members > 0 && out->len > REPLIES_BYTES_MAX;
    if (too_much) {
        resp_error(out, "LIMIT",
                   "this node asked for more than %d MiB at once: nothing was done, ask for less at a time",
                   REPLIES_BYTES_MAX >> 20);
    }
    return too_much;
}

static void batch_op_run(struct cache_sm *m, const struct batch_op *o, uint64_t hash, uint64_t wall_ms, struct buf *out)
{
    struct cell **found = table_find_hashed(sm_table(m, o->key), hash, o->key), *c = found != NULL ? *found : NULL;
    uint64_t before = sm_version(m, o->key, c);
    buf_put_u32(out, 0);
    size_t at = out->len;
    bool changed = !answers_too_much(m, out) && run_on(m, &c, o, wall_ms, out);
    le32_put(out->ptr + at - 4, (uint32_t)(out->len - at));
    sm_put_versions(out, before, changed ? m->index : before, c != NULL && cell_lives(c, m->now_ms));
}

/* A few ops at a time, whose keys are fetched together: in a memory larger than the processor's caches each would wait
 * for it twice. */
void sm_batch_run(struct cache_sm *m, struct reader r)
{
    struct buf *out = &m->out->replies;
    struct batch_op ops[BATCH_FETCH];
    uint64_t hashes[BATCH_FETCH], wall_ms = reader_u64(&r);
    uint32_t left = reader_u32(&r);
    buf_put_u32(out, left);
    while (left > 0) {
        uint32_t n = left < BATCH_FETCH ? left : BATCH_FETCH;
        for (uint32_t i = 0; i < n; i++) {
            bool ok = next_op(&r, &ops[i]);
            syn_assert(ok); /* sm_batch_valid */
            hashes[i] = table_hash(m->tables.of[0], ops[i].key);
        }
        table_fetch_buckets(m->tables.of[0], hashes, n);
        table_fetch_cells(m->tables.of[0], hashes, n);
        for (uint32_t i = 0; i < n; i++) {
            batch_op_run(m, &ops[i], hashes[i], wall_ms, out);
        }
        left -= n;
    }
}

void sm_atomic_run(struct cache_sm *m, struct reader r)
{
    struct buf *out = &m->out->replies;
    buf_put_u32(out, 1);
    buf_put_u32(out, 0);
    size_t at = out->len;
    bool told = reader_left(&r) > 0 && r.p[0] == CACHE_MULTI_SCRIPTS; /* who asked hears at which entry they were run */
    bool changed = multi_run(m, r, out);
    le32_put(out->ptr + at - 4, (uint32_t)(out->len - at));
    sm_put_versions(out, told && !changed ? m->index : 0, told || changed ? m->index : 0, changed);
}

void sm_clear_run(struct cache_sm *m, struct reader r)
{
    bool spared = reader_left(&r) > 0 && (cache_sm_database(m, 0).keys < m->stats.keys ||
                                          (m->opt.has_unlisted != NULL && m->opt.has_unlisted(m->opt.other_arg)));
    if (!spared) {
        sm_clear(m);
    }
    buf_put_u32(&m->out->replies, 1);
    buf_put_bytes(&m->out->replies, slice_str(spared ? ":0\r\n" : "+OK\r\n"));
    sm_put_versions(&m->out->replies, 0, m->index, false);
}
