/* The commands that change the ends of a stream: XADD, XTRIM and XSETID. */
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/commands/streams/stream_state.h"
#include "nodes/queue_node/machine/reply_rows.h"
#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/replicated/engine/execution.h"

/* --- Trimming */

/* The options of XADD and XTRIM. "~" trims exactly, up to LIMIT. */
struct trim_options {
    enum { TRIM_NOTHING, TRIM_MAXLEN, TRIM_MINID } strategy;
    enum reference_policy policy;
    bool approximate, limited, no_create;
    int64_t maxlen;
    int64_t limit; /* 0 for none */
    struct stream_id minid;
};

/* Parses "MAXLEN|MINID [=|~] threshold" at argv[*i], and leaves *i at the threshold. */
static bool parse_threshold(struct command_context *c, uint32_t *i, struct trim_options *o)
{
    if (o->strategy != TRIM_NOTHING) {
        return command_error(c, "ERR", "syntax error, MAXLEN and MINID options at the same time are not compatible");
    }
    o->strategy = slice_ieq(c->argv[(*i)++], "MAXLEN") ? TRIM_MAXLEN : TRIM_MINID;
    bool more = *i + 1 < c->argc;
    o->approximate = more && slice_eq(c->argv[*i], SLICE_LIT("~"));
    *i += o->approximate || (more && slice_eq(c->argv[*i], SLICE_LIT("=")));
    if (o->strategy == TRIM_MINID) {
        return stream_arg_id(c, c->argv[*i], &o->minid);
    }
    return command_int(c, c->argv[*i], &o->maxlen) &&
           (o->maxlen >= 0 || command_error(c, "ERR", "The MAXLEN argument must be >= 0."));
}

/* Parses the options from argv[*i] on, and leaves *i at the first argument that is not an option. */
static bool trim_options_parse(struct command_context *c, uint32_t *i, bool is_xadd, struct trim_options *o)
{
    bool valid = true;
    for (; valid && *i < c->argc; ++*i) {
        slice_t word = c->argv[*i];
        bool has_value = *i + 1 < c->argc;
        if (has_value && (slice_ieq(word, "MAXLEN") || slice_ieq(word, "MINID"))) {
            valid = parse_threshold(c, i, o);
        } else if (has_value && slice_ieq(word, "LIMIT")) {
            o->limited = true;
            valid = command_int(c, c->argv[++*i], &o->limit) &&
                    (o->limit >= 0 || command_error(c, "ERR", "The LIMIT argument must be >= 0."));
        } else if (is_xadd && slice_ieq(word, "NOMKSTREAM")) {
            o->no_create = true;
        } else if (!stream_follows_7_4(c) || !reference_policy_parse(word, &o->policy)) {
            return is_xadd || command_syntax_error(c);
        }
    }
    return valid;
}

/* Checks that the parsed options may be combined. */
static bool trim_options_agree(struct command_context *c, const struct trim_options *o)
{
    if (o->limited && o->strategy == TRIM_NOTHING) {
        return command_error(c, "ERR", "syntax error, LIMIT cannot be used without specifying a trimming strategy");
    }
    return !o->limited || o->approximate ||
           command_error(c, "ERR", "syntax error, LIMIT cannot be used without the special ~ option");
}

/* Trimming moves every consumer group. The entries that it removes were paid for when they were added. */
static uint64_t stream_trim_work(const struct command_context *c, const struct stream *s, const struct trim_options *o)
{
    uint64_t groups = s->topic != 0 && o->strategy != TRIM_NOTHING ? stream_partition(s)->n_positions : 0;
    uint64_t held = groups > 0 ? part_trim_steps(s->sm, stream_partition(s)) : 0;
    return held * ENTRY_WORK +
           groups * (command_limits(c)->trimmed_group_work + (o->policy > REFERENCES_KEEP ? ENTRY_WORK : 0));
}

/* Returns the most entries that MAXLEN and LIMIT allow to be removed. */
static uint64_t removable_count(const struct command_context *c, uint64_t length, const struct trim_options *o)
{
    uint64_t kept = o->strategy == TRIM_MAXLEN ? (uint64_t)o->maxlen : 0;
    uint64_t count = length > kept ? length - kept : 0;
    return o->limit > 0 && (uint64_t)o->limit < count && stream_follows_7_4(c) ? (uint64_t)o->limit : count;
}

static int64_t remove_below(struct command_context *c, const struct stream *s, uint64_t end)
{
    struct buf op = {0};
    const struct partition *p = stream_partition(s);
    if (end == (part_includes_held(s->sm, p) ? p->start : p->floor)) {
        return 0;
    }
    queue_put_trim(&op, &(struct queue_trim){.topic = s->topic, .start = end});
    return stream_change_count(c, s, QUEUE_OP_TRIM, &op);
}

