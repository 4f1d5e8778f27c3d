/* The commands for consumer groups that return no entries: XGROUP, XACK and XPENDING. */
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/commands/streams/stream_state.h"

enum { XGROUP_CREATE, XGROUP_SETID, XGROUP_DESTROY, XGROUP_CREATECONSUMER, XGROUP_DELCONSUMER, XGROUP_HELP };
static const struct subcommand_spec XGROUP_SUBCOMMANDS[] = {
    {"create", -5}, {"setid", -5}, {"destroy", 4}, {"createconsumer", 5}, {"delconsumer", 5}, {"help", 2}, {0}};

static void xgroup_help(struct command_context *c)
{
    static const char *const LINES[] = {
        "CREATE <key> <groupname> <id|$> [option]",
        "    Create a new consumer group. Options are:",
        "    * MKSTREAM",
        "      Create the empty stream if it does not exist.",
        "    * ENTRIESREAD entries_read",
        "      Set the group's entries_read counter (internal use).",
        "CREATECONSUMER <key> <groupname> <consumer>",
        "    Create a new consumer in the specified group.",
        "DELCONSUMER <key> <groupname> <consumer>",
        "    Remove the specified consumer.",
        "DESTROY <key> <groupname>",
        "    Remove the specified group.",
        "SETID <key> <groupname> <id|$> [ENTRIESREAD entries_read]",
        "    Set the current group ID and entries_read counter.",
    };
    command_help(c->reply, "XGROUP", LINES, sizeof LINES / sizeof LINES[0]);
}

/* Parses the options of CREATE and SETID. */
static bool parse_group_options(struct command_context *c, bool create, bool *make_stream, uint64_t *entries_read)
{
    for (uint32_t i = 5; i < c->argc; i++) {
        int64_t read;
        if (create && slice_ieq(c->argv[i], "MKSTREAM")) {
            *make_stream = true;
        } else if (!slice_ieq(c->argv[i], "ENTRIESREAD") || i + 1 == c->argc) {
            return stream_subcommand_syntax_error(c);
        } else if (!command_int(c, c->argv[++i], &read)) {
            return false;
        } else if (read < -1) {
            return command_error(c, "ERR", "value for ENTRIESREAD must be positive or -1");
        } else {
            *entries_read = read < 0 ? ENTRIES_READ_UNKNOWN : (uint64_t)read;
        }
    }
    return true;
}

/* Parses the ID after which a group reads. Only SETID accepts "-" and "+". */
static bool parse_group_id(struct command_context *c, const struct stream *s, bool create, struct stream_id *id)
{
    slice_t arg = c->argv[4];
    if (slice_eq(arg, SLICE_LIT("$"))) {
        *id = s->topic != 0 ? stream_partition(s)->last_id : (struct stream_id){0, 0};
        return true;
    }
    return !create && arg.len == 1 ? stream_arg_bound(c, arg, true, id) : stream_arg_id(c, arg, id);
}

static int64_t change_group(struct command_context *c, const struct stream *s, struct queue_group o)
{
    struct buf op = {0};
    o.topic = s->topic;
    o.group = c->argv[3];
    queue_put_group(&op, &o);
    return stream_change_count(c, s, QUEUE_OP_GROUP, &op);
}

/* Returns the work of an operation that may visit every pending entry and consumer of a group. */
static uint64_t group_work(const struct position *group)
{
    return ((uint64_t)position_unsettled(group) + group->n_dead + group->n_consumers) * ENTRY_WORK / 4;
}

/* Checks that there is memory for another consumer group. */
static bool new_group_has_room(struct command_context *c, const struct stream *s)
{
    uint64_t bytes = STREAM_GROUP_BYTES + c->argv[3].len;
    return !part_bounded_by_memory(s->sm, stream_partition(s)) || stream_find_group(s, c->argv[3]) != NULL ||
           s->sm->group_bytes + bytes <= LIMIT_STREAM_RESERVE_BYTES || command_has_room(c, s->key.name, bytes);
}

/* The group is created at the beginning and then moved, because a queue drops what all of its groups have passed. */
static void xgroup_create(struct command_context *c, struct stream *s, uint64_t entries_read)
{
    struct stream_id id;
    if (parse_group_id(c, s, true, &id) && (s->topic != 0 ? new_group_has_room(c, s) : stream_create(c, s)) &&
        change_group(c, s, (struct queue_group){.action = GROUP_CREATE, .start = SEEK_BEGIN}) >= 0 &&
        stream_set_group_id(c, s, c->argv[3], id, entries_read)) {
        key_event(c, c->argv[2], KEY_STREAM, "xgroup-create");
        resp_simple(c->reply, "OK");
    }
}

