/* What an entry does to memory: flushes, fences, holders, expiries, clearing; and requests that come again.
 *
 * An entry is looked through to its end before any of it is done: damaged bytes change nothing. A request with a record is answered from it (R15).
 * MC8: a flush is taken while the key's version is the one that its owner was granted. Of a key that is absent that is the version it had when it went; for
 * one that has expired, the version of what expired, so that an owner's newer value outlives it. */
#include "nodes/cache_node/machine/cache_sm_internal.h"

#include "communication/resp.h"
#include "nodes/replicated/cluster_features.h"
#include "nodes/state_machine/request_origin.h"
#include "nodes/legacy/replay/cache_sm_entries.h"
#include "lua/scripts.h"
#include "utils/array.h"
#include "utils/hash.h"
#include "utils/limits.h"
#include "utils/mutant.h"
#include "utils/version_limits.h"

#include <stdio.h>
#include <stdlib.h>

struct entry {
    enum cache_entry_kind kind;
    struct request_id req;
    uint64_t low;
    struct reader body;
};

static struct cache_result *add_result(struct cache_sm *m, struct request_id req)
{
    struct cache_out *o = m->out;
    syn_assert(o->replies.len <= UINT32_MAX);
    struct cache_result *r = array_push(o->results, o->n_results, o->cap_results);
    *r = (struct cache_result){.req = req, .reply_off = (uint32_t)o->replies.len, .first_touched = o->n_touched};
    return r;
}

void sm_touched(struct cache_sm *m, slice_t key, uint64_t version, bool exists)
{
    struct cache_out *o = m->out;
    *array_push(o->touched, o->n_touched, o->cap_touched) =
        (struct cache_touched){.key = slice_of(NULL, key.len), .version = version, .exists = exists};
    buf_append_slice(&m->names, key);
    sm_changes_note(m, key, version);
}

/* names may have moved while it grew: keys are pointed into it when an entry is done. */
static void point_at_names(struct cache_sm *m, uint32_t first)
{
    const uint8_t *at = m->names.ptr;
    for (uint32_t i = first; i < m->out->n_touched && at != NULL; i++) { /* NULL: all of them are the empty key */
        m->out->touched[i].key.ptr = at;
        at += m->out->touched[i].key.len;
    }
}

void sm_put_versions(struct buf *out, uint64_t before, uint64_t version, bool exists)
{
    buf_put_u64(out, before);
    buf_put_u64(out, version);
    buf_put_u8(out, exists);
}

/* A reply that is all there is of a result. */
static void answer(struct cache_sm *m, const char *resp, uint64_t before, uint64_t version, bool exists)
{
    buf_put_u32(&m->out->replies, 1);
    buf_put_bytes(&m->out->replies, slice_str(resp));
    sm_put_versions(&m->out->replies, before, version, exists);
}

void sm_say_full(struct buf *out)
{
    resp_error(out, "OOM", "command not allowed when used memory > 'maxmemory'.");
}

struct flush { slice_t key; uint64_t base; struct cache_item item; };

static bool get_flush(struct reader r, struct flush *f)
{
    f->key = reader_bytes(&r);
    f->base = reader_u64(&r);
    return cache_get_item(&r, &f->item) && reader_done(&r) && f->key.len <= LIMIT_STORED_KEY_BYTES && f->item.value.len <= LIMIT_COMMAND_BYTES;
}

/* An owner's value was acknowledged to its client: the bound of memory does not refuse it. */
static void flush_run(struct cache_sm *m, const struct flush *f)
{
    struct cell *c = sm_cell(m, f->key);
    uint64_t version = sm_version(m, f->key, c);
    bool fits = f->base < m->index && (c != NULL ? f->base == version : f->base >= version);
    fits = fits && (!f->item.large || cache_sm_has_large(m, f->item.value));
    if (!fits && !MUTANT("S64")) {
        m->stats.flushes_refused++;
        answer(m, "-STALE memory has a newer version\r\n", version, 0, c != NULL && cell_lives(c, m->now_ms));
        return;
    }
    struct cache_item item = f->item;
    item.expire_ms += item.expire_ms != 0 ? m->downtime_ms : 0;
    sm_put(m, c, f->key, &item, m->index);
    sm_touched(m, f->key, m->index, f->item.exists);
    answer(m, "+OK\r\n", version, m->index, f->item.exists);
}

static bool get_fence(struct reader r, slice_t *key)
{
    *key = reader_bytes(&r);
    return reader_done(&r);
}

static void fence_run(struct cache_sm *m, slice_t key)
{
    struct cell *c = sm_cell(m, key);
    uint64_t before = sm_version(m, key, c);
    struct cache_item item = c != NULL ? cell_item(c) : (struct cache_item){0};
    bool lives = c != NULL && cell_lives(c, m->now_ms);
    sm_put(m, c, key, &item, m->index);
    sm_touched(m, key, m->index, lives);
    answer(m, "+OK\r\n", before, m->index, lives);
}

