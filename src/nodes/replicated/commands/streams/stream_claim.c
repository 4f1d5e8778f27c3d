/* XCLAIM and XAUTOCLAIM, which give pending entries to another consumer. */
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/commands/streams/stream_state.h"

/* XAUTOCLAIM examines this many pending entries for each that it may return, as in Redis. */
enum { AUTOCLAIM_ATTEMPTS = 10, AUTOCLAIM_DEFAULT_COUNT = 100 };

static struct queue_take take_of(const struct command_context *c)
{
    return (struct queue_take){
        .group = c->argv[2], .consumer = c->argv[3], .idle_ms = UINT64_MAX, .retries = UINT32_MAX};
}

static bool parse_min_idle(struct command_context *c, const char *error, struct queue_take *o)
{
    int64_t idle = 0;
    bool valid = stream_arg_int(c, c->argv[4], error, &idle);
    o->min_idle_ms = idle > 0 ? (uint64_t)idle : 0;
    return valid;
}

/* Checks and charges everything that taking n entries involves. */
static bool may_take(struct command_context *c, const struct stream *s, const struct queue_take *o, uint64_t n)
{
    return stream_arg_name(c, o->consumer, "the consumer") && (o->just_id || stream_may_return_entries(c, s)) &&
           command_charge(c, stream_list_work(s, n));
}

/* Checks the memory and the reply for those of the listed entries that the operation is going to take. XAUTOCLAIM takes
 * o->count of them, which is lowered if the reply has no room for so many. */
static bool taken_entries_fit(struct command_context *c, const struct stream *s, const struct position *group,
                              struct queue_take *o, const struct entry_list *list)
{
    struct entry_list taken = {0};
    uint64_t pend_bytes = 0, name_bytes = pend_name_bytes(o->consumer.len);
    if (stream_has_old_limits(c)) {
        return true;
    }
    for (uint32_t i = 0; i < list->n && (o->count == 0 || taken.n < o->count); i++) {
        const struct pend *r = pend_find(group, list->items[i].offset);
        if (r != NULL ? stream_elapsed_ms(c, r->delivered_ms) >= o->min_idle_ms : o->force) {
            uint64_t had = r != NULL && r->consumer != NULL ? pend_name_bytes(r->consumer->name_len) : 0;
            pend_bytes += (r == NULL ? STREAM_PEND_BYTES : 0) + (name_bytes > had ? name_bytes - had : 0);
            *array_push(taken.items, taken.n, taken.cap) = list->items[i];
        }
    }
    uint32_t n = taken.n;
    bool fits = stream_group_has_room(c, s, group, o->consumer, pend_bytes) &&
                (n == 0 || o->just_id || stream_list_fits(c, s, &taken, o->count > 0));
    o->count = taken.n < n ? taken.n : o->count;
    free(taken.items);
    return fits;
}

/* Applies the operation. *result points into `op`, which must be empty and which the caller frees. */
static bool take(struct command_context *c, const struct stream *s, const struct queue_take *o, struct buf *op,
                 struct reader *result)
{
    const struct position *group = stream_find_group(s, o->group);
    uint32_t consumers = group->n_consumers;
    queue_put_take(op, o);
    bool done = stream_change(c, s, QUEUE_OP_TAKE, op, result);
    stream_report_new_consumer(c, s, group, consumers);
    return done;
}

/* Appends an array of the entries that a TAKE operation has delivered, which come next in its result. */
static bool put_taken(struct command_context *c, const struct stream *s, struct reader *result, bool just_id)
{
    struct entry_list taken = {0};
    stream_list_deliveries(result, reader_u32(result), &taken);
    if (just_id) {
        resp_array(c->reply, taken.n);
    }
    for (uint32_t i = 0; just_id && i < taken.n; i++) {
        put_stream_id(c->reply, taken.items[i].id);
    }
    bool done = just_id || stream_put_list(c, s, &taken, false);
    free(taken.items);
    return done;
}

/* --- XCLAIM */

