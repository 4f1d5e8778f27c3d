/* Runs MGET, MSET, DEL, UNLINK, EXISTS and TOUCH in portions when they have too many keys for one turn, so that other
 * clients are served in between. FLUSHDB deletes its keys in the same way, and fetches their names a page at a time.
 *
 * These commands are atomic per key only (docs/commands.md, "What differs from Redis"). To keep pipeline order, such a
 * command starts once all earlier commands of its client are answered, and later ones wait until it ends. It stops at
 * the first portion that fails; earlier portions stay in effect. If the client disconnects, a write continues and a
 * read is dropped. */
#include "nodes/cache_node/doors/cache_door.h"

#include "utils/limits.h"

enum { PORTION_BYTES = 1024 * 1024, PORTIONS_AT_ONCE = 8 /* over all commands of a node */ };

struct cache_many {
    struct parked_call call; /* in cache_doors.manys */
    enum cache_join_kind kind;
    const char *each; /* the single-key command to run for each key */
    bool values;      /* each key is followed by a value */
    uint8_t caching;  /* the CLIENT CACHING choice that preceded the command */
    struct buf args;  /* the keys and values, each written by buf_put_bytes */
    size_t at;        /* the offset in `args` of the next portion */
    /* The number of keys in total, not submitted yet, and allowed in one portion. */
    uint32_t keys, left, portion;
    uint64_t crowded_ms; /* when it began to wait in is_crowded(), or 0 */
    bool busy;           /* a portion or a page request is in flight */
    int64_t sum;
    struct buf replies, error;
    bool large; /* some replies are references to large values, which must be streamed */
    /* FLUSHDB only: the groups (u32 each) in which keys of `database` remain to be deleted. */
    struct buf groups;
    uint8_t database;
    uint64_t cursor; /* the SCAN cursor in the first of `groups` */
    /* With write-back, FLUSHDB first waits until the writes that this node had buffered when it began are flushed. This
     * mark identifies them for cacher_flushed(). 0 means no wait. */
    uint64_t flush_mark;
};

static void many_fini(struct parked_call *p)
{
    struct cache_many *m = (struct cache_many *)p;
    buf_fini(&m->args);
    buf_fini(&m->replies);
    buf_fini(&m->error);
    buf_fini(&m->groups);
}

/* The keys are kept in `args` instead of argv: that is more compact, and FLUSHDB refills it with each page. */
static const struct parked_kind MANY = {.size = sizeof(struct cache_many), .fini = many_fini};

bool cache_many(struct call *c, enum cache_join_kind kind, const char *each, bool values)
{
    uint32_t keys = (c->argc - 1) / (values ? 2 : 1);
    uint32_t max_keys = (uint32_t)bound_of(c->n->opt.bounds, BOUND_PORTION_KEYS);
    if (c->transaction != NULL || c->conn->kind != DOOR_RESP || (keys <= max_keys && !c->large)) {
        return false;
    }
    struct cache_many *m = call_park(c, &MANY, &cache_doors(c->n)->manys);
    m->kind = kind;
    m->each = each;
    m->values = values;
    m->caching = track_caching(cache_conn(c->conn));
    m->keys = m->left = keys;
    m->portion = max_keys;
    bound_reached(c->n->opt.bounds, BOUND_PORTION_KEYS, keys);
    size_t bytes = 0;
    for (uint32_t i = 1; i < c->argc; i++) {
        bytes += sizeof(uint32_t) + c->argv[i].len;
    }
    buf_reserve(&m->args, bytes);
    for (uint32_t i = 1; i < c->argc; i++) {
        buf_put_bytes(&m->args, c->argv[i]);
    }
    conn_holds(c->n, c->conn, (int64_t)m->args.len);
    c->conn->alone = true;
    return true;
}

/* Returns the number of keys in the next portion. A portion ends at m->portion keys, or once it has reached
 * PORTION_BYTES. */
static uint32_t portion_keys(const struct cache_many *m)
{
    struct reader r = reader_of(slice_of(m->args.ptr + m->at, m->args.len - m->at));
    uint32_t keys = 0;
    for (size_t bytes = 0; keys < m->left && keys < m->portion && bytes < PORTION_BYTES; keys++) {
        bytes += reader_bytes(&r).len;
        bytes += m->values ? reader_bytes(&r).len : 0;
    }
    return keys;
}

