/* Declares how a command is described (struct command) and how its handler runs (struct call).
 *
 * To add a command, write a handler and add a row to the command table at the end of the handler's file. A new file's
 * table must also be listed in its service's struct service_api (service_api.h).
 *
 * Handlers produce RESP3. A reply is converted to RESP2 or HTTP only when it is written to its connection. In this
 * file, a "name" among the arguments is a key, topic, stream or lock resource. */
#ifndef SYN_NODES_DOORS_COMMAND_H
#define SYN_NODES_DOORS_COMMAND_H

#include "nodes/base_node/requests.h"
#include "utils/slice.h"

struct call;
struct command_context;
struct conn;
struct door_slot;
struct deferred_call;
struct transaction;

/* A command handler. It runs after the arity and the user's rights have been checked, and does one of three things:
 * - It writes the reply to c->reply.
 * - It arranges a later reply, which sets c->later: see call_submit(), gather.h and parked_call.h.
 * - It sets c->again, so that the command stays in the input and is run again when the connection is resumed. */
typedef void (*command_fn)(struct call *c);

/* The bits of command.flags. The top 8 bits hold CMD_METRIC(). */
enum command_flags {
    /* The command reads data (ACL category @read). */
    CMD_READ = 1,
    /* The command changes data (ACL category @write). */
    CMD_WRITE = 2,
    /* The command may wait for other clients, with WAIT or BLOCK (ACL category @blocking). */
    CMD_BLOCKING = 4,
    /* The command is for operators (ACL categories @admin and @dangerous). MONITOR does not show it. */
    CMD_ADMIN = 8,
    /* The command is in ACL category @fast. If it uses no keys or other names, like PING, it need not wait for earlier
     * commands of a pipeline. */
    CMD_FAST = 16,
    /* A client may send the command before it has authenticated. */
    CMD_NO_AUTH = 32,
    /* The command begins only after all earlier commands of its connection have been answered (call_alone). */
    CMD_ALONE = 64,
    /* The reply is produced later and may be large. The command waits while the replies in flight could exceed the
     * connection's limit on unread output. */
    CMD_BIG_REPLY = 128,
    /* The command may have more than LIMIT_COMMAND_ARGS arguments. */
    CMD_MANY_ARGS = 256,
    /* The command may exceed both LIMIT_COMMAND_ARGS and LIMIT_COMMAND_BYTES. */
    CMD_MANY_BYTES = 512,
    /* After MULTI the command runs at once instead of being queued, as EXEC and DISCARD do. */
    CMD_NOT_QUEUED = 1024,
    /* A RESP2 connection may send the command while it is subscribed to a channel. */
    CMD_SUBSCRIBED_OK = 2048,
    /* CLIENT CACHING normally applies to the next command only. This command does not count as that next command. */
    CMD_KEEPS_CACHING = 4096,
    /* A large reply is built only once the client has read enough of its earlier output (struct deferred_reply). */
    CMD_DEFERS_REPLY = 8192,
    /* The sender and the outcome of the command are written to the audit log (audit.h). */
    CMD_AUDITED = 16384,
    /* The command may be part of a transaction (multi.h). */
    CMD_TXN_OK = 65536,
    /* The command applies to keys of any type, as DEL does, and not only to strings. */
    CMD_ANY_TYPE = 131072,
    /* The command may be submitted in one batch with the command before it (conn.batching). */
    CMD_BATCHABLE = 262144,
    /* One argument, the value, may be longer than LIMIT_VALUE_BYTES (struct long_arg_ops in service_api.h). */
    CMD_LONG_ARG = 524288,
    /* Like CMD_AUDITED, for a command that is not one request. Its line is written from its reply (audit_watch). */
    CMD_REPLY_AUDITED = 1 << 21,
    /* Pipelined calls of this command reach the log in the order in which they were sent, so one may begin before the
     * previous one is answered (pipeline_order.c). */
    CMD_SELF_ORDERED = 1 << 22,
    /* The command acts on something that the client already holds, as LOCK.RELEASE and QUEUE.ACK do. It does not wait
     * for an earlier command of the pipeline that is blocked in WAIT or BLOCK. */
    CMD_SKIPS_BLOCKED = 1 << 23,
    /* The arguments may be ACL rules that contain passwords. The audit log masks those, and MONITOR omits the
     * command. */
    CMD_SECRETS = 32768
};

