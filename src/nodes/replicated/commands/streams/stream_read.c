/* The commands that read a stream: XLEN, XRANGE, XREVRANGE, XREAD and XREADGROUP. The functions for the last two never
 * block. Outside transactions and scripts they hand a command that has to wait back to its handler
 * (queue_node/doors/cmd_stream_read.c). */
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/commands/streams/stream_state.h"

#include "nodes/replicated/engine/execution.h"
#include "nodes/queue_node/machine/reply_rows.h"
#include "nodes/replicated/engine/request_memory.h"

static void xlen_command(struct command_context *c)
{
    struct stream s;
    if (stream_open(c, c->argv[1], &s)) {
        resp_int(c->reply, (int64_t)stream_length(&s));
    }
}

static void read_range(struct command_context *c, bool reverse)
{
    struct stream_range range = {.reverse = reverse};
    struct stream s;
    int64_t count = UINT32_MAX;
    bool valid = stream_arg_bound(c, c->argv[reverse ? 3 : 2], true, &range.first) &&
                 stream_arg_bound(c, c->argv[reverse ? 2 : 3], false, &range.last);
    for (uint32_t i = 4; valid && i < c->argc; i += 2) {
        valid = i + 1 < c->argc && slice_ieq(c->argv[i], "COUNT") ? command_int(c, c->argv[i + 1], &count)
                                                                  : command_syntax_error(c);
    }
    if (!valid || !stream_open(c, c->argv[1], &s)) {
        return;
    }
    range.count = count < UINT32_MAX ? (uint32_t)count : UINT32_MAX;
    if (s.topic == 0) {
        resp_array(c->reply, 0);
    } else if (count <= 0) {
        put_null_array(c->reply, c->proto);
    } else if (stream_may_return_entries(c, &s)) {
        stream_put_range(c, &s, &range);
    }
}

static void xrange_command(struct command_context *c)
{
    read_range(c, false);
}

static void xrevrange_command(struct command_context *c)
{
    read_range(c, true);
}

/* --- XREAD and XREADGROUP */

/* A command that would return more than about this much is handed back. Its handler fits the reply to CLIENT_MEMORY. */
enum { HAND_BACK_BYTES = 1024 * 1024 };

/* One of the streams that the command names. */
struct source {
    struct stream s;
    const struct position *group; /* NULL for XREAD */
    struct stream_id after;
    bool only_new, only_last, is_queue;
};

static bool open_source(struct command_context *c, const struct read_options *o, uint32_t i, struct source *from)
{
    from->group = NULL;
    from->is_queue = false;
    from->only_last = stream_reads_last(c, o, i);
    if (!stream_open(c, c->argv[o->keys_at + i], &from->s)) {
        return false;
    }
    from->is_queue = from->s.topic != 0 && stream_is_queue(&from->s);
    if (o->group.len > 0) {
        from->group = stream_need_key_and_group(c, &from->s, o->group, " in XREADGROUP with GROUP option");
    }
    return (o->group.len == 0 || from->group != NULL) && stream_read_id(c, o, i, &from->after, &from->only_new);
}

/* Opens a stream again, without counting another hit or miss. */
static bool reopen_source(struct command_context *c, const struct read_options *o, uint32_t i, struct source *from)
{
    uint32_t hits = c->run->hits, misses = c->run->misses;
    bool ok = open_source(c, o, i, from);
    c->run->hits = hits;
    c->run->misses = misses;
    return ok;
}

static struct queue_claim claim_of(const struct source *from, const struct read_options *o)
{
    static const uint8_t PARTITION_0[sizeof(uint32_t) + sizeof(uint64_t)] = {0};
    return (struct queue_claim){.topic = from->s.topic,
                                .group = o->group,
                                .consumer = o->consumer,
                                .count = o->count,
                                .no_ack = o->no_ack,
                                .n_parts = 1,
                                .parts = slice_of(PARTITION_0, sizeof PARTITION_0)};
}

/* Selects the consumer's pending entries after the given ID. */
static struct pending_filter history_of(const struct command_context *c, const struct source *from,
                                        const struct read_options *o)
{
    struct pending_filter f = {
        .consumer = consumer_find(from->s.sm, from->group, o->consumer), .first = from->after, .last = STREAM_ID_MAX};
    f.count = f.consumer != NULL && stream_id_next(&f.first) ? stream_capped_count(c, &from->s, o->count) : 0;
    return f;
}