/* Parses the options from argv[i] on. An idle time that would begin before 1970 or in the future becomes 0. */
static bool parse_claim_options(struct command_context *c, uint32_t i, struct queue_take *o, struct stream_id *last_id)
{
    bool valid = true;
    for (; valid && i < c->argc; i++) {
        slice_t word = c->argv[i];
        bool has_value = i + 1 < c->argc;
        int64_t v = 0;
        if (slice_ieq(word, "FORCE")) {
            o->force = true;
        } else if (slice_ieq(word, "JUSTID")) {
            o->just_id = true;
        } else if (has_value && slice_ieq(word, "IDLE")) {
            valid = stream_arg_int(c, c->argv[++i], "Invalid IDLE option argument for XCLAIM", &v);
            o->idle_ms = v > 0 && (uint64_t)v <= c->wall_ms ? (uint64_t)v : 0;
        } else if (has_value && slice_ieq(word, "TIME")) {
            valid = stream_arg_int(c, c->argv[++i], "Invalid TIME option argument for XCLAIM", &v);
            o->idle_ms = v >= 0 && (uint64_t)v < c->wall_ms ? c->wall_ms - (uint64_t)v : 0;
        } else if (has_value && slice_ieq(word, "RETRYCOUNT")) {
            valid = stream_arg_int(c, c->argv[++i], "Invalid RETRYCOUNT option argument for XCLAIM", &v);
            o->retries = v >= 0 && v < UINT32_MAX ? (uint32_t)v : UINT32_MAX;
        } else if (has_value && slice_ieq(word, "LASTID")) {
            valid = stream_arg_id(c, c->argv[++i], last_id);
        } else {
            valid = command_error(c, "ERR", "Unrecognized XCLAIM option '%.*s'", shown_length(word),
                                  (const char *)word.ptr);
        }
    }
    return valid;
}

/* Returns what cluster version 8 charges for FORCE and LASTID, which walked the group's list of pending entries. */
static uint64_t old_list_work(const struct position *group, const struct queue_take *o, const struct entry_list *list,
                              struct stream_id last_id)
{
    uint64_t inserted = 0;
    for (uint32_t i = 0; o->force && i < list->n; i++) {
        inserted += pend_find(group, list->items[i].offset) == NULL;
    }
    uint64_t walks = inserted + (stream_id_less(group->last_id, last_id) ? STEP_WORK : 0);
    return walks * (position_unsettled(group) + inserted / 2);
}

static bool claim_listed(struct command_context *c, const struct stream *s, struct queue_take o,
                         const struct entry_list *list)
{
    struct buf offsets = {0}, op = {0};
    struct reader result;
    if (list->n == 0 && !stream_follows_7_4(c)) {
        resp_array(c->reply, 0);
        return true;
    }
    for (uint32_t i = 0; i < list->n; i++) {
        buf_put_u64(&offsets, list->items[i].offset);
    }
    o.topic = s->topic;
    o.n = list->n;
    if (o.n == 0) { /* A scan from the end takes nothing, but creates the consumer or updates its idle time. */
        o.from = UINT64_MAX;
        o.count = 1;
    }
    o.offsets = buf_slice(&offsets);
    bool done = take(c, s, &o, &op, &result);
    reader_u64(&result); /* Only XAUTOCLAIM has a cursor. */
    done = done && put_taken(c, s, &result, o.just_id);
    buf_fini(&offsets);
    buf_fini(&op);
    return done;
}

static void xclaim_command(struct command_context *c)
{
    enum { FIRST_ID = 5 };
    struct queue_take o = take_of(c);
    struct entry_list list = {0};
    struct stream_id id, last_id = {0, 0};
    struct stream s;
    const struct position *group = NULL;
    uint32_t end = FIRST_ID;
    while (end < c->argc && get_stream_id(c->argv[end], 0, &id)) {
        end++;
    }
    bool done = stream_open(c, c->argv[1], &s) && (group = stream_need_key_and_group(c, &s, o.group, "")) != NULL &&
                parse_min_idle(c, "Invalid min-idle-time argument for XCLAIM", &o) &&
                parse_claim_options(c, end, &o, &last_id) &&
                stream_list_ids(c, &s, group, FIRST_ID, end - FIRST_ID, &list) && may_take(c, &s, &o, list.n) &&
                (!stream_has_old_limits(c) || command_charge(c, old_list_work(group, &o, &list, last_id))) &&
                taken_entries_fit(c, &s, group, &o, &list) && claim_listed(c, &s, o, &list);
    if (done && !stream_is_queue(&s) && stream_id_less(group->last_id, last_id)) {
        stream_set_group_id(c, &s, o.group, last_id, ENTRIES_READ_DERIVED);
    }
    free(list.items);
}

/* --- XAUTOCLAIM */

