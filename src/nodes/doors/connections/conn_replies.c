/* Manages a connection's reply slots. Each command reserves a slot, and the slots may be filled in any order.
 *
 * Invariant: replies are sent in the order of their commands. pipeline_order.c decides when a command may begin. */
#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/auth/audit.h"
#include "nodes/doors/connections/blocked_command.h"
#include "nodes/doors/stats/command_stats.h"
#include "nodes/doors/service_api.h"
#include "nodes/doors/connections/drain.h"
#include "nodes/doors/gather.h"
#include "nodes/doors/connections/overload.h"
#include "nodes/doors/connections/pipeline_order.h"
#include "nodes/doors/stats/slowlog.h"
#include "nodes/doors/connections/strict_redis.h"
#include "nodes/service_calls.h"

#include "utils/alloc.h"
#include "utils/database.h"
#include "utils/limits.h"

#include <stdlib.h>

enum {
    SLOTS_FIRST = 4,
    /* The largest buffer that a slot keeps for reuse. It is small because a connection may have a thousand slots, which
     * live as long as it does. */
    KEEP_BYTES = 1024
};

static void recycle_reply_buffer(const struct node *n, const struct conn *c, struct door_slot *s)
{
    if (s->reply.cap > KEEP_BYTES || !client_memory_may_keep(n, s->reply.cap * c->slots_cap)) {
        buf_fini(&s->reply);
    }
    buf_clear(&s->reply);
}

uint64_t conn_alloc_slot(struct conn *c)
{
    uint64_t used = c->next_slot - c->first_slot;
    if (used == c->slots_cap) {
        uint32_t cap = c->slots_cap ? c->slots_cap * 2 : SLOTS_FIRST;
        struct door_slot *s = xcalloc(cap, sizeof *s);
        for (uint64_t i = c->first_slot; i < c->next_slot; i++) {
            s[i & (cap - 1)] = c->slots[i & (c->slots_cap - 1)];
        }
        free(c->slots);
        c->slots = s;
        c->slots_cap = cap;
    }
    struct door_slot *s = &c->slots[c->next_slot & (c->slots_cap - 1)];
    struct buf keep = s->reply;
    buf_clear(&keep);
    *s = (struct door_slot){
        .reply = keep, .db = c->db, .silent = c->mute || (c->skipped_slot != 0 && c->skipped_slot == c->next_slot)};
    return c->next_slot++;
}

void conn_free_slots(struct conn *c)
{
    for (uint32_t i = 0; i < c->slots_cap; i++) {
        buf_fini(&c->slots[i].reply);
    }
    buf_fini(&c->blocking_keys);
    free(c->slots);
    c->slots = NULL;
    c->slots_cap = 0;
}

uint64_t conn_alloc_part_slot(struct conn *c, struct gather *g, uint32_t part)
{
    uint64_t slot = conn_alloc_slot(c);
    struct door_slot *s = conn_slot(c, slot);
    s->silent = true;
    s->part_of = g;
    s->part = part;
    gather_expect(g, 1);
    return slot;
}

static void write_reply(struct node *n, struct conn *c, const struct door_slot *s, slice_t reply)
{
    if (s->silent) {
        return;
    }
    if (c->kind == DOOR_HTTP) {
        http_door_reply(n, c, s, reply);
    } else {
        resp_convert(&c->out, reply, c->proto);
    }
}

/* Counts an error reply by its first word, and as a refusal if that word means rejected input. Input that cannot be
 * parsed is counted where it is read. */
static void count_refusal(struct node *n, slice_t error)
{
    static const struct {
        enum error_word word;
        enum refused_reason reason;
    } rows[] = {{ERROR_ERR, REFUSED_ARGUMENT},
                {ERROR_NOPROTO, REFUSED_ARGUMENT},
                {ERROR_LIMIT, REFUSED_LIMIT},
                {ERROR_NOAUTH, REFUSED_NOAUTH},
                {ERROR_BUSY, REFUSED_BUSY}};
    enum error_word word;
    error_stats_record(n, error);
    if (!error_find(error, &word)) {
        return;
    }
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if (rows[i].word == word) {
            metrics_refused(&n->metrics, rows[i].reason);
        }
    }
}