static void portion_begin(struct node *n, struct cache_many *m, struct conn *conn)
{
    struct conn detached = {.kind = DOOR_RESP};
    struct cache_conn detached_state = {.conn = &detached};
    detached.priv[SERVICE_CACHE] = &detached_state;
    struct call call = {.n = n,
                        .conn = conn != NULL ? conn : &detached,
                        .cmd = m->call.cmd,
                        .slot = m->call.slot,
                        .reply = &n->doors->scratch};
    struct cache_conn *k = cache_conn(call.conn);
    uint8_t caching = k->caching;
    uint64_t caching_at = k->caching_at;
    k->caching = m->caching;
    k->caching_at = call.conn->non_client_commands;
    uint32_t keys = portion_keys(m);
    struct cache_join *j = cache_join_new(&call, m->kind, keys);
    j->many = m;
    /* The portion is detached from the client, because `m` sends the reply and writes must continue after a
     * disconnect. */
    j->g.conn = 0;
    m->busy = true;
    struct reader r = reader_of(slice_of(m->args.ptr + m->at, m->args.len - m->at));
    for (uint32_t i = 0; i < keys; i++) {
        slice_t key = reader_bytes(&r);
        slice_t argv[] = {slice_str(m->each), key, m->values ? reader_bytes(&r) : SLICE_NONE};
        cache_submit(&call, argv, m->values ? 3 : 2, j, i);
    }
    m->at = (size_t)(r.p - m->args.ptr);
    m->left -= keys;
    k->caching = caching;
    k->caching_at = caching_at;
}

void cache_many_fail(struct cache_many *m, slice_t error)
{
    if (m->error.len == 0) {
        buf_append_slice(&m->error, error);
    }
}

void cache_many_joined(struct node *n, struct cache_join *j, uint64_t bytes)
{
    struct cache_many *m = j->many;
    m->busy = false;
    m->sum += j->sum;
    m->portion = bytes > PORTION_BYTES && m->portion > 1 ? m->portion / 2 : m->portion;
    struct conn *conn = conn_find(n, m->call.conn);
    if (j->replies == NULL || m->error.len > 0 || conn == NULL) {
        return;
    }
    m->large |= j->large;
    size_t before = m->replies.len;
    for (uint32_t i = 0; i < j->n; i++) {
        buf_append_slice(&m->replies, buf_slice(&j->replies[i]));
    }
    conn_holds(n, conn, (int64_t)(m->replies.len - before));
    if (m->replies.len > LIMIT_REPLY_BYTES) {
        resp_error(&m->error, "LIMIT", "the reply would exceed %d MiB: request fewer keys at a time",
                   LIMIT_REPLY_BYTES >> 20);
    }
}

static void many_end(struct node *n, struct cache_many *m, struct conn *conn)
{
    if (conn != NULL) {
        conn_holds(n, conn, -(int64_t)(m->args.len + m->replies.len));
    }
    if (conn != NULL && m->error.len > 0) {
        conn_reply(n, conn, m->call.slot, buf_slice(&m->error));
    } else if (conn != NULL && m->large) {
        large_download_array(n, conn, m->call.slot, m->keys, buf_slice(&m->replies));
    } else if (conn != NULL && m->kind == JOIN_ARRAY) {
        size_t from = conn->out.len;
        resp_array(&conn->out, m->keys);
        resp_convert(&conn->out, buf_slice(&m->replies), conn->proto);
        conn_written(n, conn, m->call.slot, from);
    } else if (conn != NULL) {
        struct buf b = {0};
        if (m->kind == JOIN_SUM) {
            resp_int(&b, m->sum);
        } else {
            resp_simple(&b, "OK");
        }
        conn_reply(n, conn, m->call.slot, buf_slice(&b));
        buf_fini(&b);
    }
    parked_call_free(&m->call);
}

static bool is_write(const struct cache_many *m)
{
    return m->call.cmd->flags & CMD_WRITE;
}

/* Returns true if a write must wait because, with write-back, this node has too many cached copies that are not flushed
 * yet (back_pressure.c). After REQUEST_TIMEOUT it records a BUSY error and returns false. */
static bool is_crowded(struct node *n, struct cache_many *m)
{
    if (!is_write(m) || !cacher_is_crowded(cache_here(n)->cacher)) {
        m->crowded_ms = 0;
        return false;
    }
    m->crowded_ms = m->crowded_ms == 0 ? n->now_ms : m->crowded_ms;
    if (busy_waited_ms(n, m->crowded_ms) >= n->opt.request_timeout_ms) {
        resp_error(&m->error, "BUSY",
                   "this node has too many unflushed writes: only the first %u of %u keys were processed; retry the "
                   "command later",
                   m->keys - m->left, m->keys);
        return false;
    }
    doors_wake(n, busy_deadline_ms(n, m->crowded_ms, n->opt.request_timeout_ms));
    return true;
}

