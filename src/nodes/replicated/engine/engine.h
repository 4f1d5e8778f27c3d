/* The interface for command functions (docs/internals/engine.md).
 *
 * A command is a table row and one function, `exec`. The same function runs when the command is sent alone, in a
 * transaction or from a script, on every replica and on a node's cached copy of a key. It must therefore be
 * deterministic: it may use only its context (exec_env.h). */
#ifndef SYN_NODES_REPLICATED_ENGINE_ENGINE_H
#define SYN_NODES_REPLICATED_ENGINE_ENGINE_H

#include "communication/resp.h"
#include "nodes/cache_node/machine/cache_sm_store.h"
#include "nodes/replicated/command_row.h"
#include "nodes/replicated/parser.h"
#include "utils/limits.h"
#include "utils/version_limits.h"

struct execution;
struct queue_sm;

/* The limit at which collection.h has stopped a command before its first change. */
enum command_stop { STOP_NONE, STOP_WORK, STOP_REPLY };

/* One command that is being executed. Its arity has been checked. The function appends exactly one RESP3 value or error
 * to `reply`. */
struct command_context {
    const struct command *cmd;
    /* The arguments. Those that the row declares as names carry the prefix of their database (utils/database.h). */
    const slice_t *argv;
    uint32_t argc;
    int subcommand; /* the index in cmd->subcommands */
    struct buf *reply;
    size_t reply_start; /* where this command's reply begins in `reply` */
    uint32_t db;
    int proto;          /* the caller's RESP version, for the few replies whose shape depends on it */
    uint64_t now_ms;    /* the clock on which key.expire_ms is measured */
    uint64_t wall_ms;   /* the Unix time at that moment */
    uint32_t large_arg; /* if not 0, this argument is a reference to a large value (docs/internals/large-values.md) */
    bool nested;        /* the command is part of a transaction or is called by a script */
    bool in_script;
    bool prepaid;           /* the command has checked memory and work for all its changes, which cannot fail */
    bool has_changed;       /* the command has changed a collection, and must run to its end */
    bool refunds_work;      /* it has stopped only because it needs an entry; see unit_state.refunded_work */
    enum command_stop stop; /* if set, an error replaces the command's reply */
    struct execution *run;
};

/* Returns the limits of the cluster version under which the command runs. */
const struct version_limits *command_limits(const struct command_context *c);

/* The usual flags of a row that reads or writes keys, and the names of a command whose only key comes first. */
#define KEY_READ (CMD_READ | CMD_TXN_OK | CMD_METRIC(CACHE_READ))
#define KEY_WRITE (CMD_WRITE | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE))
#define ONE_KEY PLAIN_NAMES(NAME_KEY, 1, 1, 1)

/* The names of a command whose first two arguments are keys, whose arguments are all keys, or whose keys follow their
 * number in argv[at]. */
#define TWO_KEYS PLAIN_NAMES(NAME_KEY, 1, 2, 1)
#define ALL_KEYS PLAIN_NAMES(NAME_KEY, 1, -1, 1)
#define COUNTED_KEYS(at) NAMES(0, 0, 0, {.kind = NAME_KEY, .first = (at), .has_count = true})

/* --- Keys (key_access.c) */

/* The numbers are stored in snapshots. KEY_ANY is valid only as the expected type when a key is opened. */
enum key_type { KEY_ABSENT, KEY_STRING, KEY_STREAM, KEY_LIST, KEY_SET, KEY_HASH, KEY_ZSET, KEY_ANY };

/* An opened key. To change it, a command assigns the fields and calls key_modified(). The slices are valid until the
 * same key is modified. */
struct key {
    slice_t name;
    enum key_type type;
    /* The bytes of a string. For another type it is private to the type: its data, or a handle that names them. */
    slice_t value;
    bool large;         /* the value is a reference to a string of more than LIMIT_VALUE_BYTES */
    uint64_t expire_ms; /* 0 if the key does not expire */
    slice_t guard;      /* the lock resource of the last SET ... FENCE, which outlives the value; or empty */
    uint64_t token;     /* the highest fencing token of that resource */
    bool filled; /* set by SET ... FILL, so that the value is kept for CACHE.LEASE ... STALE when it is removed */
    bool moved;  /* set before a deletion if another key has taken over the handle */
    bool grows;  /* the memory limit applies to the change, even if the command's row lacks TRAIT_GROWS */
    /* The bytes of the detached string that the store has for the key, or NULL. While `value` is that string, storing
     * the key does not copy it. */
    const uint8_t *detached;
    struct store_position position; /* where the store has the key */
};

