/* The version of a cluster: by which rules its entries are applied (docs/operating.md, "Upgrading").
 *
 * Two programs that apply one log differently would tear its replicas apart. So an entry says which rules it was
 * written for, and a cluster that is upgraded node by node keeps the rules that its oldest program knows until an
 * operator raises it (CLUSTER.UPGRADE). */
#ifndef SYN_NODES_BASE_NODE_RULES_H
#define SYN_NODES_BASE_NODE_RULES_H

#include "utils/buf.h"

#include <stdbool.h>
#include <stdint.h>

struct node;
struct node_group;
struct node_peer;
struct link;

enum {
    RULES_FIRST = 1,          /* 3d04532: ENTRY_NORMAL alone */
    RULES_RECEIPTS = 3,       /* a delivery is settled by its own receipt, whoever has the partition by now */
    RULES_ONCE = 3,           /* an owner may ask for a lock that it does not have yet */
    RULES_AGAIN = 3,          /* TOPIC_OP_RENEW and QUEUE_OP_AGAIN; what is read again with NOACK stays pending */
    RULES_CLOCK = 7,          /* META_CLOCK, and a clock in the head of snapshots (base_node/group_clock.h) */
    RULES_KEYS = 4,           /* a lock may have a key, without which nobody releases it */
    RULES_DOUBTS = 4,         /* groups whose replicas may lie begin with these */
    RULES_PBFT_PRE_VOTE = 7,  /* PBFT replicas send SUSPECT before they leave a view. */
    RULES_VIEWS = 5,          /* nodes tell each other what a console shows (base_node/views.h) */
    RULES_ACCESS = 5,         /* the cluster has users (nodes/access/) */
    RULES_ACCESS_CONFIRM = 7, /* the leader of group 0 answers ACCESS_CONFIRM */
    RULES_TRANSACTIONS = 5,
    RULES_SETTLED = 7,   /* PEER_SETTLED; two programs that know it use it, whatever the cluster version */
    RULES_DATABASES = 6, /* FLUSHDB, SCAN and their like know whose a name is; CACHE_ENTRY_CLEAR of one database */
    RULES_SCRIPTS = 6,   /* CACHE_MULTI_SCRIPT */
    RULES_TRANSACTIONS_DOUBTED = 6, /* ... where replicas may lie */
    RULES_STREAM_KEYS = 6,          /* TOPIC_OP_END, TOPIC_OP_EXPIRE; commands for keys take streams, too */
    RULES_DONE_AT = 6,              /* transactions say at which entry they were done */
    RULES_CHANGES = 6,              /* memory knows when an absent key changed (cache_sm_changes.c) */
    RULES_LARGE = 6,          /* values of the cache in parts: CACHE_ENTRY_PART, CACHE_MULTI_ONE, stand-ins in items */
    RULES_HELD = 6,           /* groups say whether deliveries are still somebody's */
    RULES_AWAITED = 6,        /* a group keeps the question of an XREAD for a name that no stream has yet */
    RULES_SCOPED_IDS = 7,     /* IDEM ids and message IDs carry their user (state_machine/idem.h) */
    RULES_VERIFY = 7,         /* LOCK_Q_VERIFY */
    RULES_RESET_FENCE = 7,    /* CACHE_MULTI_RESET_FENCE and QUEUE_OP_RESET_FENCE */
    RULES_DIRECTORY_COST = 7, /* the directory of cached copies counts against CACHE_MEMORY */
    RULES_DIGESTS = 7, /* replicas compare their digests (base_node/divergence.h), and peers their script engines */
    RULES_SCRIPT_BUDGET = 7, /* scripts are skipped while a group's budget is spent (CACHE_ENTRY_REFILL) */
    RULES_GAP_ERASED = 7,    /* The floor of a partition also passes erased messages that follow a gap. */
    RULES_NEWEST = 7,
};

/* By which rules a leader here writes entries of this group: never older than the group's newest entry. */
uint32_t rules_of(const struct node *n, const struct node_group *g);
/* An entry of these rules and this log time comes next, or a snapshot of a group that had them. False: this program is
 * older, and stops. */
bool rules_reached(struct node *n, struct node_group *g, uint32_t rules, uint64_t time_ms);
/* Group 0 goes by these: an entry says so, or a state that comes from others. */
void rules_raised(struct node *n, uint32_t rules);
/* Ends the process: it cannot apply what this node's disk or cluster has. */
void rules_stop(struct node *n, const char *why);
/* The first message after HELLO says what this node speaks; a program of RULES_FIRST says nothing of it. */
void rules_tell(struct node *n, struct node_peer *p);
void rules_told(struct node *n, struct node_peer *p, struct reader *r);
/* The cluster has users, of this version: from then on a node that does not have them lets nobody in, also after a
 * restart. */
void rules_users(struct node *n, uint64_t version);
/* Why a peer that speaks what it does cannot take part, or NULL. */
const char *rules_refuse(const struct node *n, const struct node_peer *p);
/* The first leader of a new cluster: it begins with the newest rules that all its members speak. False: not all have
 * said that they know this program's; they may be older, or have just been linked. */
bool rules_begin(struct node *n, struct node_group *g);
/* Whoever is asked to have the cluster raised: true, with the answer, when the leader's program would not understand.
 */
bool rules_leader_is_older(struct node *n, struct buf *reply);
/* The leader of group 0: raises the cluster to its program's newest rules. True: `reply` has the answer; false: it is
 * on its way, ask again. */
bool rules_upgrade(struct node *n, struct node_group *g, struct buf *reply);

#endif
