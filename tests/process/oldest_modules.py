"""The traits of the oldest test modules, which are at the top level. A new test states its own with @traits instead."""

MODULES = {
    'test_bad_http': dict(pbft=True),
    'test_bad_resp': dict(pbft=True),
    'test_cache': dict(redis_store=True, tls=True, beside=True),
    'test_cache_bcast': dict(tier='full'),
    'test_cache_coherence': dict(tier='full', tls=True, beside=True),
    'test_cache_drivers': dict(tier='full'),
    'test_cache_faults': dict(tier='full'),
    'test_cache_lease': dict(tier='extended', pbft=True, beside=True),
    'test_cache_ops': dict(pbft=True),
    'test_cache_scripts': dict(pbft=True, pbft_in_ci=True, redis_store=True, tls=True, beside=True),
    'test_cache_track': dict(beside=True),
    'test_crash': dict(tier='full', pbft=True, redis_store=True, tls=True, on_disk=True),
    'test_disk': dict(on_disk=True),
    'test_drivers': dict(pbft=True),
    'test_http': dict(pbft=True),
    'test_locks': dict(pbft=True, pbft_in_ci=True, redis_store=True, tls=True, beside=True),
    'test_members': dict(redis_store=True, tls=True),
    'test_partition': dict(tier='full', tls=True),
    'test_queue': dict(pbft=True, redis_store=True, tls=True),
    'test_queue_crash': dict(tier='extended', pbft=True, redis_store=True, tls=True, on_disk=True),
    'test_queue_disk': dict(tier='full', on_disk=True),
    'test_queue_fence': dict(pbft=True, pbft_in_ci=True, redis_store=True, tls=True, beside=True),
    'test_queue_http': dict(pbft=True, tls=True),
    'test_queue_input': dict(pbft=True),
    'test_run_script': dict(tier='full'),
    'test_streams': dict(pbft=True, redis_store=True, tls=True, beside=True),
}

