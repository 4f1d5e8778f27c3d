/* Everything a node counts, declared once: the text of /metrics, docs/metrics.md and the checks come from these tables.
 * Names follow Prometheus' conventions: base units, counters end in _total. */
#ifndef SYN_UTILS_METRICS_TABLE_H
#define SYN_UTILS_METRICS_TABLE_H

/* X(ID, type, name, labels, help). labels: NONE, or a bounded set below; every sample also carries node_id. What the replicas of a group have alike is shown by its
 * leader alone, so that a sum over all nodes has it once. */
#define METRICS_TABLE(X)                                                                                                  \
    X(REQUESTS_TOTAL, COUNTER, "synaxis_requests_total", REQUEST_STATUS,                                               \
      "Completed requests, by type, operation and status.")                                                            \
    X(REQUEST_LATENCY_SECONDS, SECONDS, "synaxis_request_latency_seconds", REQUEST,                                    \
      "Time from a request's arrival at this node to its reply, including any wait for a lock.")                       \
    X(OPERATION_LATENCY_SECONDS, SECONDS, "synaxis_operation_latency_seconds", OPERATION,                              \
      "Request latency by operation. For lock_acquire, it shows how long clients wait for locks.")                     \
    X(REQUESTS_IN_FLIGHT, GAUGE, "synaxis_requests_in_flight", NONE,                                                   \
      "Requests that were received and have no reply yet.")                                                            \
    X(REQUESTS_PARKED, GAUGE, "synaxis_requests_parked", NONE,                                                         \
      "Requests that are waiting for their Raft group to have a leader.")                                              \
    X(REFUSED_TOTAL, COUNTER, "synaxis_refused_total", REASON,                                                         \
      "Refused requests, connections and peer messages, by reason.")                                                   \
    X(CONNECTIONS, GAUGE, "synaxis_connections", DOOR, "Open client connections.")                                        \
    X(CLIENT_BYTES, GAUGE, "synaxis_client_bytes", NONE,                                                               \
      "Bytes of unread replies and partly received commands, limited by CLIENT_MEMORY.")                               \
    X(CLIENT_BOUND_BYTES, GAUGE, "synaxis_client_bound_bytes", NONE, "CLIENT_MEMORY, the limit of synaxis_client_bytes.") \
    X(CONNECTIONS_TOTAL, COUNTER, "synaxis_connections_total", DOOR, "Client connections accepted.")                      \
    X(BYTES_IN_TOTAL, COUNTER, "synaxis_bytes_in_total", NONE, "Bytes received from clients.")                            \
    X(BYTES_OUT_TOTAL, COUNTER, "synaxis_bytes_out_total", NONE, "Bytes sent to clients.")                                \
    X(DATABASE_USED_BYTES, GAUGE, "synaxis_database_used_bytes", DATABASE,                                             \
      "A database's use of keys, queues, locks or disk on this node. Unused databases are left out.")                  \
    X(DATABASE_LIMIT_BYTES, GAUGE, "synaxis_database_limit_bytes", DATABASE,                                           \
      "The use at which the database would be refused, or 0 without a limit.")                                         \
    X(DATABASE_QUOTA_BYTES, GAUGE, "synaxis_database_quota_bytes", DATABASE,                                           \
      "The database's quota, or 0 without one.")                                                                       \
    X(DATABASE_FULL, GAUGE, "synaxis_database_full", DATABASE,                                                         \
      "1 while the database is refused more of the resource.")                                                         \
    X(DATABASE_REFUSED_TOTAL, COUNTER, "synaxis_database_refused_total", DATABASE,                                     \
      "Requests that were refused because the database was full.")                                                     \
    X(DATABASE_IDS_FORGOTTEN_TOTAL, COUNTER, "synaxis_database_ids_forgotten_total", DATABASE,                         \
      "IDEM ids of locks that this node's replicas forgot early, so that a retry would count as new.")                 \
    X(DATABASE_LARGEST_TOPIC, GAUGE, "synaxis_database_largest_topic", DATABASE_TOPIC,                                 \
      "1 for the largest topic of a database that is refused queues or disk.")                                         \
    X(ACTIVE_LOCKS, GAUGE, "synaxis_active_locks", LOCK_TYPE, "Locks held.")         \
    X(LOCK_RESOURCES, GAUGE, "synaxis_lock_resources", NONE, "Resources that have a holder or a waiter.")              \
    X(LOCK_WAITERS, GAUGE, "synaxis_lock_waiters", NONE, "Requests that are waiting for a lock.")                      \
    X(LOCK_PAUSE_SECONDS, GAUGE, "synaxis_lock_pause_seconds", NONE,                                                   \
      "The time until a restored cluster or a promoted standby grants new locks.")                                     \
    X(SESSIONS, GAUGE, "synaxis_sessions", NONE, "Live sessions.")                                                        \
    X(LOCK_GRANTS_TOTAL, COUNTER, "synaxis_lock_grants_total", NONE, "Locks granted.")                                    \
    X(LOCK_RELEASES_TOTAL, COUNTER, "synaxis_lock_releases_total", NONE, "Locks released by their holders.")              \
    X(LOCK_TIMEOUTS_TOTAL, COUNTER, "synaxis_lock_timeouts_total", NONE, "Lock requests whose wait timed out.")        \
    X(LOCK_DEADLOCKS_TOTAL, COUNTER, "synaxis_lock_deadlocks_total", NONE,                                             \
      "Lock requests that were refused because they would cause a deadlock.")                                          \
    X(LOCK_EXPIRATIONS_TOTAL, COUNTER, "synaxis_lock_expirations_total", NONE, "Locks and sessions that expired.")     \
    X(LOCK_FORCED_TOTAL, COUNTER, "synaxis_lock_forced_total", NONE, "Locks released by LOCK.FORCE.")                  \
    X(LOCK_STALE_TOTAL, COUNTER, "synaxis_lock_stale_total", NONE, "Commands that named a lock no longer held.")          \
    X(LOCK_STATE_BYTES, GAUGE, "synaxis_lock_state_bytes", NONE, "Estimated memory of this node's lock tables.")       \
    X(QUEUE_TOPICS, GAUGE, "synaxis_queue_topics", NONE, "The number of topics.")                                      \
    X(QUEUE_PARTITIONS, GAUGE, "synaxis_queue_partitions", NONE, "The number of partitions.")                          \
    X(QUEUE_SIZE, GAUGE, "synaxis_queue_size", TOPIC_REST,                                                             \
      "Messages not yet delivered to every consumer group, or all messages if the topic has none. The 100 largest "    \
      "topics have a label each, and the sample without one covers the rest.")                                         \
    X(QUEUE_BACKLOG, GAUGE, "synaxis_queue_backlog", NONE,                                                             \
      "Messages that wait for a consumer. Unlike synaxis_queue_size, it omits messages that are only retained, such "  \
      "as those of a stream without consumer groups.")                                                                 \
    X(QUEUE_TOPIC_PUBLISHED_TOTAL, COUNTER, "synaxis_queue_topic_published_total", TOPIC,                              \
      "Messages published to each of the 100 largest topics.")                                                         \
    X(QUEUE_GROUP_LAG, GAUGE, "synaxis_queue_group_lag", CONSUMER_GROUP,                                               \
      "Messages not yet delivered to a consumer group, for the 100 consumer groups with the most ready messages.")     \
    X(QUEUE_GROUP_READY, GAUGE, "synaxis_queue_group_ready", CONSUMER_GROUP,                                           \
      "Messages that a consumer group could receive now, including due, retried and redriven ones.")                   \
    X(QUEUE_GROUP_DELAYED, GAUGE, "synaxis_queue_group_delayed", CONSUMER_GROUP,                                       \
      "Messages of a consumer group that wait for their delay or backoff.")                                            \
    X(QUEUE_GROUP_OLDEST_READY, GAUGE, "synaxis_queue_group_oldest_ready_seconds", CONSUMER_GROUP,                     \
      "For how long the oldest ready message of a consumer group has been ready.")                                     \
    X(QUEUE_GROUP_PAUSED, GAUGE, "synaxis_queue_group_paused", CONSUMER_GROUP,                                         \
      "1 if a consumer group is paused.")                                                                              \
    X(QUEUE_GROUP_LIMITED, GAUGE, "synaxis_queue_group_limited", CONSUMER_GROUP,                                       \
      "1 if a consumer group has reached the concurrency or rate that QUEUE.LIMIT allows.")                            \
    X(QUEUE_TOPIC_DISK_BYTES, GAUGE, "synaxis_queue_topic_disk_bytes", TOPIC,                                          \
      "Bytes that a topic takes in this node's message files, for the 100 topics that take the most.")                 \
    X(QUEUE_MEMORY_BYTES, GAUGE, "synaxis_queue_memory_bytes", NONE,                                                   \
      "The memory of this node's topics, as counted against QUEUE_MEMORY.")                                            \
    X(QUEUE_MEMORY_BOUND_BYTES, GAUGE, "synaxis_queue_memory_bound_bytes", NONE,                                       \
      "The value of QUEUE_MEMORY.")                                                                                    \
    X(QUEUE_GROUP_IN_FLIGHT, GAUGE, "synaxis_queue_group_in_flight", CONSUMER_GROUP,                                   \
      "Deliveries to a consumer group that are neither acknowledged nor expired.")                                     \
    X(QUEUE_GROUP_DEAD, GAUGE, "synaxis_queue_group_dead", CONSUMER_GROUP, "Dead letters of a consumer group.")        \
    X(QUEUE_BYTES, GAUGE, "synaxis_queue_bytes", NONE, "Bytes of stored messages.")                                    \
    X(QUEUE_YOUNG_BYTES, GAUGE, "synaxis_queue_young_bytes", NONE,                                                     \
      "Bytes of messages that are held in memory until they are written to the message files.")                        \
    X(QUEUE_STATE_BYTES, GAUGE, "synaxis_queue_state_bytes", NONE,                                                     \
      "Estimated memory of this node's partitions and consumer group positions.")                                      \
    X(QUEUE_IN_FLIGHT, GAUGE, "synaxis_queue_in_flight", NONE,                                                         \
      "Deliveries that are neither acknowledged nor expired.")                                                         \
    X(QUEUE_WAITING, GAUGE, "synaxis_queue_waiting", NONE,                                                             \
      "Consumers and stream readers that are waiting for messages.")                                                   \
    X(QUEUE_DEAD, GAUGE, "synaxis_queue_dead", NONE, "Dead letters that were not redriven.")                              \
    X(QUEUE_PUBLISHED_TOTAL, COUNTER, "synaxis_queue_published_total", NONE, "Messages published.")                       \
    X(QUEUE_DUPLICATES_TOTAL, COUNTER, "synaxis_queue_duplicates_total", NONE,                                         \
      "Publishes that were dropped as duplicates because their ID was already known.")                                 \
    X(QUEUE_DELIVERIES_TOTAL, COUNTER, "synaxis_queue_deliveries_total", NONE, "Deliveries to consumers.")                \
    X(QUEUE_REDELIVERIES_TOTAL, COUNTER, "synaxis_queue_redeliveries_total", NONE,                                        \
      "Deliveries of messages that were delivered before.")                                                               \
    X(QUEUE_ACKED_TOTAL, COUNTER, "synaxis_queue_acked_total", NONE, "Deliveries acknowledged.")                          \
    X(QUEUE_NACKED_TOTAL, COUNTER, "synaxis_queue_nacked_total", NONE,                                                 \
      "Deliveries that consumers rejected with QUEUE.NACK.")                                                           \
    X(QUEUE_DEAD_LETTERS_TOTAL, COUNTER, "synaxis_queue_dead_letters_total", NONE,                                     \
      "Messages that became dead letters.")                                                                            \
    X(QUEUE_REDRIVEN_TOTAL, COUNTER, "synaxis_queue_redriven_total", NONE, "Dead letters made available again.")          \
    X(QUEUE_EXPIRED_TOTAL, COUNTER, "synaxis_queue_expired_total", NONE,                                               \
      "Messages that RETENTION or MAXAGE deleted before every consumer group had consumed them.")                      \
    X(QUEUE_OUTCOMES_EVICTED_TOTAL, COUNTER, "synaxis_queue_outcomes_evicted_total", NONE, \
      "Outcomes of messages that were forgotten before their time, because they had used up their share of room.") \
    X(QUEUE_OUTCOMES_MEMORY_BYTES, GAUGE, "synaxis_queue_outcomes_memory_bytes", NONE, \
      "The memory that the outcomes of messages take on this node.") \
    X(QUEUE_OUTCOMES_DISK_BYTES, GAUGE, "synaxis_queue_outcomes_disk_bytes", NONE, \
      "An upper bound of the payloads and results that outcomes keep on this node's disk.") \
    X(QUEUE_STALE_RECEIPTS_TOTAL, COUNTER, "synaxis_queue_stale_receipts_total", NONE,                                 \
      "Acknowledgements and rejections whose receipt was no longer valid.")                                            \
    X(QUEUE_CONSUMER_GROUPS, GAUGE, "synaxis_queue_consumer_groups", NONE,                                             \
      "Consumer groups that have or had members.")                                                                     \
    X(QUEUE_MEMBERS, GAUGE, "synaxis_queue_consumer_group_members", NONE, "Live members of consumer groups.")             \
    X(QUEUE_REBALANCES_TOTAL, COUNTER, "synaxis_queue_rebalances_total", NONE,                                            \
      "Changes of a consumer group's assignment.")                                                                        \
    X(QUEUE_MEMBERS_EXPIRED_TOTAL, COUNTER, "synaxis_queue_members_expired_total", NONE,                               \
      "Consumers that were removed because they were silent for their TTL.")                                           \
    X(POPS_RETURNED_TOTAL, COUNTER, "synaxis_pops_returned_total", NONE,                                               \
      "Blocking pops whose elements were put back because their client had disconnected.")                             \
    X(POPS_EXPIRED_TOTAL, COUNTER, "synaxis_pops_expired_total", NONE,                                                    \
      "Blocking pops whose elements were put back or aside because no node confirmed their delivery.")                    \
    X(CACHE_HITS_TOTAL, COUNTER, "synaxis_cache_hits_total", NONE, "Reads served at once from this node's cache.")     \
    X(CACHE_MISSES_TOTAL, COUNTER, "synaxis_cache_misses_total", NONE,                                                 \
      "Reads that had to wait for a copy of the key.")                                                                 \
    X(CACHE_BUS_TRANSACTIONS_TOTAL, COUNTER, "synaxis_cache_bus_transactions_total", TRANSACTION,                      \
      "Cache coherence requests that this node sent to leaders, by kind.")                                             \
    X(CACHE_LINES, GAUGE, "synaxis_cache_lines", STATE,                                                                \
      "Cached copies on this node, by MESI state. State I counts copies whose lease has expired.")                     \
    X(CACHE_BYTES, GAUGE, "synaxis_cache_bytes", NONE, "Bytes of cached copies, as counted against CACHE_SIZE.")       \
    X(CACHE_EVICTIONS_TOTAL, COUNTER, "synaxis_cache_evictions_total", NONE,                                           \
      "Cached copies that were dropped because CACHE_SIZE was full.")                                                  \
    X(CACHE_INVALIDATIONS_TOTAL, COUNTER, "synaxis_cache_invalidations_total", NONE,                                   \
      "Cached copies that were dropped because another node wrote the key or took ownership of it.")                   \
    X(CACHE_DOWNGRADES_TOTAL, COUNTER, "synaxis_cache_downgrades_total", NONE,                                         \
      "Cached copies that changed from owned to shared because another node read the key.")                            \
    X(CACHE_FLUSHES_TOTAL, COUNTER, "synaxis_cache_flushes_total", NONE,                                               \
      "Modified copies that were flushed to the replicated store.")                                                    \
    X(CACHE_WRITES_LOST_TOTAL, COUNTER, "synaxis_cache_writes_lost_total", NONE,                                       \
      "Unflushed writes that were lost because the key had a newer value by then.")                                    \
    X(CACHE_LEASE_EXPIRIES_TOTAL, COUNTER, "synaxis_cache_lease_expiries_total", NONE,                                 \
      "Cache leases of this node that ended, because they expired or the leader changed.")                             \
    X(CACHE_SERVED_TRANSACTIONS_TOTAL, COUNTER, "synaxis_cache_served_transactions_total", TRANSACTION,                \
      "Cache coherence requests that this node received as a leader, by kind.")                                        \
    X(CACHE_SENT_INVALIDATIONS_TOTAL, COUNTER, "synaxis_cache_sent_invalidations_total", NONE,                         \
      "Invalidation rounds that this node started as a leader. A round goes to every node that may have the key.")     \
    X(CACHE_SENT_DOWNGRADES_TOTAL, COUNTER, "synaxis_cache_sent_downgrades_total", NONE,                               \
      "Requests to share an owned key that this node sent as a leader.")                                               \
    X(CACHE_FENCES_TOTAL, COUNTER, "synaxis_cache_fences_total", NONE,                                                 \
      "Keys that this node, as a leader, took back from an owner whose lease had expired.")                            \
    X(CACHE_LEASES_GRANTED_TOTAL, COUNTER, "synaxis_cache_leases_granted_total", NONE,                                 \
      "Cache leases that this node granted as a leader.")                                                              \
    X(CACHE_ACKS_OVERDUE_TOTAL, COUNTER, "synaxis_cache_acks_overdue_total", NONE,                                     \
      "Times that this node, as a leader, waited for a silent node until that node's lease expired.")                  \
    X(CACHE_GATEWAY_WAITS_TOTAL, COUNTER, "synaxis_cache_gateway_waits_total", NONE,                                   \
      "Times that this node, as a leader, delayed writes until the lease of a silent gateway expired.")                \
    X(CACHE_GATEWAY_LEASES, GAUGE, "synaxis_cache_gateway_leases", NONE,                                               \
      "Valid leases that this node has lent as a leader: one for each gateway and Raft group whose copies it uses.")   \
    X(CACHE_DIRECTORY_KEYS, GAUGE, "synaxis_cache_directory_keys", NONE,                                               \
      "Keys whose cached copies this node tracks as a leader.")                                                        \
    X(CACHE_MEMORY_KEYS, GAUGE, "synaxis_cache_memory_keys", NONE, "The number of keys.")                              \
    X(CACHE_MEMORY_BYTES, GAUGE, "synaxis_cache_memory_bytes", NONE,                                                   \
      "Bytes of the keys and values on this node, as counted against CACHE_MEMORY.")                                   \
    X(CACHE_MEMORY_BOUND_BYTES, GAUGE, "synaxis_cache_memory_bound_bytes", NONE,                                       \
      "The memory that this node's keys may use, including fill leases and stale values: normally CACHE_MEMORY.")      \
    X(CACHE_MEMORY_EXPIRING, GAUGE, "synaxis_cache_memory_keys_with_expiry", NONE, "Keys that have a time to live.") \
    X(CACHE_MEMORY_EXPIRED_TOTAL, COUNTER, "synaxis_cache_memory_expired_total", NONE,                                 \
      "Keys that were deleted because they expired.")                                                                  \
    X(CROSS_SLOT_TOTAL, COUNTER, "synaxis_cross_slot_total", CROSS_SLOT,                                               \
      "Requests that used several hash slots of database 0. More shards can make a script, transaction or command "    \
      "fail with CROSSGROUP. A splittable command, such as MSET, would only stop being atomic.")                       \
    X(CEILING_REACHED_TOTAL, COUNTER, "synaxis_ceiling_reached_total", NONE,                                           \
      "Scripts, commands and transactions that this node's replicas stopped at WORK_CEILING or SCRIPT_MEMORY.")        \
    X(CACHE_MEMORY_EVICTED_TOTAL, COUNTER, "synaxis_cache_memory_evicted_total", NONE, "Keys evicted because CACHE_MEMORY was full.") \
    X(CACHE_FLUSHES_REFUSED_TOTAL, COUNTER, "synaxis_cache_flushes_refused_total", NONE,                               \
      "Flushes of modified copies that the replicated store refused.")                                                 \
    X(CACHE_TRACKING_CLIENTS, GAUGE, "synaxis_cache_tracking_clients", NONE, "Connections with CLIENT TRACKING on.")      \
    X(CACHE_TRACKING_KEYS, GAUGE, "synaxis_cache_tracking_keys", NONE, "Keys that are tracked for CLIENT TRACKING.")   \
    X(CONSENSUS_GROUPS_LED, GAUGE, "synaxis_consensus_groups_led", NONE, "Raft groups that this node leads.")          \
    X(CONSENSUS_GROUPS, GAUGE, "synaxis_consensus_groups", NONE, "Raft groups in the whole cluster.")                  \
    X(CONSENSUS_GROUPS_WITHOUT_LEADER, GAUGE, "synaxis_consensus_groups_without_leader", NONE,                         \
      "Raft groups for which this node cannot reach a leader. Under PBFT, a primary without a quorum does not "        \
      "count.")                                                                                                        \
    X(CONSENSUS_REPLICA_LAG_ENTRIES, GAUGE, "synaxis_consensus_replica_lag_entries", FOLLOWER,                            \
      "Committed entries that a follower lacks. Only the leader exports it, once it knows the follower's position.")      \
    X(CONSENSUS_ELECTIONS_TOTAL, COUNTER, "synaxis_consensus_elections_total", NONE,                                   \
      "Elections in which this node was a candidate.")                                                                 \
    X(CONSENSUS_LEADER_CHANGES_TOTAL, COUNTER, "synaxis_consensus_leader_changes_total", NONE,                         \
      "Leader changes that this node saw.")                                                                            \
    X(CONSENSUS_VIEW_CHANGES_TOTAL, COUNTER, "synaxis_consensus_view_changes_total", NONE, "PBFT view changes.")          \
    X(CONSENSUS_REFUSED_TOTAL, COUNTER, "synaxis_consensus_refused_total", REFUSAL,                                    \
      "Under PBFT, refused messages of other replicas, by reason. A correct replica can cause only the reason time.")  \
    X(CONSENSUS_CERTIFICATE_SECONDS, SECONDS, "synaxis_consensus_certificate_seconds", NONE,                           \
      "Under PBFT, the time from when this node sees a batch proposed until 2f+1 replicas have stored it durably.")    \
    X(CONSENSUS_PROPOSALS_TOTAL, COUNTER, "synaxis_consensus_proposals_total", NONE,                                   \
      "Log entries that this node proposed as a leader.")                                                              \
    X(CONSENSUS_BATCH_ENTRIES, AMOUNT, "synaxis_consensus_batch_entries", NONE,                                        \
      "Log entries that a Raft group applied in one iteration of the event loop.")                                     \
    X(REPLICA_CHECKS_TOTAL, COUNTER, "synaxis_replica_checks_total", NONE,                                             \
      "State comparisons in which a majority of a Raft group's replicas agreed with this node.")                       \
    X(REPLICA_DIVERGED, GAUGE, "synaxis_replica_diverged", NONE,                                                          \
      "1 if this node has stopped serving because its state differs from the majority's, else 0.")                        \
    X(REPLICA_REPAIRS_TOTAL, COUNTER, "synaxis_replica_repairs_total", NONE,                                           \
      "Under PBFT, times that this node's state differed from a stable checkpoint and was fetched from its peers.")    \
    X(REPLICA_DISPUTED_GROUPS, GAUGE, "synaxis_replica_disputed_groups", NONE,                                         \
      "Raft groups whose replicas differ without a majority for any one state.")                                       \
    X(SNAPSHOTS_TOTAL, COUNTER, "synaxis_snapshots_total", NONE, "Snapshots written.")                                    \
    X(SNAPSHOT_INSTALLS_TOTAL, COUNTER, "synaxis_snapshot_installs_total", NONE, "Snapshots received and installed.")     \
    X(MEMORY_LIMIT_BYTES, GAUGE, "synaxis_memory_limit_bytes", NONE,                                                      \
      "The smallest of physical memory, the cgroup's limit and ulimit when the node started; 0 if unknown.")              \
    X(WAL_FSYNC_SECONDS, SECONDS, "synaxis_wal_fsync_seconds", NONE, "Time to make one batch of the log durable.")        \
    X(WAL_BYTES_TOTAL, COUNTER, "synaxis_wal_bytes_total", NONE, "Bytes written to the log.")                             \
    X(WAL_SIZE_BYTES, GAUGE, "synaxis_wal_size_bytes", NONE, "Size of the log's segments.")                               \
    X(WAL_SPACE_LOW, GAUGE, "synaxis_wal_space_low", NONE,                                                             \
      "1 while the disk is full except for its reserve, else 0.")                                                      \
    X(DISK_HEADROOM_BYTES, GAUGE, "synaxis_disk_headroom_bytes", NONE,                                                 \
      "Free space that is left until the disk counts as full. Absent if it is not known.")                             \
    X(WAL_STALLED, GAUGE, "synaxis_wal_stalled", NONE,                                                                 \
      "1 while the disk has completed no write to the log for 2 s although one is waiting, else 0.")                   \
    X(WAL_STALLS_TOTAL, COUNTER, "synaxis_wal_stalls_total", NONE, "Times that synaxis_wal_stalled became 1.")         \
    X(WAL_UNWRITTEN_BYTES, GAUGE, "synaxis_wal_unwritten_bytes", NONE,                                                 \
      "Bytes that wait to be written to the log. From 32 MiB on, new writes wait.")                                    \
    X(TLS_CERTIFICATE_EXPIRY, GAUGE, "synaxis_tls_certificate_expiry_timestamp_seconds", NONE,                         \
      "Unix time at which this node's certificate expires, or 0 if it has none.")                                      \
    X(BACKUP_LAST_SUCCESS, GAUGE, "synaxis_backup_last_success_timestamp_seconds", NONE,                                  \
      "Unix time at which the last backup was completed. Absent until one completes after this node's start.")            \
    X(ARCHIVE_RESTORABLE, GAUGE, "synaxis_archive_restorable_timestamp_seconds", ARCHIVE,                              \
      "The latest Unix time to which this archive can be restored, or 0 if no base leads to its last mark.")           \
    X(ARCHIVE_STATE, GAUGE, "synaxis_archive_state", ARCHIVE_STATE, "1 for the archive's present state.")              \
    X(ARCHIVES_RETIRED, GAUGE, "synaxis_archives_retired", NONE, "The retired archives that this member remembers.")   \
    X(ARCHIVE_LAST_MARK, GAUGE, "synaxis_archive_last_mark_timestamp_seconds", NONE,                                   \
      "The latest Unix time to which an archive can be restored. 0 until an archiver reports to this process.")        \
    X(ARCHIVE_LAST_GAP, GAUGE, "synaxis_archive_last_gap_timestamp_seconds", NONE,                                     \
      "Unix time at which an archiver last found a gap in its archive. 0 if none has reported one to this process.")   \
    X(TLS_CHAIN_EXPIRY, GAUGE, "synaxis_tls_chain_expiry_timestamp_seconds", PART,                                     \
      "Unix time at which the leaf certificate, the first intermediate and the first CA in use expire. Absent "        \
      "without TLS.")                                                                                                  \
    X(GATEWAY_LINKS, GAUGE, "synaxis_gateway_links", NONE, "Gateways that are linked to this member.")                    \
    X(GATEWAY_FAILED_REQUESTS_TOTAL, COUNTER, "synaxis_gateway_failed_requests_total", NONE,                           \
      "Requests that failed at gateways with LOADING, NOQUORUM, UNCERTAIN, BUSY, FULL or OOM.")                        \
    X(GATEWAY_BROKEN_LINKS, GAUGE, "synaxis_gateway_broken_links", PEER,                                               \
      "Gateways that have no direct link to a running member.")                                                        \
    X(GATEWAY_OLD_SECRET_LINKS, GAUGE, "synaxis_gateway_old_secret_links", NONE,                                       \
      "Gateways that have authenticated with GATEWAY_SECRET_OLD.")                                                     \
    X(GATEWAY_RELEASES, GAUGE, "synaxis_gateway_releases", VERSION,                                                    \
      "Gateways by release. Beyond eight releases, the label is `other`.")                                             \
    X(GATEWAY_CONNECTIONS, GAUGE, "synaxis_gateway_connections", NONE,                                                 \
      "Open client connections of all gateways.")                                                                      \
    X(GATEWAY_QUEUE_WAITING, GAUGE, "synaxis_gateway_queue_waiting", NONE,                                             \
      "Consumers that wait at gateways, in addition to the sum of synaxis_queue_waiting over the members.")            \
    X(GATEWAY_NOT_READY, GAUGE, "synaxis_gateway_not_ready", NONE,                                                     \
      "Linked gateways that are not ready.")                                                                           \
    X(GATEWAY_AT_MAXCLIENTS, GAUGE, "synaxis_gateway_at_maxclients", NONE,                                             \
      "Gateways that have reached MAXCLIENTS.")                                                                        \
    X(GATEWAY_MEMORY_RATIO, RATIO, "synaxis_gateway_memory_ratio", NONE,                                               \
      "The highest share of synaxis_memory_limit_bytes that is resident at any gateway.")                              \
    X(GATEWAY_CLIENT_MEMORY_RATIO, RATIO, "synaxis_gateway_client_memory_ratio", NONE,                                 \
      "The highest share of CLIENT_MEMORY that any gateway uses.")                                                     \
    X(GATEWAY_ROUND_TRIP_SECONDS, MICROSECONDS, "synaxis_gateway_round_trip_seconds", NONE,                            \
      "The longest round-trip time between any gateway and a member.")                                                 \
    X(GATEWAY_TLS_CHAIN_EXPIRY, GAUGE, "synaxis_gateway_tls_chain_expiry_timestamp_seconds", PART,                     \
      "The earliest synaxis_tls_chain_expiry_timestamp_seconds of any gateway.")                                       \
    X(VIA_GATEWAY_REQUESTS_TOTAL, COUNTER, "synaxis_via_gateway_requests_total", REQUEST_STATUS,                       \
      "The part of the synaxis_requests_total of gateways that they passed to this member.")                           \
    X(VIA_GATEWAY_LATENCY_SECONDS, SECONDS, "synaxis_via_gateway_operation_latency_seconds", OPERATION,                \
      "The part of the synaxis_operation_latency_seconds of gateways that they passed to this member.")                \
    X(VIA_GATEWAY_CACHE_HITS_TOTAL, COUNTER, "synaxis_via_gateway_cache_hits_total", NONE,                             \
      "Keys that gateways read from their own copies, as far as they passed the count to this member.")                \
    X(VIA_GATEWAY_CACHE_MISSES_TOTAL, COUNTER, "synaxis_via_gateway_cache_misses_total", NONE,                         \
      "Keys of databases with copies for which gateways asked a leader, as far as they passed the count to this member.")\
    X(REPORTS_TO_MEMBERS, GAUGE, "synaxis_reports_to_members", NONE,                                                   \
      "1 at a gateway whose requests the members count, else 0.")                                                      \
    X(IS_GATEWAY, GAUGE, "synaxis_is_gateway", NONE, "1 at a gateway, and 0 at a member.")                             \
    X(PEER_LINKS, GAUGE, "synaxis_peer_links", NONE, "Peers with a working connection.")                                  \
    X(PEER_UP, GAUGE, "synaxis_peer_up", PEER, "1 if this node has a working connection to that member, else 0.")         \
    X(PEER_ROUND_TRIP_SECONDS, MICROSECONDS, "synaxis_peer_round_trip_seconds", PEER,                                  \
      "Round-trip time to each peer, as measured by TCP.")                                                             \
    X(PEER_FRAMES_IN_TOTAL, COUNTER, "synaxis_peer_frames_in_total", NONE, "Frames received from peers.")                 \
    X(PEER_FRAMES_OUT_TOTAL, COUNTER, "synaxis_peer_frames_out_total", NONE, "Frames sent to peers.")                     \
    X(PEER_BYTES_IN_TOTAL, COUNTER, "synaxis_peer_bytes_in_total", NONE, "Bytes received from peers.")                    \
    X(PEER_BYTES_OUT_TOTAL, COUNTER, "synaxis_peer_bytes_out_total", NONE, "Bytes sent to peers.")                        \
    X(PAUSE_SECONDS, SECONDS, "synaxis_pause_seconds", NONE, "Times for which work blocked this node, from 200 ms up.") \
    X(CPU_STARVED, GAUGE, "synaxis_cpu_starved", NONE, \
      "1 if in the last 30 s this node got less than a sixth of the processor time that it needed, else 0.") \
    X(READY, GAUGE, "synaxis_ready", NONE, "1 while /readyz returns 200, else 0. /readyz?verbose gives the reason.")   \
    X(CLUSTER_NODES, GAUGE, "synaxis_cluster_nodes", NONE, "Members of the cluster.")                                     \
    X(CLUSTER_VERSION, GAUGE, "synaxis_cluster_version", NONE, "The cluster version.")                                 \
    X(CLUSTER_VERSION_SUPPORTED, GAUGE, "synaxis_cluster_version_supported", NONE,                                     \
      "The version that the cluster can be raised to. It is the current one while a member is down.")                  \
    X(SWITCH_SEALED, GAUGE, "synaxis_switch_sealed", NONE, "1 while clients are refused because of a planned switch.") \
    X(CLUSTER_QUORUM, GAUGE, "synaxis_cluster_quorum", NONE,                                                           \
      "Members needed for a quorum: a majority, or all but f under PBFT.")                                             \
    X(CLUSTER_NODES_ALIVE, GAUGE, "synaxis_cluster_nodes_alive", NONE,                                                 \
      "Members that this node is in contact with, including itself.")                                                  \
    X(NODE_FAILURES_TOLERATED, GAUGE, "synaxis_cluster_node_failures_tolerated", NONE,                                 \
      "Further node failures that every Raft group led by this node survives. The minimum over all nodes is the "      \
      "cluster's. It is 0 while some group has no leader, and otherwise absent on a node that leads none.")            \
    X(ZONE_FAILURES_TOLERATED, GAUGE, "synaxis_cluster_zone_failures_tolerated", NONE,                                 \
      "The same for failures of whole zones. Absent if no node has a NODE_ZONE.")                                      \
    X(GROUPS_LACKING_REDUNDANCY, GAUGE, "synaxis_consensus_groups_lacking_redundancy", NONE,                           \
      "Raft groups led by this node that survive fewer node or zone failures than expected.")                          \
    X(LOG_LINES_HELD_BACK_TOTAL, COUNTER, "synaxis_log_lines_held_back_total", NONE,                                   \
      "Log lines that were dropped by the rate limit.")