static bool can_proceed(const struct node *n, const struct cache_many *m)
{
    const struct conn *conn = conn_find(n, m->call.conn);
    return !m->busy && (conn == NULL || conn->first_slot == m->call.slot) &&
           (m->flush_mark == 0 || cacher_flushed(cache_here(n)->cacher, m->flush_mark));
}

/* --- FLUSHDB */

void cache_many_clear(struct node *n, struct conn *c, const struct cache_clear *what)
{
    struct cacher *lines = cache_here(n)->cacher;
    struct call call = {.n = n, .conn = c, .cmd = what->cmd, .slot = what->slot};
    struct cache_many *m = parked_call_new(&call, &MANY);
    m->kind = JOIN_OK;
    m->each = "DEL";
    m->portion = (uint32_t)bound_of(n->opt.bounds, BOUND_PORTION_KEYS);
    m->database = what->database;
    buf_append_slice(&m->groups, what->groups);
    m->flush_mark = n->opt.cache_back && !cacher_flush_all(lines) ? cacher_flush_mark(lines) : 0;
    list_push_back(&cache_doors(n)->manys, &m->call.link);
    c->alone = true;
}

static void page_done(struct node *n, struct request *r, struct reply a)
{
    struct cache_many *m = (struct cache_many *)(uintptr_t)r->arg;
    m->busy = false;
    if (a.kind != REPLY_RESULT) {
        cache_many_fail(m, a.bytes);
        return;
    }
    struct reader page = reader_of(slice_of(a.bytes.ptr + 1, a.bytes.len - 1));
    struct conn *conn = conn_find(n, m->call.conn);
    size_t old_len = m->args.len;
    m->cursor = reader_u64(&page);
    m->left = reader_u32(&page);
    m->keys += m->left;
    m->at = 0;
    buf_clear(&m->args);
    buf_append(&m->args, page.p, reader_left(&page));
    if (conn != NULL) {
        conn_holds(n, conn, (int64_t)m->args.len - (int64_t)old_len);
    }
    if (m->cursor == 0) {
        buf_consume(&m->groups, sizeof(uint32_t));
    }
}

static void request_page(struct node *n, struct cache_many *m)
{
    struct request *r = request_new(n, le32_get(m->groups.ptr), REQUEST_READ, false, page_done);
    r->arg = (uintptr_t)m;
    m->busy = true;
    buf_put_u8(&r->payload, SERVICE_CACHE);
    buf_put_u8(&r->payload, CACHE_QUERY_SCAN);
    buf_put_u64(&r->payload, m->cursor);
    buf_put_u32(&r->payload, m->portion);
    buf_put_u8(&r->payload, m->database);
    request_submit(n, r);
}

static bool may_begin_portion(const struct node *n)
{
    uint32_t busy = 0;
    list_each (it, &cache_doors(n)->manys) {
        busy += CONTAINER_OF(it, struct cache_many, call.link)->busy;
    }
    return busy < PORTIONS_AT_ONCE;
}

/* Finishes the commands that are done, and starts at most one portion per turn, for the command that has waited
 * longest. */
void cache_many_turn(struct node *n)
{
    struct list *all = &cache_doors(n)->manys;
    bool may_begin = may_begin_portion(n);
    list_each_safe (it, all) {
        struct cache_many *m = CONTAINER_OF(it, struct cache_many, call.link);
        if (!can_proceed(n, m) || (m->error.len == 0 && m->left > 0 && is_crowded(n, m))) {
            continue;
        }
        struct conn *conn = conn_find(n, m->call.conn);
        if (m->error.len == 0 && m->left == 0 && m->groups.len > 0) {
            request_page(n, m);
            continue;
        }
        if (m->error.len > 0 || m->left == 0 || (conn == NULL && !is_write(m))) {
            many_end(n, m, conn);
            continue;
        }
        if (!may_begin) {
            continue;
        }
        list_remove(&m->call.link);
        list_push_back(all, &m->call.link);
        portion_begin(n, m, conn);
        return;
    }
}

bool cache_many_can_resume(const struct node *n)
{
    bool may_begin = may_begin_portion(n);
    list_each (it, &cache_doors(n)->manys) {
        const struct cache_many *m = CONTAINER_OF(it, struct cache_many, call.link);
        if (can_proceed(n, m) && (m->error.len > 0 || (m->crowded_ms == 0 && (may_begin || m->left == 0)))) {
            return true;
        }
    }
    return false;
}
