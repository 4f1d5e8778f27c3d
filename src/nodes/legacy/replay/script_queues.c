/* Implements the queue and stream commands that scripts can call. Every replica executes the call while it applies the
 * script's entry, in the same way as a step of a transaction (machine/queue_txn.c).
 *
 * This code must not depend on anything that differs between replicas, such as this node's clients, clock, settings or
 * release. A topic is looked up by name in the group's own state, so it must exist before the script runs. */
#include "nodes/queue_node/doors/cmd_stream.h"
#include "nodes/queue_node/group_queue.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/legacy/replay/script_commands.h"
#include "nodes/legacy/replay/script_host_call.h"
#include "utils/hash.h"

#include <stdio.h>

enum { ANSWER_ITEM_AT = 4 + 1 + 4 /* length, code, how many */, HEADERS_MAX = 64 };

static bool bad(struct buf *reply, const char *text)
{
    resp_error(reply, "ERR", "%s", text);
    return false;
}

/* argv[1]; NULL: there is none, or the answer is false, and the error is in the reply. */
static bool find(const struct node_group *g, const struct script_host_call *c, bool stream, const struct topic **t,
                 struct buf *reply)
{
    slice_t name = c->argv[1];
    if (!c->resolve_key(c->arg, &name, reply)) {
        return false;
    }
    *t = queue_topic_named(queue_machine(g)->sm, name);
    if (*t != NULL && stream && queue_topic_partitions(*t) != 1) {
        resp_error(
            reply, "WRONGTYPE",
            "Operation against a key holding the wrong kind of value: a topic of several partitions is no stream");
        *t = NULL;
        return false;
    }
    return true;
}

/* The same; NULL: the error is in the reply, also when there is none. */
static const struct topic *find_or_refuse(const struct node_group *g, const struct script_host_call *c, bool stream,
                                          struct buf *reply)
{
    const struct topic *t = NULL;
    if (find(g, c, stream, &t, reply) && t == NULL) {
        resp_error(reply, "NOTOPIC",
                   "'%.*s' is no topic or stream of this script's group, and a script makes none: send %s before",
                   shown_length(c->argv[1]), (const char *)c->argv[1].ptr,
                   stream ? "XGROUP CREATE key group $ MKSTREAM, or an XADD," : "QUEUE.CREATE");
    }
    return t;
}

static void run(const struct script_site *site, struct buf *op, struct buf *answers)
{
    struct buf all = {0};
    struct applied_op part = *site->e;
    queue_txn_add(&all, buf_slice(op));
    part.id = SERVICE_QUEUE;
    part.op = buf_slice(&all);
    queue_apply_txn(site->n, site->g, &part, answers);
    buf_fini(&all);
}

/* --- publishing */

static void put_id(const struct script_host_call *c, const struct publish_item *it, bool stream, struct reader r,
                   struct buf *reply)
{
    char text[64];
    uint64_t offset = reader_u64(&r), ms = reader_u64(&r), seq = reader_u64(&r);
    struct buf id = {0};
    if (stream) {
        snprintf(text, sizeof text, "%llu-%llu", (unsigned long long)ms, (unsigned long long)seq);
    } else {
        buf_append_slice(&id, c->argv[1]);
        snprintf(text, sizeof text, ":%u:%llu", it->partition, (unsigned long long)offset);
    }
    buf_append_str(&id, text);
    resp_bulk(reply, buf_slice(&id));
    buf_fini(&id);
}

static void put_refusal(enum publish_status st, struct buf *reply)
{
    switch (st) {
    case PUBLISH_SMALL_ID:
        resp_error(reply, "ERR", "The ID specified in XADD is equal or smaller than the target stream top item");
        break;
    case PUBLISH_LIMIT:
        resp_error(reply, "BUSY", "the partition has too many delayed messages: it was not published");
        break;
    case PUBLISH_NO_MEMORY:
        buf_append_str(reply, QUEUE_NO_MEMORY);
        break;
    case PUBLISH_FULL:
        resp_error(reply, "BUSY",
                   "the nodes keep as many messages as they can prove to each other: consume or delete some");
        break;
    case PUBLISH_FENCED:
        resp_error(reply, "FENCED",
                   "a newer token than that of FENCE was seen: the lock was lost, and it was not published");
        break;
    case PUBLISH_TOO_LARGE:
        resp_error(reply, "LIMIT", "the message is too large: it was not published");
        break;
    case PUBLISH_IS_STRING:
        buf_append_str(reply, "-" IS_STRING "\r\n");
        break;
    default:
        resp_error(reply, "NOTOPIC", "the topic has no such partition in this group");
        break;
    }
}