/* Opens a key. A key that does not exist or has expired has the type KEY_ABSENT. Returns false, with an error in the
 * reply, if the key has a type other than `expected` or cannot be accessed. The command must then return. */
bool key_open_read(struct command_context *c, slice_t name, enum key_type expected, struct key *key);
bool key_open_write(struct command_context *c, slice_t name, enum key_type expected, struct key *key);

/* Stores the key's fields, or deletes the key if its type is KEY_ABSENT. This is the only way to change a key. It takes
 * care of versions, memory accounting, snapshots and cached copies. Returns false if there is no memory or work budget
 * for the change. The error then replaces whatever the command has replied so far. */
bool key_modified(struct command_context *c, struct key *key);

/* Deletes the key if it exists. Returns false as key_modified() does. */
bool key_delete(struct command_context *c, struct key *key);

/* Declares that the command's effect does not depend on the key's previous state, so that the node that sent it can
 * cache the new value without having had the old one. */
void key_overwritten(struct command_context *c);

/* Declares that the command needs a log entry, because it is about to change something. Returns true if it runs outside
 * the log. It must then return without the change, and its unit is sent again as a write. key_modified() and the
 * functions of collection.h call this themselves. */
bool command_lacks_entry(struct command_context *c);

/* Returns true if a write may run outside the log for as long as it changes nothing. */
static inline bool command_is_conditional(const struct command *cmd)
{
    return cmd->traits & TRAIT_CONDITIONAL ||
           (cmd->traits & (TRAIT_FREES | TRAIT_EXPIRY_ONLY) && cmd->names[0].kind == NAME_KEY);
}

/* Opens a key for writing if `token` is a valid lease to fill it (CACHE.LEASE). The command must then call
 * key_close_fill(), whether or not it has written. Otherwise it returns false, and the reply has an error. */
bool key_open_fill(struct command_context *c, slice_t name, uint64_t token, enum key_type expected, struct key *key);

/* Ends the leases to fill the key, unless the command waits for memory and will be sent again. */
void key_close_fill(struct command_context *c, slice_t name);

/* Ends the newest lease to fill the key, and wakes the clients that wait for it. Returns false after an error. */
bool key_abandon_fill(struct command_context *c, slice_t name);

/* Gives a key that has no guard the floor of `resource`, into which the guards of long-deleted keys were folded. */
void key_load_guard(struct command_context *c, struct key *key, slice_t resource);

/* Returns the seconds since the last use that an LRU or LFU policy has recorded, or else since a client of this node
 * used its cached copy of the key. Returns 0 if neither is known, as in a log entry. */
uint32_t key_idle_seconds(const struct command_context *c, const struct key *key);

/* Charges work that depends on the size of the data, in units of about a nanosecond. A command pays before it changes
 * anything. Returns false, with an error in the reply, if the budget of its transaction or script is used up. */
bool command_charge(struct command_context *c, uint64_t work);

/* The work for a byte that no memory limit covers. It lets the work ceiling stop a runaway before it exhausts a node.
 */
enum { HELD_BYTE_WORK = 16 };

/* Returns true if the command's reply may grow by this many bytes. Otherwise the command must return without a change,
 * and the engine replaces its reply with an error. */
bool command_reply_fits(struct command_context *c, uint64_t bytes);

/* Returns the greatest length of an element or string that the command may store. */
uint64_t command_value_limit(const struct command_context *c);

/* Checks that the budget has this much work left, without charging it. */
bool command_can_afford(struct command_context *c, uint64_t work);

/* Returns true if the command may store this many more bytes in the key `name`. Otherwise the reply has an error. */
bool command_has_room(struct command_context *c, slice_t name, uint64_t bytes);

/* Works like command_has_room() for bytes that are already in memory, and that the key's database takes over. */
bool command_may_take_over(struct command_context *c, slice_t name, uint64_t bytes);

