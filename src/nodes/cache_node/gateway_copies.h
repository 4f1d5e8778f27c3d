/* Connects the copies at gateways to the node (docs/internals/gateway-copies.md). coherence/lending.h decides what a
 * leader lends. This module carries the messages, and answers for a home's leases after that home has ended. */
#ifndef SYN_NODES_CACHE_NODE_GATEWAY_COPIES_H
#define SYN_NODES_CACHE_NODE_GATEWAY_COPIES_H

#include "nodes/cache_node/coherence/cache_msg.h"
#include "consensus/consensus.h"

struct cacher_options;
struct command;
struct node;
struct node_group;

/* A gateway's lease from a home of this node that lends no more. */
struct former_lease {
    node_id_t gateway;
    uint32_t group;
    uint64_t epoch, until_ms;
};

struct gateway_copies {
    struct former_lease *former; /* at a member */
    uint32_t n_former, cap_former;
    bool may_have_lent; /* An EPOCH has said that this member's previous process may have lent leases. */
    node_id_t sender;   /* at a gateway, the member whose message is being handled */
    bool has_returned;  /* The gateway is stopping, and has returned its leases. */
    /* At a gateway, the reads of keys in databases with copies that went to a leader without passing the cacher. */
    uint64_t direct_reads;
    /* The members' part of a gateway's keyspace_hits and keyspace_misses. */
    uint64_t members_hits, members_misses;
};

/* --- At a member (gateway_lending.c) */

/* Returns policy_table.gateway_copies of the group's own replica, which later leaders know too. */
uint32_t lending_setting(const struct node_group *g);

/* Handles a message from a gateway. Returns false if a gateway may not send it (GC3). */
bool lending_receive(struct node *n, node_id_t from, const struct cache_msg *m);

/* Sends a message to a gateway, unless it has no link. */
void lending_send(struct node *n, node_id_t to, const struct cache_msg *m);

/* Takes over the leases that the group's home has lent. Call it before the home is freed. */
void lending_end(struct node *n, struct node_group *g);

/* Returns true if this node must not send a REPORT yet, because a gateway may still serve copies of an earlier epoch
 * (GC1). It then asks those gateways to drop them. The new home repeats its EPOCH until it gets the REPORT. */
bool lending_withholds_report(struct node *n, const struct cache_msg *report);

/* Returns the number of valid leases that this node's current homes have lent. */
uint32_t lending_count_leases(const struct node *n);

/* Returns true while a gateway has a valid lease from this node. */
bool lending_has_leases(const struct node *n);

/* Implements home_io.waited, by logging the gateway's name. `arg` is a struct group_cache. */
void lending_log_wait(void *arg, node_id_t gateway);

/* On a leader, warns if a silent gateway could delay a database that has no copies at gateways. */
void lending_check_neighbours(struct node *n, struct node_group *g);

/* --- At a gateway (gateway_borrowing.c) */

/* Turns a member's options into those of a gateway's cacher. */
void borrowing_set_options(struct cacher_options *o);

/* Returns true if this node is a gateway that may now read the key through its cacher. If only the lease is missing, it
 * asks for one. */
bool borrowing_covers(struct node *n, slice_t key);

/* Counts a miss if this node is a gateway, and a copy could have answered a command that it sends to the leader without
 * trying its cacher. */
void borrowing_count_direct(struct node *n, const struct command *cmd, slice_t key);

/* Handles a message from a member. Returns false if a home does not send it. */
bool borrowing_receive(struct node *n, node_id_t from, const struct cache_msg *m);

/* Sends a message of the gateway's cacher. */
void borrowing_send(struct node *n, const struct cache_msg *m);

#endif
