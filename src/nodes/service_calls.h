/* The functions that the node's shared code calls in particular services, whose headers it may not include.
 *
 * Those named services_* are in service_calls.c, and call several services or choose one. The others are defined by the
 * service that does the work. What all services have in common is a hook of struct service instead (service.h). */
#ifndef SYN_NODES_SERVICE_CALLS_H
#define SYN_NODES_SERVICE_CALLS_H

#include "nodes/service.h"
#include "utils/settings/eviction_policy.h"

struct call;
struct command;

/* --- The event loop */

/* Passes the node's time to the cacher, which holds this node's cached copies. Called before each event. */
void cache_update_clock(struct node *n);

/* Lets the services act on the events of this turn (one iteration of the event loop). Called twice at the end of each
 * turn: before and after committed entries are applied. */
void services_turn(struct node *n);

/* Queues the output that the services have batched. Called at the end of each turn, just before frames and replies are
 * sent. */
void services_flush(struct node *n);

/* Notifies the listeners of the streams that the entry at `index` has changed, unless cache_commands_applied() has.
 * Called after each entry, before any of its results is sent. */
void cache_entry_applied(struct node_group *g, uint64_t index);

/* Does the periodic work that belongs to no group. Called about ten times a second, after service.cron of all groups.
 */
void services_node_cron(struct node *n);

/* Frees what the group's last entry has left for clients to read: replaced large values and published messages. Called
 * only on a node that replays an archive, which has no clients, and no clock that would expire these. */
void services_release_replayed(struct node *n, const struct node_group *g);

/* Makes the leader give all locks and sessions their full TTL again before it expires any. Called after an election,
 * and for every group, with or without a replica here, after this process was paused for several seconds. */
void locks_restart_ttls(struct node *n, struct node_group *g);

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

/* Points *quotas at the newest quotas that this node has seen. Returns false if they may be outdated, because none of
 * its replicas has caught up since it started. */
bool services_quotas(struct node *n, const struct quotas **quotas);

/* Returns a bit for each database of which gateways keep copies, as far as this node knows. */
uint32_t services_gateway_copies(struct node *n);

/* Returns the eviction policy of a database, as far as this node knows. */
enum eviction_policy eviction_policy_of(struct node *n, uint32_t database);

/* Returns the classes of notify-keyspace-events (utils/settings/key_event_classes.h), as far as this node knows. */
uint32_t eviction_key_events(struct node *n);

/* Returns the reason why this cluster cannot have keyspace notifications, or NULL if it can. */
const char *services_why_no_key_events(const struct node *n);

/* Returns the work ceiling that is in effect, as far as this node knows. */
uint32_t ceiling_work_ms(const struct node *n);

/* Implements CONFIG SET work-ceiling at a member. 0 selects WORK_CEILING again. */
void script_control_set_ceiling(struct call *c, uint32_t work_ms);

/* Implements CONFIG SET for replicated settings, and replies once every group has the change. */
void eviction_set_policies(struct call *c, const struct policy_changes *changes);

/* --- Clients */

/* Returns false, with an error that begins with `word`, if this cluster cannot run the command in a transaction. */
bool engine_fits_transaction(struct call *c, const char *word);

/* Returns true if this node's replica shows that the command needs memory that neither eviction nor expiry will free.
 * It sets *is_behind if that replica has entries left to apply. */
bool predict_out_of_memory(struct call *c, bool *is_behind);

/* Returns true if this node knows that the script has the flag no-writes. `script` is the first argument of `cmd`,
 * which is EVAL or EVALSHA. */
bool predict_read_only_script(struct node *n, const struct command *cmd, slice_t script);

/* --- Peers */

/* Handles a peer message of a kind that belongs to a service. Any other kind is a bug in the caller. */
void services_on_peer_message(struct node *n, struct node_peer *p, const struct peer_msg *m);

/* Does the same under PBFT, and drops every message that a faulty peer could abuse. */
void services_on_untrusted_message(struct node *n, struct node_peer *p, const struct peer_msg *m);

/* These send the state of CLIENT PAUSE on a new link, before any message of a group, and handle ADMIN_CLIENT_PAUSE. */
void client_pause_announce(struct node *n, struct node_peer *to);
void client_pause_receive(struct node *n, struct node_peer *from, struct reader *r);

/* Reports that the link to a peer has closed. The peer's process may still be running. */
void services_peer_disconnected(struct node *n, node_id_t peer);

/* Reports that a peer will number its requests from the start: it has connected with a new process, or it was removed
 * and its slot was freed. */
void services_peer_restarted(struct node *n, node_id_t peer);

/* Removes the lock waiters of `origin`, a node process that has restarted or has long been unreachable, from the groups
 * that this node leads. Does nothing under PBFT. */
void route_origin_gone(struct node *n, uint64_t origin);

/* --- Groups */

/* Resends the cache's requests that are in flight to the group's leader. Called when the leader may have changed. */
void cache_home_moved(struct node *n, struct node_group *g);

