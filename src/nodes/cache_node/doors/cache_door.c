/* See cache_door.h. What waits longer than REQUEST_TIMEOUT without having left this node is answered that nothing was done; what has left is answered by its
 * request (base_node/requests.c). A client that is gone leaves its commands to their end: a write that began is done. */
#include "nodes/cache_node/doors/cache_door.h"

#include "communication/resp_fields.h"
#include "nodes/doors/auth/audit.h"
#include "nodes/doors/connections/overload.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/replicated/reply_helpers.h"
#include "nodes/keyspace/routing/route_command.h"
#include "nodes/keyspace/routing/line_command.h"
#include "utils/alloc.h"
#include "utils/limits.h"

#include <stdlib.h>

enum { NO_ASK = UINT32_MAX, LIFE_SHIFT = 32 };

void cache_doors_open(struct node *n)
{
    struct cache_doors *d = cache_doors(n);
    d->free_ask = NO_ASK;
    struct list *lists[] = {&d->waiting, &d->polls, &d->manys, &d->flushes, &d->tracked_all, &d->unsent_reads, &d->holding, &d->delaying, &d->catching_up, &d->no_room, &d->bcast, &d->bcast_waits, &d->uploads, &d->downloads};
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) {
        list_init(lists[i]);
    }
    map_init(&d->tracked);
    map_init(&d->unsent_keys);
    script_table_init(&d->scripts, &d->no_snapshots, 0);
    right_init(d);
}

void cache_doors_free(struct cache_doors *d)
{
    parked_calls_free(&d->flushes);
    parked_calls_free(&d->manys);
    parked_calls_free(&d->bcast_waits);
    for (uint32_t i = 0; i < d->cap_asks; i++) {
        free(d->asks[i].used ? d->asks[i].key : NULL);
    }
    free(d->feed);
    map_fini(&d->tracked);
    map_fini(&d->unsent_keys);
    name_index_fini(&d->bcast_by_prefix);
    buf_fini(&d->redirected_repeats);
    script_table_fini(&d->scripts);
    right_fini(d);
    free(d->asks);
}

struct cache_place cache_place(const struct node *n, slice_t key)
{
    return cacher_place(cache_here(n)->cacher, cache_group(n, key), key);
}

struct cache_place call_place(const struct call *c)
{
    return c->placed ? (struct cache_place){c->place.group, c->place.hash} : cache_place(c->n, c->argv[1]);
}

void cache_put_request_head(const struct node *n, struct request *r, enum cache_entry_kind kind)
{
    buf_put_u8(&r->payload, SERVICE_CACHE);
    cache_put_head(&r->payload, kind, request_id_of(n, r), request_low(n, r->group, false));
}

bool cache_key_ok(struct call *c, slice_t key)
{
    if (!KEY_FITS(doors_limits(c->n), key)) {
        size_t before = name_db_prefix_len(c->conn, key);
        call_error(c, "ERR", "the key has %zu bytes, the most is %zu", key.len - before, stored_key_limit(doors_limits(c->n), key) - before);
        return false;
    }
    return true;
}

/* The array may move while the list goes through it: the list is made of numbers' places anew. */
static void asks_grow(struct cache_doors *d)
{
    uint32_t cap = d->cap_asks != 0 ? d->cap_asks * 2 : 256;
    struct cache_ask *all = xcalloc(cap, sizeof *all);
    struct list order;
    list_init(&order);
    list_each(it, &d->waiting) {
        const struct cache_ask *a = CONTAINER_OF(it, struct cache_ask, link);
        struct cache_ask *to = &all[a - d->asks];
        *to = *a;
        list_push_back(&order, &to->link);
    }
    for (uint32_t i = 0; i < d->cap_asks; i++) {
        all[i].life = d->asks[i].life;
    }
    list_replace(&order, &d->waiting);
    for (uint32_t i = cap; i-- > d->cap_asks;) { /* all former ones are in use */
        all[i].part = d->free_ask;
        d->free_ask = i;
    }
    free(d->asks);
    d->asks = all;
    d->cap_asks = cap;
}

