/* The interface through which a node serves clients until its cluster has been upgraded (legacy/README.md).
 *
 * node.legacy points to the implementation, or is NULL if the program was built without one. In that case the doors
 * refuse clients until the upgrade (doors/missing_service.c), so only the hooks that a peer can trigger need a check.
 * A new cluster calls none of these hooks. */
#ifndef SYN_NODES_LEGACY_HANDLERS_H
#define SYN_NODES_LEGACY_HANDLERS_H

#include "nodes/replicated/engine/unit.h"
#include "utils/buf.h"

struct cache_ask;
struct cache_doors;
struct cache_join;
struct cacher_ops;
struct call;
struct incomplete_unit;
struct long_reply;
struct node;
struct node_group;
struct queue_query;
struct read_options;
struct stream_id;
struct topic_ref;
struct transaction_format;

/* The fields of struct command that an old handler defines. The group and the positions of names come from the current
 * row of the same name. A NULL name ends a table. */
struct legacy_row {
    const char *name;
    int arity;
    uint32_t flags;
    void (*fn)(struct call *c);
};

/* In cluster version 8, a placeholder stands for a reply of up to LONG_REPLY_BYTES_MAX that does not fit into a frame.
 * It is a verbatim string of the given length and first byte. That byte is 0 or 1 in a stream's placeholder. */
enum { LONG_REPLY_PLACEHOLDER_BYTES = 1 + 2 * sizeof(uint64_t), LONG_REPLY_PLACEHOLDER_KIND = 2 };

struct legacy_handlers {
    /* The rows that replace those of the same name while the cluster does not use the engine. NULL ends the list. */
    const struct legacy_row *const *commands;
    /* How EXEC encodes a transaction meanwhile. */
    const struct transaction_format *transactions;

    /* --- Commands on keys, which are encoded as operations */

    /* How such an operation runs on a cached copy. */
    const struct cacher_ops *line_ops;
    /* Runs a client's command on one key, as cache_submit() does. */
    void (*submit)(struct call *c, const slice_t *argv, uint32_t argc, struct cache_join *join, uint32_t part);
    /* Runs a read for the node itself. Its reply goes to doors_cache_reply(). */
    void (*read)(struct node *n, const char *command, slice_t key, uint64_t cookie);
    /* Runs a read that was deferred because its client had no room for the reply. */
    void (*read_again)(struct node *n, uint32_t group, slice_t key, slice_t op, uint64_t cookie);
    /* Adds a write that has passed through its cached copy to the next batch (cacher_io.write). */
    void (*write)(struct node *n, uint32_t group, slice_t key, slice_t op, uint64_t cookie);
    /* Returns true if the reply to `a` is not for its client yet, because a stream may have the name. */
    bool (*takes_reply)(struct node *n, const struct cache_ask *a, uint64_t cookie, slice_t resp);
    /* These give up a lease to fill a key: at the request of its client, and after that client has gone. */
    void (*submit_abandon)(struct call *c, uint64_t token);
    void (*abandon_fill)(struct node *n, slice_t key, uint64_t token);
    /* On the leader, appends the result of CACHE_QUERY_EXPIRETIME. */
    void (*answer_expiretime)(struct node *n, struct node_group *g, uint64_t now, struct reader *r, struct buf *reply);

    /* --- Commands in progress. These hooks are called only while cache_doors.legacy is not NULL. The handlers create
     * that state on demand, and free it when the cluster has been upgraded and the commands have ended. */

    /* Sends the scripts that clients have pipelined in this turn. */
    void (*send_scripts)(struct node *n);
    /* Continues the commands that wait for earlier ones. */
    void (*resume)(struct node *n);
    /* Returns true if `resume` has work for the next turn. */
    bool (*can_resume)(const struct node *n);
    void (*free_commands)(struct cache_doors *d);

    /* --- Batches of writes. Likewise, these hooks are called only while node_cache.legacy is not NULL. */

    /* Sends the batches that are due, and returns true if there were any. */
    bool (*flush_writes)(struct node *n);
    /* Returns when the next batch is due, or UINT64_MAX. */
    uint64_t (*writes_deadline)(const struct node *n);
    /* Returns true if a batch is being filled or in flight. */
    bool (*has_writes)(const struct node *n);
    void (*free_writes)(struct node *n);

    /* --- Streams that the topic directory owns */

    /* Asks whether a key has the topic's name, and then resumes the calls that wait for the topic. With `makes`, a
     * stream is created unless a string has the name. */
    void (*ask_for_name)(struct node *n, struct topic_ref *t, bool makes);
    /* Replies to XREADGROUP with the consumer's pending entries after an ID. */
    void (*read_history)(struct call *c, struct topic_ref *t, const struct read_options *o, struct stream_id after);
    /* Finds the cursors of an XREAD with valid arguments and calls xread_begin(), or defers or answers the call. */
    void (*find_cursors)(struct call *c, const struct read_options *o);
    /* On the leader, answers QQ_KEY, QQ_KEYS, QQ_KEY_COUNT and QQ_EXPIRY. */
    void (*keys_query)(const struct node *n, struct node_group *g, const struct queue_query *q, uint64_t now,
                       struct buf *reply);
    /* On the leader, continues the reply to QQ_RESOLVE. Returns false while it waits for the disk. */
    bool (*resolve_ids)(struct node_group *g, const struct queue_query *q, uint64_t end, struct buf *out,
                        size_t count_at);

    /* --- The long replies of cluster version 8, which wait in engine_node.long_replies until they are fetched */

    /* Returns true if the node can keep another one. */
    bool (*long_replies_have_room)(const struct node *n);
    /* Keeps the reply that begins at `start` in `out`, and replaces it there with a placeholder. */
    void (*long_reply_keep)(struct node *n, struct buf *out, size_t start);
    /* Frees the replies that were kept after `newest`, or all of them if it is NULL. */
    void (*long_replies_drop_after)(struct node *n, const struct long_reply *newest);
    /* Frees the replies that nobody has asked for during a request's timeout. */
    void (*long_replies_expire)(struct node *n);
    /* Answers a query for a piece. Returns false if the query is malformed. */
    bool (*long_reply_query)(struct node *n, slice_t query, struct buf *piece);
    /* Fetches the reply that a placeholder stands for, and passes it to client_queue_finish(). */
    void (*long_reply_fetch)(struct node *n, const struct incomplete_unit *unit, slice_t placeholder,
                             slice_t keys_read);
};

#endif