/* Sets the `operation` label under which a command is counted in metrics. Add it to the flags; the default is OTHER. */
#define CMD_METRIC(operation) ((uint32_t)METRIC_OPERATION_##operation << 24)

/* The bits of command.traits, which tell the command engine how a command may run (docs/internals/engine.md). */
enum command_traits {
    /* The command works on a single string, and may run on a node's cached copy of it. */
    TRAIT_CACHED = 1,
    /* The command may use more memory, and is refused when CACHE_MEMORY is reached. */
    TRAIT_GROWS = 2,
    /* The command only removes data, so a nearly full disk accepts it. */
    TRAIT_FREES = 4,
    /* The command does not reset the idle time of its key. */
    TRAIT_NO_TOUCH = 8,
    /* The command changes only the expiry, and so does not end a lease to fill its key (CACHE.LEASE). */
    TRAIT_EXPIRY_ONLY = 16,
    /* The command runs a script. Scripts cannot call it. */
    TRAIT_RUNS_SCRIPT = 32,
    /* Outside transactions and scripts the command's handler does not use the engine, for example because it may block.
     */
    TRAIT_OWN_HANDLER = 64,
    /* Only scripts call `exec`. In a transaction the handler replies by itself, or adds an operation of its service. */
    TRAIT_SCRIPTS_ONLY = 128,
    /* The command works on keys of any type, as DEL does, and so also on streams. */
    TRAIT_ANY_TYPE = 256,
    /* The command works on the whole selected database, or on all databases. A transaction accepts it only if their
     * keys are in one group. */
    TRAIT_WHOLE_DATABASE = 1 << 14,
    TRAIT_ALL_DATABASES = 1 << 15,
    /* Outside transactions and scripts the command waits for an element, like BLPOP (keyspace/blocking/blocking.h). */
    TRAIT_BLOCKING_POP = 1 << 20,
    /* The command frees nothing, but consumers need it before they can, so a nearly full disk accepts it too. */
    TRAIT_FOR_CONSUMERS = 1 << 21,
    /* The command's order in a pipeline depends on its arguments, so the handler calls call_take_turn() itself. */
    TRAIT_TAKES_TURN = 1 << 24,
    /* The write may find nothing to do, as SET with NX does, and then needs no log entry. It must change data only
     * through key_modified(), collection.h or stream_change(). For a command on keys, TRAIT_FREES and
     * TRAIT_EXPIRY_ONLY imply this. */
    TRAIT_CONDITIONAL = 1 << 22,
};

/* The kinds of names that a command's arguments can contain. NAME_STREAM covers both streams and queue topics. */
enum name_kind { NAME_KEY = 1, NAME_STREAM, NAME_RESOURCE };

/* Says where a command's names are among its arguments, much like a key specification in Redis. Access checks
 * (access_check.c), database prefixes (databases.c) and pipeline ordering all rely on it. It has three forms:
 * - A range, given by `first`, `last` and `step`.
 * - A count followed by that many names (`has_count`).
 * - Names that follow a keyword (`keyword`), as in "FENCE resource token". */