static void reply_error(struct node *n, struct conn *c, uint64_t slot, slice_t error)
{
    struct buf explained = {0}, sized = {0}, translated = {0}, reply = {0};
    error = queue_explain_refusal(n, c, error, &explained);
    error = queue_explain_oversize(n, c, slot, error, &sized);
    if (c->kind == DOOR_RESP) {
        error = strict_redis_error(conn_slot(c, slot), error, &translated);
    }
    count_refusal(n, error);
    conn_answer(n, c, slot, strict_redis_reply(conn_slot(c, slot), error, &reply));
    buf_fini(&reply);
    buf_fini(&translated);
    buf_fini(&sized);
    buf_fini(&explained);
}

/* Returns the error that the client may see. Owners belong to the whole cluster, so the cycle in a DEADLOCK error can
 * pass through any database. Each lock's stored name follows the word "waits". */
static slice_t hide_foreign_cycle(const struct node *n, const struct conn *c, slice_t error)
{
    enum error_word word;
    if (!access_is_confined(c) || !error_find(error, &word) || word != ERROR_DEADLOCK) {
        return error;
    }
    const slice_t verb = SLICE_LIT(" waits ");
    const uint8_t *end = error.ptr + error.len;
    uint32_t named = 0;
    for (const uint8_t *at = error.ptr; (at = memmem(at, (size_t)(end - at), verb.ptr, verb.len)) != NULL; at++) {
        named |= 1u << database_of(slice_of(at + verb.len, (size_t)(end - at) - verb.len));
    }
    return named & ~access_databases(n, c, "LOCK.ACQUIRE")
               ? SLICE_LIT("-DEADLOCK the cycle includes a lock of another database: all databases share owners\r\n")
               : error;
}

void conn_reply(struct node *n, struct conn *c, uint64_t slot, slice_t resp3)
{
    const struct door_slot *s = conn_slot(c, slot);
    if (s->audited) {
        audit_slot(n, c, slot, resp3);
    }
    if (s->part_of != NULL) {
        struct gather *g = s->part_of;
        uint32_t part = s->part;
        conn_answer(n, c, slot, SLICE_NONE);
        gather_answer(n, g, part, resp3);
        return;
    }
    resp3 = switch_refuses_clients(n) && slice_eq(resp3, UNBLOCKED_REPLY) ? SEALED_REPLY : resp3;
    resp3 = n->shutdown.draining || c->by_sentinel ? drain_filter_reply(c, slot, resp3) : resp3;
    resp3 = resp3.len > 0 && resp3.ptr[0] == '-' ? hide_foreign_cycle(n, c, resp3) : resp3;
    resp3 = s->db != 0 ? reply_strip_db_prefix(n, s, resp3) : resp3;
    if (resp3.len > 0 && resp3.ptr[0] == '-') {
        reply_error(n, c, slot, resp3);
    } else {
        conn_answer(n, c, slot, resp3);
    }
}

/* Retires the oldest slot, whose reply has just been written, and writes the filled slots that were waiting only for
 * it. */
static inline void flush_done_slots(struct node *n, struct conn *c)
{
    c->first_slot++;
    while (c->first_slot < c->next_slot) {
        struct door_slot *s = conn_slot(c, c->first_slot);
        if (!s->done) {
            break;
        }
        if (s->held) {
            apis_call(reply_held, n, c);
            break;
        }
        write_reply(n, c, s, buf_slice(&s->reply));
        conn_holds(n, c, -(int64_t)s->reply.len);
        recycle_reply_buffer(n, c, s);
        c->first_slot++;
    }
    conn_touch(n, c);
}

/* Returns true for a command such as QUEUE.CONSUME, whose reply is measured even if it did not count as in flight. */
static bool is_blocking_read(const struct doors *d, const struct door_slot *s)
{
    const struct command *cmd = s->stats != NULL ? d->table[s->stats - d->stats] : NULL;
    return cmd != NULL && cmd->flags & CMD_BLOCKING && cmd->flags & CMD_BIG_REPLY;
}

