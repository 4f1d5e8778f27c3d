/* A node by itself in virtual time: memory files that are durable at once, client connections as byte buffers. For tests of
 * doors, routing and members that need no network. */
#ifndef SYN_TESTS_NODES_ONE_NODE_H
#define SYN_TESTS_NODES_ONE_NODE_H

#include "communication/messages.h"
#include "consensus/raft/raft_msg.h"
#include "nodes/node.h"
#include "storage/files.h"
#include "storage/store.h"

#ifndef ONE_CONNS_MAX
#define ONE_CONNS_MAX 4096 /* ids are never used again */
#endif

struct one_conn {
    bool open, paused;
    struct buf in;   /* not consumed yet */
    struct buf out;  /* what the node answered */
};

struct one_node {
    struct files_mem *mem;
    struct files files; /* in mem */
    struct store *store;
    struct store_recovery recovered;
    struct node_options options;
    struct node *node;
    struct effects fx;
    uint64_t now_ms;
    uint64_t log_seq;
    struct one_conn conns[ONE_CONNS_MAX + 1];
    bool stopped;
    bool unread;         /* clients do not read what they are sent */
    conn_id_t stuck;     /* this one alone does not; one_reads: now it does */
    struct buf log;      /* lines, each with its end */
    uint32_t dials;
    struct buf snapshot; /* content of group 0's newest, complete when snapshot_whole */
    bool snapshot_whole;
    bool little_room;         /* what the disk says next */
    bool disk_stands;         /* it takes slices of snapshots, and says nothing of it; ... */
    struct event taken[16];   /* ... this, in the end */
    uint32_t n_taken;
    bool slow_disk;           /* nothing that is written is durable, until one_disk_catches_up */
    uint64_t snapshot_index, snapshot_term;
    bool restarted;      /* its log goes nowhere from then on */
    uint64_t step_us_max; /* CPU time of the longest node_step so far */
    link_id_t peer_link; /* 0: none, or the node closed it */
    struct buf to_peer;  /* frames on it */
    bool known_refused;  /* by the disk: it was too long */
    uint32_t drops;      /* EF_DROP that wait for one_dropped */
    uint32_t discards;   /* EF_DISCARD so far */
    struct effect works[16]; /* EF_WORK that the next turn finds done */
    uint32_t n_works;
    bool workers_wait;   /* While this is set, no EF_WORK is done. */
    uint32_t works_done;
    struct buf received; /* The content of the snapshot that the node has last received and written. */
    uint64_t unread_ms;  /* of every event from now on */
};

/* A cluster of `members` nodes of which only this one exists; 1 elects itself. */
void one_start(struct one_node *o, uint32_t members);
void one_start_in_term(struct one_node *o, uint32_t members, uint64_t term); /* of its groups' first leader */
void one_start_on(struct one_node *o, uint32_t members, uint64_t term, const struct protocol *protocol); /* NULL: RAFT */
/* Raft, altered to report itself as BFT. A node with it stays at FEATURE_BFT until one_set_version raises its groups. */
const struct protocol *one_bft_protocol(void);
void one_set_version(struct one_node *o, uint32_t version);
extern void (*one_options)(struct node_options *o); /* changes them before the first start; NULL: they stay */
/* No real leader confirms the access rules of a node with made-up peers, so the start does, unless this is set. */
extern bool one_unconfirmed;
void one_stop(struct one_node *o);
/* Asks the node to stop, as SIGTERM does. */
void one_shut_down(struct one_node *o);
/* The process ends and begins again with its directory, as after NODE_EXIT_RESTART. */
void one_begin_again(struct one_node *o);
/* The process ends and begins again with o->options and nothing but the snapshot of group 0. False: it is refused. */
bool one_restart(struct one_node *o);
void one_disk_says(struct one_node *o, uint64_t level); /* how little room there is: EV_LOG_SPACE */
void one_disk_catches_up(struct one_node *o);
/* Lets time pass, turn by turn, at most ms. */
void one_run(struct one_node *o, uint64_t ms);
bool one_crowded(struct one_node *o); /* a client comes, and there is no place; true: the node has made one */
void one_open(struct one_node *o, conn_id_t id, enum door_kind kind);
void one_close(struct one_node *o, conn_id_t id);
void one_send(struct one_node *o, conn_id_t id, const char *bytes);
void one_reads(struct one_node *o);
/* An inline command; returns what had been answered when nothing more happened (at most ms later), as text, and forgets it. */
const char *one_ask(struct one_node *o, conn_id_t id, const char *command);
void one_disk_goes_on(struct one_node *o);
bool one_make_snapshot(struct one_node *o); /* of group 0, with all that was asked before; asks on connection 1. False: there is none */
const char *one_take(struct one_node *o, conn_id_t id);
/* A member that the test makes up opens a link and says HELLO. */
void one_peer_greets(struct one_node *o, node_id_t peer);
/* Returns a peer's ADMIN_VERSION with the boot ID 1. Its payload is valid until the next call. */
struct peer_msg one_peer_report(const struct one_node *o, uint32_t supported, uint32_t cluster);
/* The member greets, and reports that its cluster exists and has the node's newest version; what it says then goes in by one_peer_says. */
void one_peer_link(struct one_node *o, node_id_t peer);
void one_peer_says(struct one_node *o, const struct peer_msg *m);
void one_peer_opens(struct one_node *o);                 /* ... a link, and says nothing yet */
/* Connects the link that the node has dialled to `peer`. */
void one_peer_accepts(struct one_node *o, node_id_t peer);
void one_peer_frame(struct one_node *o, slice_t body);   /* as it is */
/* Sends a snapshot file with this content and no backlog files, in as many copies of the MSG_SNAPSHOT `m` as it needs. */
void one_leader_sends_snapshot(struct one_node *o, struct raft_msg m, slice_t content);
void one_leader_says(struct one_node *o, struct raft_msg m); /* to this node */
void one_peer_part(struct one_node *o); /* bytes of a frame of the peer that goes on */
void one_dropped(struct one_node *o, uint32_t group); /* EF_DROP of the group is done */

#endif