void cache_ask_set_work(struct node *n, struct cache_ask *a, uint32_t work)
{
    n->pending_work = n->pending_work - a->work + work;
    a->work = work;
}

uint64_t cache_ask_new(struct node *n, conn_id_t conn, uint64_t slot, bool write, struct cache_join *join, uint32_t part)
{
    struct cache_doors *d = cache_doors(n);
    if (d->free_ask == NO_ASK) {
        asks_grow(d);
    }
    uint32_t i = d->free_ask;
    struct cache_ask *a = &d->asks[i];
    d->free_ask = a->part;
    *a = (struct cache_ask){.used = true, .life = a->life + 1, .conn = conn, .slot = slot, .began_ms = n->now_ms, .write = write, .join = join,
                            .part = part};
    list_push_back(&d->waiting, &a->link);
    cache_ask_set_work(n, a, 1);
    if (d->n_asks++ == 0) {
        doors_wake(n, n->now_ms + n->opt.request_timeout_ms);
    }
    return (uint64_t)a->life << LIFE_SHIFT | i;
}

static void ask_free(struct node *n, uint32_t i)
{
    struct cache_doors *d = cache_doors(n);
    struct cache_ask *a = &d->asks[i];
    cache_ask_set_work(n, a, 0);
    list_remove(&a->link);
    a->used = false;
    a->part = d->free_ask;
    d->free_ask = i;
    d->n_asks--;
}

void cache_reply_to(struct node *n, conn_id_t id, uint64_t slot, slice_t reply)
{
    struct conn *conn = conn_find(n, id);
    struct cache_large_range x;
    if (conn != NULL && cache_get_large_range(reply, &x)) {
        large_download_begin(n, conn, slot, &x);
    } else if (conn != NULL) {
        conn_reply(n, conn, slot, reply);
    }
}

/* MGET: they come one after the other. */
static bool takes_parts(const struct node *n, const struct cache_join *j)
{
    const struct conn *c = j->kind == JOIN_ARRAY ? conn_find(n, j->conn) : NULL;
    return c != NULL && c->kind == DOOR_RESP;
}

/* Other answers are made into one as a whole. */
static slice_t whole_answer(slice_t resp, struct buf *error)
{
    struct cache_large_range x;
    if (cache_get_large_range(resp, &x)) {
        cache_put_too_large_error(error);
        return buf_slice(error);
    }
    return resp;
}

struct cache_ask *cache_ask_find(struct cache_doors *d, uint64_t cookie)
{
    uint32_t i = (uint32_t)cookie;
    bool waits = i < d->cap_asks && d->asks[i].used && d->asks[i].life == (uint32_t)(cookie >> LIFE_SHIFT);
    return waits ? &d->asks[i] : NULL;
}

conn_id_t cache_asker(struct cache_doors *d, uint64_t cookie)
{
    const struct cache_ask *a = cache_ask_find(d, cookie);
    return a != NULL ? a->conn : 0;
}

/* Its time begins anew: it was over here while its client had no room. */
void cache_ask_again(struct node *n, uint64_t cookie, uint32_t group, slice_t key, slice_t op)
{
    struct cache_doors *d = cache_doors(n);
    struct cache_ask *a = cache_ask_find(d, cookie);
    syn_assert(a != NULL);
    list_remove(&a->link);
    list_push_back(&d->waiting, &a->link);
    a->began_ms = n->now_ms;
    cache_ask_set_work(n, a, 1);
    cacher_op_at(cache_here(n)->cacher, cacher_place(cache_here(n)->cacher, group, key), key, op, CACHE_READS, cookie);
}

void cache_ask_forget(struct node *n, uint64_t cookie)
{
    struct cache_ask *a = cache_ask_find(cache_doors(n), cookie);
    syn_assert(a != NULL);
    free(a->key);
    a->key = NULL;
    ask_free(n, (uint32_t)cookie);
}