/* Does a gateway's regular work for its cached copies, and returns its leases when it stops. */
void cache_gateway_cron(struct node *n);

/* Returns how many keys a gateway has read from its copies, and for how many keys of the databases with copies it has
 * asked a leader. Both are 0 until copies are turned on, and never fall. */
struct copy_counts {
    uint64_t hits, misses;
};
struct copy_counts cache_gateway_counts(const struct node *n);

/* Reports that this node's replica has been removed from the group, so its clients must be served from elsewhere.
 * Called after service.close_replica. */
void services_replica_removed(struct node *n, struct node_group *g);

/* Reports that the machines of `g` are about to be replaced, by those of a received snapshot or by empty ones. */
void services_before_install(struct node *n, struct node_group *g);

/* Gives all locks and sessions their full TTL again. Every PBFT replica calls it before the first operation of a new
 * view, and it changes the replicated state. */
void locks_view_changed(struct node_group *g);

/* Returns true if applying `payload`, an operation with its first byte, may take long because it runs a Lua script. The
 * node limits such work per turn (base_node/replica/costly_entries.h). */
bool services_entry_is_costly(const struct node_group *g, slice_t payload);

/* On the leader, returns the newest applied index that is "settled": no node's cache can still serve a value that was
 * replaced by this entry or an earlier one (base_node/replica/settled_index.h). Returns 0 if that is not known yet. */
uint64_t services_settled_index(const struct node_group *g);

/* --- Files that a replica keeps beside its log and snapshot: the queue's messages (the "backlog") */

/* Handles EV_BACKLOG_WRITTEN and EV_BACKLOG_LOADED. */
void queue_on_disk(struct node *n, struct node_group *g, const struct event *ev);

/* Returns how many bytes stay in memory until they have been written to these files. */
uint64_t queue_unwritten_bytes(const struct node_group *g);

/* Reports how many bytes of these files can be deleted now, how many more after the next snapshot, and their size. */
void queue_reclaimable_bytes(const struct node_group *g, uint64_t *now, uint64_t *after_snapshot, uint64_t *all);

/* Does one round of the cleanup and compaction of these files, for a node that replays an archive and has no timers. */
void queue_tidy_replayed(struct node *n, struct node_group *g);
/* Continues that round after a read or a write has completed. */
void queue_continue_tidying(struct node_group *g);

/* Tells the store which files are still needed, so that it deletes the others (EF_BACKLOG_KEEP). */
void queue_keep_files(struct node *n, struct node_group *g);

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

/* A connection may have several writes of one chain in flight, which must take effect in order. The chains are separate
 * so that a write for which the leader has no room delays no renewal, release or acknowledgement. */
enum write_chain { CHAIN_NONE, CHAIN_PUBLISH, CHAIN_SETTLE, CHAIN_ACQUIRE, CHAIN_RENEW, CHAIN_RELEASE, CHAIN_COUNT };
enum write_chain services_write_chain(slice_t payload);
enum write_chain locks_write_chain(slice_t payload);

/* Returns the operation that a leader proposes for a write that it has admitted. That is `payload`, unless the service
 * changes it. The result may point into `scratch`, which must be empty, and must be proposed at once. */
slice_t services_extend_write(struct node *n, const struct node_group *g, slice_t payload, struct buf *scratch);

/* Handles FORWARD_NEED_ATTACH, a group's answer that it does not know the session that `r` uses. Registers the session
 * with that group, and then sends `r` again. Called on the requesting node. Returns false if `r` uses no session. */
bool services_register_session(struct node *n, struct request *r);

/* Reports that this node is about to fail `r` without knowing its outcome. The request may still be waiting at the
 * leader. */
void services_request_failed(struct node *n, const struct request *r);

/* Reports that `r`, which is still waiting, is about to be resent although its group may have executed it and forgotten
 * the reply. The service marks it, so that the group refuses it unless it knows that this has not happened. */
void services_request_is_late(struct request *r);

/* Returns false if `r`, which has been resent, must be sent once more, because another copy of it could still have a
 * different result. The service may change the request and replace the result. */
bool services_result_is_final(const struct node *n, struct request *r, slice_t *result);

/* Reports that the client of `r` has disconnected. May free `r`. */
void services_request_abandoned(struct node *n, struct request *r);

/* Reports that a transaction has committed after its client disconnected. Called for the request of each command,
 * before that request is given its result. */
void services_txn_part_abandoned(struct node *n, struct request *r);

/* --- A planned switch (service_seal.c) */

/* Returns true if a sealed group still accepts this read or write, because it serves no data to a client. */
bool services_pass_seal(const struct node_group *g, bool is_read, slice_t payload);

/* Reports that the entry `e` has changed the phase of g->switch_state. It changes the replicated state. */
void services_seal_changed(struct node *n, struct node_group *g, const struct applied_op *e);

/* On a ready leader, returns true if no node has a lease on the group's keys, and no blocking pop is unconfirmed. */
bool services_are_drained(const struct node *n, const struct node_group *g);

