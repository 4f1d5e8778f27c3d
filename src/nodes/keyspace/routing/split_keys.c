/* Runs generic commands such as DEL, TYPE and RENAME where streams are apart from the other keys (split_keys.h).
 *
 * A command first runs in the key group, by the usual paths. Only if no key has the name there does it continue to the
 * stream group. Commands on existing keys therefore do not depend on the queue's nodes.
 *
 * A barrier holds the client's later commands back until it is known that this one will not use a stream, or it has
 * done so. In a pipeline, the stream group is asked about all names ahead of time, so that the commands on names
 * without a stream still share their batches. If another client creates a stream just after that, later commands can
 * overtake its DEL.
 *
 * The mark of DELEX ... SINCE is a position in the key group's log, and cannot guard a stream. That command therefore
 * only asks the stream group whether it has the name, and fails if so instead of claiming that the name is gone. */
#include "nodes/keyspace/routing/split_keys.h"

#include "nodes/base_node/peers/peer_table.h"
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/replicated/engine/key_types.h"
#include "nodes/keyspace/routing/deferred_reads.h"
#include "nodes/keyspace/routing/route_internal.h"

#include <string.h>

/* The parts of the gather: the command in the key group, an EXISTS of each of its keys there, the command in the stream
 * group, and the deletion of the key that a renamed or copied stream replaces. */
enum part { PART_KEY, PART_SOURCE, PART_DESTINATION, PART_STREAM, PART_REPLACED };

/* A command with more than two names and a few options compares a value, which a stream does not have. */
enum { STEP_BYTES_MAX = 3 * LIMIT_STORED_KEY_BYTES };

struct split_command {
    struct cache_join join; /* Only its gather is used. That has no client, because a write must outlive its client. */
    const struct command *cmd;
    conn_id_t conn;
    uint64_t slot;
    struct cache_join *outer; /* If set, it receives the reply as `outer_part`. */
    uint32_t outer_part, db;
    enum part stage;
    bool has_destination, replaces, source_is_key, destination_is_key;
    bool restores;   /* RESTORE of a stream, which only asks the key group whether its name is taken */
    bool is_guarded; /* DELEX with SINCE */
    struct buf step, source, destination, reply;
    struct queue_barrier barrier;
    struct lookahead *lookahead; /* NULL if none is in flight */
};

/* A read of whether a command's name is a stream. Either of the two may end first. */
struct lookahead {
    struct gather g;
    struct split_command *command; /* NULL once it has ended */
};

static bool is_named(const struct command *cmd, const char *name)
{
    return strcmp(cmd->name, name) == 0;
}

static bool says_absent(slice_t reply)
{
    static const char *const REPLIES[] = {":0\r\n", ":-2\r\n", "+none\r\n", "_\r\n", "-ERR no such key\r\n"};
    bool absent = false;
    for (size_t i = 0; i < sizeof REPLIES / sizeof REPLIES[0] && !absent; i++) {
        absent = slice_eq(reply, slice_str(REPLIES[i]));
    }
    return absent;
}

static bool says_done(slice_t reply)
{
    return slice_eq(reply, SLICE_LIT(":1\r\n")) || slice_eq(reply, SLICE_LIT("+OK\r\n"));
}

static bool counts_keys(const struct command *cmd)
{
    return cmd->last_key < 0;
}

/* Returns true if the key group's reply leaves the command to the stream group. The 0 of TTL or OBJECT is a value. */
static bool key_is_absent(const struct split_command *s)
{
    slice_t reply = buf_slice(&s->reply);
    bool is_value = !(s->cmd->flags & CMD_WRITE) && !counts_keys(s->cmd) && slice_eq(reply, SLICE_LIT(":0\r\n"));
    bool has_run = s->is_guarded && reply.len > 8 && memcmp(reply.ptr, "*2\r\n:1\r\n", 8) == 0;
    return (has_run || (says_absent(reply) && !is_value)) && !s->source_is_key;
}

static bool crosses_groups(const struct node *n, const struct split_command *s)
{
    return s->has_destination &&
           node_stream_group(n, buf_slice(&s->source)) != node_stream_group(n, buf_slice(&s->destination));
}

static bool destination_is_taken(const struct split_command *s)
{
    return s->destination_is_key && !s->replaces;
}

