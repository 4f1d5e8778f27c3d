/* The cluster version, which selects the behaviour and the formats with which entries are applied
 * (docs/upgrading.md).
 *
 * Replicas would diverge if two programs applied the same log differently. Each entry therefore records the cluster
 * version for which it was written. During a rolling upgrade the cluster keeps the version that its oldest program
 * supports, until an operator raises it with CLUSTER.UPGRADE. */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_CLUSTER_VERSION_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_CLUSTER_VERSION_H

#include "nodes/replicated/cluster_features.h"
#include "utils/buf.h"

#include <stdbool.h>
#include <stdint.h>

struct node;
struct node_group;
struct node_peer;
struct link;

/* Returns the cluster version for which a leader on this node writes the group's entries. It is never lower than the
 * version of the group's newest applied entry. */
uint32_t cluster_version_of(const struct node *n, const struct node_group *g);

/* Raises the group to `version` before an entry or snapshot of that version is applied. `time_ms` is the time of that
 * entry or snapshot on the group's clock. A lower version changes nothing. Returns false, and stops the node, if this
 * program does not support the version. */
bool cluster_version_advance(struct node *n, struct node_group *g, uint32_t version, uint64_t time_ms);

/* Raises this node's record of the cluster version, stores it and announces it to all peers. The version comes from
 * any group's entries, from group 0's state, or from a peer. A lower version changes nothing. */
void cluster_version_raise(struct node *n, uint32_t version);

/* Logs `why` and ends the process, because this program is too old for the data on its disk or in its cluster. */
void cluster_version_halt(struct node *n, const char *why);

/* Sends ADMIN_VERSION, which reports this node's supported and current cluster versions, its replication factor and its
 * NODE_TYPE, among other facts. It begins every link, and is sent again when they change. The peer must have a link,
 * but need not be admitted yet. */
void cluster_version_send(struct node *n, struct node_peer *p);

/* Handles a peer's ADMIN_VERSION message. Closes the link if the peer's Lua engine would compute different results, and
 * rejects a peer that runs on an outdated copy of its data directory. */
void cluster_version_receive(struct node *n, struct node_peer *p, struct reader *r);

/* Closes the link, and returns false, if the peer's processor could make the replicas diverge (processors.h). */
bool cluster_version_check_peer(struct node *n, struct node_peer *p);

/* Proposes an entry that does nothing but raise the group to `version`. Returns true if it was appended. */
bool cluster_version_propose(struct node *n, struct node_group *g, uint32_t version);

/* Records durably that the cluster has users, at ACL version `acl_version`. From then on, even after a restart, this
 * node refuses all clients until it has received the user list, instead of admitting them as if there were no access
 * control. */
void cluster_version_note_acl(struct node *n, uint64_t acl_version);

/* Returns the highest version that the sender of these arguments of ADMIN_VERSION supports, or 0 if they are malformed.
 */
uint32_t cluster_version_reported(slice_t arguments);

/* Returns the highest version that all members support, or the current one while a member is not linked. */
uint32_t cluster_version_supported(struct node *n);

/* Checks a CLUSTER.UPGRADE request before it is forwarded. Returns true, with an error in `reply`, if the leader of
 * group 0 runs an older program than this node. */
bool cluster_version_leader_is_older(struct node *n, struct buf *reply);

/* Called on the leader of group 0 to raise the cluster to the highest version that its program supports. Returns true
 * when `reply` holds the RESP result. Returns false while the upgrade is in progress; the caller then retries. */
bool cluster_version_upgrade(struct node *n, struct node_group *g, struct buf *reply);

#endif
