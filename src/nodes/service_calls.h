/* Direct calls from the node to particular services.
 *
 * The node's shared code may not name a service. Where only one or two services have work to do, it calls one of these
 * functions, and service_calls.c calls those services by name. What several services have in common is a hook of struct
 * service instead (service.h). */
#ifndef SYN_NODES_SERVICE_CALLS_H
#define SYN_NODES_SERVICE_CALLS_H

#include "nodes/service.h"
#include "utils/eviction_policy.h"

struct call;
struct command;

/* Connects a new node to the optional parts of the program. Called before anything else. */
void services_attach(struct node *n);

/* --- The event loop */

/* Tells the services that the node's time has advanced. Called before each event. */
void services_update_clock(struct node *n);

/* Lets the services act on the events of this turn (one iteration of the event loop). Called twice at the end of each
 * turn: before and after committed entries are applied. */
void services_turn(struct node *n);

/* Queues the output that the services have batched. Called at the end of each turn, just before frames and replies are
 * sent. */
void services_flush(struct node *n);

/* Called after a service has applied the entry at `index`, before any of its results is sent. */
void services_entry_applied(struct node_group *g, uint64_t index);

/* Does the periodic work that belongs to no group. Called about ten times a second, after service.cron of all groups.
 */
void services_node_cron(struct node *n);

/* Reports that this process was paused for several seconds. Called for every group, with or without a replica here,
 * before the first event after the pause. */
void services_process_resumed(struct node *n, struct node_group *g);

/* Returns true if a service must finish some work before this node hands over its leaderships. Called repeatedly during
 * a shutdown that began `since_ms` ago. */
bool services_delay_shutdown(struct node *n, uint64_t since_ms);

struct request_counts {
    uint64_t in_flight; /* The requests that have no reply yet. */
    uint64_t parked;    /* Those of them that wait for their group to have a leader. */
};

/* Returns this node's requests as INFO and the metrics report them. The watches of consumers that are between two calls
 * are left out, because nobody waits for their replies. */
struct request_counts services_awaited_requests(struct node *n);

/* The limits on the memory for keys, in bytes. */
struct memory_limits {
    uint64_t chosen;    /* the value of CONFIG SET maxmemory, which may be 0, or else CACHE_MEMORY */
    uint64_t capacity;  /* the most that this node can hold */
    uint64_t effective; /* what this node enforces */
};
struct memory_limits services_memory_limits(struct node *n);

/* Returns true if a write may be acknowledged before it is in the log. */
bool services_write_back(const struct node *n);

/* Returns the eviction policy of a database, as far as this node knows. */
enum eviction_policy services_eviction_policy(struct node *n, uint32_t database);

/* Returns the classes of notify-keyspace-events (utils/key_event_classes.h), as far as this node knows. */
uint32_t services_key_events(struct node *n);

/* Returns the reason why this cluster cannot have keyspace notifications, or NULL if it can. */
const char *services_why_no_key_events(const struct node *n);

/* Changes replicated settings for CONFIG SET. It has the duties of a command handler. */
void services_set_cluster_config(struct call *c, const struct policy_changes *changes);

/* --- Clients */

/* Reports that a client has closed its sending side. */
void services_input_ended(struct node *n, struct conn *c);

/* Returns false, with an error in the call, if the command cannot be queued after MULTI in this cluster. */
bool services_fit_transaction(struct call *c);

/* Returns true if this node's replica shows that the command would be refused for lack of memory. It sets *is_behind if
 * that replica has entries left to apply. */
bool services_lack_memory_for(struct call *c, bool *is_behind);

/* Returns true if this node knows that the script has the flag no-writes. `script` is the first argument of `cmd`,
 * which is EVAL or EVALSHA. */
bool services_script_is_read_only(struct node *n, const struct command *cmd, slice_t script);

/* Returns the Unix time that a command sees. In a script, that is the time of the log entry. */
uint64_t services_call_wall_ms(const struct call *c);

/* --- Peers */

/* Handles a peer message of a kind that belongs to a service. Any other kind is a bug in the caller. */
void services_on_peer_message(struct node *n, struct node_peer *p, const struct peer_msg *m);

/* Does the same under PBFT, and drops every message that a faulty peer could abuse. */
void services_on_untrusted_message(struct node *n, struct node_peer *p, const struct peer_msg *m);

/* These send the state of CLIENT PAUSE on a new link, and handle ADMIN_CLIENT_PAUSE (doors/client_pause.h). */
void services_announce_pause(struct node *n, struct node_peer *to);
void services_receive_pause(struct node *n, struct node_peer *from, struct reader *r);

/* Reports that the link to a peer has closed. The peer's process may still be running. */
void services_peer_disconnected(struct node *n, node_id_t peer);

/* Reports that a peer will number its requests from the start: it has connected with a new process, or it was removed
 * and its slot was freed. */
void services_peer_restarted(struct node *n, node_id_t peer);

/* Reports that a node's process counts as gone, because the node has restarted or has been unreachable for a long time.
 * `origin` is the number that identified that process in its request IDs. */
void services_origin_gone(struct node *n, uint64_t origin);

/* --- Groups */

/* Reports that a peer has named a new leader for a group of which this node is not a member. */
void services_leader_hint_changed(struct node *n, struct node_group *g);

/* Reports that this node's replica has been removed from the group, so its clients must be served from elsewhere.
 * Called after service.close_replica. */
