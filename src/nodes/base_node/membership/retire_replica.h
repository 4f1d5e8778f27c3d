/* A replica that moved away ends, with its data (docs/internals/raft.md, "Members"). */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_RETIRE_REPLICA_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_RETIRE_REPLICA_H

#include "storage/store.h"
#include "utils/buf.h"

struct node;
struct node_group;

struct replica_retirement {        /* of the group's last replica here; all zero: there was none, or it forgot */
    uint64_t term;                 /* the next one does not fall behind it */
    uint64_t end_seq;              /* the EF_LOG that says so is on its way; 0: it is durable, or there is none */
    bool dropping;                 /* its files are being removed */
    bool dropped;                  /* ... and are gone: the log may be cut. Not done at once: the disk may be closing */
    uint64_t next_query_ms;        /* when the leader is asked next whether ours is still a member */
    uint64_t leader_msgs_at_query; /* node_group.heard when it was asked; as long as that stays ... */
    uint64_t removed_term;         /* ... this holds: the leader of this term says that it is none. 0: nobody did */
    uint32_t leader;               /* ... who said so */
};

/* Every housekeeping, for all groups: a replica that is not placed here any more asks whether it is still a member, and
 * ends when it is not. */
void retire_duty(struct node *n, struct node_group *g);
/* The leader: is that node a member of the group? */
void retire_reply_is_member(struct node_group *g, uint32_t who, struct buf *reply);
/* EV_DROPPED. */
void retire_on_dropped(struct node_group *g);
/* A leader wants a replica here. False: not now, as long as there is something left of the last one. */
bool retire_rehost(struct node *n, struct node_group *g);
/* At a start. True: it had ended, there is nothing to host. */
bool retire_recovered(struct node_group *g, const struct store_group *sg);

#endif
