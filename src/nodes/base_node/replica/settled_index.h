/* The settled index of a group, and the output that waits for it (docs/internals/transactions.md).
 *
 * An entry is settled when no node can serve a cached value that this entry, or an earlier one, has replaced. Replies
 * and notifications that reveal an entry are held here until it is settled. Otherwise a client could learn of a write,
 * and then read the old value from a cache. Under PBFT no node caches, so nothing waits. */
#ifndef SYN_NODES_BASE_NODE_REPLICA_SETTLED_INDEX_H
#define SYN_NODES_BASE_NODE_REPLICA_SETTLED_INDEX_H

#include "communication/messages.h"
#include "nodes/base_node/routing/reply.h"
#include "nodes/state_machine/dedup.h"
#include "utils/list.h"

struct node;
struct node_group;
struct node_peer;

/* A replica's settled index, and the output that it holds back. */
struct group_settled {
    /* Every entry up to this one is settled. That stays true under later leaders, so the index never falls. */
    uint64_t index;
    /* The index of the newest applied entry that involves both cached keys and another service, such as a transaction
     * that sets a key and releases a lock. Results of locks and queues could reveal that write, so they are held until
     * this entry is settled. */
    uint64_t barrier;
    uint64_t announced;  /* The highest index that this node has sent to its followers. */
    struct list held;    /* A list of struct held_output, oldest first. */
    uint64_t held_bytes; /* The total payload size of `held`. */
};

/* Sends output that was held. `to` and `bytes` are what settled_hold was given; `bytes` is borrowed for the call. */
typedef void (*settled_send_fn)(struct node *n, uint64_t to, slice_t bytes);

/* Initializes the state with this index and no held output. */
void settled_init(struct group_settled *s, uint64_t index);

/* Discards the held output. The requesting nodes will send their requests again. */
void settled_fini(struct group_settled *s);

/* Returns true if a reply that reveals the entry at `index` may be sent now. That is so once no node can serve
 * a cached value that the entry has replaced. */
bool settled_covers(const struct node_group *g, uint64_t index);

/* Makes later results of locks and queues wait until no former leader can read under its lease without seeing the entry
 * that is being applied, which has this index and term. */
void settled_await_former_leaders(struct node_group *g, uint64_t index, uint64_t term);

/* Makes later results of locks and queues wait until the cached values replaced by the entries up to `index` are
 * invalidated. The entry at `index` is applied or being applied. */
void settled_raise_barrier(struct node_group *g, uint64_t index);

/* Copies `bytes` and calls `send` once the entry at `index` is settled. Requires !settled_covers(index). */
void settled_hold(struct node_group *g, uint64_t index, settled_send_fn send, uint64_t to, slice_t bytes);

/* Replies to the write `req` once the entry at `index` is settled. Only the leader replies to other nodes. */
void settled_reply(struct node *n, struct node_group *g, uint64_t index, struct request_id req, struct reply a);

/* Replies to read number `seq` of node `from` (0 for this node) once the entry at `index` is settled. */
void settled_reply_read(struct node *n, struct node_group *g, uint64_t index, uint64_t seq, node_id_t from,
                        struct reply a);

/* On the leader, recomputes the settled index, sends the held output that it now covers, and informs the followers.
 * Call it between entries, whenever services_settled_index may have risen. */
void settled_advance(struct node *n, struct node_group *g);

/* On a follower whose output waits for the settled index to advance, asks the leader for that index. Called several
 * times a second. */
void settled_duty(struct node *n, struct node_group *g);

/* Handles PEER_SETTLED. A follower adopts a higher index, and a leader replies with its own if the peer's is lower. */
void settled_on_peer(struct node *n, struct node_peer *from, const struct peer_settled *m);

#endif
