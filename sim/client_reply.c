/* Requests as bytes, and what replies mean for the operation that waited for them.
 *
 * Every reply is read to its end; one that does not parse, comes unasked, or says what no such request can be told fails the seed. */
#include "checks/check_visibility.h"
#include "faults/operators.h"
#include "scenarios/old_data_scenario.h"
#include "sim_cache.h"
#include "sim_queue.h"
#include "workloads/fill_workload.h"
#include "unwell/unwell.h"

#include "communication/resp.h"
#include "utils/errors.h"

#include <stdio.h>

static void put(struct buf *b, const char *text)
{
    buf_printf(b, "$%zu\r\n%s\r\n", strlen(text), text);
}

static void put_number(struct buf *b, uint64_t v)
{
    char text[24];
    snprintf(text, sizeof text, "%llu", (unsigned long long)v);
    put(b, text);
}

static const char *mode_word(uint8_t mode)
{
    return mode == 2 ? "EXCLUSIVE" : "SHARED";
}

static void owner_text(const struct sim *s, uint64_t acquire, char out[32])
{
    const struct sim_op *o = &s->ops[acquire];
    bool shared_owner = strcmp(s->resources[o->resource].name, "again") == 0;
    unsigned long long id = shared_owner ? o->client % 2 : acquire;
    snprintf(out, 32, "%c%llu", shared_owner ? 'a' : 'o', id);
}

/* Where replicas may lie a lock has a key if it can. Returns how many words that is. */
static uint32_t key_words(const struct sim *s, uint64_t acquire, struct buf *b)
{
    char owner[32], key[64];
    if (!consensus_is_bft(s->o.protocol) || s->ops[acquire].session != 0) {
        return 0;
    }
    owner_text(s, acquire, owner);
    snprintf(key, sizeof key, "the-secret-of-%s", owner);
    put(b, "KEY");
    put(b, key);
    return 2;
}

/* The words after resource and mode; counts them into *n. */
static void acquire_words(struct sim *s, const struct sim_op *o, uint64_t number, struct buf *b, uint32_t *n)
{
    char owner[32];
    owner_text(s, number, owner);
    put(b, "OWNER");
    put(b, owner);
    *n += 2;
    if (o->session == UINT64_MAX) {
        put(b, "CONNECTION");
        *n += 1;
    } else if (o->session != 0) {
        put(b, "SESSION");
        put_number(b, o->session);
        *n += 2;
    } else if (number % 8 != 0) { /* else its node's setting, which is longer */
        put(b, "TTL");
        put_number(b, o->ttl_ms);
        *n += 2;
    }
    if (o->wait_ms > 0) {
        put(b, "WAIT");
        put_number(b, o->wait_ms);
        *n += 2;
    }
    if (o->permits > 0) {
        put(b, "PERMITS");
        put_number(b, o->permits);
        *n += 2;
    }
    if (!o->untracked) {
        put(b, "IDEM");
        put(b, owner);
        *n += 2;
    }
    *n += key_words(s, number, b);
}

static void acquire_write(struct sim *s, const struct sim_op *o, uint64_t number, struct buf *out)
{
    struct buf b = {0};
    uint32_t n = 3;
    if (o->kind == OP_ACQUIRE) {
        put(&b, "LOCK.ACQUIRE");
        put(&b, s->resources[o->resource].name);
        put(&b, mode_word(o->mode));
    } else {
        put(&b, "LOCK.ACQUIREALL");
        put(&b, mode_word(o->mode));
        put(&b, "3");
        put(&b, "{all}1");
        put(&b, "{all}2");
        put(&b, "{all}3");
        n = 6;
    }
    acquire_words(s, o, number, &b, &n);
    buf_printf(out, "*%u\r\n", n);
    buf_append_slice(out, buf_slice(&b));
    buf_fini(&b);
}