/* What XREADGROUP needs for the streams that it has checked so far. */
struct read_needs {
    uint64_t reply_bytes, pend_bytes;
    uint64_t whole_reply_bytes; /* Unlike `reply_bytes`, this goes on beyond the unit's limit. */
};

/* Checks the reply and the memory for n new entries. When memory is full, this lowers COUNT to what a group may have
 * in any case, so that a consumer can drain the stream. */
static bool new_entries_fit(struct command_context *c, const struct source *from, struct read_options *o, uint64_t n,
                            struct read_needs *needs)
{
    if (n > 0 && command_lacks_entry(c)) {
        return false;
    }
    const struct unit_state *u = &c->run->current;
    uint64_t each = o->no_ack ? 0 : STREAM_PEND_BYTES + pend_name_bytes(o->consumer.len),
             held = from->group->pend_bytes;
    needs->pend_bytes += n * each;
    bool has_allowance = position_has_allowance(from->s.sm, from->group, needs->pend_bytes, 0);
    if (!has_allowance && each > 0 && n > 0 && !u->changed && !u->memory_granted &&
        !stream_has_room(writer_of(c->run)->keys, from->s.key.name, needs->pend_bytes)) {
        uint64_t allowed =
            held + each < LIMIT_STREAM_ALLOWANCE_BYTES ? (LIMIT_STREAM_ALLOWANCE_BYTES - held) / each : 1;
        o->count = allowed < o->count ? (uint32_t)allowed : o->count;
        n = n < allowed ? n : allowed;
    }
    needs->reply_bytes += stream_size_from(from->group->part, position_next_unread(from->group), n, u->reply_limit);
    /* That estimate ends at the unit's limit, and may then be just below it. The group's limit is strict. */
    uint64_t most = request_reply_limit(c->run, UINT64_MAX);
    if (most != UINT64_MAX) {
        needs->whole_reply_bytes += stream_size_from(from->group->part, position_next_unread(from->group), n, 2 * most);
    }
    /* Both estimates may be too low, and a transaction that is short of room would drop the claimed entries. */
    if (u->replies_overflowed && n > 0) {
        c->stop = STOP_REPLY;
        return false;
    }
    return command_reply_fits(c, needs->whole_reply_bytes > most ? needs->whole_reply_bytes : needs->reply_bytes) &&
           stream_group_has_room(c, &from->s, from->group, o->consumer, n * each);
}

/* Checks and charges everything that XREADGROUP does with one stream, so that it cannot fail halfway. */
static bool prepare_group_read(struct command_context *c, const struct source *from, struct read_options *o,
                               struct read_needs *needs)
{
    bool by_memory = part_bounded_by_memory(from->s.sm, from->group->part);
    struct pending_filter history = history_of(c, from, o);
    if (history.consumer == NULL && !by_memory &&
        bound_reached(from->s.sm->opt.bounds, BOUND_CONSUMERS, from->group->n_consumers)) {
        return command_error(c, "LIMIT", "too many consumers of a group");
    }
    if (!from->only_new && !stream_has_old_limits(c)) {
        return stream_group_has_room(c, &from->s, from->group, o->consumer, 0);
    }
    if (!from->only_new) {
        uint64_t n =
            history.count == 0 || history.count < history.consumer->n_pends ? history.count : history.consumer->n_pends;
        return n == 0 ||
               command_charge(c, stream_pending_work(c, from->group, &history) + stream_list_work(&from->s, n));
    }
    if (stream_is_queue(&from->s)) {
        return command_error(c, "ERR",
                             "XREADGROUP cannot take new messages of a queue topic in a transaction or script: send "
                             "it by itself");
    }
    struct queue_claim claim = claim_of(from, o);
    const char *limit = by_memory && from->group->n_dead == 0 ? NULL : queue_sm_held_up(from->s.sm, &claim);
    if (limit != NULL && from->group->n_available == 0) {
        return command_error(c, "LIMIT", "too many %s", limit);
    }
    uint64_t n = position_lag(from->group) + from->group->n_available;
    if (by_memory && n == 0) {
        return stream_group_has_room(c, &from->s, from->group, o->consumer, 0);
    }
    return (!by_memory || new_entries_fit(c, from, o, n < o->count ? n : o->count, needs)) &&
           command_charge(c, 2 * stream_list_work(&from->s, n < o->count ? n : o->count));
}