struct name_spec {
    uint8_t kind;  /* an enum name_kind, or 0 if this specification is unused */
    uint8_t first; /* index in argv of the first argument to consider */
    /* The index of the last name. 0 means that there is only one; a negative index counts from the end, which is -1. */
    int8_t last;
    uint8_t step; /* distance from one name to the next; 0 means 1 */
    /* If true, argv[first] is a count, and that many names follow it. If `keyword` is also set, the counted arguments
     * are not names, and the search for the keyword starts after them. */
    bool has_count;
    /* If not NULL, this keyword is searched for from argv[first] on, and the argument after each occurrence is a
     * name. It may be several alternatives, separated by spaces. */
    const char *keyword;
    /* With `keyword`: the options that the search may meet, separated by spaces. Each is listed once per value that it
     * takes, so that values are skipped. The keyword itself is listed if more than the name follows it. */
    const char *options;
    /* With `keyword`: the first half of all arguments after the keyword are names, as in XREAD's STREAMS. */
    bool first_half;
    /* With `keyword`: the arguments from argv[first] on are messages. Each has a payload, a count, and that many option
     * arguments. The keyword is searched for among the option arguments only. */
    bool per_message;
    /* If true, the name gets no database prefix. That suits the lock resource after FENCE in SET: it is stored with the
     * key, and is compared only with resources given for the same key. */
    bool no_db_prefix;
    /* Says where the reply contains names, whose database prefix must be removed. It is either the name of a field in
     * the reply's maps, or REPLY_NAMES_*. NULL means that only error replies contain names. It is read only from
     * command.names[0]. */
    const char *reply_names;
};

/* A subcommand, which the command's first argument selects. */
struct subcommand_spec {
    const char *name; /* lower case; NULL ends a list */
    int arity;        /* as in struct command */
};

/* The static description of one command: a row of a command table. */
struct command {
    const char *name; /* upper case */
    /* The number of arguments, including the command's name. As in Redis, -n means at least n. */
    int arity;
    /* A combination of enum command_flags and CMD_METRIC(). */
    uint32_t flags;
    command_fn fn;
    /* The group in COMMAND DOCS, such as "connection". pipeline_order.c and monitor.c also classify commands by it. */
    const char *group;
    /* The description in COMMAND DOCS and in the generated command reference. */
    const char *summary;
    /* The arguments in the notation of redis.io. The argument list of COMMAND DOCS is derived from this text. */
    const char *syntax;
    /* The Synaxis release that introduced the command. */
    const char *since;
    /* The key positions that COMMAND INFO reports. They are 0 for commands for which Redis reports none, and for those
     * whose topic a client would mistake for a key. These fields and `names` are filled by one of the NAMES macros
     * below. */
    int first_key, last_key, key_step;
    struct name_spec names[2];
    /* The function with which the command engine executes the command (replicated/engine/engine.h), or NULL if it does
     * not. */
    void (*exec)(struct command_context *c);
    uint32_t traits; /* a combination of enum command_traits */
    /* The subcommands that are checked together with the arity, before MULTI queues the command; or NULL. */
    const struct subcommand_spec *subcommands;
    /* The cluster version that added the row, or 0 if it is as old as the engine. Below that version, replicas treat
     * the command as unknown, as the older release does, and clients get LOADING. */
    uint32_t cluster_version;
};

/* Follows the names in the row of a command that scripts call through its ordinary handler (call.script). */
#define EXEC_BY_HANDLER command_run_handler, TRAIT_SCRIPTS_ONLY
void command_run_handler(struct command_context *c);

/* Returns true if the command's handler hands it to the engine, which keeps such commands of a pipeline in order. */
static inline bool command_uses_engine(const struct command *cmd)
{
    return cmd->exec != NULL && !(cmd->traits & (TRAIT_OWN_HANDLER | TRAIT_SCRIPTS_ONLY));
}

/* A value of name_spec.reply_names: every string in the reply is a name or begins with one. */
#define REPLY_NAMES_STRINGS "*"

/* A value of name_spec.reply_names: the reply pairs each stream's name with its entries, as XREAD's does. */
#define REPLY_NAMES_STREAMS "<"

/* Returns the metric label that CMD_METRIC() stored in the command's flags. */
static inline enum metric_operation command_operation(const struct command *cmd)
{
    return (enum metric_operation)(cmd->flags >> 24);
}