/* Acknowledges the existing entries below `end` in every consumer group. Their deliveries have paid for this. */
static bool drop_references_below(struct command_context *c, const struct stream *s, uint64_t end)
{
    const struct partition *p = stream_partition(s);
    struct entry_list list = {0};
    bool done = true;
    for (const struct list *it = p->positions_all.next; done && it != &p->positions_all; it = it->next) {
        const struct position *group = CONTAINER_OF(it, struct position, all);
        list.n = 0;
        for (const struct pend *r = position_seek(group, p->floor, (struct stream_id){0, 0});
             r != NULL && r->offset < end; r = pend_next(r)) {
            if (!part_erased(p, r->offset)) {
                *array_push(list.items, list.n, list.cap) = (struct pending_info){.offset = r->offset};
            }
        }
        done = stream_acknowledge(c, s, group, &list) >= 0;
    }
    free(list.items);
    return done;
}

static bool is_pending(const struct queue_sm *sm, const struct partition *p, uint64_t offset)
{
    list_each (it, (struct list *)&p->positions_all) {
        if (pend_find(CONTAINER_OF(it, struct position, all), offset) != NULL) {
            return true;
        }
    }
    return part_defers(sm, p, offset);
}

/* Removes the oldest `count` entries below `end` that all consumer groups have read and acknowledged. Those before the
 * first pending entry are trimmed, and later ones are deleted one by one. */
static int64_t remove_acknowledged(struct command_context *c, const struct stream *s, uint64_t end, uint64_t count)
{
    enum { LOOKUP_WORK = 10 * STEP_WORK };
    const struct partition *p = stream_partition(s);
    list_each (it, (struct list *)&p->positions_all) {
        uint64_t unread = position_next_unread(CONTAINER_OF(it, struct position, all));
        end = unread < end ? unread : end;
    }
    struct entry_list later = {0};
    uint64_t front_end = part_includes_held(s->sm, p) ? p->start : p->floor;
    bool ok = true, in_front = front_end == p->floor;
    for (uint64_t at = p->floor; ok && count > 0 && (at = stream_next_entry(p, at)) < end; at++) {
        bool stays = is_pending(s->sm, p, at);
        in_front = in_front && !stays;
        count -= !stays;
        if (in_front) {
            front_end = at + 1;
        } else if (!stays) {
            *array_push(later.items, later.n, later.cap) = (struct pending_info){.offset = at};
        }
        ok = command_charge(c, (p->n_positions + UINT64_C(1)) * LOOKUP_WORK + (in_front || stays ? 0 : 4 * ENTRY_WORK));
    }
    int64_t erased = ok && command_charge(c, stream_erase_work(c, s, &later)) ? stream_erase(c, s, &later, true) : -1;
    int64_t trimmed = erased >= 0 ? remove_below(c, s, front_end) : -1;
    free(later.items);
    return trimmed >= 0 ? trimmed + erased : -1;
}

/* Trims a stream that exists, and returns the number of removed entries. The caller charges stream_trim_work() first.
 * ACKED charges for its search too, before it changes anything. */
static int64_t stream_trim(struct command_context *c, const struct stream *s, const struct trim_options *o)
{
    if (o->strategy == TRIM_NOTHING) {
        return 0;
    }
    const struct partition *p = stream_partition(s);
    uint64_t end = o->strategy == TRIM_MINID ? queue_sm_find_id(s->sm, s->topic, 0, o->minid) : p->end;
    bool has_held = part_includes_held(s->sm, p) && p->start < p->floor;
    uint64_t count = removable_count(c, has_held ? part_count_trimmable(p) : part_live(p), o);
    if (o->policy == REFERENCES_ACKED) {
        return remove_acknowledged(c, s, end, count);
    }
    if (has_held) {
        uint64_t at = p->start;
        for (; count > 0 && (at = part_next_trimmable(s->sm, p, at)) < end; at++) {
            count -= !queue_sm_deleted(s->sm, s->topic, 0, at);
        }
        end = at < end ? at : end;
    } else if (o->strategy == TRIM_MAXLEN || count < part_live(p)) {
        uint64_t counted_end = count > 0 ? part_floor_of_newest(p, part_live(p) - count) : p->floor;
        end = counted_end < end ? counted_end : end;
    }
    /* The walks over held, pending and deleted entries are not counted, so an attempt with one gets no refund. */
    bool may_walk = has_held || o->policy == REFERENCES_DELETE || p->erased.len > 0 || p->gaps.len > 0;
    int64_t removed = o->policy != REFERENCES_DELETE || drop_references_below(c, s, end) ? remove_below(c, s, end) : -1;
    c->refunds_work &= !may_walk;
    return removed;
}

/* --- The commands */