/* Returns true if the command is neither in a transaction nor in a script, and its node expects it to be handed back.
 */
static bool may_hand_back(const struct command_context *c)
{
    return !c->nested && c->run->env.version >= FEATURE_STREAM_PIPELINES;
}

/* Returns true if reading the stream changes no replicated state, because a known consumer finds no new entry. If a
 * limit holds up entries, the command tries to make room for them, which it may do only in a log entry. */
static bool is_empty_poll(const struct command_context *c, const struct source *from, const struct read_options *o)
{
    struct queue_claim claim = claim_of(from, o);
    return may_hand_back(c) && from->only_new && consumer_find(from->s.sm, from->group, o->consumer) != NULL &&
           !queue_sm_available(from->s.sm, &claim) && queue_sm_held_up(from->s.sm, &claim) == NULL;
}

/* Delivers entries that the group has not read yet. */
static bool claim_new_entries(struct command_context *c, const struct source *from, const struct read_options *o,
                              struct entry_list *list)
{
    struct queue_claim claim = claim_of(from, o);
    struct buf op = {0};
    struct reader result;
    claim.keeps_consumer = stream_follows_7_4(c);
    if (is_empty_poll(c, from, o)) {
        report_empty_poll(c->run, &claim);
        return true;
    }
    queue_put_claim(&op, &claim);
    bool done = stream_change(c, &from->s, QUEUE_OP_CLAIM, &op, &result);
    stream_list_deliveries(&result, done ? reader_u32(&result) : 0, list);
    buf_fini(&op);
    return done;
}

/* Lists the consumer's pending entries. As in Redis, this creates the consumer, and counts a delivery of each entry
 * that still exists. The deliveries of a queue are left alone, because they decide when a message is dead. */
static bool read_history(struct command_context *c, const struct source *from, const struct read_options *o,
                         struct entry_list *list)
{
    const struct stream *s = &from->s;
    struct pending_filter history = history_of(c, from, o);
    struct buf op = {0}, offsets = {0};
    if (history.count > 0) {
        stream_list_pending(c, from->group, &history, list);
    }
    if (!stream_list_fits(c, s, list, true)) {
        return false;
    }
    if (stream_is_queue(s)) {
        return true;
    }
    if (history.consumer == NULL) {
        queue_put_group(
            &op, &(struct queue_group){
                     .topic = s->topic, .group = o->group, .consumer = o->consumer, .action = GROUP_CREATE_CONSUMER});
        return stream_change_count(c, s, QUEUE_OP_GROUP, &op) >= 0;
    }
    struct queue_again again = {.topic = s->topic, .group = o->group, .consumer = o->consumer};
    for (uint32_t i = 0; i < list->n; i++) {
        if (!part_deleted(from->group->part, list->items[i].offset)) {
            buf_put_u64(&offsets, list->items[i].offset);
            again.n++;
        }
    }
    again.offsets = buf_slice(&offsets);
    queue_put_again(&op, &again);
    buf_fini(&offsets);
    return stream_change_count(c, s, QUEUE_OP_AGAIN, &op) >= 0;
}

/* Implements read_source() for XREAD. */
static bool read_after(struct command_context *c, const struct source *from, uint32_t count, uint32_t *found)
{
    const struct partition *p = stream_partition(&from->s);
    struct stream_range range = {
        .first = from->after, .last = STREAM_ID_MAX, .count = from->only_last ? 1 : count, .reverse = from->only_last};
    uint64_t offset = part_stored_after(from->s.sm, p, from->after);
    if (stream_next_entry(p, offset) == p->end) {
        return !stream_has_old_limits(c) ||
               command_charge(c, (p->erased.len - part_erased_from(p, offset)) * STEP_WORK);
    }
    stream_id_next(&range.first);
    put_streams_key(c->reply, c->proto, from->s.key.name);
    ++*found;
    return stream_put_range(c, &from->s, &range);
}