/* Its reply is no RESP. */
static void lease_run(struct cache_sm *m, struct reader r)
{
    struct buf *out = &m->out->replies;
    struct cache_lease_ask a;
    bool ok = get_lease(r, &a);
    syn_assert(ok);
    buf_put_u32(out, 1);
    buf_put_u32(out, 0);
    size_t at = out->len;
    sm_lease_run(m, &a, out);
    le32_put(out->ptr + at - 4, (uint32_t)(out->len - at));
    sm_put_versions(out, 0, 0, false);
}

/* A due key keeps its version: what an owner has that was granted this value, without its expiry, may still come. */
static void due_run(struct cache_sm *m, uint64_t due_ms)
{
    uint64_t until_ms = due_ms < m->now_ms ? due_ms : m->now_ms;
    uint32_t n = 0;
    sm_larges_due(m, until_ms);
    for (const struct due_entry *due; n < CACHE_DUE_MAX && (due = sm_first_due(m)) != NULL && due->at_ms <= until_ms; n++) {
        struct cell *c = due->cell;
        struct cache_item item = cell_item(c);
        uint64_t version = c->version;
        item.exists = false;
        item.expire_ms = 0;
        item.value = SLICE_NONE;
        sm_touched(m, cell_key(c), version, false);
        if (m->opt.expired != NULL) {
            m->opt.expired(m->opt.other_arg, cell_key(c), false, false);
        }
        sm_put(m, c, cell_key(c), &item, version);
        m->stats.expired++;
    }
    sm_fields_due(m, until_ms);
    sm_guards_fold(m);
    char reply[32];
    snprintf(reply, sizeof reply, ":%u\r\n", n);
    answer(m, reply, 0, 0, false);
}

static bool get_entry(slice_t bytes, struct entry *e)
{
    *e = (struct entry){.body = reader_of(bytes)};
    struct reader *r = &e->body;
    e->kind = reader_u8(r);
    if (!cache_entry_is_bare(e->kind)) {
        e->req = request_id_read(r);
        e->low = reader_u64(r);
    }
    return r->ok && e->kind > 0 && e->kind < CACHE_ENTRY_MAX;
}

/* The whole body is what the kind says. */
static bool is_valid(const struct cache_sm *m, const struct entry *e)
{
    struct reader r = e->body;
    struct flush f;
    struct cache_lease_ask a;
    slice_t key;
    switch (e->kind) {
    case CACHE_ENTRY_BATCH: return sm_batch_valid(r);
    case CACHE_ENTRY_ATOMIC: return sm_entry_has_version(m, e->kind, r) && multi_valid(m, r);
    case CACHE_ENTRY_FLUSH: return get_flush(r, &f);
    case CACHE_ENTRY_FENCE:
    case CACHE_ENTRY_UNFILL: return get_fence(r, &key) && KEY_FITS(version_limits(m->cluster_version), key);
    case CACHE_ENTRY_LEASE: return get_lease(r, &a) && KEY_FITS(version_limits(m->cluster_version), a.key);
    case CACHE_ENTRY_HOLD: return reader_left(&r) == 4 || (reader_left(&r) == 8 && m->cluster_version >= FEATURE_ENGINE);
    case CACHE_ENTRY_UNHOLD: reader_u32(&r); return reader_done(&r);
    case CACHE_ENTRY_BOUND:
        reader_u64(&r);
        return m->cluster_version >= FEATURE_TENANTS ? node_memory_read(&r, &(struct node_memory){0}) : reader_done(&r);
    case CACHE_ENTRY_DUE:
    case CACHE_ENTRY_ORDER: reader_u64(&r); return reader_done(&r);
    case CACHE_ENTRY_CLEAR: return reader_left(&r) == 0 || (sm_entry_has_version(m, e->kind, r) && reader_u8(&r) == 0 && reader_done(&r));
    case CACHE_ENTRY_REFILL: reader_u64(&r); return reader_done(&r) && m->cluster_version >= FEATURE_SCRIPT_BUDGET;
    case CACHE_ENTRY_KEEP: return reader_left(&r) == CACHE_LARGE_REF_BYTES && m->cluster_version >= FEATURE_LIVE_MEMORY;
    case CACHE_ENTRY_PART: return sm_part_valid(r);
    case CACHE_ENTRY_VOTE: reader_u64(&r); return reader_done(&r) && m->opt.members > 0;
    case CACHE_ENTRY_MAX: break;
    }
    return false;
}