/* Parses "*", "ms-*" or an explicit ID. */
static bool parse_new_id(struct command_context *c, slice_t arg, struct publish_item *item)
{
    if (slice_eq(arg, SLICE_LIT("*"))) {
        return true;
    }
    if (arg.len > 2 && slice_eq(slice_of(arg.ptr + arg.len - 2, 2), SLICE_LIT("-*"))) {
        item->flags |= MESSAGE_ID_AUTO_SEQ;
        return stream_number(slice_of(arg.ptr, arg.len - 2), &item->id.ms) || command_error(c, "ERR", INVALID_ID);
    }
    item->flags |= MESSAGE_ID;
    return stream_arg_id(c, arg, &item->id);
}

static bool check_published(struct command_context *c, enum publish_status status)
{
    switch (status) {
    case PUBLISH_OK:
        return true;
    case PUBLISH_SMALL_ID:
        return command_error(c, "ERR", "The ID specified in XADD is equal or smaller than the target stream top item");
    case PUBLISH_LIMIT:
        return command_error(c, "BUSY", "the partition has too many delayed messages: nothing was done, retry later");
    case PUBLISH_NO_MEMORY:
        command_error(c, "OOM", "the topics have filled QUEUE_MEMORY: nothing was done, consume messages or raise it");
        budget_name_database(c->reply, c->run->env.version, c->argv[1]);
        return false;
    case PUBLISH_FULL:
        return command_error(c, "BUSY", TOO_MANY_CHUNKS);
    default:
        return command_error(c, "ERR", "the stream refused the entry with code %u: nothing was done", status);
    }
}

/* Appends an entry whose fields are the arguments from argv[first] on, and replies with its ID. */
static bool add_entry(struct command_context *c, const struct stream *s, struct publish_item item, uint32_t first)
{
    struct buf body = {0}, op = {0};
    struct reader result;
    struct publish_row row = {0};
    buf_put_u32(&body, c->argc - first);
    for (uint32_t i = first; i < c->argc; i++) {
        buf_put_bytes(&body, c->argv[i]);
    }
    item.topic = s->topic;
    item.body = buf_slice(&body);
    queue_put_publish(&op, 1);
    queue_put_item(&op, &item);
    buf_fini(&body);
    bool added = stream_change(c, s, QUEUE_OP_PUBLISH, &op, &result) && reader_u32(&result) == 1 &&
                 publish_row_get(&result, &row) && check_published(c, row.status);
    if (added) {
        put_stream_id(c->reply, row.id);
    }
    buf_fini(&op);
    return added;
}

/* Checks the size of the entry, and charges for it. An entry has room for a value of the greatest length and for some
 * short fields. */
static bool charge_entry(struct command_context *c, uint32_t first, uint64_t other_work)
{
    uint64_t bytes = 0;
    for (uint32_t i = first; i < c->argc; i++) {
        bytes += c->argv[i].len;
    }
    if (bytes > LIMIT_COMMAND_BYTES && bytes > command_value_limit(c) + LIMIT_VALUE_BYTES) {
        return command_error(c, "LIMIT", "XADD of %llu bytes: the most is %llu", (unsigned long long)bytes,
                             (unsigned long long)command_value_limit(c) + LIMIT_VALUE_BYTES);
    }
    if (stream_has_old_limits(c)) {
        return command_charge(c, ENTRY_WORK + bytes / 2 + other_work);
    }
    return command_charge(c, ENTRY_WORK + other_work) &&
           stream_charge_stored(c, bytes + (c->argc - first) * sizeof(uint32_t), LIMIT_UNIT_BYTES);
}

/* Reports the new entry, and trims the stream. */
static void finish_add(struct command_context *c, struct stream *s, const struct trim_options *o)
{
    /* ACKED may use up the work budget, after which the key could no longer be marked as modified. */
    bool may_stop = o->policy == REFERENCES_ACKED;
    key_event(c, c->argv[1], KEY_STREAM, "xadd");
    if (may_stop) {
        stream_modified(c, s);
    }
    if (stream_trim(c, s, o) > 0) {
        key_event(c, c->argv[1], KEY_STREAM, "xtrim");
    }
    if (!may_stop) {
        stream_modified(c, s);
    }
}

