/* What the node tells its doors, where clients come in (conn.c). */
#ifndef SYN_NODES_DOORS_DOORS_H
#define SYN_NODES_DOORS_DOORS_H

#include "nodes/node.h"

struct doors;

struct doors *doors_new(struct node *n);
void doors_free(struct node *n);
void doors_opened(struct node *n, conn_id_t id, enum door_kind kind, const char *remote, slice_t local);
size_t doors_data(struct node *n, conn_id_t id, slice_t data);
void doors_closed(struct node *n, conn_id_t id);
bool doors_evict_unauthenticated(struct node *n);         /* false: every client has authenticated */
void doors_users_changed(struct node *n);                 /* users were changed, or are known by now */
bool doors_input_ended(struct node *n, conn_id_t id);     /* true: an answer waits for others */
bool doors_drained(struct node *n, conn_id_t id);         /* true: a turn is to follow */
void doors_client_stalled(struct node *n, conn_id_t id);  /* its client reads nothing before we have read more */
void doors_turn_begins(struct node *n, uint64_t poll_no); /* of EV_TURN_END */
void doors_turn(struct node *n);                          /* batches of the turn are sent on their way */
void doors_flush(struct node *n);                         /* one EF_REPLY per connection that has something */
void doors_resume_throttled(struct node *n);              /* at the end of a turn, as far as there is capacity */
void doors_timers(struct node *n);
void doors_check(const struct node *n); /* asserts what node_check does of them; O(connections) */
void doors_update_watchers(
    struct node *n); /* several times a second: what there is to see for who watches (http_events.c) */
/* Call several times a second: tells Sentinel drivers to leave this node, or a peer, that has failed. */
void doors_failover(struct node *n);
uint64_t doors_deadline(const struct node *n);

#endif
