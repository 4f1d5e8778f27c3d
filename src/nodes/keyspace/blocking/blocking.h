/* The parts of blocking pops that are not replicated (docs/internals/blocking.md): the clients that wait at a node, the
 * waiters at a leader, and the reports that end handovers. */
#ifndef SYN_NODES_KEYSPACE_BLOCKING_BLOCKING_H
#define SYN_NODES_KEYSPACE_BLOCKING_BLOCKING_H

#include "nodes/doors/door.h"
#include "nodes/replicated/commands/blocking/handover.h"
#include "nodes/keyspace/blocking/wait_request.h"

struct batch;

/* --- Blocked clients (blocked_clients.c) */

struct blocked_clients *blocked_clients_new(const struct node *n);
void blocked_clients_free(struct blocked_clients *take_b);

/* Handles timeouts and retries. It must be called by the time that blocked_clients_deadline() returns. */
void blocked_clients_turn(struct node *n);
uint64_t blocked_clients_deadline(const struct node *n);

/* Returns true if stopping the node now could leave a handover to expire. */
bool blocked_clients_delay_shutdown(const struct node *n);

/* --- Waiters (waiters.c, waiter_table.c and choose_waiters.c) */

struct waiters *waiters_new(void);
void waiters_free(struct waiters *take_w);

/* Handles WAIT at the leader. After FORWARD_OK the request is answered later, with a struct pop_result. */
enum forward_status waiters_admit(struct node *n, struct node_group *g, const struct leader_request *a);

/* Handles END: withdraws the waiter, unless it is being served or its client may still get another reply. */
void waiters_end(struct node *n, struct request_id id, bool client_gone);

/* Handles the payload of PEER_WAITER, which is a WAIT, END or SERVED of another node under PBFT. */
void waiters_on_peer(struct node *n, node_id_t from, slice_t payload);

/* Returns the request that a Raft leader proposes for `payload`, which is the batch `b`. If that may fill keys that
 * have waiters, the result is a copy with their pops attached (attached_pops.h), and is valid until the end of the
 * proposal. If the proposal succeeds, waiters_attached() must be called next. */
slice_t waiters_attach(struct node *n, const struct node_group *g, slice_t payload, const struct batch *b);
void waiters_attached(struct node *n, const struct node_group *g);

/* Takes the results of the attached pops that an entry has executed (attached_pops_executed). */
void waiters_pops_executed(struct node *n, slice_t executed);

/* Answers the waiters whose results no longer wait for an entry. */
void waiters_send_results(struct node *n);

/* Notes that an entry with the Unix time `wall_ms` has changed these keys, each of which has a length prefix. */
void waiters_keys_changed(struct node *n, slice_t keys, uint64_t wall_ms);

/* Makes the next waiters_cron() check all keys, because any of them may have changed. */
void waiters_recheck(struct node *n);
void waiters_cron(struct node *n);

/* Queues the pops of the waiters for which there are elements. waiters_have_work() says whether there may be any, or
 * any result to send. */
void waiters_turn(struct node *n);
bool waiters_have_work(const struct node *n);

/* Drop the waiters of a group whose leader has changed, and those of a peer that is no longer connected. */
void waiters_leader_changed(struct node *n, struct node_group *g);
void waiters_forget_peer(struct node *n, node_id_t peer);

/* --- Reports (receipts.c) */

struct receipts *receipts_new(void);
void receipts_free(struct receipts *take_r);

/* Names the handover of one pop. */
struct pop_receipt {
    uint32_t group;
    struct request_id id;
    uint64_t index;
};

/* Confirms a handover once all output that the connection has now is written to its socket, and the client has sent
 * another command, has closed the connection, or has had a second to record the element.
 *
 * Until that output is written, the lease is renewed, and the connection is closed before the lease can end. At least
 * half of `lease_ms` must remain. It is 0 for a move, whose element does not go back. */
void receipts_await_write(struct node *n, const struct conn *c, const struct pop_receipt *receipt, uint64_t lease_ms);

/* Confirms the handovers whose replies a connection that has closed did get. The others are left to expire. */
void receipts_conn_closed(struct node *n, const struct conn *c);

/* Puts back the elements of a handover whose reply was not sent. `keys` are declared for that unit. */
void receipts_return(struct node *n, const struct pop_receipt *receipt, slice_t keys);

/* Queues the reports that are due, or that can join a batch. It must be called by receipts_deadline(). */
void receipts_turn(struct node *n);
uint64_t receipts_deadline(const struct node *n);

/* Returns true if a delivery or a return has not been recorded in the log yet. */
bool receipts_pending(const struct node *n);

/* On a leader, proposes the expiry of the handovers whose lease has ended. */
void receipts_expire(struct node *n, struct node_group *g);

/* Returns the number of handovers in the groups that this node has replicas of. */
uint64_t receipts_open_handovers(const struct node *n);

#endif
