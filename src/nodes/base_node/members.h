/* The cluster's member list, and the messages by which nodes announce members and leaders. Implemented in members.c. */
#ifndef SYN_NODES_BASE_NODE_MEMBERS_H
#define SYN_NODES_BASE_NODE_MEMBERS_H

#include "communication/messages.h"
#include "nodes/node.h"
#include "utils/buf.h"

struct node_group;
struct node_peer;
struct request;

/* The operations of SERVICE_META entries, which concern the cluster or the group itself rather than a service. The
 * values are stored in the log; the comments give the payloads. */
enum {
    META_MEMBER_ADD = 1,
    META_MEMBER_REMOVE = 2,
    META_CLUSTER_ID = 3,
    META_UPGRADE = 4 /* no payload; under PBFT a u32 cluster version (version_reports.h) */,
    META_SNAPSHOT_VOTE = 5 /* u64 index, u64 bytes, digest (checkpoint.h) */,
    META_VERSION_MAX = 6 /* u32 cluster version (version_reports.h) */,
    META_VERSION_VOTE = 22 /* u32 cluster version (version_reports.h) */,
    META_SNAPSHOT_REQUEST = 7 /* no payload (checkpoint.h) */,
    META_BACKUP_REQUEST = 13 /* no payload (checkpoint.h) */,
    META_SNAPSHOT_HOLD = 20 /* no payload (checkpoint.h) */,
    META_CLOCK = 12 /* empty, or a struct group_clock (group_clock.h) */,
    META_PLACEMENT = 14 /* a table (placement_record.h) */,
    META_NODE_ZONE = 15 /* u32 member, bytes zone (zones.h) */,
    META_SWITCH = 21 /* request ID, struct switch_state (switch.h) */,
    META_NODE_TYPE = 8 /* u32 member, u32 services (node_types.h) */
};

/* Returns true if `id` is in the current member list. */
bool node_is_member(const struct node *n, node_id_t id);

/* Returns the member with this ID, or NULL if there is none. */
struct node_member *node_member_of(struct node *n, node_id_t id);

/* Does a leader's periodic membership work: assigns the ID of a new cluster, and moves the group's replicas one step
 * towards the nodes of its placement. Called several times a second; does nothing on a follower. */
void members_duty(struct node *n, struct node_group *g);

/* Applies the SERVICE_META operation `op`, which is the entry at `index`. */
void members_apply(struct node *n, struct node_group *g, uint64_t index, slice_t op);

/* Appends a member's ID, name, host and peer port to `out`. */
void member_encode(const struct node_member *m, struct buf *out);

/* Reads what member_encode wrote. Returns false if the bytes are malformed. */
bool member_decode(struct reader *r, struct node_member *m);

/* Reads `count` members into `list`. Returns false if the bytes are malformed or two members have the same ID. */
bool member_list_decode(struct reader *r, struct node_member *list, uint32_t count);

/* Appends the cluster ID and the member list, with its version, to `out`. The recorded placement follows, if any, and
 * then the zones and the recorded redundancy, if there are any. */
void members_snapshot(const struct node *n, struct buf *out);

/* Reads what members_snapshot wrote. Adopts the list and the recorded placement if they are newer than this node's, and
 * the cluster ID if this node has none. Returns false if the bytes are malformed. */
bool members_restore(struct node *n, struct reader *r);

/* Sends the cluster ID and the member list to a linked peer, unless this node knows neither yet. */
void members_announce(struct node *n, struct node_peer *to);

/* On the leader of group 0, repeats that announcement to the next linked peer in turn. A node without a replica of
 * group 0 depends on announcements, and misses one if it is lost or if the leader fails before sending it. Call this
 * once per round of keepalives. */
void members_announce_next(struct node *n);

/* Selects which group the next keepalives report on. A keepalive names the leader of only one group, so this rotates
 * through the groups that this node leads. Call it once for all peers, and only in a round in which every peer gets
 * the report, so that each learns about all of those groups. */
void members_keepalive_next(struct node *n);

/* Sends a keepalive to a linked peer. It reports the leader of the group that members_keepalive_next selected. */
void members_keepalive(struct node *n, struct node_peer *to);

/* Tells a linked peer which groups this node leads, so that it can route requests. Groups that are placed on that peer
 * are left out, because its own replicas learn their leader from consensus. */
void members_tell_led(struct node *n, struct node_peer *to);

/* Announces that this node leads `g` to all linked peers that are not meant to have a replica of it. The others learn
 * the leader from consensus. */
void members_tell_of(struct node *n, const struct node_group *g);

/* Updates a group's leader hint from a peer's announcement, unless the announced term is outdated. */
void members_on_placement(struct node *n, const struct peer_placement *p);

/* Returns true if members may be added or removed. Every group must be created with the cluster's initial members
 * (membership/bootstrap.c), so the list may not change until every group has had a leader. Called on the leader of
 * group 0. */
bool members_may_change(const struct node *n);

/* Appends one INFO line for each former member that this node remembers, with its link and its address for clients. */
void members_info_removed(const struct node *n, struct buf *out);

/* Writes the payload of request `r`, which adds or removes member `m`. `what` is META_MEMBER_ADD or
 * META_MEMBER_REMOVE. */
void members_payload(struct node *n, struct request *r, uint8_t what, const struct node_member *m);

/* The text of the ERR reply to a command that names a node that is not a member. */
#define NO_SUCH_MEMBER_TEXT "no such member: see CLUSTER.NODES"

#endif
