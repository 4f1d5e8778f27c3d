/* Decides which writes are proposed while disks are full (docs/internals/disk.md, "Full disk"). The decision belongs to
 * the node that proposes, and has no influence on how an entry is applied. */
#ifndef SYN_NODES_BASE_NODE_ROUTING_FULL_DISK_H
#define SYN_NODES_BASE_NODE_ROUTING_FULL_DISK_H

#include "nodes/service.h"

/* By how much the scripts of the class SPACE_LITTLE may enlarge the data, and so may locks. */
enum { TOTAL_GROWTH_BYTES = 2 * 1024 * 1024 };

/* Returns true if the group's writes are rationed here, because of this node's disk or those of the other voters. */
bool full_disk_rations(struct node *n, const struct node_group *g);

/* Classifies a write request. A lock is SPACE_LITTLE only within TOTAL_GROWTH_BYTES, which is assumed if `g` is NULL.
 */
enum space_need full_disk_classify(struct node *n, const struct node_group *g, slice_t payload);

/* Returns by how much this node's lock tables have grown since the first call during this period of rationing. */
uint64_t full_disk_lock_growth(struct node *n);

/* Decides on a write of `bytes` bytes to a group whose writes are rationed. Returns FORWARD_OK, having charged it to
 * the node's ration, or FORWARD_FULL, or FORWARD_NOT_READY if a leader with room is about to take over. */
enum forward_status full_disk_admit(struct node *n, struct node_group *g, enum space_need need, uint64_t bytes);

/* Counts a write against the pace at which the disk may fill. Returns true if it must wait instead, so that it cannot
 * cross the databases' reserve before a refusal takes effect. Short writes and locks are exempt, but the
 * engine's writes also wait while snapshot_disk.is_undecided, because a short command can store much. */
bool full_disk_delays(struct node *n, slice_t payload);

/* Returns how many bytes of writes may begin now before full_disk_delays() delays the next one. */
uint64_t full_disk_paced_room(const struct node *n);

/* Appends the start of a FULL error. It names the group's replicas that are known to be full, or else its leader. */
void full_disk_describe(struct node *n, const struct node_group *g, struct buf *out);

/* Call several times a second. Returns to the ration what snapshots have covered, and all of it once there is room. */
void full_disk_duty(struct node *n);

/* Charges the bytes that fill up the last block of a log write. A lone renewal takes a whole block. */
void full_disk_on_padding(struct node *n, uint64_t bytes);

#endif