/* Returns true if the command cannot run on a stream, because of its guard or its destination. The stream group is then
 * only asked whether there is one. */
static bool is_obstructed(const struct node *n, const struct split_command *s)
{
    return s->is_guarded || destination_is_taken(s) || crosses_groups(n, s);
}

static void set_reply(struct split_command *s, slice_t reply)
{
    buf_clear(&s->reply);
    buf_append_slice(&s->reply, reply);
}

static void take_stream_reply(const struct node *n, struct split_command *s, slice_t reply)
{
    if (s->is_guarded && reply.ptr[0] == '-') {
        set_reply(s, SLICE_LIT("-UNCERTAIN no key has this name, but the queue nodes did not say whether a stream has "
                               "it: repeat the command\r\n"));
    } else if (s->is_guarded && says_done(reply)) {
        set_reply(s, SLICE_LIT("-WRONGTYPE SINCE cannot guard a stream on the queue nodes: delete it with DEL\r\n"));
    } else if (!is_obstructed(n, s) || reply.ptr[0] == '-') {
        set_reply(s, reply);
    } else if (says_done(reply)) {
        set_reply(s,
                  destination_is_taken(s)
                      ? SLICE_LIT(":0\r\n")
                      : SLICE_LIT("-CROSSGROUP the streams live in different groups: nothing was done. " CROSSGROUP_HINT
                                  "\r\n"));
    }
}

static void take_reply(struct node *n, struct gather *g, uint32_t part, slice_t reply)
{
    struct split_command *s = (struct split_command *)g;
    bool failed = reply.ptr[0] == '-';
    if (part == PART_STREAM) {
        take_stream_reply(n, s, reply);
    } else if (part == PART_REPLACED && failed) {
        set_reply(s, SLICE_LIT("-UNCERTAIN the stream has its new name, but a key of that name may remain and hide it: "
                               "DEL deletes that key first\r\n"));
    } else if (part == PART_KEY || failed) {
        /* In whichever order they arrive, a failed EXISTS counts only if the command itself has done nothing. */
        if (s->reply.len == 0 || (part == PART_KEY ? !says_absent(reply) : says_absent(buf_slice(&s->reply)))) {
            set_reply(s, reply);
        }
    } else {
        s->source_is_key |= part == PART_SOURCE && says_done(reply);
        s->destination_is_key |= part == PART_DESTINATION && says_done(reply);
    }
}

static void stream_group_answered(struct node *n, void *arg, struct reply result)
{
    bool is_resp = result.bytes.len > 0 && resp_reply_size(result.bytes) == result.bytes.len;
    gather_answer(n, arg, PART_STREAM, is_resp ? result.bytes : reply_malformed().bytes);
}

/* The unit does not join its client's queue, which may be holding later commands back until this one is answered. */
static void ask_stream_group(struct node *n, struct split_command *s)
{
    const slice_t exists[] = {SLICE_LIT("EXISTS"), buf_slice(&s->source)};
    if (is_obstructed(n, s)) {
        buf_clear(&s->step);
        step_put_command(&s->step, s->db, 0, exists, 2);
    }
    s->stage = PART_STREAM;
    gather_expect(&s->join.g, 1);
    client_queue_add_shared(n, &(struct unit){.steps = buf_slice(&s->step)},
                            &(struct unit_route){.group = node_stream_group(n, buf_slice(&s->source)),
                                                 .reads_only = !(s->cmd->flags & CMD_WRITE) || is_obstructed(n, s),
                                                 .frees = s->cmd->traits & TRAIT_FREES,
                                                 .done = stream_group_answered,
                                                 .arg = &s->join.g});
}

static void delete_replaced_key(struct node *n, struct split_command *s)
{
    const slice_t argv[] = {SLICE_LIT("DEL"), buf_slice(&s->destination)};
    struct engine_call e = {.cmd = engine_find_command(n, argv[0]), .argv = argv, .argc = 2, .db = s->db};
    buf_clear(&s->step);
    step_put_command(&s->step, s->db, 0, argv, 2);
    s->stage = PART_REPLACED;
    gather_expect(&s->join.g, 1);
    engine_enqueue(n, &e, buf_slice(&s->step), cache_ask_new(n, 0, 0, true, &s->join, PART_REPLACED), 0);
}