static void xgroup_setid(struct command_context *c, const struct stream *s, uint64_t entries_read)
{
    const struct position *group = stream_find_group(s, c->argv[3]);
    struct stream_id id;
    /* A queue creates its groups on first use. */
    if ((stream_is_queue(s) || stream_need_group(c, s, c->argv[3]) != NULL) && parse_group_id(c, s, false, &id) &&
        command_charge(c, group != NULL && (stream_is_queue(s) || stream_has_old_limits(c)) ? group_work(group) / 16
                                                                                            : 0) &&
        stream_set_group_id(c, s, c->argv[3], id, entries_read)) {
        key_event(c, c->argv[2], KEY_STREAM, "xgroup-setid");
        resp_simple(c->reply, "OK");
    }
}

static void xgroup_destroy(struct command_context *c, const struct stream *s)
{
    const struct position *group = stream_find_group(s, c->argv[3]);
    if (group == NULL) {
        resp_int(c->reply, 0);
    } else if (command_charge(c, group_work(group)) &&
               change_group(c, s, (struct queue_group){.action = GROUP_DESTROY}) >= 0) {
        key_event(c, c->argv[2], KEY_STREAM, "xgroup-destroy");
        resp_int(c->reply, 1);
    }
}

static void xgroup_consumer(struct command_context *c, const struct stream *s, enum group_action action)
{
    const struct position *group = stream_need_group(c, s, c->argv[3]);
    if (group == NULL || !stream_arg_name(c, c->argv[4], "the consumer") ||
        (action == GROUP_CREATE_CONSUMER && !stream_group_has_room(c, s, group, c->argv[4], 0))) {
        return;
    }
    const struct consumer *deleted = action == GROUP_DELETE_CONSUMER ? consumer_find(s->sm, group, c->argv[4]) : NULL;
    if (command_charge(c, deleted != NULL ? (uint64_t)deleted->n_pends * ENTRY_WORK / 4 : 0)) {
        int64_t count = change_group(c, s, (struct queue_group){.action = action, .consumer = c->argv[4]});
        if (action == GROUP_DELETE_CONSUMER ? count >= 0 && deleted != NULL : count > 0) {
            key_event(c, c->argv[2], KEY_STREAM, deleted != NULL ? "xgroup-delconsumer" : "xgroup-createconsumer");
        }
        if (count >= 0) {
            resp_int(c->reply, count);
        }
    }
}

static void xgroup_command(struct command_context *c)
{
    int sub = c->subcommand;
    bool make_stream = false;
    uint64_t entries_read = ENTRIES_READ_UNKNOWN;
    struct stream s;
    if (sub == XGROUP_HELP) {
        xgroup_help(c);
        return;
    }
    if (!stream_arg_name(c, c->argv[3], "the group") ||
        !parse_group_options(c, sub == XGROUP_CREATE, &make_stream, &entries_read) || !stream_open(c, c->argv[2], &s)) {
        return;
    }
    if (s.topic == 0 && !make_stream) {
        command_error(c, "ERR",
                      "The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the "
                      "MKSTREAM option to create an empty stream automatically.");
    } else if (sub == XGROUP_CREATE) {
        xgroup_create(c, &s, entries_read);
    } else if (sub == XGROUP_SETID) {
        xgroup_setid(c, &s, entries_read);
    } else if (sub == XGROUP_DESTROY) {
        xgroup_destroy(c, &s);
    } else {
        xgroup_consumer(c, &s, sub == XGROUP_DELCONSUMER ? GROUP_DELETE_CONSUMER : GROUP_CREATE_CONSUMER);
    }
}

/* --- XACK */

static void xack_command(struct command_context *c)
{
    struct entry_list list = {0};
    struct stream s;
    if (!stream_open(c, c->argv[1], &s)) {
        return;
    }
    const struct position *group = stream_find_group(&s, c->argv[2]);
    if (group == NULL || stream_list_ids(c, &s, group, 3, c->argc - 3, &list)) {
        int64_t count = stream_acknowledge(c, &s, group, &list);
        if (count >= 0) {
            resp_int(c->reply, count);
        }
    }
    free(list.items);
}

/* --- XPENDING */

/* Appends the ID of the first or the last entry that a consumer of the group holds. There must be one. */
static void put_outermost_id(struct buf *reply, const struct position *group, bool last)
{
    const struct list *it = &group->pends;
    do {
        it = last ? it->prev : it->next;
    } while (CONTAINER_OF(it, struct pend, all)->consumer == NULL);
    put_stream_id(reply, CONTAINER_OF(it, struct pend, all)->id);
}