/* Appends the stream's name and entries if it is part of the reply, and then increments *found. */
static bool read_source(struct command_context *c, const struct source *from, const struct read_options *o,
                        uint32_t *found)
{
    const struct stream *s = &from->s;
    if (from->group == NULL) {
        return s->topic == 0 || read_after(c, from, o->count, found);
    }
    struct entry_list list = {0};
    uint32_t consumers = from->group->n_consumers;
    bool done = from->only_new ? claim_new_entries(c, from, o, &list) : read_history(c, from, o, &list);
    stream_report_new_consumer(c, s, from->group, consumers);
    if (done && (list.n > 0 || !from->only_new)) {
        put_streams_key(c->reply, c->proto, s->key.name);
        ++*found;
        done = stream_put_list(c, s, &list, from->only_new);
    }
    free(list.items);
    return done;
}

/* Returns true if the handler can take over. That excludes a consumer's history, which only the engine reads. */
static bool handler_can_read(const struct command_context *c, const struct read_options *o)
{
    bool can = may_hand_back(c);
    for (uint32_t i = 0; can && o->group.len > 0 && i < o->n_keys; i++) {
        can = slice_eq(c->argv[o->keys_at + o->n_keys + i], SLICE_LIT(">"));
    }
    return can;
}

/* Returns true if the command would be handed back with a cursor for each stream. */
static bool returns_cursors(const struct command_context *c, const struct read_options *o)
{
    return !c->nested && o->group.len == 0 && c->run->env.version >= FEATURE_STREAM_CURSORS;
}

/* Adds the size of the stream's part of the reply to *bytes. Returns true if the sum exceeds HAND_BACK_BYTES. */
static bool reply_is_long(const struct command_context *c, const struct source *from, const struct read_options *o,
                          uint64_t *bytes)
{
    if (from->s.topic == 0) {
        return false;
    }
    const struct partition *p = stream_partition(&from->s);
    uint64_t limit = HAND_BACK_BYTES + UINT64_C(2) * MARK_BYTES;
    if (from->group != NULL) {
        /* Entries that were given back are delivered first, and may be anywhere. */
        *bytes += from->group->n_available > 0 && !stream_is_small(&from->s)
                      ? limit
                      : stream_size_from(p, position_next_unread(from->group), o->count, limit);
    } else if (!from->only_last) {
        *bytes += stream_size_from(p, part_offset_after(p, from->after), o->count, limit);
    } else if (returns_cursors(c, o) && stream_length(&from->s) > 0) {
        *bytes += stream_size_from(p, stream_entries_end(p, p->end) - 1, 1, limit);
    }
    return *bytes > HAND_BACK_BYTES;
}

/* Returns true if the command has found nothing, but must not say so. A claim passes over a limited number of deleted
 * entries, and the handler repeats it. */
static bool must_go_on(struct command_context *c, const struct read_options *o)
{
    bool goes_on = o->block;
    struct source from;
    for (uint32_t i = 0; !goes_on && o->group.len > 0 && i < o->n_keys && open_source(c, o, i, &from); i++) {
        struct queue_claim claim = claim_of(&from, o);
        goes_on = queue_sm_available(from.s.sm, &claim);
    }
    return goes_on;
}

static struct stream_cursor cursor_of(const struct command_context *c, const struct source *from)
{
    const struct stream *s = &from->s;
    struct stream_cursor at = {.topic = s->topic, .group = c->run->env.group};
    if (s->topic != 0) {
        const struct partition *p = stream_partition(s);
        at.after = from->only_new ? p->last_id : from->after;
        at.has_entries = stream_next_entry(p, part_stored_after(from->s.sm, p, at.after)) != p->end;
    } else {
        /* An unused stream of an older cluster version counts as missing, but it will receive the first entry. */
        at.topic = queue_sm_topic_without_key(s->sm, s->key.name, &(struct topic_config){0});
        at.after = from->only_new ? at.after : from->after;
    }
    return at;
}

/* Leaves the command to its handler. The result of an XREAD is a bulk string with a cursor for each stream. */
static void hand_back(struct command_context *c, const struct read_options *o)
{
    bool has_cursors = returns_cursors(c, o), ok = true;
    struct buf cursors = {0};
    struct source from;
    c->reply->len = c->reply_start;
    for (uint32_t i = 0; has_cursors && i < o->n_keys && (ok = reopen_source(c, o, i, &from)); i++) {
        struct stream_cursor at = cursor_of(c, &from);
        stream_cursor_put(&cursors, &at);
    }
    if (ok && has_cursors) {
        resp_bulk(c->reply, buf_slice(&cursors));
    }
    c->run->current.handed_back = ok;
    buf_fini(&cursors);
}