static void publish(const struct script_site *site, const struct script_host_call *c, const struct publish_item *it,
                    bool stream, struct buf *reply)
{
    if (it->body.len > LIMIT_COMMAND_BYTES && site->g->cluster_version >= FEATURE_LONG_COMMANDS) {
        put_refusal(PUBLISH_TOO_LARGE, reply);
        return;
    }
    struct buf op = {0}, answers = {0};
    queue_put_head(&op, &(struct queue_head){.kind = QUEUE_OP_PUBLISH, .wall_ms = c->wall_ms});
    queue_put_publish(&op, 1);
    queue_put_item(&op, it);
    run(site, &op, &answers);
    syn_assert(answers.len > ANSWER_ITEM_AT);
    struct reader r = reader_of(slice_of(answers.ptr + ANSWER_ITEM_AT, answers.len - ANSWER_ITEM_AT));
    enum publish_status st = (enum publish_status)reader_u8(&r);
    if (st == PUBLISH_OK || st == PUBLISH_DUPLICATE) {
        put_id(c, it, stream, r, reply);
    } else {
        put_refusal(st, reply);
    }
    buf_fini(&op);
    buf_fini(&answers);
}

struct publish_args {
    slice_t key;
    bool has_key;
    struct buf headers; /* slice_t each */
};

/* One option and what follows it. */
static bool publish_option(const struct script_host_call *c, uint32_t *i, struct publish_item *it,
                           struct publish_args *w, struct buf *reply)
{
    slice_t word = c->argv[*i], v = *i + 1 < c->argc ? c->argv[*i + 1] : SLICE_NONE;
    uint32_t left = c->argc - *i - 1;
    *i += 2;
    if (slice_ieq(word, "KEY") && left > 0 && v.len <= LIMIT_KEY_BYTES) {
        w->key = v;
        w->has_key = true;
        return true;
    }
    if ((slice_ieq(word, "ID") || slice_ieq(word, "IDEM")) && left > 0 && v.len > 0 && v.len <= LIMIT_IDEM_BYTES) {
        it->dedup = v;
        it->user = c->user;
        return true;
    }
    if (slice_ieq(word, "DELAY") && left > 0 && digits_u64(v, &it->delay_ms) && it->delay_ms <= LIMIT_TTL_MS) {
        return true;
    }
    if (slice_ieq(word, "FENCE") && left > 1 && digits_u64(c->argv[*i], &it->token)) {
        *i += 1;
        it->guard = v;
        return c->resolve_key(c->arg, &it->guard, reply) &&
               (it->guard.len > 0 || bad(reply, "the resource of FENCE must not be empty"));
    }
    if (slice_ieq(word, "HEADER") && left > 1 && v.len > 0 && v.len <= LIMIT_KEY_BYTES &&
        w->headers.len < 2 * HEADERS_MAX * sizeof(slice_t)) {
        buf_append(&w->headers, &c->argv[*i - 1], 2 * sizeof(slice_t));
        *i += 1;
        return true;
    }
    return bad(reply, "syntax error: QUEUE.PUBLISH topic payload [KEY key] [ID id] [DELAY milliseconds] [FENCE "
                      "resource token] [HEADER name value ...]");
}

/* As a door chooses it, but that without a key it is one of this group. */
static uint32_t partition_of(struct node *n, const struct topic *t, const struct applied_op *e,
                             const struct script_host_call *c, const struct publish_item *it,
                             const struct publish_args *w)
{
    uint32_t partitions = queue_topic_partitions(t);
    if (partitions > 1 && (w->has_key || it->dedup.len > 0)) {
        return partition_rings_find(&n->caches.rings, n->opt.virtual_nodes, partitions,
                                    w->has_key ? w->key : it->dedup);
    }
    return queue_topic_part_here(t, e->index + c->number);
}

