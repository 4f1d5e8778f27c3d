/* Joins strings and streams into one space of key names in clusters that do not use the command engine. There a stream
 * is a topic of the queue, and each side asks the other whether a name is taken. */
#ifndef SYN_NODES_LEGACY_HANDLERS_OTHER_TYPES_H
#define SYN_NODES_LEGACY_HANDLERS_OTHER_TYPES_H

#include "nodes/service.h"

struct gather;

struct key_command;
/* One command on one key that may be a stream. A command that accepts keys of any type (CMD_ANY_TYPE) is passed to
 * the queue if no string has that name. */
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
    uint64_t priv[3];    /* private to the service; initially 0 */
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
/* A generic key command, such as DEL or EXPIRE, as it is implemented for streams. */
struct key_command {
    const char *name; /* in upper case */
    bool writes;      /* if true, it waits for the client's earlier reads of the key, not only its writes */
    void (*run)(struct node *n, struct key_call *k); /* called only if the key exists */
    uint8_t variant;                                 /* tells apart the commands that share a function */
};

/* Returns true if the cluster has streams that count as keys, but are not in the key store. */
bool has_streams_beside_strings(const struct node *n);

/* Returns the implementation of a command for streams, or NULL if there is none. */
const struct key_command *stream_key_command(slice_t name);

/* Looks up k->key, and runs k->command if it is a stream. Otherwise it calls k->done with an empty reply. */
void stream_key_find(struct node *n, struct key_call *k);

/* Deletes all streams in `database`, or in all databases if it is DATABASES. Then completes sub-request `number` of the
 * gather `g` with +OK or an error. */
void streams_clear(struct node *n, uint32_t database, struct gather *g, uint32_t number);

#endif