static void read_streams(struct command_context *c, bool grouped)
{
    struct read_options o;
    struct source from;
    struct read_needs needs = {0};
    uint32_t found = 0;
    uint64_t bytes = 0;
    bool ok = stream_read_options(c, command_limits(c), grouped, &o) &&
              command_charge(c, (uint64_t)o.n_keys * 2 * ENTRY_WORK);
    o.knows_last = stream_follows_7_4(c);
    bool has_handler = ok && handler_can_read(c, &o);
    for (uint32_t i = 0; ok && i < o.n_keys; i++) {
        ok = open_source(c, &o, i, &from);
        /* The consumer groups of a queue topic are created on demand, and their consumers join the topic directory. */
        if (has_handler && ((grouped && from.is_queue) || (ok && reply_is_long(c, &from, &o, &bytes)))) {
            hand_back(c, &o);
            return;
        }
        ok = ok && (!grouped || is_empty_poll(c, &from, &o) || !command_lacks_entry(c));
        ok = ok && stream_may_return_entries(c, &from.s) && (!grouped || prepare_group_read(c, &from, &o, &needs));
    }
    for (uint32_t i = 0; ok && i < o.n_keys; i++) {
        /* reply_is_long() underestimates each stream, which adds up over many of them. */
        if (returns_cursors(c, &o) && c->reply->len - c->reply_start + c->run->current.range_bytes > HAND_BACK_BYTES) {
            hand_back(c, &o);
            return;
        }
        ok = reopen_source(c, &o, i, &from) && read_source(c, &from, &o, &found);
    }
    if (ok && found > 0) {
        insert_aggregate_head(c->reply, c->reply_start, c->proto == 3, found);
    } else if (ok && has_handler && must_go_on(c, &o)) {
        hand_back(c, &o);
    } else if (ok) {
        put_null_array(c->reply, c->proto);
    }
}

static void xread_command(struct command_context *c)
{
    read_streams(c, false);
}

static void xreadgroup_command(struct command_context *c)
{
    read_streams(c, true);
}

static const struct command ROWS[] = {
    {"XLEN", 2, STREAM_READ | CMD_FAST, engine_handle, "stream", "Counts the entries of a stream.", "key", "0.2.0",
     FEATURE_ENGINE, ONE_STREAM, xlen_command},
    {"XRANGE", -4, STREAM_READ | CMD_BIG_REPLY, engine_handle, "stream", "Reads the entries between two IDs.",
     "key start end [COUNT count]", "0.2.0", FEATURE_ENGINE, ONE_STREAM, xrange_command},
    {"XREVRANGE", -4, STREAM_READ | CMD_BIG_REPLY, engine_handle, "stream",
     "Reads the entries between two IDs, newest first.", "key end start [COUNT count]", "0.2.0", FEATURE_ENGINE,
     ONE_STREAM, xrevrange_command},
    {"XREAD", -4, CMD_READ | CMD_TXN_OK | CMD_BIG_REPLY | CMD_BLOCKING | CMD_METRIC(CONSUME), handle_xread, "stream",
     "Reads the entries of streams after the given IDs, and can wait for them.",
     "[COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]", "0.2.0", FEATURE_ENGINE,
     STREAMS_AFTER("COUNT BLOCK"), xread_command, TRAIT_OWN_HANDLER | TRAIT_TAKES_TURN},
    {"XREADGROUP", -7, STREAM_WRITE(CONSUME) | CMD_BIG_REPLY | CMD_BLOCKING, handle_xreadgroup, "stream",
     "Reads new entries for a member of a consumer group, or that consumer's pending entries.",
     "GROUP group consumer [COUNT count] [BLOCK milliseconds] [NOACK] STREAMS key [key ...] id [id ...]", "0.2.0",
     FEATURE_ENGINE, STREAMS_AFTER("GROUP GROUP COUNT BLOCK"), xreadgroup_command,
     TRAIT_OWN_HANDLER | TRAIT_TAKES_TURN | TRAIT_FREES | TRAIT_CONDITIONAL},
};
const struct command_table stream_read_rows = COMMAND_TABLE(ROWS);