/* Returns true if the command may write `name`, which is in another database. Otherwise the reply has an error. */
bool key_may_cross_databases(struct command_context *c, slice_t name);

/* Returns true if the command may read a key of this type whose name is not among its arguments, and so had no part in
 * routing it. Otherwise the reply has an error. */
bool key_may_read_undeclared(struct command_context *c, slice_t name, enum key_type type);

/* Returns true if this group holds all keys of `database`, which is DATABASES for all of them. Otherwise the reply has
 * an error. */
bool command_has_database(struct command_context *c, uint32_t database);

/* Lists one page of keys (cache_sm_scan) and charges for it. Returns false as command_charge() does. */
bool command_scan(struct command_context *c, struct store_scan *scan);
enum { SCAN_STEP_WORK = 150 }; /* the charge for each of store_scan.steps */

/* Deletes the group's keys of a database, or all its keys for DATABASES, without listing them. This cannot be undone.
 */
void command_clear(struct command_context *c, uint32_t database);

/* The text of the error for a command, given as %s, whose database is spread over several groups. */
#define SPREAD_DATABASE_TEXT                                                                                           \
    "%s needs the keys of several groups, so it cannot be part of a transaction or script: send it by itself"

/* --- Keyspace notifications */

/* Records a notification about a key, such as "lpush", after the command has changed it. `type` selects the class of
 * notify-keyspace-events, and KEY_ANY means the generic class. It is published when the entry is settled, unless the
 * unit is undone. The engine itself records "new" and "expired". This changes no replicated state. */
void key_event(struct command_context *c, slice_t name, enum key_type type, const char *event);

/* --- Types of keys (key_types.c) */

/* What the generic commands need to know about a type other than string. The store itself counts and renames
 * collections, which therefore lack those functions. */
struct key_type_info {
    const char *name; /* the reply of TYPE */
    /* Returns the reply of OBJECT ENCODING. If this is NULL, the reply is the name. */
    const char *(*encoding)(struct command_context *c, const struct key *key);
    /* Returns the bytes that one object counts against CACHE_MEMORY. */
    uint64_t (*counted_bytes)(const struct queue_sm *queue, slice_t handle);
    /* Returns the size of one object, for MEMORY USAGE. */
    uint64_t (*bytes)(struct command_context *c, const struct key *key);
    /* Tells the object that its key has been renamed. */
    void (*renamed)(struct command_context *c, const struct key *key);
    /* Stores a copy of `from` as `to`, which is open for writing. Returns false with an error in the reply. */
    bool (*copy)(struct command_context *c, const struct key *from, struct key *to);
};

/* Returns the description of a type. Only `name` is set for KEY_ABSENT and KEY_STRING. */
const struct key_type_info *key_type_info(enum key_type type);

/* Returns the approximate size in bytes of the value of a key that exists. */
uint64_t key_value_bytes(struct command_context *c, const struct key *key);

/* --- Arguments and errors (arguments.c). The functions that return false have put an error in the reply. */

/* Replaces whatever the command has replied so far with an error. Always returns false. */
bool command_error(struct command_context *c, const char *word, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));
bool command_syntax_error(struct command_context *c);
bool command_arity_error(struct command_context *c);

/* Returns a parser for a lock or queue command that a script has called. */
struct parser command_parser(const struct command_context *c);

/* Parses a signed decimal number, as Redis does. */
bool command_int(struct command_context *c, slice_t arg, int64_t *out);

/* Parses a signed number whose absolute value fits into an int64_t. */
bool command_int_negatable(struct command_context *c, slice_t arg, int64_t *out);

/* Parses a number of at least `min`. For any other argument, the text of the error is `message`. */
bool command_at_least(struct command_context *c, slice_t arg, int64_t min, const char *message, uint64_t *out);
#define MUST_BE_POSITIVE_TEXT "value is out of range, must be positive"

/* Checks that a string of this length may be stored or modified in place. */
bool command_string_fits(struct command_context *c, uint64_t bytes);

/* Appends the reply of "<name> HELP": a heading, these lines, and the lines about HELP itself. */
void command_help(struct buf *reply, const char *name, const char *const *lines, uint32_t n);

#endif
