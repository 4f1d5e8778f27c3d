/* Everything a node counts, declared once: the text of /metrics, docs/metrics.md and the checks come from these tables.
 * Names follow Prometheus' conventions: base units, counters end in _total. */
#ifndef SYN_UTILS_METRICS_TABLE_H
#define SYN_UTILS_METRICS_TABLE_H

/* X(ID, type, name, labels, help). labels: NONE, or a bounded set below; every sample also carries node_id. What the replicas of a group have alike is shown by its
 * leader alone, so that a sum over all nodes has it once. */
#define METRICS_TABLE(X)                                                                                                  \
    X(REQUESTS_TOTAL, COUNTER, "synaxis_requests_total", REQUEST_STATUS, "Requests answered, by kind, operation and outcome.") \
    X(REQUEST_LATENCY_SECONDS, SECONDS, "synaxis_request_latency_seconds", REQUEST,                                       \
      "Time from a request's arrival at this node to its reply; waits for locks are included.")                           \
    X(OPERATION_LATENCY_SECONDS, SECONDS, "synaxis_operation_latency_seconds", OPERATION,                                 \
      "The same by operation: that of lock_acquire is how long callers wait for locks.")                                  \
    X(REQUESTS_IN_FLIGHT, GAUGE, "synaxis_requests_in_flight", NONE, "Requests taken and not answered yet.")              \
    X(REQUESTS_PARKED, GAUGE, "synaxis_requests_parked", NONE, "Requests that wait for a leader to send them to.")        \
    X(REFUSED_TOTAL, COUNTER, "synaxis_refused_total", REASON, "Input refused, by reason.")                               \
    X(CONNECTIONS, GAUGE, "synaxis_connections", DOOR, "Open client connections.")                                        \
    X(CLIENT_BYTES, GAUGE, "synaxis_client_bytes", NONE,                                                                  \
      "Bytes of answers that clients have not read, and of their commands that are not complete: CLIENT_MEMORY is the bound.") \
    X(CLIENT_BOUND_BYTES, GAUGE, "synaxis_client_bound_bytes", NONE, "CLIENT_MEMORY, the limit of synaxis_client_bytes.") \
    X(CONNECTIONS_TOTAL, COUNTER, "synaxis_connections_total", DOOR, "Client connections accepted.")                      \
    X(BYTES_IN_TOTAL, COUNTER, "synaxis_bytes_in_total", NONE, "Bytes received from clients.")                            \
    X(BYTES_OUT_TOTAL, COUNTER, "synaxis_bytes_out_total", NONE, "Bytes sent to clients.")                                \
    X(ACTIVE_LOCKS, GAUGE, "synaxis_active_locks", LOCK_TYPE, "Locks held.")         \
    X(LOCK_RESOURCES, GAUGE, "synaxis_lock_resources", NONE, "Resources that are held or awaited.")                       \
    X(LOCK_WAITERS, GAUGE, "synaxis_lock_waiters", NONE, "Requests that wait for a lock.")                                \
    X(SESSIONS, GAUGE, "synaxis_sessions", NONE, "Live sessions.")                                                        \
    X(LOCK_GRANTS_TOTAL, COUNTER, "synaxis_lock_grants_total", NONE, "Locks granted.")                                    \
    X(LOCK_RELEASES_TOTAL, COUNTER, "synaxis_lock_releases_total", NONE, "Locks released by their holders.")              \
    X(LOCK_TIMEOUTS_TOTAL, COUNTER, "synaxis_lock_timeouts_total", NONE, "Waits that ran out of time.")                   \
    X(LOCK_DEADLOCKS_TOTAL, COUNTER, "synaxis_lock_deadlocks_total", NONE, "Waits refused because they closed a cycle.")  \
    X(LOCK_EXPIRATIONS_TOTAL, COUNTER, "synaxis_lock_expirations_total", NONE, "Locks and sessions whose time ran out.")  \
    X(LOCK_FORCED_TOTAL, COUNTER, "synaxis_lock_forced_total", NONE, "Locks taken away by LOCK.FORCE.")                   \
    X(LOCK_STALE_TOTAL, COUNTER, "synaxis_lock_stale_total", NONE, "Commands that named a lock no longer held.")          \
    X(LOCK_STATE_BYTES, GAUGE, "synaxis_lock_state_bytes", NONE, "Memory of this node's lock tables, estimated.")                 \
    X(QUEUE_TOPICS, GAUGE, "synaxis_queue_topics", NONE, "Topics.")                    \
    X(QUEUE_PARTITIONS, GAUGE, "synaxis_queue_partitions", NONE, "Partitions.")        \
    X(QUEUE_SIZE, GAUGE, "synaxis_queue_size", TOPIC_REST,                                                                \
      "Messages not yet given to every consumer group (nor any, without groups), of the largest hundred topics; without a topic: of all others.") \
    X(QUEUE_TOPIC_PUBLISHED_TOTAL, COUNTER, "synaxis_queue_topic_published_total", TOPIC,                                 \
      "Messages published to these topics.")                                                                              \
    X(QUEUE_GROUP_LAG, GAUGE, "synaxis_queue_group_lag", CONSUMER_GROUP,                                                  \
      "Messages that a consumer group has not been given yet: of the hundred groups of these topics that are furthest behind.") \
    X(QUEUE_GROUP_IN_FLIGHT, GAUGE, "synaxis_queue_group_in_flight", CONSUMER_GROUP,                                      \
      "Deliveries to these groups that are neither acknowledged nor over.")                                               \
    X(QUEUE_GROUP_DEAD, GAUGE, "synaxis_queue_group_dead", CONSUMER_GROUP, "Dead letters of these groups.")               \
    X(QUEUE_BYTES, GAUGE, "synaxis_queue_bytes", NONE, "Bytes of all these messages.")                                        \
    X(QUEUE_YOUNG_BYTES, GAUGE, "synaxis_queue_young_bytes", NONE,                                                        \
      "Bytes of messages in memory that the disk has not taken yet.")                                                     \
    X(QUEUE_STATE_BYTES, GAUGE, "synaxis_queue_state_bytes", NONE, "Memory of this node's partitions and positions, estimated.")      \
    X(QUEUE_IN_FLIGHT, GAUGE, "synaxis_queue_in_flight", NONE, "Deliveries neither acknowledged nor over.")               \
    X(QUEUE_WAITING, GAUGE, "synaxis_queue_waiting", NONE,                                                                \
      "Consumers and readers that wait for messages.")                                                                    \
    X(QUEUE_DEAD, GAUGE, "synaxis_queue_dead", NONE, "Dead letters that were not redriven.")                              \
    X(QUEUE_PUBLISHED_TOTAL, COUNTER, "synaxis_queue_published_total", NONE, "Messages published.")                       \
    X(QUEUE_DUPLICATES_TOTAL, COUNTER, "synaxis_queue_duplicates_total", NONE,                                            \
      "Publishes whose producer id was known: stored once.")                                                              \
    X(QUEUE_DELIVERIES_TOTAL, COUNTER, "synaxis_queue_deliveries_total", NONE, "Deliveries to consumers.")                \
    X(QUEUE_REDELIVERIES_TOTAL, COUNTER, "synaxis_queue_redeliveries_total", NONE,                                        \
      "Deliveries of messages that were delivered before.")                                                               \
    X(QUEUE_ACKED_TOTAL, COUNTER, "synaxis_queue_acked_total", NONE, "Deliveries acknowledged.")                          \
    X(QUEUE_NACKED_TOTAL, COUNTER, "synaxis_queue_nacked_total", NONE, "Deliveries refused by their consumers.")          \
    X(QUEUE_DEAD_LETTERS_TOTAL, COUNTER, "synaxis_queue_dead_letters_total", NONE, "Messages that died.")                 \
    X(QUEUE_REDRIVEN_TOTAL, COUNTER, "synaxis_queue_redriven_total", NONE, "Dead letters made available again.")          \
    X(QUEUE_EXPIRED_TOTAL, COUNTER, "synaxis_queue_expired_total", NONE,                                                  \
      "Messages gone by RETENTION or MAXAGE before all had consumed them.")                                               \
    X(QUEUE_STALE_RECEIPTS_TOTAL, COUNTER, "synaxis_queue_stale_receipts_total", NONE,                                    \
      "Acknowledgements and refusals of deliveries that were over.")                                                                        \
    X(QUEUE_CONSUMER_GROUPS, GAUGE, "synaxis_queue_consumer_groups", NONE,                                                \
      "Consumer groups with members, or that had some.")                               \
    X(QUEUE_MEMBERS, GAUGE, "synaxis_queue_consumer_group_members", NONE, "Live members of consumer groups.")             \
    X(QUEUE_REBALANCES_TOTAL, COUNTER, "synaxis_queue_rebalances_total", NONE,                                            \
      "Changes of a consumer group's assignment.")                                                                        \
    X(QUEUE_MEMBERS_EXPIRED_TOTAL, COUNTER, "synaxis_queue_members_expired_total", NONE,                                  \
      "Consumers removed because they were not heard from for their TTL.")                                                                              \
    X(POPS_RETURNED_TOTAL, COUNTER, "synaxis_pops_returned_total", NONE,                                                  \
      "Blocking pops whose elements were put back because their client had gone.")                                        \
    X(POPS_EXPIRED_TOTAL, COUNTER, "synaxis_pops_expired_total", NONE,                                                    \
      "Blocking pops whose elements were put back or aside because no node confirmed their delivery.")                    \
    X(CACHE_HITS_TOTAL, COUNTER, "synaxis_cache_hits_total", NONE, "Reads answered from a line of this node, at once.")   \
    X(CACHE_MISSES_TOTAL, COUNTER, "synaxis_cache_misses_total", NONE,                                                    \
      "Reads that had to wait for a line; with the hits, all reads of keys.")                                             \
    X(CACHE_BUS_TRANSACTIONS_TOTAL, COUNTER, "synaxis_cache_bus_transactions_total", TRANSACTION,                         \
      "What this node asked of the homes of keys, by kind.")                                                              \
    X(CACHE_LINES, GAUGE, "synaxis_cache_lines", STATE,                                                                   \
      "Copies (lines) on this node by state; I: their lease is over, and their place will be used again.")     \
    X(CACHE_BYTES, GAUGE, "synaxis_cache_bytes", NONE, "Bytes of all lines, as CACHE_SIZE counts them.")                  \
    X(CACHE_EVICTIONS_TOTAL, COUNTER, "synaxis_cache_evictions_total", NONE, "Lines evicted because CACHE_SIZE was full.") \
    X(CACHE_INVALIDATIONS_TOTAL, COUNTER, "synaxis_cache_invalidations_total", NONE,                                      \
      "Lines dropped because another node wrote the key, or was to own it.")                                              \
    X(CACHE_DOWNGRADES_TOTAL, COUNTER, "synaxis_cache_downgrades_total", NONE,                                            \
      "Lines that went from owned to shared because another node read the key.")                                           \
    X(CACHE_FLUSHES_TOTAL, COUNTER, "synaxis_cache_flushes_total", NONE, "Dirty lines sent to memory.")                   \
    X(CACHE_WRITES_LOST_TOTAL, COUNTER, "synaxis_cache_writes_lost_total", NONE,                                          \
      "Unflushed writes that were lost: the key had a newer value by then.")                                                         \
    X(CACHE_LEASE_EXPIRIES_TOTAL, COUNTER, "synaxis_cache_lease_expiries_total", NONE,                                    \
      "Leases of groups that ended: in time, or since another home leads.")                                               \
    X(CACHE_SERVED_TRANSACTIONS_TOTAL, COUNTER, "synaxis_cache_served_transactions_total", TRANSACTION,                   \
      "What was asked of this node as the home of keys, by kind.")                                                        \
    X(CACHE_SENT_INVALIDATIONS_TOTAL, COUNTER, "synaxis_cache_sent_invalidations_total", NONE,                            \
      "Rounds of invalidations begun as a home; each asks every node that may have the key.")                             \
    X(CACHE_SENT_DOWNGRADES_TOTAL, COUNTER, "synaxis_cache_sent_downgrades_total", NONE,                                  \
      "Owners asked as a home to share their line.")                                                                      \
    X(CACHE_FENCES_TOTAL, COUNTER, "synaxis_cache_fences_total", NONE, "Keys taken, as their home, from an owner whose lease was over.") \
    X(CACHE_LEASES_GRANTED_TOTAL, COUNTER, "synaxis_cache_leases_granted_total", NONE, "Leases granted as a home.")       \
    X(CACHE_ACKS_OVERDUE_TOTAL, COUNTER, "synaxis_cache_acks_overdue_total", NONE,                                        \
      "Nodes that a home waited for until their lease was over.")                                                         \
    X(CACHE_DIRECTORY_KEYS, GAUGE, "synaxis_cache_directory_keys", NONE, "Keys this node knows copies of as their home.") \
    X(CACHE_MEMORY_KEYS, GAUGE, "synaxis_cache_memory_keys", NONE, "Keys.")            \
    X(CACHE_MEMORY_BYTES, GAUGE, "synaxis_cache_memory_bytes", NONE, "Bytes of the keys on this node and their values, as the bound of memory counts them.") \
    X(CACHE_MEMORY_BOUND_BYTES, GAUGE, "synaxis_cache_memory_bound_bytes", NONE,                                          \
      "Bytes that they may take, rights to fill and last values included: CACHE_MEMORY (up to cluster version 7, the part of the groups replicated here).") \
    X(CACHE_MEMORY_EXPIRING, GAUGE, "synaxis_cache_memory_keys_with_expiry", NONE, "Keys that have a time to live.") \
    X(CACHE_MEMORY_EXPIRED_TOTAL, COUNTER, "synaxis_cache_memory_expired_total", NONE, "Keys deleted because their time to live was over.") \
    X(CACHE_MEMORY_EVICTED_TOTAL, COUNTER, "synaxis_cache_memory_evicted_total", NONE, "Keys evicted because CACHE_MEMORY was full.") \
    X(CACHE_FLUSHES_REFUSED_TOTAL, COUNTER, "synaxis_cache_flushes_refused_total", NONE,                                  \
      "Flushes that the memory of a group refused.")                                                                      \
    X(CACHE_TRACKING_CLIENTS, GAUGE, "synaxis_cache_tracking_clients", NONE, "Connections with CLIENT TRACKING on.")      \
    X(CACHE_TRACKING_KEYS, GAUGE, "synaxis_cache_tracking_keys", NONE, "Keys whose change will be told to a connection.")  \
    X(CONSENSUS_GROUPS_LED, GAUGE, "synaxis_consensus_groups_led", NONE, "Groups this node leads.")                       \
    X(CONSENSUS_GROUPS, GAUGE, "synaxis_consensus_groups", NONE, "Groups in the whole cluster.")                          \
    X(CONSENSUS_GROUPS_WITHOUT_LEADER, GAUGE, "synaxis_consensus_groups_without_leader", NONE,                            \
      "Groups for which this node cannot reach a leader. Under PBFT, a primary without a quorum does not count.")         \
    X(CONSENSUS_REPLICA_LAG_ENTRIES, GAUGE, "synaxis_consensus_replica_lag_entries", FOLLOWER,                            \
      "Committed entries that a follower lacks. Only the leader exports it, once it knows the follower's position.")      \
    X(CONSENSUS_ELECTIONS_TOTAL, COUNTER, "synaxis_consensus_elections_total", NONE, "Elections this node stood in.")     \
    X(CONSENSUS_LEADER_CHANGES_TOTAL, COUNTER, "synaxis_consensus_leader_changes_total", NONE,                            \
      "Changes of a group's leader that this node saw.")                                                                  \
    X(CONSENSUS_VIEW_CHANGES_TOTAL, COUNTER, "synaxis_consensus_view_changes_total", NONE, "PBFT view changes.")          \
    X(CONSENSUS_REFUSED_TOTAL, COUNTER, "synaxis_consensus_refused_total", REFUSAL,                                       \
      "PBFT: messages of other replicas that were refused, by reason. A correct replica causes none but time.")           \
    X(CONSENSUS_CERTIFICATE_SECONDS, SECONDS, "synaxis_consensus_certificate_seconds", NONE,                              \
      "PBFT: from a batch's proposal, as this node saw it, until 2f+1 replicas have it for good.")                        \
    X(CONSENSUS_PROPOSALS_TOTAL, COUNTER, "synaxis_consensus_proposals_total", NONE, "Entries proposed as leader.")       \
    X(CONSENSUS_BATCH_ENTRIES, AMOUNT, "synaxis_consensus_batch_entries", NONE, "Entries applied by a group in one turn.") \
    X(REPLICA_CHECKS_TOTAL, COUNTER, "synaxis_replica_checks_total", NONE,                                                \
      "Comparisons in which a majority of a group's replicas had the same state as this node.")                           \
    X(REPLICA_DIVERGED, GAUGE, "synaxis_replica_diverged", NONE,                                                          \
      "1 if this node has stopped serving because its state differs from the majority's, else 0.")                        \
    X(REPLICA_REPAIRS_TOTAL, COUNTER, "synaxis_replica_repairs_total", NONE,                                              \
      "PBFT: times that this node's state differed from a stable checkpoint and had to be fetched from the others.")      \
    X(REPLICA_DISPUTED_GROUPS, GAUGE, "synaxis_replica_disputed_groups", NONE,                                            \
      "Groups whose replicas differ while no majority says which is right.")                                              \
    X(SNAPSHOTS_TOTAL, COUNTER, "synaxis_snapshots_total", NONE, "Snapshots written.")                                    \
    X(SNAPSHOT_INSTALLS_TOTAL, COUNTER, "synaxis_snapshot_installs_total", NONE, "Snapshots received and installed.")     \
    X(MEMORY_LIMIT_BYTES, GAUGE, "synaxis_memory_limit_bytes", NONE,                                                      \
      "The smallest of physical memory, the cgroup's limit and ulimit when the node started; 0 if unknown.")              \
    X(WAL_FSYNC_SECONDS, SECONDS, "synaxis_wal_fsync_seconds", NONE, "Time to make one batch of the log durable.")        \
    X(WAL_BYTES_TOTAL, COUNTER, "synaxis_wal_bytes_total", NONE, "Bytes written to the log.")                             \
    X(WAL_SIZE_BYTES, GAUGE, "synaxis_wal_size_bytes", NONE, "Size of the log's segments.")                               \
    X(WAL_SPACE_LOW, GAUGE, "synaxis_wal_space_low", NONE, "1 while writes are refused for want of disk space.")          \
    X(TLS_CERTIFICATE_EXPIRY, GAUGE, "synaxis_tls_certificate_expiry_timestamp_seconds", NONE,                            \
      "When this node's certificate ends, since the Unix epoch; 0: it has none.")                                         \
    X(BACKUP_LAST_SUCCESS, GAUGE, "synaxis_backup_last_success_timestamp_seconds", NONE,                                  \
      "Unix time at which the last backup was completed. Absent until one completes after this node's start.")            \
    X(TLS_CHAIN_EXPIRY, GAUGE, "synaxis_tls_chain_expiry_timestamp_seconds", PART,                                        \
      "When the leaf, the first intermediate and the first ca in use expire, since the Unix epoch. Absent without TLS.")  \
    X(PEER_LINKS, GAUGE, "synaxis_peer_links", NONE, "Peers with a working connection.")                                  \
    X(PEER_UP, GAUGE, "synaxis_peer_up", PEER, "1 if this node has a working connection to that member, else 0.")         \
    X(PEER_ROUND_TRIP_SECONDS, MICROSECONDS, "synaxis_peer_round_trip_seconds", PEER, "Round trip to each peer, as TCP measures it.") \
    X(PEER_FRAMES_IN_TOTAL, COUNTER, "synaxis_peer_frames_in_total", NONE, "Frames received from peers.")                 \
    X(PEER_FRAMES_OUT_TOTAL, COUNTER, "synaxis_peer_frames_out_total", NONE, "Frames sent to peers.")                     \
    X(PEER_BYTES_IN_TOTAL, COUNTER, "synaxis_peer_bytes_in_total", NONE, "Bytes received from peers.")                    \
    X(PEER_BYTES_OUT_TOTAL, COUNTER, "synaxis_peer_bytes_out_total", NONE, "Bytes sent to peers.")                        \
    X(READY, GAUGE, "synaxis_ready", NONE, "1 while /readyz answers 200, else 0; /readyz?verbose says why.")               \
    X(CLUSTER_NODES, GAUGE, "synaxis_cluster_nodes", NONE, "Members of the cluster.")                                     \
    X(CLUSTER_QUORUM, GAUGE, "synaxis_cluster_quorum", NONE, "Members that make a quorum: a majority, or all but f under PBFT.") \
    X(CLUSTER_NODES_ALIVE, GAUGE, "synaxis_cluster_nodes_alive", NONE, "Members this node hears from, itself included.")  \
    X(LOG_LINES_HELD_BACK_TOTAL, COUNTER, "synaxis_log_lines_held_back_total", NONE, "Log lines the rate limit dropped.")

