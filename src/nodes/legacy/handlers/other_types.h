/* Joins strings and streams into one space of key names in clusters that do not use the command engine. There a stream
 * is a topic of the queue, and each side asks the other whether a name is taken. */
#ifndef SYN_NODES_LEGACY_HANDLERS_OTHER_TYPES_H
#define SYN_NODES_LEGACY_HANDLERS_OTHER_TYPES_H

#include "nodes/service.h"

struct gather;

struct key_command;
/* One command on one key that may belong to a service other than the cache. A command that accepts keys of any type
 * (CMD_ANY_TYPE) is passed to the other services if no string has that name. */
struct key_call {
    /* The command's arguments, in which key names include their database prefix. A command with several keys makes one
     * call per key, whose arguments are EXISTS or DEL and that key. */
    const slice_t *argv;
    uint32_t argc;
    slice_t key;
    const struct key_command *command;
    bool new_is_string;  /* for RENAMENX and MOVE: a string already has the new name */
    bool key_is_string;  /* a string has the key's name, and hides a key of the service */
    bool awaits_upgrade; /* the key belongs to the engine, but this node has not learned of the upgrade yet */
    uint64_t priv[5];    /* private to the service; initially 0 */
    /* Completes the call, and returns ownership of `k` to the caller. Called once. `reply` is RESP, or empty if the key
     * does not exist. */
    void (*done)(struct node *n, struct key_call *k, slice_t reply);
    /* Called instead of `done` if another client has just deleted or renamed the key, or with `awaits_upgrade`. Nothing
     * was done. The caller looks the key up again shortly, because the reply must be consistent with later commands. */
    void (*retry)(struct node *n, struct key_call *k);
};
/* The reply to FLUSHALL or FLUSHDB if streams may have become keys meanwhile, so that its requests have missed them. */
#define UPGRADED_DURING_FLUSH_REPLY                                                                                    \
    "-UNCERTAIN the cluster was upgraded during the command, so some keys may be left: retry\r\n"
/* A generic key command, such as DEL or EXPIRE, as a service implements it for its own type of key. */
struct key_command {
    const char *name; /* in upper case; NULL ends the table */
    bool writes;      /* if true, it waits for the client's earlier reads of the key, not only its writes */
    void (*run)(struct node *n, struct key_call *k); /* called only if the key exists */
};
/* The operations on a type of key other than strings, such as streams. */
struct key_type_ops {
    const char *type; /* the name that TYPE returns */
    /* The cluster version that introduced the type (base_node/membership/cluster_version.h). */
    uint32_t min_version;
    const struct key_command *commands;
    /* Looks up k->key, and runs k->command if the key exists. Otherwise it calls k->done with an empty reply. */
    void (*find)(struct node *n, struct key_call *k);
    /* Encodes a query for a group's leader that counts the keys of a database. After its first byte, the reply is a
     * u64. */
    void (*encode_count_query)(struct buf *out, uint32_t database);
    /* Encodes a query for one page of a database's keys. After its first byte, the reply has the u64 cursor of the next
     * page (0 after the last page), a u32 count, and that many keys. */
    void (*encode_page_query)(struct buf *out, uint32_t database, uint64_t cursor, uint32_t count);
    /* Reads one key from the reply to a page query. */
    slice_t (*decode_key)(struct reader *r);
    /* Deletes all keys of this type in `database`, or in all databases if it is DATABASES. Then completes sub-request
     * `number` of the gather `g` with +OK or an error. */
    void (*clear)(struct node *n, uint32_t database, struct gather *g, uint32_t number);
};

extern const struct key_type_ops STREAM_KEYS;

/* Implements STREAM_KEYS.clear. */
void streams_clear(struct node *n, uint32_t database, struct gather *g, uint32_t number);

#endif