static inline struct door_slot *slot_complete(struct node *n, struct conn *c, uint64_t slot, uint64_t bytes)
{
    struct door_slot *s = conn_slot(c, slot);
    syn_assert(!s->done);
    s->done = true;
    s->req = 0;
    if (s->blocked.bytes != 0) {
        conn_holds_long(n, c, -(int64_t)s->blocked.bytes);
    }
    if (s->audited) { /* Only a success bypasses conn_reply(). */
        audit_slot(n, c, slot, SLICE_LIT("+"));
    }
    if (s->slowlog_position != 0) {
        slowlog_ended(n, c, s);
    }
    if (s->big_reply || is_blocking_read(n->doors, s)) {
        conn_big_reply_done(n, c, s, bytes);
    }
    if (bytes >= n->doors->large_min) {
        n->doors->turn_bytes += bytes;
    }
    return s;
}

/* Returns the size with which a reply enters the estimate of big replies and the turn's budget (conn_output.c). An
 * error does not show how much data was collected, and counts as 0. The exception is a LIMIT error of a CMD_BIG_REPLY
 * command, which means that the result exceeded LIMIT_FRAME_BYTES. */
static uint64_t reply_cost_bytes(const struct conn *c, uint64_t slot, slice_t resp3)
{
    if (resp3.len == 0 || resp3.ptr[0] != '-') {
        return resp3.len;
    }
    return resp3.len > 6 && memcmp(resp3.ptr, "-LIMIT", 6) == 0 && c->slots[slot & (c->slots_cap - 1)].big_reply
               ? LIMIT_FRAME_BYTES
               : 0;
}

void conn_answer(struct node *n, struct conn *c, uint64_t slot, slice_t resp3)
{
    if (resp3.len > KEEP_BYTES && !client_memory_admit_reply(n, c)) {
        conn_slot(c, slot)->silent = true;
        resp3 = SLICE_LIT("_\r\n");
    }
    n->doors->unflushed_bytes += resp3.len;
    struct door_slot *s = slot_complete(n, c, slot, reply_cost_bytes(c, slot, resp3));
    command_stats_record(n, s, resp3);
    if (slot != c->first_slot || s->held) {
        conn_holds(n, c, (int64_t)resp3.len);
        buf_append_slice(&s->reply, resp3);
        if (slot == c->first_slot) {
            apis_call(reply_held, n, c);
        }
    } else {
        write_reply(n, c, s, resp3);
        flush_done_slots(n, c);
    }
    pipeline_on_reply(n, c, slot);
}

void conn_release_reply(struct node *n, struct conn *c)
{
    uint64_t slot = c->first_slot;
    struct door_slot *s = conn_slot(c, slot);
    syn_assert(s->done && s->held);
    write_reply(n, c, s, buf_slice(&s->reply));
    conn_holds(n, c, -(int64_t)s->reply.len);
    recycle_reply_buffer(n, c, s);
    flush_done_slots(n, c);
    pipeline_on_reply(n, c, slot);
}

void conn_discard_reply(struct node *n, struct conn *c, uint64_t slot)
{
    struct door_slot *s = conn_slot(c, slot);
    syn_assert(slot != c->first_slot);
    if (!s->done) {
        audit_slot(n, c, slot, SLICE_NONE);
        s->stats = NULL;
        conn_answer(n, c, slot, SLICE_NONE);
    }
    s->silent = true;
    conn_holds(n, c, -(int64_t)s->reply.len);
    recycle_reply_buffer(n, c, s);
}

void conn_written(struct node *n, struct conn *c, uint64_t slot, size_t from)
{
    syn_assert(slot == c->first_slot && from <= c->out.len);
    n->doors->unflushed_bytes += c->out.len - from;
    const struct door_slot *s = slot_complete(n, c, slot, c->out.len - from);
    command_stats_record(n, s, SLICE_NONE);
    if (s->silent) {
        c->out.len = from;
    }
    flush_done_slots(n, c);
}
