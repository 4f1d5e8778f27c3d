/* Who belongs to the cluster (members.c). */
#ifndef SYN_NODES_BASE_NODE_MEMBERS_H
#define SYN_NODES_BASE_NODE_MEMBERS_H

#include "communication/messages.h"
#include "nodes/node.h"
#include "utils/buf.h"

struct node_group;
struct node_peer;
struct request;

enum {
    META_MEMBER_ADD = 1,
    META_MEMBER_REMOVE = 2,
    META_CLUSTER_ID = 3,
    META_UPGRADE = 4,
    META_SNAPSHOT_VOTE = 5 /* u64 index, u64 bytes, digest */,
    META_VERSION_MAX = 6 /* u32 rules */,
    META_SNAPSHOT_REQUEST = 7 /* nothing. All three: checkpoint.h */,
    META_CLOCK = 12 /* nothing, or a struct group_clock: group_clock.h */,
    META_NODE_TYPE = 8 /* u32 member, u32 services: node_types.h */
};

bool node_is_member(const struct node *n, node_id_t id);
void members_duty(struct node *n, struct node_group *g); /* of a group's leader, several times a second */
void members_apply(struct node *n, struct node_group *g, uint64_t index, slice_t op);
void member_encode(const struct node_member *m, struct buf *out);
bool member_decode(struct reader *r, struct node_member *m);
void members_snapshot(const struct node *n, struct buf *out);
bool members_restore(struct node *n, struct reader *r);
void members_announce(struct node *n, struct node_peer *to);
/* Keeps a quiet link heard, and tells of one group that is led here, each time of the next; _next once for all peers.
 */
void members_keepalive_next(struct node *n);
void members_keepalive(struct node *n, struct node_peer *to);
/* Whoever has no replica of a group that is led here hears so at once: this peer of all, all peers of this one. */
void members_tell_led(struct node *n, struct node_peer *to);
void members_tell_of(struct node *n, const struct node_group *g);
void members_on_placement(struct node *n, const struct peer_placement *p);
/* A group begins with the members that the cluster was created with (base_node/rejoin.c): until every group has had a
 * leader none is added or removed. Asked of the leader of group 0. */
bool members_may_change(const struct node *n);
void members_payload(struct node *n, struct request *r, uint8_t what, const struct node_member *m); /* META_MEMBER_* */

#endif