/* X(ID, name, help): gauges of each group replicated here, labelled with its number. */
#define METRICS_GROUP_TABLE(X)                                                                                            \
    X(TERM, "synaxis_consensus_term", "Current term (Raft) or view plus 1 (PBFT).")                                              \
    X(ROLE, "synaxis_consensus_role",                                                                                  \
      "This node's role: 0 for follower, 1 for pre-candidate, 2 for candidate, 3 for leader, 4 for learner.")          \
    X(COMMIT_INDEX, "synaxis_consensus_commit_index", "Index of the newest entry known to be committed.")                 \
    X(APPLIED_INDEX, "synaxis_consensus_applied_index", "Index of the newest entry applied to the state machine.")        \
    X(LOG_ENTRIES, "synaxis_consensus_log_entries", "Entries of the log that no durable snapshot covers.")                \
    X(PENDING_ENTRIES, "synaxis_consensus_pending_entries", "Entries of the log that are not known to be committed.")     \
    X(HAS_LEADER, "synaxis_consensus_has_leader", "1 while this node knows the Raft group's leader, else 0.")

/* The bounded label sets. X(ID, value). Only TOPIC and CONSUMER_GROUP have names that clients chose, of the largest hundred (queue_topic_metrics.c); PEER and FOLLOWER those of nodes. */
/* Gateways send request types and operations by position, so new ones go at the end. */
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
#define METRICS_CROSS_SLOT_KINDS(X)                                                                                    \
    X(SCRIPT, "script") X(TRANSACTION, "transaction") X(COMMAND, "command") X(SPLITTABLE, "splittable")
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
    X(HTTP, "http", "A request that is not valid HTTP/1.1.")                                                           \
    X(JSON, "json", "A body that is not the JSON that the route expects.")                                             \
    X(ARGUMENT, "argument", "A command that is unknown, or has a bad argument.")                                          \
    X(LIMIT, "limit", "A request that exceeds a limit.")                                                               \
    X(AUTH, "auth", "A wrong password.")                                                                                  \
    X(NOAUTH, "noauth", "A command before authentication, or a client that did not authenticate in time.")             \
    X(CROSS_PROTOCOL, "cross_protocol", "HTTP on the RESP or peer port.")                                                 \
    X(CROSS_SITE, "cross_site", "An HTTP request for a page of another site, or under a host name that is not served.")   \
    X(CONNECTIONS, "connections", "A connection beyond the limit.")                                                       \
    X(TLS, "tls", "A TLS handshake failed or timed out, or a record was damaged.")                                           \
    X(TLS_OR_PLAIN, "tls_or_plain", "TLS on a plain port, or plain text on a TLS port.")                               \
    X(OUTPUT, "output", "A connection that was closed because its client did not read.")                               \
    X(SESSION, "session", "A connection that may have lost its CONNECTION locks.")                                     \
    X(SLOW, "slow", "A request that took too long to arrive.")                                                            \
    X(BUSY, "busy", "A request that arrived while the node was overloaded.")                                           \
    X(PEER, "peer", "A peer message that is unknown, unauthenticated or malformed.")                                   \
    X(PEER_CERTIFICATE, "peer_certificate", "A peer whose certificate does not match its node name.")                  \
    X(PEER_KEY, "peer_key", "A peer whose key is missing from PEER_KEYS, or differs.")                                 \
    X(PEER_ENGINE, "peer_engine", "A peer whose script engine computes different results from this node's.")           \
    X(PEER_MAC, "peer_code", "A peer message that failed authentication (bad MAC).")                                   \
    X(REPLAY, "replay", "A peer message that was replayed.")                                                           \
    X(FORWARD, "forward", "A forwarded request that is malformed.")                                                       \
    X(ANSWER, "answer", "A peer's reply that does not match the request.")                                             \
    X(ENTRY, "entry", "A committed entry that is malformed and was not applied.")                                         \
    X(SNAPSHOT, "snapshot", "An invalid or unexpected part of a snapshot.")

#endif
