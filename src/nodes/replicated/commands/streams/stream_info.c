/* XINFO, which describes a stream, its consumer groups and their consumers with the fields that Redis has. */
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/commands/streams/stream_state.h"
#include "communication/resp_fields.h"
#include "nodes/replicated/engine/execution.h"
#include "utils/slice_order.h"

enum { XINFO_STREAM, XINFO_GROUPS, XINFO_CONSUMERS, XINFO_HELP };
static const struct subcommand_spec XINFO_SUBCOMMANDS[] = {
    {"stream", -3}, {"groups", 3}, {"consumers", 4}, {"help", 2}, {0}};

/* XINFO STREAM FULL shows this many entries of each list unless COUNT is given. */
enum { FULL_DEFAULT_COUNT = 10 };

static void put_number(struct buf *reply, const char *field, uint64_t value)
{
    resp_bulk_str(reply, field);
    resp_int(reply, (int64_t)value);
}

static void put_id(struct buf *reply, const char *field, struct stream_id id)
{
    resp_bulk_str(reply, field);
    put_stream_id(reply, id);
}

/* Begins a map of this many fields, of which the first is the name. */
static void put_named_map(struct buf *reply, uint32_t fields, slice_t name)
{
    resp_map(reply, fields);
    resp_field_bulk(reply, "name", name);
}

static void put_number_if_known(struct buf *reply, const char *field, bool known, int64_t value)
{
    resp_bulk_str(reply, field);
    known ? resp_int(reply, value) : resp_null(reply);
}

static void put_group_progress(struct buf *reply, const struct position *group)
{
    uint64_t read = position_entries_read(group);
    int64_t lag;
    bool has_lag = position_reported_lag(group, &lag);
    put_id(reply, "last-delivered-id", group->last_id);
    put_number_if_known(reply, "entries-read", read != ENTRIES_READ_UNKNOWN, (int64_t)read);
    put_number_if_known(reply, "lag", has_lag, lag);
}

/* Only the leader knows of an XREADGROUP that found nothing, so a log entry must not depend on it. */
static uint64_t consumer_idle_ms(const struct command_context *c, const struct consumer *consumer)
{
    uint64_t idle_ms = stream_elapsed_ms(c, consumer->seen_ms), unpolled_ms = stream_elapsed_ms(c, consumer->polled_ms);
    return !in_entry(c->run) && consumer->polled_ms != 0 && unpolled_ms < idle_ms ? unpolled_ms : idle_ms;
}

/* Appends the fields "pel-count" and "pending" of a group, or of one of its consumers if that is not NULL. */
static bool put_full_pending(struct command_context *c, const struct position *group, const struct consumer *consumer,
                             uint32_t count)
{
    struct pending_filter f = {.consumer = consumer, .last = STREAM_ID_MAX, .count = count};
    struct entry_list list = {0};
    if (!command_charge(c, stream_pending_work(c, group, &f))) {
        return false;
    }
    stream_list_pending(c, group, &f, &list);
    put_number(c->reply, "pel-count", consumer != NULL ? consumer->n_pends : group->n_in_flight);
    resp_bulk_str(c->reply, "pending");
    resp_array(c->reply, list.n);
    for (uint32_t i = 0; i < list.n && command_reply_fits(c, 0); i++) {
        resp_array(c->reply, consumer != NULL ? 3 : 4);
        put_stream_id(c->reply, list.items[i].id);
        if (consumer == NULL) {
            resp_bulk(c->reply, list.items[i].consumer);
        }
        resp_int(c->reply, (int64_t)(c->wall_ms - list.items[i].idle_ms));
        resp_int(c->reply, list.items[i].deliveries);
    }
    free(list.items);
    return c->stop == STOP_NONE;
}

/* Appends the consumers of a group: as XINFO CONSUMERS shows them if full_count is 0, and otherwise as FULL does. */
static bool put_consumers(struct command_context *c, const struct position *group, uint32_t full_count)
{
    if (!command_charge(c, (uint64_t)group->n_consumers * 2 * ENTRY_WORK)) {
        return false;
    }
    const struct consumer **all = stream_sorted_consumers(group);
    bool ok = true;
    resp_array(c->reply, group->n_consumers);
    for (uint32_t i = 0; ok && i < group->n_consumers; i++) {
        uint64_t idle_ms = consumer_idle_ms(c, all[i]), inactive_ms = stream_elapsed_ms(c, all[i]->active_ms);
        bool was_active = all[i]->active_ms != UINT64_MAX;
        put_named_map(c->reply, full_count > 0 && stream_follows_7_4(c) ? 5 : 4, consumer_name(all[i]));
        if (full_count > 0) {
            put_number(c->reply, "seen-time", c->wall_ms - idle_ms);
            if (stream_follows_7_4(c)) {
                put_number(c->reply, "active-time", was_active ? c->wall_ms - inactive_ms : UINT64_MAX);
            }
            ok = put_full_pending(c, group, all[i], full_count);
        } else {
            put_number(c->reply, "pending", all[i]->n_pends);
            put_number(c->reply, "idle", idle_ms);
            put_number(c->reply, "inactive", was_active ? inactive_ms : UINT64_MAX);
        }
    }
    free((void *)all);
    return ok;
}