static void call_publish(const struct script_site *site, const struct script_host_call *c, struct buf *reply)
{
    struct publish_item it = {.trim_maxlen = UINT64_MAX};
    struct publish_args w = {0};
    struct buf body = {0};
    bool ok = true;
    for (uint32_t i = 3; i < c->argc && ok;) {
        ok = publish_option(c, &i, &it, &w, reply);
    }
    const struct topic *t = ok ? find_or_refuse(site->g, c, false, reply) : NULL;
    if (t != NULL) {
        uint64_t h = w.has_key ? hash_bytes(0x6b6579, w.key) : 0; /* as in cmd_queue.c */
        it.key_hash = w.has_key ? (uint32_t)(h ^ h >> 32) | 1u : 0;
        it.topic = queue_topic_id(t);
        it.partition = partition_of(site->n, t, site->e, c, &it, &w);
        message_put(&body, c->wall_ms, w.has_key ? &w.key : NULL, (uint32_t)(w.headers.len / (2 * sizeof(slice_t))),
                    (const slice_t *)(const void *)w.headers.ptr, c->argv[2]);
        it.body = buf_slice(&body);
        publish(site, c, &it, false, reply);
    }
    buf_fini(&w.headers);
    buf_fini(&body);
}

/* [NOMKSTREAM] [MAXLEN [= | ~] threshold] id, from 2 on. */
static bool add_words(const struct script_host_call *c, uint32_t *i, struct publish_item *it, bool *no_make,
                      struct buf *reply)
{
    *no_make = slice_ieq(c->argv[*i], "NOMKSTREAM");
    *i += *no_make;
    if (*i + 1 < c->argc && slice_ieq(c->argv[*i], "MAXLEN")) {
        *i += 1;
        *i += *i + 1 < c->argc && (slice_eq(c->argv[*i], SLICE_LIT("=")) || slice_eq(c->argv[*i], SLICE_LIT("~")));
        if (!stream_number(c->argv[*i], &it->trim_maxlen)) {
            return bad(reply, "value is not an integer or out of range");
        }
        *i += 1;
    }
    slice_t id = *i < c->argc ? c->argv[*i] : SLICE_NONE;
    *i += 1;
    if (slice_eq(id, SLICE_LIT("*"))) {
        return true;
    }
    bool part = id.len > 2 && id.ptr[id.len - 1] == '*' && id.ptr[id.len - 2] == '-';
    it->flags |= part ? MESSAGE_ID_AUTO_SEQ : MESSAGE_ID;
    if (!(part ? stream_number(slice_of(id.ptr, id.len - 2), &it->id.ms) : get_stream_id(id, 0, &it->id))) {
        return bad(reply, INVALID_ID);
    }
    return part || it->id.ms != 0 || it->id.seq != 0 || bad(reply, "The ID specified in XADD must be greater than 0-0");
}

static void call_xadd(const struct script_site *site, const struct script_host_call *c, struct buf *reply)
{
    struct publish_item it = {.flags = MESSAGE_FIELDS, .trim_maxlen = UINT64_MAX};
    struct buf body = {0};
    uint32_t i = 2;
    bool no_make, ok = add_words(c, &i, &it, &no_make, reply);
    if (ok && (i >= c->argc || (c->argc - i) % 2 != 0)) {
        ok = bad(reply, "wrong number of arguments for 'xadd' command");
    }
    const struct topic *t = NULL;
    if (ok && no_make) {
        ok = find(site->g, c, true, &t, reply);
    } else if (ok) {
        t = find_or_refuse(site->g, c, true, reply);
    }
    if (t != NULL) {
        buf_put_u32(&body, c->argc - i);
        for (; i < c->argc; i++) {
            buf_put_bytes(&body, c->argv[i]);
        }
        it.topic = queue_topic_id(t);
        it.body = buf_slice(&body);
        publish(site, c, &it, true, reply);
    } else if (ok && no_make) {
        resp_null(reply);
    }
    buf_fini(&body);
}

/* --- settling */

/* How many of them were open. */
static uint32_t settle(const struct script_site *site, const struct script_host_call *c, const struct topic *t,
                       slice_t group, uint32_t count, const struct buf *items)
{
    struct buf op = {0}, answers = {0};
    uint32_t done = 0;
    queue_put_head(&op, &(struct queue_head){.kind = QUEUE_OP_SETTLE, .wall_ms = c->wall_ms});
    queue_put_settle(&op, queue_topic_id(t), group, count);
    buf_append_slice(&op, buf_slice(items));
    run(site, &op, &answers);
    for (size_t at = ANSWER_ITEM_AT; at < answers.len; at++) {
        done += answers.ptr[at] == SETTLE_OK;
    }
    buf_fini(&op);
    buf_fini(&answers);
    return done;
}

