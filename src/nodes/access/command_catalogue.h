/* The commands as rights see them: numbered, with their subcommands, each in its categories. Made once from the
 * commands' own rows; where Redis has a command, its categories are Redis'. */
#ifndef SYN_NODES_ACCESS_COMMAND_CATALOGUE_H
#define SYN_NODES_ACCESS_COMMAND_CATALOGUE_H

#include "nodes/access/access_user.h"
#include "nodes/doors/command.h"

/* X(NAME, name): Redis' own in its order, then Synaxis'. */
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
extern const char *const access_category_names[CATEGORY_COUNT];
bool access_category_find(slice_t name, enum access_category *out); /* any case */

/* What a command does with the names in its arguments. Neither: it only says whether there is such a thing, and any
 * right to it is enough. */
enum access_need { NEED_READ = 1, NEED_WRITE = 2 };

enum { ACCESS_COMMANDS_MAX = 512 };

struct access_entry {
    const struct command *cmd;
    slice_t sub;                   /* lower case; empty: the command itself */
    uint32_t categories;           /* a bit each: +@category allows the command */
    uint32_t denied_by;            /* -@category denies it: these, and more for an administrative command */
    uint16_t first_sub, subs;      /* numbers of its subcommands */
    uint8_t first_need, rest_need; /* access_need of its first name, and of the others */
};

struct access_catalogue {
    uint32_t n;
    struct access_entry entries[ACCESS_COMMANDS_MAX];
    uint16_t by_name[2 * ACCESS_COMMANDS_MAX]; /* open addressing: one more than the number; 0: free */
};

struct access_catalogue *access_catalogue_new(void); /* free() ends it */
/* Of a command without its subcommand; any case. UINT32_MAX: there is none. */
uint32_t access_command_id(const struct access_catalogue *c, slice_t name);
/* Of the subcommand that word names, or of the command itself. */
uint32_t access_subcommand_id(const struct access_catalogue *c, uint32_t command, slice_t word);
/* name, or name|sub; ENTRY_NAME_MAX bytes. */
enum { ENTRY_NAME_MAX = 2 * COMMAND_NAME_MAX };
void access_entry_name(const struct access_entry *e, char *out);
void access_put_category(const struct access_catalogue *c, enum access_category category,
                         struct buf *out); /* RESP3: names of what is in it */
struct access_name_checker access_name_checker_of(const struct access_catalogue *c);

#endif