# As with @traits, these win over the values of the module.
TESTS = [
    (dict(beside=False), """
        test_cache_coherence.test_cache_written_at_one_node_is_read_at_all
        test_cache_coherence.test_cache_written_back_at_one_node_is_read_at_all
        test_cache_coherence.test_cache_read_while_written_back
        test_cache_coherence.test_cache_counters_over_all_nodes_back
        test_cache_coherence.test_cache_counters_with_one_line
    """),
    (dict(pbft_in_ci=True), """
        test_streams.test_streams_read_only_greater_ids
    """),
    (dict(tier='default'), """
        test_cache_bcast.test_bcast_does_not_hold_writes_up_for_a_stopped_listener
        test_cache_bcast.test_bcast_is_refused_with_write_back
        test_cache_bcast.test_tracking_options_as_redis
        test_cache_coherence.test_cache_checker_catches_what_it_is_for
        test_cache_coherence.test_cache_states_of_a_line
        test_cache_coherence.test_cache_invalidate
        test_cache_coherence.test_cache_invalidate_loses_nothing_dirty
        test_cache_drivers.test_cache_by_redis_cli
        test_cache_faults.test_cache_what_was_acknowledged_survives_kill_9_of_all
        test_cache_faults.test_cache_written_back_survives_its_owner_after_the_interval
        test_cache_faults.test_cache_a_clean_shutdown_flushes
        test_cache_faults.test_cache_a_shutdown_without_the_others_ends
        test_cache_faults.test_cache_writes_that_wait_for_room_end_together
        test_cache_faults.test_deleting_other_keys_does_not_lose_the_unflushed_write_of_a_new_key
        test_cache_lease.test_lease_of_a_stampede_where_nodes_have_no_replica
        test_cache_lease.test_lease_says_what_it_says
        test_cache_lease.test_lease_words_that_are_wrong_are_refused
        test_cache_lease.test_lease_is_not_given_to_who_is_gone
        test_cache_lease.test_lease_that_is_asked_for_has_no_owner_beside_it
        test_cache_lease.test_lease_survives_a_restart_of_all_nodes
        test_crash.test_a_second_sigterm_ends_at_once
        test_crash.test_a_change_of_leader_never_shortens_a_ttl
        test_crash.test_a_minority_refuses_and_never_grants
        test_partition.test_garbage_on_the_peer_port
        test_partition.test_a_shutdown_while_a_peer_is_being_dialled
        test_partition.test_every_address_of_a_host_is_tried
        test_queue_crash.test_one_producer_id_over_a_kill_of_its_leader
        test_queue_crash.test_a_waiting_consumer_is_served_by_the_next_leader
        test_queue_crash.test_deliveries_and_positions_survive_kill_9_of_all
        test_queue_crash.test_a_group_goes_on_when_the_node_of_its_members_dies
        test_queue_disk.test_a_full_disk_refuses_publishes_and_recovers
        test_queue_disk.test_a_short_block_outlasts_a_slow_join
        test_run_script.test_run_names_a_port_in_use_before_it_builds
        test_run_script.test_run_stop_knows_that_a_dead_node_is_dead_when_the_build_is_gone
        test_run_script.test_run_refuses_a_given_program_that_does_not_exist
    """),
    (dict(tier='extended'), """
        test_bad_http.test_i25_slowloris_headers
        test_bad_http.test_i33_metrics_under_many_scrapes
        test_bad_http.test_i26_slow_bodies
        test_bad_resp.test_connections_beyond_the_limit
        test_bad_resp.test_more_idle_clients_than_descriptors
        test_bad_resp.test_i09_strangers_are_not_kept
        test_bad_resp.test_i10_a_million_pipelined_commands_are_answered_when_read
        test_cache.test_cache_as_redis_resp2
        test_cache.test_cache_as_redis_resp3
        test_cache_coherence.test_cache_back_a_command_whose_key_is_not_given_up_says_so
        test_cache_coherence.test_cache_states_of_a_line_written_back
        test_cache_faults.test_cache_a_paused_node_serves_nothing_stale
        test_cache_memory.test_cache_memory_is_bounded
        test_cache_metrics.test_cache_metrics_count_what_happened
        test_cache_scripts.test_every_known_script_is_recognised_by_its_digest
        test_cache_scripts.test_redlock_scripts_do_what_they_say
        test_cache_scripts.test_redis_py_locks_run_unchanged
        test_cache_state.test_cache_state_has_lines_directory_and_memory
        test_cache_track.test_what_takes_a_copy_tells_of_it
        test_cli.test_a_cluster_without_majority_is_named
        test_cli.test_a_short_bench_prints_json
        test_cli.test_lock_run_renews_beyond_the_ttl
        test_cli.test_a_short_bench_of_the_cache_prints_json
        test_cli.test_cache_by_the_command_line
        test_crash.test_kill_9_of_the_leader_under_load
        test_crash.test_a_sigterm_moves_the_leader_without_an_election_timeout
        test_http.test_metrics_are_accepted_by_promtool
        test_locks.test_the_limits_on_a_session_ttl_and_on_the_wait_graph
        test_members.test_a_node_is_added_and_another_removed_under_load
        test_partition.test_a_leader_cut_off_with_resets
        test_queue.test_a_dead_consumers_messages_come_to_the_others_and_its_receipts_are_stale
        test_queue.test_names_that_no_topic_has_cost_no_memory
        test_queue_disk.test_consumed_backlogs_leave_the_disk
        test_queue_disk.test_a_small_filesystem_fills_with_a_backlog_and_recovers_when_it_is_consumed
        test_queue_input.test_large_claims_are_cut_and_nothing_is_lost
        test_run_script.test_run_brings_up_three_nodes_and_ctrl_c_stops_them
        test_streams.test_streams_as_redis_resp2
        test_streams.test_streams_that_are_large
        test_streams.test_streams_by_a_python_program
        test_streams.test_streams_by_a_node_program
        test_streams.test_streams_by_redis_benchmark
        test_streams.test_streams_as_redis_resp3
    """),
    (dict(tier='full'), """
        test_bad_resp.test_a_slow_reader_of_pushes_is_cut_off_not_buffered
        test_cache.test_cache_as_redis_with_few_lines
        test_cache.test_cache_as_redis_in_pipelines
        test_cache.test_lcs_as_redis_at_random
        test_cache.test_when_a_key_goes_is_told_alike
        test_cache.test_cache_scan_of_many_keys
        test_cache_memory.test_cache_memory_follows_the_leader
        test_cache_metrics.test_cache_counts_are_the_same_everywhere
        test_cache_metrics.test_cache_counters_never_fall
        test_cache_ops.test_cache_ops_as_redis_at_random
        test_cache_state.test_cache_state_of_a_stopped_node_is_unknown
        test_cache_track.test_a_write_anywhere_invalidates_what_was_read
        test_cache_track.test_the_push_comes_before_the_writer_is_answered
        test_cache_track.test_a_read_at_the_leader_is_invalidated_before_the_writer_is_answered
        test_cache_track.test_what_a_transaction_or_a_script_reads_is_tracked
        test_config.test_a_cluster_that_took_capital_letters_for_through_goes_on_so
        test_disk.test_a_node_that_was_away_is_caught_up_from_the_log
        test_disk.test_a_failed_fsync_stops_the_node_and_the_cluster_goes_on
        test_disk.test_one_node_on_a_full_filesystem_does_not_stop_the_cluster
        test_disk.test_a_disk_that_takes_a_second_per_flush
        test_disk.test_wall_clock_steps_change_nothing
        test_disk.test_a_monotonic_leap_on_one_node_harms_nothing
        test_disk.test_a_start_does_not_guess_the_settings_after_one_failed_read
        test_drivers.test_redis_benchmark_runs_lock_commands
        test_drivers.test_ioredis_resp3
        test_drivers.test_ioredis_resp2
        test_drivers.test_node_redis_resp3
        test_drivers.test_node_redis_resp2
        test_members.test_who_had_replicas_that_moved_away_is_ready_and_counts_them_no_more
        test_members.test_a_removed_node_cannot_disturb
    """),
    (dict(tier='full', beside=False), """
        test_cache_track.test_a_read_that_overlaps_a_write_is_invalidated_in_time
        test_cache_track.test_a_write_between_the_batches_of_an_mget_is_invalidated
        test_cache_track.test_an_invalidation_follows_a_reply_that_waited_behind_a_large_value
        test_streams.test_streams_pending_that_are_many
    """),
]


def stated():
    """Maps each module and test that is listed here to its values."""
    return MODULES | {name: values for values, names in TESTS for name in names.split()}