static void finish(struct node *n, struct split_command *s)
{
    client_queue_remove_barrier(&s->barrier);
    if (s->lookahead != NULL) {
        s->lookahead->command = NULL;
    }
    if (s->outer != NULL) {
        gather_answer(n, &s->outer->g, s->outer_part, buf_slice(&s->reply));
    } else {
        cache_reply_to(n, s->conn, s->slot, buf_slice(&s->reply));
    }
}

static void next_stage(struct node *n, struct gather *g, struct buf *unused)
{
    struct split_command *s = (struct split_command *)g;
    (void)unused;
    if (s->restores && destination_is_taken(s)) {
        set_reply(s, SLICE_LIT("-BUSYKEY " BUSY_KEY_TEXT "\r\n"));
    }
    if (s->stage == PART_KEY && key_is_absent(s) && (s->restores || s->step.len <= STEP_BYTES_MAX)) {
        ask_stream_group(n, s);
    } else if (s->stage == PART_STREAM && s->destination_is_key && says_done(buf_slice(&s->reply))) {
        delete_replaced_key(n, s);
    } else {
        finish(n, s);
    }
}

static void split_fini(struct gather *g)
{
    struct split_command *s = (struct split_command *)g;
    buf_fini(&s->step);
    buf_fini(&s->source);
    buf_fini(&s->destination);
    buf_fini(&s->reply);
}

static const struct gather_kind SPLIT = {
    .size = sizeof(struct split_command), .take = take_reply, .end = next_stage, .fini = split_fini};

/* --- The order of a pipeline */

static const struct gather_kind LOOKAHEAD = {.size = sizeof(struct lookahead)};

static void lookahead_answered(struct node *n, void *arg, struct reply result)
{
    struct lookahead *l = arg;
    if (l->command != NULL) {
        l->command->lookahead = NULL;
        if (result.kind == REPLY_RESULT && says_absent(result.bytes)) {
            client_queue_remove_barrier(&l->command->barrier);
        }
    }
    gather_leave(&l->g);
    gather_go(n, &l->g);
}

static void look_ahead(struct node *n, struct split_command *s, uint32_t group)
{
    const slice_t exists[] = {SLICE_LIT("EXISTS"), buf_slice(&s->source)};
    struct buf step = {0};
    s->lookahead = gather_new(n, &LOOKAHEAD, NULL);
    s->lookahead->command = s;
    step_put_command(&step, s->db, 0, exists, 2);
    client_queue_add_shared(
        n, &(struct unit){.steps = buf_slice(&step)},
        &(struct unit_route){.group = group, .reads_only = true, .done = lookahead_answered, .arg = s->lookahead});
    buf_fini(&step);
}

/* Returns true if an unanswered command may create a stream, which a lookahead would miss. */
static bool follows_stream_command(const struct call *c)
{
    return cache_conn(c->conn)->streams_end > c->conn->first_slot;
}

/* A command that runs on a cached copy needs no barrier, because route_lines_are_done() holds later ones back. */
static void keep_order(struct call *c, struct split_command *s)
{
    uint32_t group = node_stream_group(c->n, buf_slice(&s->source));
    if (cache_conn(c->conn)->lines_end > c->slot) {
        return;
    }
    client_queue_add_barrier(c->n, s->conn, s->slot, &s->barrier);
    if (c->slot > c->conn->first_slot && !follows_stream_command(c) && !group_is_unreachable(c->n, group)) {
        look_ahead(c->n, s, group);
    }
}

/* --- Beginning a command */

static void submit_part(struct call *c, struct split_command *s, struct engine_call e, enum part part)
{
    e.join = &s->join;
    e.part = part;
    e.skip_line |= s->has_destination || s->is_guarded;
    gather_expect(&s->join.g, 1);
    engine_submit(c, &e);
}

static void submit_exists(struct call *c, struct split_command *s, slice_t key, enum part part)
{
    const slice_t argv[] = {SLICE_LIT("EXISTS"), key};
    struct engine_call e = {.cmd = engine_find_command(c->n, argv[0]), .argv = argv, .argc = 2, .db = s->db};
    submit_part(c, s, e, part);
}