/* Ends this node's blocked commands and cache leases. Returns true if it has no unflushed write-back value. */
bool services_stop_serving(struct node *n);

/* --- Tracing and checks */

/* Starts or stops tracing the state changes of cached copies (base_node/observability/protocol_trace.h). */
void cache_set_tracing(struct node *n, bool on);

/* Passes the lock events of the entry at `index` to the observer's on_output, which must be set. */
void locks_report_events(struct node *n, struct node_group *g, uint64_t index);

/* Asserts the invariants of a replica. Called after each event if node_options.sim_checks is set. */
void services_check_invariants(const struct node *n, const struct node_group *g);

/* --- Between services */

/* Returns true if a string has this name in the replicated state of `g`. The caller's reply may reveal the last write
 * of that key. So this also makes the group hold back such replies until no node can serve an older cached value
 * (base_node/replica/settled_index.h). */
bool cache_has_string(const struct node_group *g, slice_t name);

/* Returns true if a list, set, hash or sorted set has this name. */
bool stream_name_is_collection(const struct node_group *g, slice_t name);

/* Records the event "xgroup-createconsumer" for an XREADGROUP that the queue has applied outside the engine. */
void key_events_new_consumer(struct node_group *g, slice_t name);

/* Returns true if the topic directory still owns streams of this group. Its key table is then incomplete, so commands
 * of the engine and listings of keys must wait. The result depends only on the replicated state. */
bool streams_await_adoption(const struct node_group *g);

/* Returns the number of streams in a database that count as keys, but are not in the key table yet. */
uint64_t services_directory_streams(const struct node_group *g, uint32_t database);

/* Returns the stored name of the database's topic with the most memory or disk on this node, or an empty slice. */
slice_t services_largest_topic(struct node *n, uint32_t database, bool by_disk);

/* Returns how EXEC encodes a transaction. */
const struct transaction_format *services_transaction_format(void);

/* --- Gateways (base_node/gateways/) */

struct gateway;

/* On a member, handles a message from a linked gateway (gateway_admission.c). */
void services_on_gateway_message(struct node *n, struct gateway *w, const struct peer_msg *m);
/* On a member, drops what the services keep for a gateway whose link has ended. */
void services_gateway_unlinked(struct node *n, struct gateway *w);
/* On a member, handles a gateway's ADMIN_CLIENT_PAUSE. Returns false unless it is a confirmation. */
bool client_pause_on_gateway(struct node *n, struct gateway *w, struct reader *r);
/* On a member, sends a gateway the kills that followed the first `after` (doors/connections/killed_users.h). */
void killed_users_announce(struct node *n, struct node_peer *to, uint64_t after);
/* On a gateway, handles a member's ADMIN_KILLED_USERS. */
void killed_users_receive(struct node *n, const struct node_peer *from, struct reader *r);
/* On a member, measures its memory, and the keys of the groups that it leads. */
struct member_usage;
void cache_measure_usage(struct node *n, struct member_usage *out);
/* On a gateway, does the periodic work that needs no replica. */
void services_gateway_cron(struct node *n);

/* Returns true if this node has confirmed the cluster's users at least once, and does not wait for ACL_FILE to be
 * loaded. A gateway needs a current lease. */
bool access_is_confirmed(const struct node *n);
/* Returns true if any user was ever created or changed, as far as this node knows. */
bool access_has_users(const struct node *n);
/* Returns true if ACL_FILE keeps clients from becoming the user default without a password. */
bool access_settings_lock_default(const struct node *n);

/* These append the settings that CONFIG SET replicates, and adopt newer ones. The second fails if they are malformed.
 */
void eviction_put_policies(const struct node *n, struct buf *out);
bool eviction_learn_policies(struct node *n, slice_t encoded);

/* Returns the number of client connections. */
uint32_t doors_count_clients(const struct node *n);
/* Updates the gauges of node.metrics, as a scrape does. Returns true if the node has reached MAXCLIENTS. */
bool doors_measure(struct node *n);
/* What `synaxis status` says of such a node, after its name. */
#define AT_MAXCLIENTS_TEXT                                                                                             \
    "has reached MAXCLIENTS and refuses new clients (find them with CLIENT LIST, close them with CLIENT KILL)"
/* Returns true if any connection may belong to an application, as those of probes and of Prometheus do not. */
bool doors_have_applications(const struct node *n);
/* Closes the connections of user default whose login a change of REQUIREPASS has revoked, as a member's restart does.
 */
void doors_end_revoked_logins(struct node *n, bool was_open);

/* Completes an error for a client. If it refuses a database's queues or disk, the result names that database's largest
 * topic, provided that the client may see it. It also counts the refusals of queues. `out` may hold the result. */
struct conn;
slice_t queue_explain_refusal(struct node *n, const struct conn *c, slice_t error, struct buf *out);

/* Adds to such an error that waiting is useless if the slot's write is larger than all that its database may use. */
slice_t queue_explain_oversize(struct node *n, struct conn *c, uint64_t slot, slice_t error, struct buf *out);

#endif
