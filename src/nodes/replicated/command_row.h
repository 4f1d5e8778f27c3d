/* Declares the row that describes a command. Scripts can ask about any row, wherever its table is, so its name, arity,
 * flags, names and subcommands are part of a cluster version.
 *
 * In this file, a "name" among the arguments is a key, topic, stream or lock resource. */
#ifndef SYN_NODES_REPLICATED_COMMAND_ROW_H
#define SYN_NODES_REPLICATED_COMMAND_ROW_H

#include "nodes/replicated/cluster_features.h"
#include "utils/buf.h"
#include "utils/metrics.h"
#include "utils/version_limits.h"

struct call;
struct command_context;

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
    /* The command ends its connection's earlier one with this trait, even if it is refused (blocked_replace()). */
    TRAIT_REPLACES_EARLIER = 1 << 25,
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
    /* The first cluster version that has the row, or FEATURE_ENGINE if it is older than the engine. Below a later
     * version, replicas treat the command as unknown, as the older release does, and clients get LOADING. */
    uint32_t cluster_version;
    /* The key positions that COMMAND INFO reports. They are 0 for commands for which Redis reports none, and for those
     * whose topic a client would mistake for a key. These fields and `names` are filled by one of the NAMES macros
     * below. */
    struct {
        int first_key, last_key, key_step;
    };
    struct name_spec names[2];
    /* The function with which the command engine executes the command (replicated/engine/engine.h), or NULL if it does
     * not. */
    void (*exec)(struct command_context *c);
    uint32_t traits; /* a combination of enum command_traits */
    /* The subcommands that are checked together with the arity, before MULTI queues the command; or NULL. */
    const struct subcommand_spec *subcommands;
    /* Returns at most how many bytes the handler adds to the command by copying its arguments, which have not been
     * validated yet. The command counts as if the client had sent them. NULL means none. */
    uint64_t (*expansion)(const slice_t *argv, uint32_t argc);
    /* Returns true if the handler can do this call with one request that does not block, which it then passes to
     * call_submit() if call.is_joined is set. It sees the stored names, and may write to the reply. NULL means never.
     */
    bool (*may_join)(struct call *c);
};

/* Returns true if the command's handler hands it to the engine, which keeps such commands of a pipeline in order. */
static inline bool command_uses_engine(const struct command *cmd)
{
    return cmd->exec != NULL && !(cmd->traits & (TRAIT_OWN_HANDLER | TRAIT_SCRIPTS_ONLY));
}

/* A value of name_spec.reply_names: every string in the reply is a name or begins with one. In a map, only the field
 * "id" is. */
#define REPLY_NAMES_STRINGS "*"

/* A value of name_spec.reply_names: the reply pairs each stream's name with its entries, as XREAD's does. */
#define REPLY_NAMES_STREAMS "<"

/* Returns the metric label that CMD_METRIC() stored in the command's flags. */
static inline enum metric_operation command_operation(const struct command *cmd)
{
    return (enum metric_operation)(cmd->flags >> 24);
}

/* These macros follow `cluster_version` in a row of a command table. If a row leaves out its version, the compiler
 * reports a "field name not in record or union initializer".
 * - NAMES takes the key positions for COMMAND INFO, followed by one or two struct name_spec initialisers.
 * - PLAIN_NAMES declares one range of names of kind `of`, which COMMAND INFO reports as keys.
 * - HIDDEN_NAMES declares such a range without reporting it in COMMAND INFO.
 * - NO_NAMES is for a command without names. */
/* clang-format off */
#define NAMES(first, last, step, ...) {.first_key = (first), .last_key = (last), .key_step = (step)}, .names = {__VA_ARGS__}
#define PLAIN_NAMES(of, from, to, by, ...) \
    NAMES(from, to, by, {.kind = of, .first = from, .last = to, .step = by, ##__VA_ARGS__})
#define HIDDEN_NAMES(of, from, to, by, ...) \
    NAMES(0, 0, 0, {.kind = of, .first = from, .last = to, .step = by, ##__VA_ARGS__})
#define NO_NAMES NAMES(0, 0, 0, {0})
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

/* Parses a decimal number. Returns false for a sign, a blank, a leading zero or an overflow (verification.md, I13). */
bool digits_u64(slice_t s, uint64_t *out);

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

/* Returns true if the command accepts any arguments within `limits`, and not only those that fit one entry. */
static inline bool command_takes_any_size(const struct version_limits *limits, const struct command *cmd)
{
    return limits->runs_to_end && cmd != NULL &&
           (cmd->flags & CMD_MANY_BYTES || (cmd->exec != NULL && !(cmd->traits & TRAIT_SCRIPTS_ONLY)));
}

/* Checks the size and number of the arguments, whether a client or a script has sent them. Returns false, and appends
 * an error, if the command does not accept them. */
bool command_size_ok(const struct command *cmd, const slice_t *argv, uint32_t argc, const struct version_limits *limits,
                     struct buf *error);

/* Returns true if the engine offers the command even in a cluster that lacks the service which lists it. */
struct service_layout;
bool command_needs_no_service(const struct command *cmd, const struct service_layout *layout);

/* Returns the ID of the service that lists a command of this name, or 0 if there is none. */
uint8_t command_service(const char *name);

#endif