static void xadd_command(struct command_context *c)
{
    struct publish_item item = {.flags = MESSAGE_FIELDS, .trim_maxlen = UINT64_MAX};
    struct trim_options o = {0};
    struct stream s;
    uint32_t i = 2;
    if (!trim_options_parse(c, &i, true, &o) || (i < c->argc && !parse_new_id(c, c->argv[i], &item)) ||
        !trim_options_agree(c, &o)) {
        return;
    }
    if (i + 3 > c->argc || (c->argc - i) % 2 == 0) {
        command_arity_error(c);
        return;
    }
    if (item.flags & MESSAGE_ID && item.id.ms == 0 && item.id.seq == 0) {
        command_error(c, "ERR", "The ID specified in XADD must be greater than 0-0");
        return;
    }
    if (!stream_open(c, c->argv[1], &s) || !charge_entry(c, i + 1, stream_trim_work(c, &s, &o))) {
        return;
    }
    bool is_new = s.topic == 0;
    if (is_new && o.no_create) {
        resp_null(c->reply);
    } else if (!is_new && !stream_id_less(stream_partition(&s)->last_id, STREAM_ID_MAX)) {
        command_error(c, "ERR", "The stream has exhausted the last possible ID, unable to add more items");
    } else if (is_new && !stream_create(c, &s)) {
        return;
    } else if (add_entry(c, &s, item, i + 1)) {
        finish_add(c, &s, &o);
    } else if (is_new) {
        key_delete(c, &s.key);
    }
}

static void xtrim_command(struct command_context *c)
{
    struct trim_options o = {0};
    struct stream s;
    uint32_t i = 2;
    if (trim_options_parse(c, &i, false, &o) && trim_options_agree(c, &o) && stream_open(c, c->argv[1], &s) &&
        command_charge(c, stream_trim_work(c, &s, &o))) {
        stream_reply_removed(c, &s, s.topic != 0 ? stream_trim(c, &s, &o) : 0, "xtrim");
    }
}

/* Parses the option of XSETID at argv[i]. */
static bool parse_set_id_option(struct command_context *c, uint32_t i, struct queue_set_id *o)
{
    int64_t added;
    if (i + 1 < c->argc && slice_ieq(c->argv[i], "MAXDELETEDID")) {
        return stream_arg_id(c, c->argv[i + 1], &o->max_deleted) &&
               (!stream_id_less(o->id, o->max_deleted) ||
                command_error(c, "ERR",
                              "The ID specified in XSETID is smaller than the provided max_deleted_entry_id"));
    }
    if (i + 1 == c->argc || !slice_ieq(c->argv[i], "ENTRIESADDED")) {
        return command_syntax_error(c);
    }
    if (!command_int(c, c->argv[i + 1], &added)) {
        return false;
    }
    o->added = (uint64_t)added;
    return added >= 0 || command_error(c, "ERR", "entries_added must be positive");
}

static void xsetid_command(struct command_context *c)
{
    struct queue_set_id o = {.added = UINT64_MAX, .may_lower = true};
    struct stream s;
    struct buf op = {0};
    bool valid = stream_arg_id(c, c->argv[2], &o.id);
    for (uint32_t i = 3; valid && i < c->argc; i += 2) {
        valid = parse_set_id_option(c, i, &o);
    }
    if (!valid || !stream_open(c, c->argv[1], &s)) {
        return;
    }
    if (s.topic == 0) {
        command_error(c, "ERR", "no such key");
        return;
    }
    const struct partition *p = stream_partition(&s);
    if (!command_charge(c, (uint64_t)p->n_positions * 4 * STEP_WORK)) {
        return;
    }
    /* Redis reports an ID that is too small first, and so does the operation. */
    if (stream_length(&s) > o.added && !stream_id_less(o.id, part_lowest_last_id(p))) {
        command_error(c, "ERR", "The entries_added specified in XSETID is smaller than the target stream length");
        return;
    }
    o.topic = s.topic;
    queue_put_set_id(&op, &o);
    if (stream_change_count(c, &s, QUEUE_OP_SET_ID, &op) >= 0) {
        key_event(c, c->argv[1], KEY_STREAM, "xsetid");
        resp_simple(c->reply, "OK");
    }
}

static const struct command ROWS[] = {
    {"XADD", -5, STREAM_WRITE(PUBLISH) | CMD_MANY_ARGS | CMD_FAST, engine_handle, "stream",
     "Appends an entry to a stream. Creates the stream if it does not exist.",
     "key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [<MAXLEN | MINID> [= | ~] threshold [LIMIT count]] <* | id> field "
     "value [field value ...]",
     "0.2.0", FEATURE_ENGINE, ONE_STREAM, xadd_command, TRAIT_GROWS},
    {"XTRIM", -4, STREAM_WRITE(QUEUE_CHANGE), engine_handle, "stream", "Deletes the oldest entries.",
     "key <MAXLEN | MINID> [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]", "0.2.0", FEATURE_ENGINE,
     ONE_STREAM, xtrim_command, TRAIT_FREES | TRAIT_CONDITIONAL},
    {"XSETID", -3, STREAM_WRITE(QUEUE_CHANGE) | CMD_FAST, engine_handle, "stream", "Sets a stream's last ID.",
     "key last-id [ENTRIESADDED count] [MAXDELETEDID id]", "0.2.0", FEATURE_ENGINE, ONE_STREAM, xsetid_command},
};
const struct command_table stream_write_rows = COMMAND_TABLE(ROWS);