static void pending_summary(struct command_context *c, const struct position *group)
{
    uint64_t unassigned = (uint64_t)group->n_available + group->n_waiting + group->n_dead;
    if (!command_charge(c, (uint64_t)group->n_consumers * ENTRY_WORK + unassigned * STEP_WORK)) {
        return;
    }
    resp_array(c->reply, 4);
    resp_int(c->reply, group->n_in_flight);
    if (group->n_in_flight == 0) {
        resp_null(c->reply);
        resp_null(c->reply);
        put_null_array(c->reply, c->proto);
        return;
    }
    put_outermost_id(c->reply, group, false);
    put_outermost_id(c->reply, group, true);
    const struct consumer **consumers = stream_sorted_consumers(group);
    size_t start = c->reply->len;
    uint32_t n = 0;
    for (uint32_t i = 0; i < group->n_consumers; i++) {
        if (consumers[i]->n_pends > 0) {
            resp_array(c->reply, 2);
            resp_bulk(c->reply, consumer_name(consumers[i]));
            resp_bulk_u64(c->reply, consumers[i]->n_pends);
            n++;
        }
    }
    insert_aggregate_head(c->reply, start, false, n);
    free((void *)consumers);
}

/* Parses "[IDLE ms | ALL] start end count [consumer]". *consumer receives that argument's index, which may be argc. */
static bool parse_pending_filter(struct command_context *c, struct pending_filter *f, uint32_t *consumer)
{
    int64_t idle = 0, count;
    bool has_idle = slice_ieq(c->argv[3], "IDLE");
    f->unassigned = stream_follows_7_4(c) && slice_ieq(c->argv[3], "ALL");
    uint32_t i = has_idle ? 5 : f->unassigned ? 4 : 3;
    if (c->argc < 6 || c->argc > 9) {
        return command_syntax_error(c);
    }
    if ((has_idle && !command_int(c, c->argv[4], &idle)) || (c->argc < i + 3 && !command_syntax_error(c)) ||
        !command_int(c, c->argv[i + 2], &count)) {
        return false;
    }
    f->min_idle_ms = idle > 0 ? (uint64_t)idle : 0;
    f->count = count > 0 ? (uint64_t)count : 0;
    *consumer = i + 3;
    return stream_arg_bound(c, c->argv[i], true, &f->first) && stream_arg_bound(c, c->argv[i + 1], false, &f->last);
}

static void xpending_command(struct command_context *c)
{
    struct pending_filter f = {0};
    struct entry_list list = {0};
    struct stream s;
    uint32_t consumer = c->argc;
    const struct position *group = NULL;
    if ((c->argc > 3 && !parse_pending_filter(c, &f, &consumer)) || !stream_open(c, c->argv[1], &s) ||
        (group = stream_need_key_and_group(c, &s, c->argv[2], "")) == NULL) {
        return;
    }
    if (c->argc == 3) {
        pending_summary(c, group);
    } else if (consumer < c->argc && (f.consumer = consumer_find(s.sm, group, c->argv[consumer])) == NULL) {
        resp_array(c->reply, 0);
    } else if (command_charge(c, stream_pending_work(c, group, &f))) {
        stream_list_pending(c, group, &f, &list);
        stream_put_pending(c, group, &f, &list);
        free(list.items);
    }
}

static const struct command ROWS[] = {
    {"XGROUP", -2, STREAM_WRITE(QUEUE_CHANGE), engine_handle, "stream",
     "Creates, moves and destroys consumer groups, and creates and deletes consumers.", "subcommand [argument ...]",
     "0.2.0", FEATURE_ENGINE, PLAIN_NAMES(NAME_STREAM, 2, 2, 1), xgroup_command, TRAIT_GROWS | TRAIT_FOR_CONSUMERS,
     XGROUP_SUBCOMMANDS},
    {"XACK", -4, STREAM_WRITE(ACK) | CMD_MANY_ARGS | CMD_FAST, engine_handle, "stream", "Acknowledges entries.",
     "key group id [id ...]", "0.2.0", FEATURE_ENGINE, ONE_STREAM, xack_command, TRAIT_FREES | TRAIT_CONDITIONAL},
    {"XPENDING", -3, STREAM_READ, engine_handle, "stream",
     "Shows the entries that were delivered and not acknowledged. ALL adds those without a consumer, as after "
     "QUEUE.NACK.",
     "key group [[IDLE milliseconds | ALL] start end count [consumer]]", "0.2.0", FEATURE_ENGINE, ONE_STREAM,
     xpending_command},
};
const struct command_table stream_groups_rows = COMMAND_TABLE(ROWS);