void doors_cache_reply(struct node *n, uint64_t cookie, slice_t resp)
{
    struct cache_doors *d = cache_doors(n);
    const struct cache_ask *waits = cache_ask_find(d, cookie);
    if (waits == NULL || (waits->since == 0 && line_command_redirect(n, cookie, resp))) {
        return; /* answered already: its time was over; or to be answered by the leader */
    }
    struct cache_ask a = *waits;
    ask_free(n, (uint32_t)cookie);
    if (a.since != 0) {
        struct conn *reader = conn_find(n, a.conn);
        if (reader != NULL && a.since == UINT64_MAX) {
            track_copy_arrived(n, reader);
        } else if (reader != NULL && cache_conn(reader)->tracking) {
            track_since(n, reader, slice_of(a.key, a.key_len), a.since);
        }
        free(a.key);
        return;
    }
    metrics_request(&n->metrics, a.write ? METRIC_REQUEST_WRITE : METRIC_REQUEST_READ, a.operation != 0 ? a.operation : a.write ? METRIC_OPERATION_CACHE_WRITE : METRIC_OPERATION_CACHE_READ, resp,
                    n->now_ms - a.began_ms);
    struct buf error = {0};
    if (a.audit != NULL) {
        audit_end(n, a.audit, resp);
    }
    if (a.right != NULL) {
        right_read(n, a.right, whole_answer(resp, &error));
    } else if (a.join != NULL) {
        gather_answer(n, &a.join->g, a.part, takes_parts(n, a.join) ? resp : whole_answer(resp, &error));
    } else {
        cache_reply_to(n, a.conn, a.slot, resp);
    }
    struct conn *conn = a.key != NULL ? conn_find(n, a.conn) : NULL;
    if (conn != NULL && cache_conn(conn)->tracking && !(resp.len > 0 && resp.ptr[0] == '-')) {
        const slice_t key = slice_of(a.key, a.key_len);
        track_unsent_read(n, conn, a.slot, &key);
        track_read(n, conn, key);
    }
    free(a.key);
    buf_fini(&error);
}

void cache_ask_keep_key(struct cache_ask *a, slice_t key)
{
    a->key = xmalloc(key.len + 1);
    memcpy(a->key, key.ptr, key.len);
    a->key_len = (uint32_t)key.len;
}

void cache_ask_drop_key(struct cache_ask *a)
{
    free(a->key);
    a->key = NULL;
}

void cache_submit(struct call *c, const slice_t *argv, uint32_t argc, struct cache_join *join, uint32_t part)
{
    engine_submit(c, &(struct engine_call){.cmd = engine_find_command(c->n, argv[0]), .argv = argv, .argc = argc, .db = c->conn->db, .of_worker = access_is_worker(c->conn), .join = join, .part = part});
}

/* For this node itself: who is told of it is in `who`. */
static void run_inside(struct node *n, const char *command, slice_t key, const struct cache_ask *who)
{
    struct cache_doors *d = cache_doors(n);
    uint64_t cookie = cache_ask_new(n, who->conn, 0, false, NULL, 0);
    d->asks[(uint32_t)cookie].right = who->right;
    d->asks[(uint32_t)cookie].since = who->since;
    if (who->since != 0) {
        cache_ask_keep_key(&d->asks[(uint32_t)cookie], key);
    }
    engine_read(n, command, key, cookie);
}

void cache_read(struct node *n, slice_t key, struct right_wait *w)
{
    run_inside(n, "GET", key, &(struct cache_ask){.right = w});
}

void cache_read_tracked(struct node *n, struct conn *c, slice_t key, uint64_t index)
{
    run_inside(n, "STRLEN", key, &(struct cache_ask){.conn = c->id, .since = index});
}

void cache_fetch(struct node *n, const char *command, slice_t key)
{
    struct cache_place at = cache_place(n, key);
    if (!cacher_has_waiters(cache_here(n)->cacher, at, key) && !cacher_is_writing(cache_here(n)->cacher, at, key)) {
        run_inside(n, command, key, &(struct cache_ask){.since = UINT64_MAX}); /* It is tracked for no connection. */
    }
}

