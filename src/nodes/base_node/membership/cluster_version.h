/* The version of a cluster: by which rules its entries are applied (docs/operating.md, "Upgrading").
 *
 * Two programs that apply one log differently would tear its replicas apart. So an entry says which rules it was
 * written for, and a cluster that is upgraded node by node keeps the rules that its oldest program knows until an
 * operator raises it (CLUSTER.UPGRADE). */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_CLUSTER_VERSION_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_CLUSTER_VERSION_H

#include "utils/buf.h"

#include <stdbool.h>
#include <stdint.h>

struct node;
struct node_group;
struct node_peer;
struct link;

enum {
    CLUSTER_VERSION_FIRST = 1, /* 3d04532: ENTRY_NORMAL alone */
    FEATURE_RECEIPTS = 3,      /* a delivery is settled by its own receipt, whoever has the partition by now */
    FEATURE_ONCE = 3,          /* an owner may ask for a lock that it does not have yet */
    FEATURE_REDELIVERY = 3,    /* TOPIC_OP_RENEW and QUEUE_OP_AGAIN; what is read again with NOACK stays pending */
    FEATURE_CLOCK = 7,         /* META_CLOCK, and a clock in the head of snapshots (base_node/clocks/group_clock.h) */
    FEATURE_HOLDER_KEYS = 4,   /* a lock may have a key, without which nobody releases it */
    FEATURE_BFT = 4,           /* groups whose replicas may lie begin with these */
    FEATURE_PBFT_PRE_VOTE = 7, /* PBFT replicas send SUSPECT before they leave a view. */
    FEATURE_VIEWS = 5,  /* nodes tell each other what a console shows (base_node/observability/console_views.h) */
    FEATURE_ACCESS = 5, /* the cluster has users (nodes/access/) */
    FEATURE_ACCESS_CONFIRM = 7, /* the leader of group 0 answers ACCESS_CONFIRM */
    FEATURE_TRANSACTIONS = 5,
    FEATURE_SETTLED_INDEX = 7, /* PEER_SETTLED; two programs that know it use it, whatever the cluster version */
    FEATURE_DATABASES = 6, /* FLUSHDB, SCAN and their like know whose a name is; CACHE_ENTRY_CLEAR of one database */
    FEATURE_SCRIPTS = 6,   /* CACHE_MULTI_SCRIPT */
    FEATURE_BFT_TRANSACTIONS = 6,   /* ... where replicas may lie */
    FEATURE_STREAM_KEYS = 6,        /* TOPIC_OP_END, TOPIC_OP_EXPIRE; commands for keys take streams, too */
    FEATURE_TXN_INDEX = 6,          /* transactions say at which entry they were done */
    FEATURE_ABSENT_KEY_CHANGES = 6, /* memory knows when an absent key changed (cache_sm_watch.c) */
    FEATURE_LARGE_VALUES = 6,  /* values of the cache in parts: CACHE_ENTRY_PART, CACHE_MULTI_ONE, stand-ins in items */
    FEATURE_HELD_QUERY = 6,    /* groups say whether deliveries are still somebody's */
    FEATURE_AWAIT_STREAM = 6,  /* a group keeps the question of an XREAD for a name that no stream has yet */
    FEATURE_SCOPED_IDS = 7,    /* IDEM ids and message IDs carry their user (state_machine/idem.h) */
    FEATURE_VERIFY_HOLDER = 7, /* LOCK_Q_VERIFY */
    FEATURE_RESET_FENCE = 7,   /* CACHE_MULTI_RESET_FENCE and QUEUE_OP_RESET_FENCE */
    FEATURE_DIRECTORY_COST = 7, /* the directory of cached copies counts against CACHE_MEMORY */
    FEATURE_DIGESTS =
        7, /* replicas compare their digests (base_node/replica/divergence.h), and peers their script engines */
    FEATURE_SCRIPT_BUDGET = 7, /* scripts are skipped while a group's budget is spent (CACHE_ENTRY_REFILL) */
    FEATURE_GAP_ERASED = 7,    /* The floor of a partition also passes erased messages that follow a gap. */
    CLUSTER_VERSION_NEWEST = 7,
};

/* By which rules a leader here writes entries of this group: never older than the group's newest entry. */
uint32_t cluster_version_of(const struct node *n, const struct node_group *g);
/* An entry of these rules and this log time comes next, or a snapshot of a group that had them. False: this program is
 * older, and stops. */
bool cluster_version_advance(struct node *n, struct node_group *g, uint32_t version, uint64_t time_ms);
/* Group 0 goes by these: an entry says so, or a state that comes from others. */
void cluster_version_raise(struct node *n, uint32_t version);
/* Ends the process: it cannot apply what this node's disk or cluster has. */
void cluster_version_halt(struct node *n, const char *why);
/* The first message after HELLO says what this node speaks; a program of CLUSTER_VERSION_FIRST says nothing of it. */
void cluster_version_send(struct node *n, struct node_peer *p);
void cluster_version_receive(struct node *n, struct node_peer *p, struct reader *r);
/* The cluster has users, of this version: from then on a node that does not have them lets nobody in, also after a
 * restart. */
void cluster_version_note_acl(struct node *n, uint64_t acl_version);
/* Why a peer that speaks what it does cannot take part, or NULL. */
const char *cluster_version_refusal(const struct node *n, const struct node_peer *p);
/* The first leader of a new cluster: it begins with the newest rules that all its members speak. False: not all have
 * said that they know this program's; they may be older, or have just been linked. */
bool cluster_version_bootstrap(struct node *n, struct node_group *g);
/* Whoever is asked to have the cluster raised: true, with the answer, when the leader's program would not understand.
 */
bool cluster_version_leader_is_older(struct node *n, struct buf *reply);
/* The leader of group 0: raises the cluster to its program's newest rules. True: `reply` has the answer; false: it is
 * on its way, ask again. */
bool cluster_version_upgrade(struct node *n, struct node_group *g, struct buf *reply);

#endif