/* X(ID, name, help): gauges of each group replicated here, labelled with its number. */
#define METRICS_GROUP_TABLE(X)                                                                                            \
    X(TERM, "synaxis_consensus_term", "Current term (Raft) or view plus 1 (PBFT).")                                              \
    X(ROLE, "synaxis_consensus_role", "0 follower, 1 pre-candidate, 2 candidate, 3 leader, 4 learner.")                   \
    X(COMMIT_INDEX, "synaxis_consensus_commit_index", "Index of the newest entry known to be committed.")                 \
    X(APPLIED_INDEX, "synaxis_consensus_applied_index", "Index of the newest entry applied to the state machine.")        \
    X(LOG_ENTRIES, "synaxis_consensus_log_entries", "Entries of the log that no durable snapshot covers.")                \
    X(PENDING_ENTRIES, "synaxis_consensus_pending_entries", "Entries of the log that are not known to be committed.")     \
    X(HAS_LEADER, "synaxis_consensus_has_leader", "1 while this node knows who leads the group, else 0.")

/* The bounded label sets. X(ID, value). Only TOPIC and CONSUMER_GROUP have names that clients chose, of the largest hundred (queue_topic_metrics.c); PEER and FOLLOWER those of nodes. */
#define METRICS_REQUEST_TYPES(X) X(READ, "read") X(WRITE, "write") X(LOCAL, "local") X(ADMIN, "admin")
/* X(ID, value, kind, errors): kind is the request_type that most of its requests have, errors are those that it has by its nature. */
#define METRICS_OPERATIONS(X)                                                                                             \
    X(OTHER, "other", ADMIN, 0)                                                                                           \
    X(LOCK_ACQUIRE, "lock_acquire", WRITE, WORD(LOCKED) | WORD(TIMEOUT) | WORD(DEADLOCK) | WORD(NOSESSION) | WORD(UNBLOCKED))                \
    X(LOCK_RELEASE, "lock_release", WRITE, WORD(STALE) | WORD(NOPERM))                                                    \
    X(LOCK_RENEW, "lock_renew", WRITE, WORD(STALE) | WORD(NOPERM))                                                        \
    X(LOCK_READ, "lock_read", READ, 0)                                                                                    \
    X(SESSION, "session", WRITE, WORD(NOSESSION))                                                                         \
    X(PUBLISH, "publish", WRITE, WORD(FENCED) | WORD(LIMIT))                                                              \
    X(CONSUME, "consume", WRITE, WORD(NOTOPIC) | WORD(UNBLOCKED))                                                         \
    X(ACK, "ack", WRITE, WORD(STALERECEIPT))                                                                              \
    X(NACK, "nack", WRITE, WORD(STALERECEIPT))                                                                            \
    X(QUEUE_READ, "queue_read", READ, WORD(NOTOPIC) | WORD(NOGROUP))                                                      \
    X(QUEUE_CHANGE, "queue_change", WRITE, WORD(NOTOPIC) | WORD(TOPICEXISTS))                                             \
    X(CACHE_READ, "cache_read", READ, 0)                                                                                  \
    X(CACHE_WRITE, "cache_write", WRITE, WORD(FENCED) | WORD(STALEFILL))
