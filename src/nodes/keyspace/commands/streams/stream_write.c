/* The commands that add and remove entries of a stream: XADD, XTRIM, XDEL and XSETID. */
#include "nodes/keyspace/commands/command_tables.h"
#include "nodes/keyspace/commands/streams/stream_state.h"

/* The trimming options of XADD and XTRIM. "~" trims exactly, so LIMIT is checked but has no effect. */
struct trim_options {
    enum { TRIM_NOTHING, TRIM_MAXLEN, TRIM_MINID } strategy;
    bool approximate, limited, no_create;
    int64_t maxlen;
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

/* Parses the options from argv[*i] on, and leaves *i at the first argument that is none. */
static bool parse_trim_options(struct command_context *c, uint32_t *i, bool is_xadd, struct trim_options *o)
{
    bool valid = true;
    for (; valid && *i < c->argc; ++*i) {
        slice_t word = c->argv[*i];
        bool has_value = *i + 1 < c->argc;
        int64_t limit;
        if (has_value && (slice_ieq(word, "MAXLEN") || slice_ieq(word, "MINID"))) {
            valid = parse_threshold(c, i, o);
        } else if (has_value && slice_ieq(word, "LIMIT")) {
            o->limited = true;
            valid = command_int(c, c->argv[++*i], &limit) &&
                    (limit >= 0 || command_error(c, "ERR", "The LIMIT argument must be >= 0."));
        } else if (is_xadd && slice_ieq(word, "NOMKSTREAM")) {
            o->no_create = true;
        } else {
            return is_xadd || command_syntax_error(c);
        }
    }
    return valid;
}

static bool trim_options_agree(struct command_context *c, const struct trim_options *o)
{
    if (o->limited && o->strategy == TRIM_NOTHING) {
        return command_error(c, "ERR", "syntax error, LIMIT cannot be used without specifying a trimming strategy");
    }
    return !o->limited || o->approximate ||
           command_error(c, "ERR", "syntax error, LIMIT cannot be used without the special ~ option");
}

/* Trimming moves every consumer group. The entries that it removes were paid for when they were added. */
static uint64_t trim_work(const struct command_context *c, const struct stream *s, const struct trim_options *o)
{
    uint64_t groups = s->topic != 0 && o->strategy != TRIM_NOTHING ? stream_partition(s)->n_positions : 0;
    return groups * command_limits(c)->trimmed_group_work;
}

/* Returns the number of entries that were removed, or -1 after an error. */
static int64_t trim(struct command_context *c, const struct stream *s, const struct trim_options *o)
{
    const struct partition *p = stream_partition(s);
    uint64_t start = p->floor;
    if (o->strategy == TRIM_MINID) {
        start = queue_sm_find_id(s->sm, s->topic, 0, o->minid);
    } else if (o->strategy == TRIM_MAXLEN && (uint64_t)o->maxlen < part_live(p)) {
        start = part_floor_of_newest(p, (uint64_t)o->maxlen);
    }
    if (start == p->floor) {
        return 0;
    }
    struct buf op = {0};
    queue_put_trim(&op, &(struct queue_trim){.topic = s->topic, .start = start});
    return stream_change_count(c, s, QUEUE_OP_TRIM, &op);
}

/* Replies with the number of entries that XTRIM or XDEL has removed, unless that is -1. */
static void reply_removed(struct command_context *c, struct stream *s, int64_t removed, const char *event)
{
    if (removed > 0) {
        key_event(c, c->argv[1], KEY_STREAM, event);
        stream_modified(c, s);
    }
    if (removed >= 0) {
        resp_int(c->reply, removed);
    }
}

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
                 check_published(c, reader_u8(&result));
    if (added) {
        put_stream_id(c->reply, stream_partition(s)->last_id);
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

static void xadd_command(struct command_context *c)
{
    struct publish_item item = {.flags = MESSAGE_FIELDS, .trim_maxlen = UINT64_MAX};
    struct trim_options o = {0};
    struct stream s;
    uint32_t i = 2;
    if (!parse_trim_options(c, &i, true, &o) || (i < c->argc && !parse_new_id(c, c->argv[i], &item)) ||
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
    if (!stream_open(c, c->argv[1], &s) || !charge_entry(c, i + 1, trim_work(c, &s, &o))) {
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
        key_event(c, c->argv[1], KEY_STREAM, "xadd");
        if (trim(c, &s, &o) > 0) {
            key_event(c, c->argv[1], KEY_STREAM, "xtrim");
        }
        stream_modified(c, &s);
    } else if (is_new) {
        key_delete(c, &s.key);
    }
}

static void xtrim_command(struct command_context *c)
{
    struct trim_options o = {0};
    struct stream s;
    uint32_t i = 2;
    if (parse_trim_options(c, &i, false, &o) && trim_options_agree(c, &o) && stream_open(c, c->argv[1], &s) &&
        command_charge(c, trim_work(c, &s, &o))) {
        reply_removed(c, &s, s.topic != 0 ? trim(c, &s, &o) : 0, "xtrim");
    }
}

static int compare_offsets(const void *a, const void *b)
{
    uint64_t x = ((const struct pending_info *)a)->offset, y = ((const struct pending_info *)b)->offset;
    return (x > y) - (x < y);
}

/* Deletes the listed entries. Returns how many existed, or -1 after an error. */
static int64_t erase(struct command_context *c, const struct stream *s, struct entry_list *list)
{
    const struct partition *p = stream_partition(s);
    struct buf offsets = {0}, op = {0};
    uint64_t work = (uint64_t)list->n * p->n_positions * STEP_WORK * stream_is_queue(s);
    /* Each offset is inserted into a sorted set, which renumbers the higher ones. Ascending order affects the fewest.
     */
    qsort(list->items, list->n, sizeof *list->items, compare_offsets);
    uint64_t moved_per_work = command_limits(c)->renumbered_per_work;
    for (uint32_t i = 0; i < list->n; i++) {
        work += (p->erased.len - part_erased_from(p, list->items[i].offset)) / moved_per_work;
    }
    if (!command_charge(c, work)) {
        return -1;
    }
    for (uint32_t i = 0; i < list->n; i++) {
        buf_put_u64(&offsets, list->items[i].offset);
    }
    queue_put_erase(&op, &(struct queue_erase){.topic = s->topic, .n = list->n, .offsets = buf_slice(&offsets)});
    buf_fini(&offsets);
    return stream_change_count(c, s, QUEUE_OP_ERASE, &op);
}

static void xdel_command(struct command_context *c)
{
    struct entry_list list = {0};
    struct stream s;
    if (stream_open(c, c->argv[1], &s) && (s.topic == 0 || stream_list_ids(c, &s, NULL, 2, c->argc - 2, &list))) {
        reply_removed(c, &s, list.n > 0 ? erase(c, &s, &list) : 0, "xdel");
    }
    free(list.items);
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
     "key [NOMKSTREAM] [<MAXLEN | MINID> [= | ~] threshold [LIMIT count]] <* | id> field value [field value ...]",
     "0.2.0", ONE_STREAM, xadd_command, TRAIT_GROWS},
    {"XDEL", -3, STREAM_WRITE(QUEUE_CHANGE) | CMD_MANY_ARGS | CMD_FAST, engine_handle, "stream", "Deletes entries.",
     "key id [id ...]", "0.2.0", ONE_STREAM, xdel_command, TRAIT_FREES},
    {"XTRIM", -4, STREAM_WRITE(QUEUE_CHANGE), engine_handle, "stream", "Deletes the oldest entries.",
     "key <MAXLEN | MINID> [= | ~] threshold [LIMIT count]", "0.2.0", ONE_STREAM, xtrim_command, TRAIT_FREES},
    {"XSETID", -3, STREAM_WRITE(QUEUE_CHANGE) | CMD_FAST, engine_handle, "stream", "Sets a stream's last ID.",
     "key last-id [ENTRIESADDED count] [MAXDELETEDID id]", "0.2.0", ONE_STREAM, xsetid_command},
};
const struct command_table stream_write_rows = COMMAND_TABLE(ROWS);