static void admin_write(struct sim *s, const struct sim_op *o, struct buf *out)
{
    char text[64];
    if (o->client == OPERATOR_CLIENT) {
        operators_write(o, out);
        return;
    }
    if (o->lock_id == FAULT_COUNT) { /* This is no fault: it turns the copies at gateways on or off. */
        buf_append_str(out, "*4\r\n");
        put(out, "CONFIG");
        put(out, "SET");
        put(out, "gateway-copies-db0");
        snprintf(text, sizeof text, "%s", o->token != 0 ? "yes" : "no");
    } else if (o->lock_id == FAULT_OP_TRANSFER) {
        buf_append_str(out, "*3\r\n");
        put(out, "CLUSTER.TRANSFER");
        put_number(out, o->token);
        snprintf(text, sizeof text, "n%u", (unsigned)o->newest);
    } else if (o->lock_id == FAULT_OP_UPGRADE) {
        s->upgraded = true;
        buf_append_str(out, "*1\r\n");
        put(out, "CLUSTER.UPGRADE");
        return;
    } else if (s->removed == 0) {
        s->shrank = s->shrank ? s->shrank : (uint32_t)o->newest;
        s->removed = s->shrank;
        buf_append_str(out, "*2\r\n");
        put(out, "CLUSTER.REMOVE");
        snprintf(text, sizeof text, "n%u", s->removed);
    } else {
        buf_append_str(out, "*2\r\n");
        put(out, "CLUSTER.ADD");
        snprintf(text, sizeof text, "n%u@h%u:7380", s->removed, s->removed);
        s->removed = 0;
    }
    put(out, text);
}

static void held_write(const struct sim_resource *r, const char *word, uint64_t id, uint32_t n, struct buf *out)
{
    buf_printf(out, "*%u\r\n", n);
    put(out, word);
    put(out, r->name);
    put_number(out, id);
}

/* All renewals of every other lock share one IDEM id. Each must still restart the TTL, or fail if the lock is lost (K14). */
static uint32_t renew_idem_words(const struct sim_op *o, struct buf *b)
{
    char id[32];
    if (o->owner % 2 != 0) {
        return 0;
    }
    snprintf(id, sizeof id, "r%llu", (unsigned long long)o->owner);
    put(b, "IDEM");
    put(b, id);
    return 2;
}

void op_write(struct sim *s, uint64_t op, struct buf *out)
{
    const struct sim_op *o = &s->ops[op];
    const struct sim_resource *r = &s->resources[o->resource];
    struct buf key = {0};
    uint32_t words;
    switch (o->kind) {
    case OP_ACQUIRE:
    case OP_ACQUIREALL: acquire_write(s, o, op, out); break;
    case OP_RELEASE:
        held_write(r, "LOCK.RELEASE", o->lock_id, 3 + key_words(s, o->owner, &key), out);
        break;
    case OP_RENEW:
        words = 5 + renew_idem_words(o, &key);
        held_write(r, "LOCK.RENEW", o->lock_id, words + key_words(s, o->owner, &key), out);
        put(out, "TTL");
        put_number(out, o->ttl_ms);
        break;
    case OP_CONVERT:
        held_write(r, "LOCK.CONVERT", o->lock_id, 4 + key_words(s, o->owner, &key), out);
        put(out, mode_word(o->mode));
        break;
    case OP_CHECK: held_write(r, "LOCK.CHECK", o->token, 3, out); break;
    case OP_INFO:
        buf_append_str(out, "*2\r\n");
        put(out, "LOCK.INFO");
        put(out, r->name);
        break;
    case OP_SESSION_CREATE:
        buf_append_str(out, "*3\r\n");
        put(out, "SESSION.CREATE");
        put(out, "TTL");
        put_number(out, o->ttl_ms);
        break;
    case OP_SESSION_KEEPALIVE:
    case OP_SESSION_END:
        buf_append_str(out, "*2\r\n");
        put(out, o->kind == OP_SESSION_END ? "SESSION.END" : "SESSION.KEEPALIVE");
        put_number(out, o->session);
        break;
    case OP_PING: buf_append_str(out, "PING\r\n"); break;
    case OP_HELLO: buf_append_str(out, "*2\r\n$5\r\nHELLO\r\n$1\r\n3\r\n"); break;
    case OP_ADMIN: admin_write(s, o, out); break;
    case OP_QUEUE: queue_ask_write(s, op, out); break;
    case OP_CACHE: cache_ask_write(s, op, out); break;
    case OP_BANK: bank_ask_write(o, out); break;
    case OP_STREAM: streams_ask_write(s, op, out); break;
    case OP_KEYSPACE: keyspace_ask_write(s, o, out); break;
    case OP_FILL: fill_write(o, out); break;
    case OP_LOAD: costs_ask_write(o, op, out); break;
    default: SYN_UNREACHABLE();
    }
    buf_append_slice(out, buf_slice(&key));
    buf_fini(&key);
}