#define METRICS_LOCK_TYPES(X) X(SHARED, "shared") X(EXCLUSIVE, "exclusive")
#define METRICS_DOORS(X) X(RESP, "resp") X(HTTP, "http")
#define METRICS_TRANSACTIONS(X) X(RD, "BusRd") X(RDX, "BusRdX") X(UPGR, "BusUpgr") X(FLUSH, "Flush") X(WRITE, "write")
/* As in enum consensus_refusal. */
#define METRICS_REFUSALS(X)                                                                                               \
    X(SIGNATURE, "signature") X(CONTRADICTION, "contradiction") X(CERTIFICATE, "certificate") X(TIME, "time")             \
    X(STATE, "state") X(FORM, "form")
/* As in MESI_STATE_NAMES. */
#define METRICS_STATES(X)                                                                                                 \
    X(I, "I") X(S, "S") X(E, "E") X(M, "M") X(IS, "IS") X(ISI, "ISI") X(IM, "IM") X(SM, "SM") X(EM, "EM") X(MI, "MI")     \
    X(MS, "MS") X(MF, "MF")
/* X(ID, value, what it is) */
#define METRICS_REASONS(X)                                                                                                \
    X(RESP, "resp", "Bytes on the RESP port that are not RESP.")                                                          \
    X(HTTP, "http", "A request that is not HTTP/1.1 as RFC 9112 has it.")                                                 \
    X(JSON, "json", "A body that is not the JSON the path takes.")                                                        \
    X(ARGUMENT, "argument", "A command that is unknown, or has a bad argument.")                                          \
    X(LIMIT, "limit", "Something beyond a limit.")                                                                        \
    X(AUTH, "auth", "A wrong password.")                                                                                  \
    X(NOAUTH, "noauth", "A command before authentication, or too late a one.")                                            \
    X(CROSS_PROTOCOL, "cross_protocol", "HTTP on the RESP or peer port.")                                                 \
    X(CROSS_SITE, "cross_site", "An HTTP request that a browser sent for a page of another site.")                        \
    X(CONNECTIONS, "connections", "A connection beyond the limit.")                                                       \
    X(TLS, "tls", "A TLS handshake that failed, or took too long.")                                                       \
    X(TLS_OR_PLAIN, "tls_or_plain", "TLS on a port that speaks without it, or the reverse.")                              \
    X(OUTPUT, "output", "A connection closed because its client did not read.")                                           \
    X(SESSION, "session", "A connection whose CONNECTION locks may have gone to others.")                                  \
    X(SLOW, "slow", "A request that took too long to arrive.")                                                            \
    X(BUSY, "busy", "A request beyond what the node takes on at once.")                                                   \
    X(PEER, "peer", "A frame of a peer that is unknown, not authenticated, or malformed.")                                \
    X(PEER_CERTIFICATE, "peer_certificate", "A peer whose certificate does not name the node that it says it is.")        \
    X(PEER_KEY, "peer_key", "A peer without a key in PEER_KEYS, or with another one.")                                    \
    X(PEER_ENGINE, "peer_engine", "A peer whose script engine computes other results than this node's.")                  \
    X(PEER_MAC, "peer_code", "A frame of a peer that was changed, left out or repeated on its way.")                     \
    X(REPLAY, "replay", "A frame that was seen before.")                                                                  \
    X(FORWARD, "forward", "A forwarded request that is malformed.")                                                       \
    X(ANSWER, "answer", "A peer's answer that has another form than what was asked.")                                     \
    X(ENTRY, "entry", "A committed entry that is malformed and was not applied.")                                         \
    X(SNAPSHOT, "snapshot", "A piece of a snapshot that does not fit.")

#endif
