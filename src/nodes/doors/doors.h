/* The interface through which the node drives its doors, the layer that serves RESP and HTTP clients. Most functions
 * handle one event of node.h. A "turn" is one iteration of the event loop, and the "driver" is the I/O layer that owns
 * the sockets. */
#ifndef SYN_NODES_DOORS_DOORS_H
#define SYN_NODES_DOORS_DOORS_H

#include "nodes/node.h"

struct doors;

/* Creates the doors, stores them in n->doors and returns them. */
struct doors *doors_new(struct node *n);

/* Frees the doors and all connections, without sending anything. */
void doors_free(struct node *n);

/* Registers a new connection (EV_CONN_OPENED). `remote` and `local` are the client's and the server's address, and
 * `origin` has bits of enum conn_origin. */
void doors_opened(struct node *n, conn_id_t id, enum door_kind kind, unsigned origin, const char *remote,
                  slice_t local);

/* Runs the commands in a connection's input (EV_CONN_DATA), and returns the number of bytes consumed. The driver must
 * keep the remaining bytes and deliver them again. */
size_t doors_data(struct node *n, conn_id_t id, slice_t data);

/* Cancels what a closed connection was waiting for, and frees it (EV_CONN_CLOSED). */
void doors_closed(struct node *n, conn_id_t id);

/* Closes the connection that has been unauthenticated for longest, to make room for a new one (EV_CONN_CROWDED).
 * Returns false if every client has authenticated. */
bool doors_evict_unauthenticated(struct node *n);

/* Closes a spare connection of this kind to make room for a new one (EV_CONN_NO_SPARE). It prefers one that is being
 * refused, then the oldest that has not shown its purpose, and then the oldest. */
void doors_evict_spare(struct node *n, enum door_kind kind);

/* Applies a changed or newly loaded user table to all connections. Connections of deleted users are closed. */
void doors_users_changed(struct node *n);

/* Handles a client that has closed its sending side (EV_CONN_ENDED). Its commands are answered, and then the connection
 * closes. Returns true if one of those commands may block on other clients. */
bool doors_input_ended(struct node *n, conn_id_t id);

/* Records that all output of a connection has been sent (EV_CONN_DRAINED). Returns true if that leaves work to do, so
 * that the event loop must run another turn. */
bool doors_drained(struct node *n, conn_id_t id);

/* Handles a client that will not read replies until it has sent the rest of its pipeline (EV_CONN_STUCK), by allowing
 * more replies to be buffered for it. */
void doors_client_stalled(struct node *n, conn_id_t id);

/* Resets the per-turn limits on commands begun and on large values copied. poll_no, the value of EV_TURN_END, numbers
 * the driver's polls of the sockets. Turns with the same number share one budget; 0 means that the turn has a poll of
 * its own. */
void doors_turn_begins(struct node *n, uint64_t poll_no);

/* Lets the services submit the requests that they batched in this turn, and builds the large replies that were deferred
 * and can be sent now. */
void doors_turn(struct node *n);

/* Emits one EF_REPLY for each connection that has output, and enforces CLIENT_MEMORY. */
void doors_flush(struct node *n);

/* Resumes connections that were paused because the node was overloaded, as far as capacity allows. Call it at the end
 * of a turn. */
void doors_resume_throttled(struct node *n);

/* Reports the time at which the driver finished a turn, which is when that turn's replies left. */
void doors_turn_measured(struct node *n, uint64_t now_ms);

/* Runs the timers of connections and services, if any is due. */
void doors_timers(struct node *n);

/* Asserts that the memory accounting of the connections is consistent, for node_check(). It takes O(connections)
 * time. */
void doors_check(const struct node *n);

/* Call several times a second: sends new events to the clients of GET /events (http_events.c). */
void doors_update_watchers(struct node *n);

/* Call several times a second: moves clients that use Redis Sentinel to another node if this node or a peer has
 * failed. */
void doors_failover(struct node *n);

/* Returns the time at which the doors next need a turn: 0 for at once, UINT64_MAX for never. */
uint64_t doors_deadline(const struct node *n);

/* Returns false while client memory is scarce and a client is still reading a long reply. That lasts for at most a
 * second after each such reply. */
bool doors_have_room_for_long_reply(const struct node *n);

/* Returns true while replies have filled half of CLIENT_MEMORY, and their clients are given time to read them. That
 * ends after a second without progress, so that clients which do not read cannot hold up the others. */
bool doors_are_crowded(const struct node *n);

/* Returns true if a reply that could also be built later may be built now. */
bool doors_have_room_for_reply(const struct node *n, bool is_large);

/* Counts such a reply, or a part of one, against the room of this turn. */
void doors_count_fetched(struct node *n, size_t bytes);

/* Counts a reply of `bytes` and returns true if there is room for it. Otherwise it stores that size in *awaited. */
bool doors_take_room(struct node *n, size_t bytes, size_t *awaited);

/* Returns the limit for a reply that this node assembles: `bytes`, or less if CLIENT_MEMORY could not hold so much. */
uint64_t client_memory_reply_limit(const struct node *n, uint64_t bytes);

/* Called after the node has learned the cluster version or the layout of services, from its disk or from a peer. */
void doors_version_changed(struct node *n);

#endif