static uint64_t number_of(const struct resp_value *v)
{
    uint64_t id = 0;
    if (v->type == RT_INT) {
        return (uint64_t)v->num;
    }
    for (size_t i = 0; i < v->str.len; i++) {
        id = id * 10 + (uint64_t)(v->str.ptr[i] - '0');
    }
    return id;
}

static void surprise(struct sim *s, const struct sim_op *o, slice_t reply)
{
    sim_fail(s, "client %u: operation %u was answered %.*s", o->client, o->kind, (int)(reply.len < 160 ? reply.len : 160),
             (const char *)reply.ptr);
}

static void on_error(struct sim *s, struct sim_op *o, slice_t reply, slice_t text)
{
    enum error_word w;
    s->r->answers_error++;
    if (o->kind == OP_QUEUE) {
        queue_on_error(s, o, text);
        return;
    }
    if (o->kind == OP_CACHE) {
        cache_on_error(s, o, text);
        return;
    }
    if (o->kind == OP_BANK) {
        bank_on_error(s, o, text);
        return;
    }
    if (o->kind == OP_STREAM) {
        streams_on_error(s, o, text);
        return;
    }
    if (!error_find(text, &w) || w == ERROR_NOPERM || (w == ERROR_ERR && o->kind != OP_ADMIN && !client_was_cut_short(s, text))) {
        surprise(s, o, reply);
        return;
    }
    o->refused = w == ERROR_ERR;
    switch (w) {
    case ERROR_LOCKED: o->status = OP_REFUSED; break;
    case ERROR_STALE: o->status = OP_STALE; break;
    case ERROR_UNCERTAIN:
        s->r->answers_uncertain++;
        o->status = OP_UNKNOWN;
        break;
    default: o->status = OP_NOT_DONE; break;
    }
}

static void on_grant(struct sim *s, struct sim_op *o, slice_t reply)
{
    struct resp_value v;
    slice_t map = reply;
    if (o->kind == OP_ACQUIREALL) { /* the first of three maps */
        struct reader r = reader_of(reply);
        resp_next(&r, &v);
        map = slice_of(r.p, reader_left(&r));
        map.len = resp_reply_size(map);
    }
    if (!resp_map_get(map, "token", &v)) {
        surprise(s, o, reply);
        return;
    }
    o->token = number_of(&v);
    if (!resp_map_get(map, "lock_id", &v)) {
        surprise(s, o, reply);
        return;
    }
    o->lock_id = number_of(&v);
}

static void on_ok(struct sim *s, struct sim_op *o, slice_t reply, const struct resp_value *v, struct reader *r)
{
    struct resp_value newest;
    s->r->answers_ok++;
    o->status = OP_OK;
    switch (o->kind) {
    case OP_ACQUIRE:
    case OP_ACQUIREALL:
    case OP_CONVERT: on_grant(s, o, reply); break;
    case OP_LOAD:
        if (v->type != RT_SIMPLE && v->type != RT_INT) {
            on_grant(s, o, reply);
        }
        break;
    case OP_CHECK:
        o->newest = 0;
        if (v->type == RT_ARRAY && resp_next(r, &newest) && resp_next(r, &newest)) {
            o->newest = number_of(&newest);
        } else if (v->type != RT_INT) {
            surprise(s, o, reply);
        }
        break;
    case OP_SESSION_CREATE: o->session = number_of(v); break;
    case OP_PING:
        if (v->type != RT_SIMPLE || !slice_eq(v->str, SLICE_LIT("PONG"))) {
            surprise(s, o, reply);
        }
        break;
    case OP_RELEASE:
    case OP_RENEW:
        if (v->type != RT_INT || v->num != 1) {
            surprise(s, o, reply);
        }
        break;
    default: break;
    }
}

/* K5: from here on, so long, nobody may take the lock away by time. */
static void note_safe(struct sim *s, struct sim_op *o)
{
    if (o->status != OP_OK || o->session != 0) {
        return;
    }
    uint64_t safe = o->sent_us + o->ttl_ms * 1000ull * (100 - TTL_MARGIN_PERCENT) / 100 - 3000;
    safe = safe > unwell_slack_us(s) ? safe - unwell_slack_us(s) : 0;
    struct sim_op *lock = o->kind == OP_RENEW ? &s->ops[o->owner] : o->kind == OP_ACQUIRE ? o : NULL;
    if (lock != NULL && safe > lock->safe_until_us) {
        if (lock->ended && lock->expired && lock->end_us < safe) {
            sim_fail(s, "K5: o%llu expired although it was renewed or granted in time", (unsigned long long)(lock - s->ops));
        }
        lock->safe_until_us = safe;
    }
}

