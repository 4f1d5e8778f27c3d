/* The catalogue of commands for access control. It gives every command and subcommand an ID and a set of ACL
 * categories. It is built once from the command tables. Commands that Redis also has get the same categories as in
 * Redis. */
#ifndef SYN_NODES_REPLICATED_ACCESS_COMMAND_CATALOGUE_H
#define SYN_NODES_REPLICATED_ACCESS_COMMAND_CATALOGUE_H

#include "nodes/replicated/access/access_user.h"
#include "nodes/replicated/command_row.h"

/* The ACL categories, as X(NAME, "name"): first those of Redis in its order, then those that Synaxis adds. */
#define ACCESS_CATEGORIES(X)                                                                                           \
    X(KEYSPACE, "keyspace")                                                                                            \
    X(READ, "read")                                                                                                    \
    X(WRITE, "write")                                                                                                  \
    X(SET, "set")                                                                                                      \
    X(SORTEDSET, "sortedset")                                                                                          \
    X(LIST, "list")                                                                                                    \
    X(HASH, "hash")                                                                                                    \
    X(STRING, "string")                                                                                                \
    X(BITMAP, "bitmap")                                                                                                \
    X(HYPERLOGLOG, "hyperloglog")                                                                                      \
    X(GEO, "geo")                                                                                                      \
    X(STREAM, "stream")                                                                                                \
    X(PUBSUB, "pubsub")                                                                                                \
    X(ADMIN, "admin")                                                                                                  \
    X(FAST, "fast")                                                                                                    \
    X(SLOW, "slow")                                                                                                    \
    X(BLOCKING, "blocking")                                                                                            \
    X(DANGEROUS, "dangerous")                                                                                          \
    X(CONNECTION, "connection")                                                                                        \
    X(TRANSACTION, "transaction")                                                                                      \
    X(SCRIPTING, "scripting")                                                                                          \
    X(LOCK, "lock")                                                                                                    \
    X(QUEUE, "queue")                                                                                                  \
    X(CACHE, "cache")                                                                                                  \
    X(CLUSTER, "cluster")

enum access_category {
#define X(name, text) CATEGORY_##name,
    ACCESS_CATEGORIES(X)
#undef X
        CATEGORY_COUNT
};
/* The categories' names, without the @. */
extern const char *const access_category_names[CATEGORY_COUNT];
/* Finds a category by its name, ignoring case. Returns false if there is none. */
bool access_category_find(slice_t name, enum access_category *out);

/* The permissions that a command needs on a key, topic or lock among its arguments. A command that needs neither only
 * reveals metadata, such as whether the key exists, so any permission on the key is enough. */
enum access_need { NEED_READ = 1, NEED_WRITE = 2 };

/* The databases that a command needs, in addition to those that its arguments name. */
enum access_scope {
    SCOPE_ALL,      /* every database; the default for a command that takes no name */
    SCOPE_SELECTED, /* the selected database */
    SCOPE_NAMES,    /* the selected database, but only if the call has no name */
    SCOPE_NONE,
};

/* The maximum number of commands and subcommands together. */
enum { ACCESS_COMMANDS_MAX = 768 };

/* One command or subcommand. Its index in access_catalogue.entries is its ID. */
struct access_entry {
    const struct command *cmd;
    slice_t sub;         /* the subcommand in lower case; empty for the command itself */
    uint32_t categories; /* one bit for each category whose +@category allows it */
    /* One bit for each category whose -@category denies it. This differs from `categories` only for Synaxis' own
     * administrative commands: -@write denies CLUSTER.REMOVE, but +@write does not allow it. */
    uint32_t denied_by;
    uint16_t first_sub, subs;      /* the ID of the first subcommand, and how many there are */
    uint8_t first_need, rest_need; /* access_need bits for the first key, and for the other keys */
    enum access_scope scope;
};

/* All commands, followed by all subcommands. It does not change after it has been built. */
struct access_catalogue {
    uint32_t n;
    struct access_entry entries[ACCESS_COMMANDS_MAX];
    /* A hash table with open addressing. Each slot holds a command's ID plus 1, or 0 if it is free. */
    uint16_t by_name[2 * ACCESS_COMMANDS_MAX];
};

/* Builds the catalogue. The caller releases it with free(). */
struct access_catalogue *access_catalogue_new(void);
/* Returns the ID of a top-level command, ignoring case, or UINT32_MAX if there is no such command. */
uint32_t access_command_id(const struct access_catalogue *c, slice_t name);
/* Returns the ID of the named subcommand of `command`, or `command` itself if it has no such subcommand. */
uint32_t access_subcommand_id(const struct access_catalogue *c, uint32_t command, slice_t name);
/* The buffer size that access_entry_name needs. */
enum { ENTRY_NAME_MAX = 2 * COMMAND_NAME_MAX };
/* Writes "command" or "command|subcommand" in lower case to `out`, which must hold ENTRY_NAME_MAX bytes. */
void access_entry_name(const struct access_entry *e, char *out);
/* Appends a RESP array of the names of all commands and subcommands in a category. */
void access_put_category(const struct access_catalogue *c, enum access_category category, struct buf *out);
/* Returns a checker that accepts the commands and categories of `c`, which must outlive it. */
struct access_name_checker access_name_checker_of(const struct access_catalogue *c);

/* Returns true for the subcommands of SCRIPT that are for administrators. Applications commonly have the rule +script,
 * which therefore does not grant them. */
bool access_controls_scripts(slice_t command, slice_t sub);

#endif