/* argv: name, topic, GROUP, group, receipts up to `to`, of which each is settled like this one. */
static void settle_receipts(const struct script_site *site, const struct script_host_call *c, uint32_t to,
                            struct settle_item it, struct buf *reply)
{
    struct buf items = {0};
    bool ok = slice_ieq(c->argv[2], "GROUP") || bad(reply, "syntax error: GROUP name must follow the topic");
    const struct topic *t = ok ? find_or_refuse(site->g, c, false, reply) : NULL;
    for (uint32_t i = 4; i < to && t != NULL; i++) {
        if (!get_receipt(c->argv[i], &it.receipt)) {
            bad(reply, "this is no receipt, as QUEUE.CONSUME gives them");
            t = NULL;
            break;
        }
        queue_put_settle_item(&items, &it);
    }
    uint32_t done = t != NULL ? settle(site, c, t, c->argv[3], to - 4, &items) : 0;
    if (t != NULL && done == 0) {
        resp_error(reply, "STALERECEIPT",
                   "the delivery is over: it was acknowledged, timed out, or the message was given to another "
                   "consumer; nothing was done");
    } else if (t != NULL) {
        resp_int(reply, done);
    }
    buf_fini(&items);
}

static void call_ack(const struct script_site *site, const struct script_host_call *c, struct buf *reply)
{
    settle_receipts(site, c, c->argc, (struct settle_item){.kind = SETTLE_ACK}, reply);
}

static void call_extend(const struct script_site *site, const struct script_host_call *c, struct buf *reply)
{
    struct settle_item it = {.kind = SETTLE_EXTEND};
    if (c->argc != 6 || !digits_u64(c->argv[5], &it.delay_ms) || it.delay_ms > LIMIT_TTL_MS) {
        bad(reply, "syntax error: QUEUE.EXTEND topic GROUP group receipt milliseconds");
        return;
    }
    settle_receipts(site, c, 5, it, reply);
}

static void call_nack(const struct script_site *site, const struct script_host_call *c, struct buf *reply)
{
    struct settle_item it = {.kind = SETTLE_NACK, .mode = NACK_FAIL, .delay_ms = SETTLE_DELAY_DEFAULT};
    bool ok = true;
    for (uint32_t i = 5; i < c->argc && ok; i++) {
        slice_t word = c->argv[i], v = i + 1 < c->argc ? c->argv[i + 1] : SLICE_NONE;
        if (slice_ieq(word, "SILENT") || slice_ieq(word, "FAIL") || slice_ieq(word, "FATAL")) {
            it.mode = slice_ieq(word, "SILENT") ? NACK_SILENT : slice_ieq(word, "FAIL") ? NACK_FAIL : NACK_FATAL;
        } else if (slice_ieq(word, "REASON")) {
            it.reason = v;
            ok = v.len > 0 && v.len <= LIMIT_REASON_BYTES;
            i++;
        } else {
            ok = slice_ieq(word, "DELAY") && digits_u64(v, &it.delay_ms) && it.delay_ms <= LIMIT_TTL_MS;
            i++;
        }
    }
    if (!ok) {
        bad(reply, "syntax error: QUEUE.NACK topic GROUP group receipt [SILENT | FAIL | FATAL] [DELAY milliseconds] "
                   "[REASON text]");
        return;
    }
    settle_receipts(site, c, 5, it, reply);
}

static void call_xack(const struct script_site *site, const struct script_host_call *c, struct buf *reply)
{
    struct buf items = {0};
    const struct topic *t = NULL;
    bool ok = true;
    for (uint32_t i = 3; i < c->argc && ok; i++) {
        struct settle_item it = {.kind = SETTLE_ACK, .by_id = true};
        ok = get_stream_id(c->argv[i], 0, &it.id) || bad(reply, INVALID_ID);
        queue_put_settle_item(&items, &it);
    }
    if (ok && find(site->g, c, true, &t, reply)) {
        resp_int(reply, t != NULL ? settle(site, c, t, c->argv[2], c->argc - 3, &items) : 0);
    }
    buf_fini(&items);
}

const struct script_command queue_callables[] = {
    {"QUEUE.PUBLISH", 3, false, call_publish},
    {"QUEUE.ACK", 5, false, call_ack},
    {"QUEUE.NACK", 5, false, call_nack},
    {"QUEUE.EXTEND", 6, false, call_extend},
    {"XADD", 5, false, call_xadd},
    {"XACK", 4, false, call_xack},
    {NULL, 0, false, NULL},
};