/* Appends a group: as XINFO GROUPS shows it if full_count is 0, and otherwise as FULL does. */
static bool put_group(struct command_context *c, const struct position *group, uint32_t full_count)
{
    put_named_map(c->reply, full_count > 0 ? 7 : 6, position_name(group));
    if (full_count == 0) {
        put_number(c->reply, "consumers", group->n_consumers);
        put_number(c->reply, "pending", group->n_in_flight);
    }
    put_group_progress(c->reply, group);
    if (full_count == 0) {
        return true;
    }
    if (!put_full_pending(c, group, NULL, full_count)) {
        return false;
    }
    resp_bulk_str(c->reply, "consumers");
    return put_consumers(c, group, full_count);
}

static int compare_groups(const void *a, const void *b)
{
    return slice_compare(position_name(*(const struct position *const *)a),
                         position_name(*(const struct position *const *)b));
}

static void put_groups(struct command_context *c, const struct partition *p, uint32_t full_count)
{
    if (!command_charge(c, (uint64_t)p->n_positions * 3 * ENTRY_WORK)) {
        return;
    }
    const struct position **all = xcalloc(p->n_positions + 1, sizeof *all);
    uint32_t n = 0;
    list_each (it, (struct list *)&p->positions_all) {
        all[n++] = CONTAINER_OF(it, struct position, all);
    }
    qsort((void *)all, n, sizeof *all, compare_groups);
    resp_array(c->reply, n);
    bool ok = true;
    for (uint32_t i = 0; ok && i < n; i++) {
        ok = put_group(c, all[i], full_count);
    }
    free((void *)all);
}

/* Parses "[FULL [COUNT n]]". *full_count stays 0 without FULL. COUNT 0 means no limit. */
static bool parse_full(struct command_context *c, uint32_t *full_count)
{
    int64_t count = FULL_DEFAULT_COUNT;
    if (c->argc == 3) {
        return true;
    }
    if (!slice_ieq(c->argv[3], "FULL") || (c->argc != 4 && (c->argc != 6 || !slice_ieq(c->argv[4], "COUNT")))) {
        return stream_subcommand_syntax_error(c);
    }
    bool valid = c->argc == 4 || command_int(c, c->argv[5], &count);
    *full_count = count < 0 ? FULL_DEFAULT_COUNT : count == 0 || count > UINT32_MAX ? UINT32_MAX : (uint32_t)count;
    return valid;
}

static void xinfo_stream(struct command_context *c, const struct stream *s)
{
    struct partition_info info;
    uint32_t full_count = 0;
    uint64_t length = stream_length(s);
    if (!parse_full(c, &full_count) || !stream_may_return_entries(c, s)) {
        return;
    }
    queue_sm_partition(s->sm, s->topic, 0, &info);
    resp_map(c->reply, full_count > 0 ? 9 : 10);
    put_number(c->reply, "length", length);
    /* There is no radix tree. These are the figures of Redis for a stream of one node. */
    put_number(c->reply, "radix-tree-keys", length > 0);
    put_number(c->reply, "radix-tree-nodes", 1 + (length > 0));
    put_id(c->reply, "last-generated-id", info.last_id);
    put_id(c->reply, "max-deleted-entry-id", info.max_deleted_id);
    put_number(c->reply, "entries-added", info.entries_added);
    put_id(c->reply, "recorded-first-entry-id", info.first_id);
    if (full_count > 0) {
        resp_bulk_str(c->reply, "entries");
        if (stream_put_range(c, s, &(struct stream_range){.last = STREAM_ID_MAX, .count = full_count})) {
            resp_bulk_str(c->reply, "groups");
            put_groups(c, stream_partition(s), full_count);
        }
        return;
    }
    struct stream_range edge = {.last = STREAM_ID_MAX, .count = 1, .single = true};
    put_number(c->reply, "groups", info.groups);
    resp_bulk_str(c->reply, "first-entry");
    if (stream_put_range(c, s, &edge)) {
        edge.reverse = true;
        resp_bulk_str(c->reply, "last-entry");
        stream_put_range(c, s, &edge);
    }
}

static void xinfo_command(struct command_context *c)
{
    static const char *const HELP[] = {
        "CONSUMERS <key> <groupname>",
        "    Show consumers of <groupname>.",
        "GROUPS <key>",
        "    Show the stream consumer groups.",
        "STREAM <key> [FULL [COUNT <count>]",
        "    Show information about the stream.",
    };
    int sub = c->subcommand;
    const struct position *group = NULL;
    struct stream s;
    if (sub == XINFO_HELP) {
        command_help(c->reply, "XINFO", HELP, sizeof HELP / sizeof HELP[0]);
    } else if (!stream_open(c, c->argv[2], &s)) {
        return;
    } else if (s.topic == 0) {
        command_error(c, "ERR", "no such key");
    } else if (sub == XINFO_STREAM) {
        xinfo_stream(c, &s);
    } else if (sub == XINFO_GROUPS) {
        put_groups(c, stream_partition(&s), 0);
    } else if ((group = stream_need_group(c, &s, c->argv[3])) != NULL) {
        put_consumers(c, group, 0);
    }
}

static const struct command ROWS[] = {
    {"XINFO", -2, STREAM_READ, engine_handle, "stream", "Shows a stream, its consumer groups or their consumers.",
     "<STREAM | GROUPS | CONSUMERS> key [group]", "0.2.0", FEATURE_ENGINE, PLAIN_NAMES(NAME_STREAM, 2, 2, 1),
     xinfo_command, 0, XINFO_SUBCOMMANDS},
};
const struct command_table stream_info_rows = COMMAND_TABLE(ROWS);