static void dispatch(struct cache_sm *m, const struct entry *e)
{
    struct reader r = e->body;
    struct flush f;
    slice_t key;
    switch (e->kind) {
    case CACHE_ENTRY_BATCH: sm_batch_run(m, r); break;
    case CACHE_ENTRY_ATOMIC: sm_atomic_run(m, r); break;
    case CACHE_ENTRY_FLUSH:
        if (get_flush(r, &f)) {
            flush_run(m, &f);
        }
        break;
    case CACHE_ENTRY_FENCE:
        if (get_fence(r, &key)) {
            fence_run(m, key);
        }
        break;
    case CACHE_ENTRY_HOLD: {
        uint32_t node = reader_u32(&r);
        bool held = sm_hold(m, node, reader_left(&r) > 0 ? reader_u32(&r) : 0);
        answer(m, held ? "+OK\r\n" : "-LIMIT too many holders\r\n", 0, 0, held);
        break;
    }
    case CACHE_ENTRY_UNHOLD:
        sm_unhold(m, reader_u32(&r));
        answer(m, "+OK\r\n", 0, 0, false);
        break;
    case CACHE_ENTRY_DUE: due_run(m, reader_u64(&r) + m->downtime_ms); break;
    case CACHE_ENTRY_CLEAR: sm_clear_run(m, r); break;
    case CACHE_ENTRY_LEASE: lease_run(m, r); break;
    case CACHE_ENTRY_UNFILL:
        if (get_fence(r, &key)) {
            cache_sm_end_fill(m, key);
            answer(m, "+OK\r\n", 0, 0, false);
        }
        break;
    case CACHE_ENTRY_BOUND:
        sm_set_bound(m, reader_u64(&r));
        node_memory_read(&r, &m->node);
        answer(m, "+OK\r\n", 0, 0, false);
        break;
    case CACHE_ENTRY_ORDER: {
        bool set = sm_set_order(m, reader_u64(&r));
        answer(m, set ? "+OK\r\n" : "-ERR there are keys\r\n", 0, 0, false);
        break;
    }
    case CACHE_ENTRY_PART: {
        struct buf error = {0};
        sm_part_run(m, e->req.origin, r, &error);
        buf_put_u8(&error, 0);
        answer(m, error.len > 1 ? (const char *)error.ptr : "+OK\r\n", 0, 0, false);
        buf_fini(&error);
        break;
    }
    case CACHE_ENTRY_VOTE:
        sm_vote(m, origin_slot(e->req.origin), reader_u64(&r));
        answer(m, "+OK\r\n", 0, 0, false);
        break;
    case CACHE_ENTRY_REFILL:
        scripts_refill(m, reader_u64(&r));
        answer(m, "+OK\r\n", 0, 0, false);
        break;
    case CACHE_ENTRY_KEEP: answer(m, "+OK\r\n", 0, 0, false); break;
    case CACHE_ENTRY_MAX: SYN_UNREACHABLE();
    }
}

bool cache_sm_knows(struct cache_sm *m, struct request_id req)
{
    return dedup_find(&m->dedup, req) != NULL || dedup_too_old(&m->dedup, req);
}

static void answer_again(struct cache_sm *m, struct request_id req)
{
    const struct record *old = dedup_find(&m->dedup, req);
    if (old != NULL) {
        struct cache_result *res = add_result(m, req);
        buf_append_slice(&m->out->replies, slice_of(old->reply, old->len));
        res->reply_len = old->len;
        res->repeated = true;
    }
}

static void run(struct cache_sm *m, const struct entry *e)
{
    bool remembers = m->opt.members == 0 && e->req.origin != 0;
    uint64_t log_ms = m->now_ms - m->downtime_ms; /* No wall clock may make memory forget an answer. */
    if (m->opt.members == 0) {
        dedup_advance(&m->dedup, e->req, e->low, log_ms);
    }
    if (remembers && cache_sm_knows(m, e->req)) {
        answer_again(m, e->req);
        return;
    }
    add_result(m, e->req);
    dispatch(m, e);
    struct cache_out *o = m->out;
    struct cache_result *res = &o->results[o->n_results - 1];
    res->reply_len = (uint32_t)(o->replies.len - res->reply_off);
    res->n_touched = o->n_touched - res->first_touched;
    point_at_names(m, res->first_touched);
    slice_t reply = slice_of(o->replies.ptr + res->reply_off, res->reply_len);
    m->history = hash_bytes(m->history, reply);
    if (remembers) {
        dedup_add(&m->dedup, e->req, log_ms, 0, reply);
    }
}

void cache_sm_apply(struct cache_sm *m, uint64_t index, uint64_t now_ms, slice_t entry, struct cache_out *out)
{
    struct entry e;
    cache_sm_begin(m, index, now_ms);
    m->out = out;
    m->script_work = SCRIPT_WORK;
    m->calls = 0;
    m->history = hash_u64(hash_bytes(m->history, entry) ^ index);
    buf_clear(&m->names);
    if (get_entry(entry, &e) && is_valid(m, &e)) {
        run(m, &e);
    }
    cache_sm_end(m);
    m->out = NULL;
}