void services_replica_removed(struct node *n, struct node_group *g);

/* Reports that the machines of `g` are about to be replaced, by those of a received snapshot or by empty ones. */
void services_before_install(struct node *n, struct node_group *g);

/* Under PBFT, reports that the next operation is the first of a new view, that is, under a new primary. Called on every
 * replica; it changes the replicated state. */
void services_view_changed(struct node_group *g);

/* Returns true if applying `payload`, an operation with its first byte, may take long because it runs a Lua script. The
 * node limits such work per turn (base_node/replica/costly_entries.h). */
bool services_entry_is_costly(const struct node_group *g, slice_t payload);

/* On the leader, returns the newest applied index that is "settled": no node's cache can still serve a value that was
 * replaced by this entry or an earlier one (base_node/replica/settled_index.h). Returns 0 if that is not known yet. */
uint64_t services_settled_index(const struct node_group *g);

/* --- Files that a replica keeps beside its log and snapshot: the queue's messages (the "backlog") */

/* Handles EV_BACKLOG_WRITTEN and EV_BACKLOG_LOADED. */
void services_file_io_done(struct node *n, struct node_group *g, const struct event *ev);

/* Returns how many bytes stay in memory until they have been written to these files. */
uint64_t services_unwritten_bytes(const struct node_group *g);

/* Reports how many bytes of these files can be deleted now, how many more after the next snapshot, and their size. */
void services_reclaimable_bytes(const struct node_group *g, uint64_t *now, uint64_t *after_snapshot, uint64_t *all);

/* Tells the store which files are still needed, so that it deletes the others (EF_BACKLOG_KEEP). */
void services_prune_files(struct node *n, struct node_group *g);

/* --- Requests */

/* Returns the index of the newest entry whose effect on cached keys the reply to `query` may reveal. The reply is held
 * back until that entry is settled (services_settled_index). Called on the node that executes the read. */
uint64_t services_query_reveals(const struct node_group *g, slice_t query);

/* Returns true if this ready leader may confirm `query` without a ReadIndex round, because the query reads only keys
 * and streams, and the node's cache lease is valid. A query that could use a lease makes the node request or keep one.
 */
bool services_lease_confirms(struct node *n, const struct node_group *g, slice_t query);

/* Returns true if the leader's answer FORWARD_NOT_READY only means that this write has to wait, for example for other
 * nodes to give up cached keys. A timeout is then reported as BUSY and not as a missing leader. */
bool services_write_is_retryable(slice_t payload);

/* Returns the operation that a leader proposes for a write that it has admitted. That is `payload`, unless the service
 * adds to it. The result must be proposed at once. */
slice_t services_extend_write(struct node *n, const struct node_group *g, slice_t payload);

/* Handles FORWARD_NEED_ATTACH, a group's answer that it does not know the session that `r` uses. Registers the session
 * with that group, and then sends `r` again. Called on the requesting node. Returns false if `r` uses no session. */
bool services_register_session(struct node *n, struct request *r);

/* Reports that this node is about to fail `r` without knowing its outcome. The request may still be waiting at the
 * leader. */
void services_request_failed(struct node *n, const struct request *r);

/* Reports that `r`, which is still waiting, is about to be resent although its group may have executed it and forgotten
 * the reply. The service marks it, so that the group refuses it unless it knows that this has not happened. */
void services_request_is_late(const struct node *n, struct request *r);

/* Reports that the client of `r` has disconnected. May free `r`. */
void services_request_abandoned(struct node *n, struct request *r);

/* Reports that a transaction has committed after its client disconnected. Called for the request of each command,
 * before that request is given its result. */
void services_txn_part_abandoned(struct node *n, struct request *r);

/* --- Tracing and checks */

/* Reports that the node has started or stopped tracing its events (base_node/observability/protocol_trace.h). */
void services_set_tracing(struct node *n, bool on);

/* Passes the events of the entry at `index` to the observer's on_output, unless the service did so while applying it.
 * Called after each entry if on_output is set. */
void services_report_events(struct node *n, struct node_group *g, uint64_t index);

/* Asserts the invariants of a replica. Called after each event if node_options.sim_checks is set. */
void services_check_invariants(const struct node *n, const struct node_group *g);

/* These return the IDs of the cache and of the queue, one of which also holds the streams (service_layout.h). */
uint8_t services_key_store(void);
uint8_t services_message_store(void);

/* --- Between services */

/* Returns true if a string has this name in the replicated state of `g`. The caller's reply may reveal the last write
 * of that key. So this also makes the group hold back such replies until no node can serve an older cached value
 * (base_node/replica/settled_index.h). */
bool services_has_string(const struct node_group *g, slice_t name);

/* Returns true if a list, set, hash or sorted set has this name. */
bool services_has_collection(const struct node_group *g, slice_t name);

/* Records the keyspace notification for a consumer that the entry being applied has added to this stream. */
void services_consumer_created(struct node_group *g, slice_t stream);

/* Returns true if the topic directory owns streams of this group, which are therefore missing from its key table. */
bool services_streams_await_adoption(const struct node_group *g);

/* Returns the number of streams in a database that count as keys, but are not in the key table yet. */
uint64_t services_directory_streams(const struct node_group *g, uint32_t database);

/* Returns how EXEC encodes a transaction in this cluster. */
const struct transaction_format *services_transaction_format(const struct node *n);

#endif
