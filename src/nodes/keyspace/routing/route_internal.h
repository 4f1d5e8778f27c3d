/* The checks that the routers of this folder share (route_command.c). */
#ifndef SYN_NODES_KEYSPACE_ROUTING_ROUTE_INTERNAL_H
#define SYN_NODES_KEYSPACE_ROUTING_ROUTE_INTERNAL_H

#include "nodes/keyspace/routing/route_command.h"

/* The keys among a command's arguments. */
struct command_keys {
    uint32_t n;
    slice_t first;
    uint32_t group; /* that of the first key, or of the database if there is none */
    bool several_groups;
    slice_t too_long; /* a key that exceeds version_limits.key_bytes, or empty */
};

/* Finds the command's keys, and appends them to `declared` unless that is NULL. */
struct command_keys route_find_keys(const struct node *n, const struct engine_call *e, struct buf *declared);

/* Checks that a command like MSET has a value for each key, without which a value could be taken for a key. */
bool route_has_whole_pairs(struct call *c, const struct engine_call *e);

/* Returns true if no command of the connection waits for a cached copy. Otherwise it sets c->again, because a command
 * that goes to the leader could overtake that one. */
bool route_lines_are_done(struct call *c);

/* Returns true if the call must not use a cached copy of the key, because this node can have none or is unhealthy. */
bool route_avoids_copies(const struct call *c, slice_t key);

/* Returns true if a command that goes to the leader may begin as far as CLIENT TRACKING is concerned. Otherwise it sets
 * c->again. */
bool route_tracked_copies_are_here(struct call *c, const struct engine_call *e);

/* Adds a WATCH condition to the transaction's unit. */
void route_put_watch(struct transaction *t, slice_t key, uint64_t index, uint8_t was);

/* Appends the transaction's complete unit to its client's queue. */
void route_queue_transaction(struct transaction *t);

/* Counts a command that has been routed in synaxis_cross_slot_total, if its keys have different slots. */
void route_count_slots(struct call *c, const struct engine_call *e, enum metric_cross_slot kind);

/* These implement mixes_services, accepts_joined and join of struct transaction_format (joined_commands.c). */
bool route_mixes_services(const struct node *n, const struct conn *c);
bool route_accepts_joined(struct call *c);
void route_joined_request(struct call *c, struct request *take_r);

#endif
