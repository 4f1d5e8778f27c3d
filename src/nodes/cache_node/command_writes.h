/* Keeps cached copies coherent with the entries of the command engine (docs/internals/engine.md, "Cached copies").
 *
 * The declared keys of an entry are a list of (u8 through_line, length-prefixed key). through_line is 1 if the sender's
 * cached copy of the key waits for the result. */
#ifndef SYN_NODES_CACHE_NODE_COMMAND_WRITES_H
#define SYN_NODES_CACHE_NODE_COMMAND_WRITES_H

#include "nodes/cache_node/group_cache.h"
#include "nodes/cache_node/machine/write_cause.h"

/* On the leader, returns true if an entry may be proposed now. With write-back, it asks the owners of the declared keys
 * to give them up, and returns false until they have. */
bool cache_commands_admit(struct node *n, struct node_group *g, slice_t declared);

/* On the leader, starts to invalidate the length-prefixed keys that one unit of the entry just proposed has declared.
 * `from` is the requesting node, or 0 for this one. `again` is true if the request has already been applied. */
void cache_commands_proposed(struct node *n, struct node_group *g, node_id_t from, slice_t keys, bool through_line,
                             bool again, uint64_t cause);

/* Enclose the execution of an entry on every replica. */
void cache_commands_begin(struct node_group *g, const struct applied_op *e);
void cache_commands_end(struct node *n, struct node_group *g);

/* What an entry has done. */
struct command_writes {
    uint64_t index;
    struct request_id req;
    bool repeated;    /* the request was applied by an earlier entry */
    uint32_t cleared; /* a bit for each database whose keys were all deleted */
    /* With write-through, only the keys written through lines. It is needed only where the group has a home, and its
     * content may be taken. */
    struct buf *declared;
    slice_t line_writes, other_writes; /* the changed keys, each with a length prefix */
    /* Pairs of u64: an offset in other_writes, and the cause of the keys between the previous offset and this one. */
    slice_t causes;
    uint64_t clear_cause; /* the cause of `cleared` */
    struct buf *reply;    /* empty if there is none; its content may be taken */
};

/* Called on every replica after each entry. On the leader it invalidates the changed keys, and sends the reply once no
 * older copy can be read. The reply is followed by a struct line_grant for each key that was written through a line. */
void cache_commands_applied(struct node *n, struct node_group *g, const struct command_writes *w);

/* Called on every replica when an operation of the queue, in the entry at `index`, has changed a stream. The leader
 * invalidates the cached copies of its key. */
void cache_key_changed(struct node *n, struct node_group *g, slice_t key, uint64_t index);

/* Sends and frees a reply that was held for invalidations. */
void cache_commands_release(struct group_cache *q, struct cache_held *take_h);

/* Says whether the sender of a write owns the key's line, as of message `seq` of the home's term `epoch`. */
struct line_grant {
    bool owned;
    uint64_t epoch, seq;
};
enum { LINE_GRANT_BYTES = 1 + 2 * sizeof(uint64_t) };
struct line_grant line_grant_read(struct reader *r);

/* Frees, on another thread, the large values and collections that the group's store has finished with. */
void cache_discard_released(struct node *n, struct node_group *g);

#endif