static void put_entry(struct node *n, const struct cache_join *j, struct buf *out)
{
    uint64_t version;
    enum mesi_state s = cache_seen(n, cache_group(n, buf_slice(&j->key)), buf_slice(&j->key), &version);
    resp_map(out, 4);
    resp_field_bulk(out, "key", buf_slice(&j->key));
    resp_bulk_str(out, "value");
    buf_append_slice(out, buf_slice(&j->replies[0]));
    resp_field_u64(out, "version", version);
    resp_field_str(out, "state", MESI_STATE_NAMES[s]);
}

/* What GET answered; nothing of a key that does not exist. */
static slice_t value_of(const struct buf *reply)
{
    struct reader r = reader_of(buf_slice(reply));
    struct resp_value v;
    return resp_next(&r, &v) && v.type == RT_BULK ? v.str : SLICE_NONE;
}

static void join_holds(struct node *n, struct cache_join *j, int64_t more)
{
    struct conn *conn = conn_find(n, j->conn);
    j->bytes += (uint64_t)more;
    if (conn != NULL) {
        conn_holds(n, conn, more);
    }
}

/* It ends with this error: what has come is nobody's. */
static void join_fail(struct node *n, struct cache_join *j, slice_t error)
{
    j->failed = true;
    join_holds(n, j, -(int64_t)j->bytes);
    for (uint32_t i = 0; j->replies != NULL && i < j->n; i++) {
        buf_fini(&j->replies[i]);
    }
    struct buf partial = {0};
    if (j->g.metric == METRIC_REQUEST_WRITE && (j->n > 1 || j->many != NULL)) {
        partial_error_put(&partial, error);
        error = buf_slice(&partial);
    }
    if (j->many != NULL) {
        cache_many_fail(j->many, error);
    } else {
        gather_fail(&j->g, error);
    }
    buf_fini(&partial);
}

static void begin_parts(struct node *n, struct cache_join *j)
{
    struct conn *conn = conn_find(n, j->conn);
    struct buf all = {0};
    for (uint32_t i = 0; i < j->n; i++) {
        buf_append_slice(&all, buf_slice(&j->replies[i]));
        buf_fini(&j->replies[i]);
    }
    if (conn != NULL) {
        large_download_array(n, conn, j->g.slot, j->n, buf_slice(&all));
    }
    buf_fini(&all);
    gather_leave(&j->g);
}

/* Straight into the connection's output when nothing is missing before it: the parts may be megabytes. */
static bool write_array(struct node *n, struct cache_join *j, uint64_t bytes)
{
    struct conn *conn = conn_find(n, j->conn);
    if (j->kind != JOIN_ARRAY || conn == NULL || conn->kind != DOOR_RESP || j->g.slot != conn->first_slot) {
        return false;
    }
    buf_reserve(&conn->out, bytes + sizeof "*4294967295\r\n");
    size_t from = conn->out.len;
    resp_array(&conn->out, j->n);
    for (uint32_t i = 0; i < j->n; i++) {
        resp_convert(&conn->out, buf_slice(&j->replies[i]), conn->proto);
        buf_fini(&j->replies[i]);
    }
    conn_written(n, conn, j->g.slot, from);
    gather_leave(&j->g);
    return true;
}

static void join_end(struct node *n, struct gather *g, struct buf *out)
{
    struct cache_join *j = (struct cache_join *)g;
    uint64_t bytes = j->bytes;
    join_holds(n, j, -(int64_t)bytes);
    if (j->many != NULL) {
        cache_many_joined(n, j, bytes);
    } else if (j->kind == JOIN_SUM) {
        resp_int(out, j->sum);
    } else if (j->kind == JOIN_OK) {
        resp_simple(out, "OK");
    } else if (j->kind == JOIN_ENTRY) {
        put_entry(n, j, out);
    } else if (j->kind == JOIN_LCS) {
        lcs_reply(value_of(&j->replies[0]), value_of(&j->replies[1]), &j->lcs, doors_limits(n), out);
    } else if (j->large) {
        begin_parts(n, j);
    } else if (!write_array(n, j, bytes)) {
        resp_array(out, j->n);
        for (uint32_t i = 0; i < j->n; i++) {
            buf_append_slice(out, buf_slice(&j->replies[i]));
        }
    }
}