static bool parse_autoclaim_options(struct command_context *c, struct queue_take *o)
{
    /* Redis refuses a count for which it could not allocate the IDs. */
    static const int64_t COUNT_MAX = INT64_MAX / 16;
    for (uint32_t i = 6; i < c->argc; i++) {
        int64_t count;
        if (slice_ieq(c->argv[i], "JUSTID")) {
            o->just_id = true;
        } else if (!slice_ieq(c->argv[i], "COUNT") || i + 1 == c->argc) {
            return command_syntax_error(c);
        } else if (!stream_arg_int(c, c->argv[++i], "COUNT must be > 0", &count) || count < 1 || count > COUNT_MAX) {
            return command_error(c, "ERR", "COUNT must be > 0");
        } else {
            uint32_t most = command_limits(c)->read_entries;
            o->count = count < most ? (uint32_t)count : most;
        }
    }
    return true;
}

/* Returns the ID of the examined entry at an offset, or 0-0 if there is none. The search goes on from *at. */
static struct stream_id examined_id(const struct entry_list *examined, uint64_t offset, uint32_t *at)
{
    while (*at < examined->n && examined->items[*at].offset < offset) {
        ++*at;
    }
    return *at < examined->n ? examined->items[*at].id : (struct stream_id){0, 0};
}

/* The operation reports its cursor and the deleted entries by offset. `examined` has their IDs. */
static void put_autoclaimed(struct command_context *c, const struct stream *s, struct reader *result, bool just_id,
                            const struct entry_list *examined)
{
    uint32_t cursor_at = 0, deleted_at = 0;
    resp_array(c->reply, 3);
    put_stream_id(c->reply, examined_id(examined, reader_u64(result), &cursor_at));
    if (put_taken(c, s, result, just_id)) {
        uint32_t deleted = reader_u32(result);
        resp_array(c->reply, deleted);
        for (; deleted > 0; deleted--) {
            put_stream_id(c->reply, examined_id(examined, reader_u64(result), &deleted_at));
        }
    }
}

static void xautoclaim_command(struct command_context *c)
{
    struct queue_take o = take_of(c);
    struct pending_filter f = {.last = STREAM_ID_MAX, .unassigned = true};
    struct entry_list examined = {0};
    struct buf op = {0};
    struct reader result;
    struct stream s;
    const struct position *group = NULL;
    o.count = AUTOCLAIM_DEFAULT_COUNT;
    if (!parse_min_idle(c, "Invalid min-idle-time argument for XAUTOCLAIM", &o) ||
        !stream_arg_bound(c, c->argv[5], true, &f.first) || !parse_autoclaim_options(c, &o) ||
        !stream_open(c, c->argv[1], &s) || (group = stream_need_key_and_group(c, &s, o.group, "")) == NULL) {
        return;
    }
    o.topic = s.topic;
    o.count = o.just_id ? o.count : stream_capped_count(c, &s, o.count);
    f.count = (uint64_t)o.count * AUTOCLAIM_ATTEMPTS + 1;
    if (!command_charge(c, stream_pending_work(c, group, &f))) {
        return;
    }
    stream_list_pending(c, group, &f, &examined);
    o.from = examined.n > 0 ? examined.items[0].offset : UINT64_MAX;
    bool allowed = may_take(c, &s, &o, examined.n < o.count ? examined.n : o.count) &&
                   taken_entries_fit(c, &s, group, &o, &examined);
    if (allowed && take(c, &s, &o, &op, &result)) {
        put_autoclaimed(c, &s, &result, o.just_id, &examined);
    }
    free(examined.items);
    buf_fini(&op);
}

static const struct command ROWS[] = {
    {"XCLAIM", -6, STREAM_WRITE(CONSUME) | CMD_MANY_ARGS | CMD_BIG_REPLY | CMD_FAST, engine_handle, "stream",
     "Takes over pending entries.",
     "key group consumer min-idle-time id [id ...] [IDLE milliseconds] [TIME unix-time] [RETRYCOUNT count] [FORCE] "
     "[JUSTID] [LASTID id]",
     "0.2.0", FEATURE_ENGINE, ONE_STREAM, xclaim_command, TRAIT_FOR_CONSUMERS},
    {"XAUTOCLAIM", -6, STREAM_WRITE(CONSUME) | CMD_BIG_REPLY | CMD_FAST, engine_handle, "stream",
     "Takes over the pending entries that have been idle for a given time.",
     "key group consumer min-idle-time start [COUNT count] [JUSTID]", "0.2.0", FEATURE_ENGINE, ONE_STREAM,
     xautoclaim_command, TRAIT_FOR_CONSUMERS},
};
const struct command_table stream_claim_rows = COMMAND_TABLE(ROWS);