/* These macros follow `since` in a row of a command table.
 * - NAMES takes the key positions for COMMAND INFO, followed by one or two struct name_spec initialisers.
 * - PLAIN_NAMES declares one range of names of kind `of`, which COMMAND INFO reports as keys.
 * - HIDDEN_NAMES declares such a range without reporting it in COMMAND INFO.
 * - NO_NAMES is for a command without names. */
/* clang-format off */
#define NAMES(first, last, step, ...) first, last, step, .names = {__VA_ARGS__}
#define PLAIN_NAMES(of, from, to, by, ...) \
    NAMES(from, to, by, {.kind = of, .first = from, .last = to, .step = by, ##__VA_ARGS__})
#define HIDDEN_NAMES(of, from, to, by, ...) \
    NAMES(0, 0, 0, {.kind = of, .first = from, .last = to, .step = by, ##__VA_ARGS__})
#define NO_NAMES 0, 0, 0, .names = {{0}}
/* clang-format on */

/* The commands that one source file implements. The table follows the handlers in that file, and is listed in
 * service_api.commands. */
struct command_table {
    const struct command *rows;
    uint32_t n;
};

/* Initialises a struct command_table from an array of struct command. */
/* clang-format off */
#define COMMAND_TABLE(table) {table, sizeof table / sizeof *table}
/* clang-format on */

/* The consensus group that stores a name, and the hash under which its service looks the name up. */
struct name_place {
    uint32_t group, hash;
};

/* One execution of a command. argv[0] is the command's name. The arguments are valid only until the handler returns. */
struct call {
    struct node *n;
    struct conn *conn;
    const struct command *cmd;
    /* The number of this command's reply slot, which is its position in the connection's sequence of replies
     * (conn.h). */
    uint64_t slot;
    uint32_t argc;
    const slice_t *argv;
    /* If true, `place` already holds the group and hash of argv[1]. They were computed when the pipeline was parsed
     * ahead to prefetch keys (service_api.read_ahead). */
    bool placed;
    struct name_place place;
    /* A scratch buffer for the RESP3 reply. Its content is sent when the handler returns, unless `later` or `again` is
     * set. */
    struct buf *reply;
    /* The transaction to which the command's requests are added if EXEC runs it, and NULL otherwise. */
    struct transaction *transaction;
    /* True if the command was queued in a transaction that has now committed (after_commit.h). */
    bool after_commit;
    /* The engine's context if a script has called the command (EXEC_BY_HANDLER), and NULL otherwise. Every replica then
     * runs the handler, so `n` and `conn` are NULL, and the handler must reply at once. */
    struct command_context *script;
    /* The engine's result if it has handed the command back (keyspace/routing/hand_back.c), and NULL otherwise. */
    const struct buf *handed_back;
    /* Set by a handler whose request uses no key or other name, so that any group can run it. In a transaction, it goes
     * to the same group as the other commands. */
    bool any_group;
    /* If true, something else fills the reply slot, such as a submitted request, and `reply` is ignored. */
    bool later;
    /* If not 0, argv[long_at] is a placeholder for an argument above LIMIT_VALUE_BYTES, which was streamed to the
     * service while it arrived (long_args.c). */
    uint32_t long_at;
    /* True if the command exceeds LIMIT_COMMAND_ARGS or LIMIT_COMMAND_BYTES. */
    bool large;
    /* True if the connection's input continues after this command. */
    bool more_input;
    /* True if the handler of a TRAIT_TAKES_TURN command has chosen the engine (call_take_turn). */
    bool joins_engine;
    /* Set before call_take_turn() if the command need not wait for earlier ones with CMD_SKIPS_BLOCKED. */
    bool overlaps_settlements;
    /* If true, the command is not consumed. It is parsed and run again when the connection is resumed. */
    bool again;
    /* Set by the handler of a CMD_AUDITED command if this call changes nothing and need not be logged. It must be set
     * before call_request(). */
    bool skip_audit;
    /* True if the topic that the handler looked up does not exist, and that is not an error for this command. */
    bool missing;
    /* If the queue service deferred this command and is running it again, its record of the command. Otherwise NULL. */
    struct deferred_call *deferred;
    /* When the command first began, if it is being run again. 0 means now. */
    uint64_t began_ms;
};

/* --- Lookup and execution (commands.c) */

/* Returns the number of commands in all command tables. */
uint32_t command_count(void);

/* The maximum length of a command's name, in bytes. */
enum { COMMAND_NAME_MAX = 64 };

/* Writes the command's name in lower case, as replies show it. `out` must hold COMMAND_NAME_MAX + 1 bytes. */
void command_lower_name(const struct command *cmd, char *out);

/* Returns true if the command accepts argc arguments, counting its name. */
bool command_arity_ok(const struct command *cmd, uint32_t argc);

/* Returns the index of argv[1] in cmd->subcommands, or 0 if the command has none. A negative result comes with an error
 * that is appended to `error`. The command's own arity must have been checked. */
enum { SUBCOMMAND_UNKNOWN = -1, SUBCOMMAND_WRONG_ARITY = -2 };
int command_subcommand(const struct command *cmd, const slice_t *argv, uint32_t argc, struct buf *error);

/* Returns the i-th command of all command tables, or NULL if i >= command_count(). */
const struct command *command_at(uint32_t i);

/* The default `done` callback of a client's request. It records the request's metrics and, if the client is still
 * connected, fills the reply slot with `a`, which must be RESP3. */
void door_done(struct node *n, struct request *r, struct reply a);

/* Sets c->cmd from argv[0]. Returns false, with an error in c->reply, if the command is unknown or has the wrong number
 * of arguments. */
bool command_resolve(struct call *c);

/* Reserves a reply slot, then checks and runs a command. The caller sets only n, conn, argc and argv, and what the
 * parser knows about the arguments (placed, place, large, long_at). Returns true if the command could not begin yet.
 * The caller must then leave it in the input, and run it again when the connection is resumed. */
bool command_execute(struct call *c);

/* --- Databases (databases.c) */

/* Calls the command's handler. In a database other than 0, the handler sees names with the database prefix added. */
void call_run(struct call *c);

/* Returns the reply with the prefix of the slot's database removed from its names. The result is either `reply` itself
 * or is valid until the next call. */
slice_t reply_strip_db_prefix(struct node *n, const struct door_slot *slot, slice_t reply);

/* Removes the database prefix from a stored name, for use in a push message to this client. The result points into
 * `stored`. */
slice_t name_strip_db_prefix(const struct conn *c, slice_t stored);

/* Returns the length of the database prefix that call_run() added to a name, which is 0 in database 0. */
size_t name_db_prefix_len(const struct conn *c, slice_t stored);

/* Returns the groups in which a service stores the names of a database. Pass DATABASES for the groups of all
 * databases. */
struct group_span database_groups(const struct node *n, uint8_t service, uint32_t database);

/* Switches the connection to a database. Returns false if the database is not 0 and the cluster version is below
 * FEATURE_DATABASES. DATABASES_UNAVAILABLE_TEXT is the error text for that case. */
bool conn_select(const struct node *n, struct conn *c, uint32_t database);

#define DATABASES_UNAVAILABLE_TEXT                                                                                     \
    "the cluster version is too old for databases 1 to 15: retry if the cluster has just started; otherwise upgrade "  \
    "every node and send CLUSTER.UPGRADE"

/* --- Helpers for handlers (cmd_args.c, commands.c) */

/* Parses a decimal number. Returns false for a sign, a blank, a leading zero or an overflow (verification.md, I13). */
bool digits_u64(slice_t s, uint64_t *out);

/* Parses a number from min to max, inclusive. On failure it returns false, with an error in c->reply. `what` describes
 * the argument in that error. */
bool arg_u64(struct call *c, slice_t s, const char *what, uint64_t min, uint64_t max, uint64_t *out);
bool arg_u32(struct call *c, slice_t s, const char *what, uint32_t min, uint32_t max, uint32_t *out);
/* Refuses an unknown option, and returns false. */
bool arg_unknown(struct call *c, slice_t word);

/* Checks that a name has 1 to max bytes, including its database prefix. Otherwise it returns false, with an error in
 * c->reply. `what` describes the argument in that error. */
bool arg_name(struct call *c, slice_t s, const char *what, size_t max);

/* Checks that the cluster version is at least `version`. Otherwise it returns false, with a LOADING error in c->reply.
 * `what` describes the feature in that error. */
bool arg_needs_version(struct call *c, const char *what, uint32_t version);

/* Refuses a command that exists only in the engine, which the cluster does not use yet. */
void engine_refuse_unavailable(struct call *c);

/* Creates a request to a group's leader on behalf of this call. `waits` is true if the request may wait for other
 * clients. The caller writes the payload, starting with the service's one-byte ID, and then calls call_submit() or
 * call_send(). */
struct request *call_request(struct call *c, uint32_t group, enum request_kind kind, bool waits);

/* Takes ownership of the request, submits it and sets c->later. Its reply fills the call's reply slot, possibly before
 * this function returns. If the client disconnects first, the request is cancelled. Inside EXEC, the request is added
 * to the transaction instead. */
void call_submit(struct call *c, struct request *r);

/* Submits the request, or adds it to the transaction, without tying it to the reply slot or setting c->later. Use it
 * for a request whose own `done` callback fills the slot. */
void call_send(struct call *c, struct request *r);

/* Makes the command run alone: no later command of the connection begins until this one is answered. Returns false, and
 * sets c->again, if earlier commands are still unanswered. The handler must then return without doing anything. */
bool call_alone(struct call *c);

/* Orders a TRAIT_TAKES_TURN command among the others of its pipeline. `joins_engine` says whether the handler is
 * going to pass it to the engine. Returns false as call_alone() does. A command that has begun already may go on. */
bool call_take_turn(struct call *c, bool joins_engine);

/* Returns how many bytes of a client's argument an error message quotes. Use it with "%.*s". */
static inline int shown_length(slice_t name)
{
    return (int)(name.len < 64 ? name.len : 64);
}

/* The advice at the end of a CROSSGROUP error. */
#define CROSSGROUP_HINT                                                                                                \
    "With KEYSPACE=sharded, give them the same {tag}, as in {user}:1 {user}:2, or use a database from 1 to 15 "        \
    "(SELECT 1, redis://host/1), which keeps all its names in one group. With KEYSPACE=single, use one database, "     \
    "and topics that have a {tag} or one partition"

/* Returns the connection's output buffer if the reply may be written there directly, which saves a copy. Otherwise it
 * returns NULL, and the handler uses c->reply. Use it only for a reply that is no error and is identical in RESP2 and
 * RESP3. */
struct buf *call_output(const struct call *c);

/* Completes a reply that was written to call_output(). `from` is the length that the buffer had before the reply. */
void call_written(struct call *c, size_t from);

/* Replaces the content of c->reply with an error. `word` is the error's first word, such as "ERR" (utils/errors.h). The
 * formatted text is truncated to 511 bytes. */
void call_error(struct call *c, const char *word, const char *fmt, ...) __attribute__((format(printf, 3, 4)));

/* A range of n names among a command's arguments: argv[at], argv[at + step], and so on. It also serves as the iterator
 * of command_next_names(). */
struct name_range {
    enum name_kind kind;
    uint32_t at, n, step;
    bool no_db_prefix;
    uint32_t spec, next, until; /* private iterator state */
};

/* Finds the next range of names in a command's arguments (find_key_args.c). The range must be zeroed before the first
 * call. Returns false if there are no more names. */
bool command_next_names(const struct command *cmd, const slice_t *argv, uint32_t argc, struct name_range *range);

#endif
