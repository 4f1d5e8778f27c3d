/* Implements reply_limits.h. A unit that has not written is refused at version_limits.reply_bytes, and one that has
 * written continues up to LIMIT_REPLY_CEILING_BYTES. A small SCRIPT_MEMORY lowers both (request_memory.h). In cluster
 * version 8, the replies of an entry must fit a frame. */
#include "nodes/replicated/engine/reply_limits.h"
#include "nodes/replicated/engine/request_memory.h"

enum {
    SHORT_REPLY_BYTES = 60, /* A transaction keeps a reply of this size even beyond its limit. */
    WAITING_READ_BYTES = 16 * 1024,
};

static bool is_transaction(const struct execution *x)
{
    return x->current.unit != NULL && x->current.unit->flags & UNIT_TRANSACTION;
}

/* Returns true if the unit is a read that is sent again later if its reply turns out to be long. */
static bool may_await_room(const struct execution *x)
{
    return !in_entry(x) && x->current.unit != NULL && x->requester_is_full;
}

static size_t unit_reply_limit(const struct execution *x)
{
    const struct version_limits *limits = x->env.limits;
    if (may_await_room(x)) {
        /* Reads that are going to be deferred must not use up the batch's work, which would slow down every turn. */
        return x->long_read_waits ? WAITING_READ_BYTES : UNIT_REPLY_BYTES;
    }
    if (limits->runs_to_end) {
        return request_reply_limit(x, x->current.changed ? LIMIT_REPLY_CEILING_BYTES : limits->reply_bytes);
    }
    return UNIT_REPLY_BYTES;
}

size_t command_reply_limit(const struct command_context *c)
{
    const struct execution *x = c->run;
    /* A script's calls normally have the whole limit, but it must not pop what the remaining room cannot hold. */
    if (c->in_script && !x->current.replies_overflowed) {
        return x->env.limits->runs_to_end ? unit_reply_limit(x) : LONG_REPLY_BYTES_MAX;
    }
    size_t limit = unit_reply_limit(x), replied = x->current.replied_bytes;
    return replied + SHORT_REPLY_BYTES < limit ? limit - replied : SHORT_REPLY_BYTES;
}

void transaction_limit_replies(struct execution *x, enum command_stop stop, struct buf *out, size_t start, size_t body)
{
    if (out->len - start <= unit_reply_limit(x) || out->len - body <= SHORT_REPLY_BYTES) {
        return;
    }
    x->current.exhausted = EXHAUSTED_REPLY;
    out->len = body;
    resp_error(out, "LIMIT", "%s the replies exceed %zu MiB", stop == STOP_NONE ? "executed, but" : "not executed:",
               x->env.limits->runs_to_end ? unit_reply_limit(x) >> 20 : UNIT_REPLY_BYTES >> 20);
}

/* The frame also holds the results of earlier units, and the keys that a tracked unit has read. */
static bool transaction_fits_frame(size_t bytes)
{
    return bytes <= LIMIT_FRAME_BYTES - 3 * bound_of(&BOUNDS_DEFAULT, BOUND_BATCH_REPLY_BYTES) / 2 - KEYS_READ_BYTES;
}

enum unit_status unit_limit_reply(struct execution *x, enum unit_status status, struct buf *out, size_t start)
{
    const struct version_limits *limits = x->env.limits;
    struct unit_state *u = &x->current;
    size_t bytes = out->len - start;
    if (may_await_room(x) && (bytes > UNIT_REPLY_BYTES || u->exhausted == EXHAUSTED_REPLY)) {
        out->len = start;
        x->long_read_waits = true;
        return UNIT_AWAITS_ROOM;
    }
    if (is_transaction(x)) {
        if (limits->runs_to_end || transaction_fits_frame(bytes)) {
            return status;
        }
        out->len = start;
        resp_error(out, "LIMIT", "all of the transaction was done, but its replies are too large: read less at a time");
        return UNIT_REFUSED;
    }
    if (bytes <= request_reply_limit(x, limits->reply_bytes) || (limits->runs_to_end && u->changed)) {
        return status;
    }
    out->len = start;
    put_reply_limit_error(x, "reply", "", out);
    return status;
}

void put_reply_limit_error(const struct execution *x, const char *subject, const char *outcome, struct buf *out)
{
    uint32_t fixed = x->env.limits->reply_bytes, limit = (uint32_t)request_reply_limit(x, fixed);
    resp_error(out, "LIMIT", "the %s would have more than %u MiB: %sread less at a time%s", subject, limit >> 20,
               outcome, limit < fixed ? ", or raise SCRIPT_MEMORY" : "");
}