static void answered(struct sim *s, struct sim_client *c, uint64_t op, slice_t reply)
{
    struct sim_op *o = &s->ops[op];
    struct reader r = reader_of(reply);
    struct resp_value v;
    o->return_us = s->now_us;
    if (!resp_next(&r, &v)) {
        surprise(s, o, reply);
        return;
    }
    if (v.type != RT_ERROR && o->kind != OP_PING && o->kind != OP_HELLO && o->kind != OP_KEYSPACE) {
        old_data_check_served(s, o->node);
    }
    if (o->kind == OP_KEYSPACE) {
        *(v.type == RT_ERROR ? &s->r->answers_error : &s->r->answers_ok) += 1;
        keyspace_on_reply(s, o, reply);
    } else if (o->kind == OP_FILL) {
        fill_on_reply(s, o, reply);
    } else if (v.type == RT_ERROR) {
        on_error(s, o, reply, v.str);
    } else if (o->kind == OP_QUEUE) {
        s->r->answers_ok++;
        queue_on_ok(s, c, op, reply);
    } else if (o->kind == OP_CACHE) {
        s->r->answers_ok++;
        cache_on_ok(s, op, reply);
    } else if (o->kind == OP_BANK) {
        s->r->answers_ok++;
        bank_on_ok(s, c, o, reply);
    } else if (o->kind == OP_STREAM) {
        s->r->answers_ok++;
        streams_on_ok(s, o, reply);
    } else {
        on_ok(s, o, reply, &v, &r);
    }
    TRACE(s, "client %u op %llu kind %u %s: %.*s", c->index, (unsigned long long)op, o->kind, s->resources[o->resource].name,
          (int)(reply.len < 60 ? reply.len : 60), (const char *)reply.ptr);
    if (!s->failed && (o->kind == OP_ACQUIRE || o->kind == OP_ACQUIREALL) && o->status == OP_OK &&
        strcmp(s->resources[o->resource].name, "again") != 0) {
        lock_check_granted(s, o);
    }
    note_safe(s, o);
    lock_check_reply(s, o);
    session_check_reply(s, o);
    sim_mix(s, op << 8 ^ o->status ^ o->token << 20);
    client_answered(s, c, op);
}

/* The one reply that nobody asks for: the node could not keep the connection's locks alive. */
static bool is_last_word(slice_t reply)
{
    static const char text[] = "-NOSESSION this connection's session ended";
    return reply.len >= sizeof text && memcmp(reply.ptr, text, sizeof text - 1) == 0;
}

void client_input(struct sim *s, struct sim_client *c, slice_t bytes)
{
    buf_append_slice(&c->in, bytes);
    int32_t conn = c->conn;
    size_t at = 0;
    while (!s->failed && at < c->in.len) {
        slice_t in = slice_of(c->in.ptr + at, c->in.len - at);
        size_t len = resp_reply_size(in);
        if (len == 0) {
            break;
        }
        if (len != SIZE_MAX && c->expect_count == 0 && is_last_word(in)) {
            at += len;
            continue; /* its connection ends: client_lost */
        }
        if (len != SIZE_MAX && keyspace_is_subscriber(s, c)) {
            keyspace_on_message(s, c, slice_of(in.ptr, len));
            at += len;
            continue;
        }
        if (len == SIZE_MAX || c->expect_count == 0) {
            sim_fail(s, "client %u was sent %s: %.*s", c->index, len == SIZE_MAX ? "malformed bytes" : "a reply it did not ask for",
                     (int)(in.len < 120 ? in.len : 120), (const char *)in.ptr);
            return;
        }
        uint64_t op = c->expect[c->expect_at];
        if (s->ops[op].lead > 0) {
            s->ops[op].lead--;
            if (is_visibility_op(&s->ops[op])) {
                visibility_on_leading_reply(s, &s->ops[op], slice_of(in.ptr, len));
            }
            at += len;
            continue;
        }
        c->expect_at = (c->expect_at + 1) % SIM_EXPECT_MAX;
        c->expect_count--;
        at += len;
        answered(s, c, op, slice_of(in.ptr, len));
        if (c->conn != conn || conn < 0) {
            return; /* it closed the connection: the rest is not read */
        }
    }
    buf_consume(&c->in, at);
}