/* Returns true if the command is a write that may reply 0 although its key exists, as EXPIRE with NX does. */
static bool is_conditional(const struct engine_call *e)
{
    bool is_plain_expire = e->cmd->traits & TRAIT_EXPIRY_ONLY && e->argc == 3;
    return e->cmd->flags & CMD_WRITE && !counts_keys(e->cmd) && !is_plain_expire;
}

static bool is_guarded_delete(const struct engine_call *e)
{
    return e->argc == 4 && is_named(e->cmd, "DELEX") && slice_ieq(e->argv[2], "SINCE");
}

static bool replaces_destination(const struct engine_call *e)
{
    bool replaces = is_named(e->cmd, "RENAME");
    for (uint32_t i = 3; i < e->argc && !replaces; i++) {
        replaces = slice_ieq(e->argv[i], "REPLACE");
    }
    return replaces;
}

/* A command with a destination runs alone, because its last stage may write to the key group again. */
static bool may_begin(struct call *c, const struct engine_call *e, const struct command_keys *keys)
{
    if (keys->n > 1 || c->large || command_key_class(e->cmd, e->argv) == KEYS_STREAMS) {
        return call_alone(c);
    }
    /* One wait is cheaper than a series of commands without a lookahead. */
    if (follows_stream_command(c) && cache_conn(c->conn)->split_end > c->conn->first_slot) {
        return call_alone(c);
    }
    return (e->cmd->traits & TRAIT_CACHED && !is_guarded_delete(e) ? engine_may_split(c) : route_lines_are_done(c)) &&
           (e->cmd->flags & CMD_WRITE || cache_may_read_parts(c, &keys->first, 1)) &&
           route_tracked_copies_are_here(c, e);
}

static void begin(struct call *c, const struct engine_call *e, const struct command_keys *keys)
{
    struct split_command *s = gather_new(c->n, &SPLIT, NULL);
    s->cmd = e->cmd;
    s->conn = c->conn->id;
    s->slot = c->slot;
    s->outer = e->join;
    s->outer_part = e->part;
    s->db = e->db;
    s->restores = command_key_class(e->cmd, e->argv) == KEYS_STREAMS;
    s->has_destination = keys->n > 1 || s->restores;
    engine_call_put_step(e, 0, &s->step);
    buf_append_slice(&s->source, keys->first);
    cache_conn(c->conn)->split_end = c->slot + 1;
    s->is_guarded = is_guarded_delete(e);
    if (s->is_guarded) {
        submit_exists(c, s, keys->first, PART_SOURCE);
    }
    if (s->restores) {
        set_reply(s, SLICE_LIT("_\r\n"));
    } else {
        submit_part(c, s, *e, PART_KEY);
    }
    if (is_conditional(e) && !s->restores && !s->is_guarded) {
        submit_exists(c, s, keys->first, PART_SOURCE);
    }
    if (s->has_destination) {
        slice_t destination = e->extra_key != NULL ? *e->extra_key : e->argv[s->restores ? 1 : 2];
        s->replaces = replaces_destination(e);
        buf_append_slice(&s->destination, destination);
        submit_exists(c, s, destination, PART_DESTINATION);
    }
    keep_order(c, s);
    if (s->restores) {
        cache_conn(c->conn)->streams_end = c->slot + 1;
    }
    gather_go(c->n, &s->join.g);
}

bool split_keys_are_done(struct call *c)
{
    cache_conn(c->conn)->streams_end = c->slot + 1;
    return cache_conn(c->conn)->split_end <= c->conn->first_slot || call_alone(c);
}

bool split_keys_intercept(struct call *c, const struct engine_call *e)
{
    if (c->transaction != NULL || (e->join != NULL && e->join->g.kind == &SPLIT)) {
        return false;
    }
    if (e->cmd->names[0].kind == NAME_STREAM || e->cmd->traits & TRAIT_RUNS_SCRIPT) {
        return !split_keys_are_done(c);
    }
    /* The commands that stand for a lock library's script concern only strings. */
    if ((command_key_class(e->cmd, e->argv) == KEYS_OTHERS && !is_guarded_delete(e)) ||
        c->cmd->traits & TRAIT_RUNS_SCRIPT) {
        return false;
    }
    struct command_keys keys = route_find_keys(c->n, e, NULL);
    if (keys.n > 0 && (e->join != NULL || may_begin(c, e, &keys))) {
        begin(c, e, &keys);
    }
    return keys.n > 0;
}