static void join_take(struct node *n, struct gather *g, uint32_t part, slice_t reply)
{
    struct cache_join *j = (struct cache_join *)g;
    reply = j->kind == JOIN_ARRAY && reply_refuses_other(reply) ? SLICE_LIT("_\r\n") : reply;
    if (j->failed) {
        return;
    }
    if (reply.len > 0 && reply.ptr[0] == '-') {
        join_fail(n, j, j->kind == JOIN_LCS && reply_refuses_other(reply) ? SLICE_LIT("-ERR The specified keys must contain string values\r\n") : reply);
    } else if (j->replies != NULL) {
        struct cache_large_range x;
        j->large |= cache_get_large_range(reply, &x);
        buf_append_slice(&j->replies[part], reply);
        join_holds(n, j, (int64_t)reply.len);
        n->doors->turn_bytes += reply.len >= n->doors->large_min ? reply.len : 0;
        uint64_t limit = client_memory_reply_limit(n, LIMIT_REPLY_BYTES);
        if (j->bytes > limit) {
            struct buf error = {0};
            resp_error(&error, "LIMIT", "the answer would have more than %d MiB: ask for fewer keys at a time", (int)(limit >> 20));
            join_fail(n, j, buf_slice(&error));
            buf_fini(&error);
        }
    } else if (j->kind == JOIN_SUM) {
        struct reader r = reader_of(reply);
        struct resp_value v;
        j->sum += !resp_next(&r, &v) ? 0 : v.type == RT_INT ? (uint32_t)v.num : v.type == RT_SIMPLE; /* OK counts one */
    }
}

static void join_fini(struct gather *g)
{
    struct cache_join *j = (struct cache_join *)g;
    for (uint32_t i = 0; j->replies != NULL && i < j->n; i++) {
        buf_fini(&j->replies[i]);
    }
    free(j->replies);
    buf_fini(&j->key);
}

static const struct gather_kind JOIN = {.size = sizeof(struct cache_join), .take = join_take, .end = join_end, .fini = join_fini};

struct cache_join *cache_join_new(struct call *c, enum cache_join_kind kind, uint32_t n)
{
    struct cache_join *j = gather_new(c->n, &JOIN, c);
    syn_assert(n > 0);
    j->kind = kind;
    j->conn = c->conn->id;
    j->n = n;
    bool keeps = kind != JOIN_SUM && kind != JOIN_OK;
    j->replies = keeps ? xcalloc(n, sizeof *j->replies) : NULL;
    gather_expect(&j->g, n - 1); /* it ends with its last part, nobody lets it go */
    return j;
}

/* --- time */

static void give_up(struct node *n, uint32_t i)
{
    struct cache_doors *d = cache_doors(n);
    uint64_t cookie = (uint64_t)d->asks[i].life << LIFE_SHIFT | i;
    if (!cacher_cancel(cache_here(n)->cacher, cookie)) {
        return; /* on its way: its request answers */
    }
    struct buf b = {0};
    route_no_leader(n, &b);
    doors_cache_reply(n, cookie, switch_refuses_clients(n) ? SEALED_REPLY : buf_slice(&b));
    buf_fini(&b);
}

void cache_doors_timers(struct node *n)
{
    struct cache_doors *d = cache_doors(n);
    uint64_t timeout = n->opt.request_timeout_ms;
    list_each_safe(it, &d->waiting) {
        struct cache_ask *a = CONTAINER_OF(it, struct cache_ask, link);
        uint64_t until_ms = busy_deadline_ms(n, a->began_ms, timeout);
        if (n->now_ms < until_ms && !switch_refuses_clients(n)) {
            doors_wake(n, until_ms);
            break;
        }
        give_up(n, (uint32_t)(a - d->asks));
    }
    if (!list_empty(&d->waiting)) {
        doors_wake(n, n->now_ms + timeout / 4 + 1);
    }
    large_upload_timers(n);
    large_download_timers(n);
    cache_polls_timers(n);
    back_pressure_timers(n);
    cache_flushes_timers(n);
    bcast_timers(n);
    right_timers(n);
}
