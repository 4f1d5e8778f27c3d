"""Says which tests run.py selects, and how it runs them. An entry names a module or one test (module.function)."""

# These run under --consensus pbft. A test that does not apply there skips itself with harness.needs_raft().
ON_PBFT = """
    test_access_rules test_acl test_bad_http test_bad_resp test_cache_lease test_cache_ops test_cache_random test_cache_scripts
    test_can_stop test_client_unblock test_clients test_combined test_command_keys test_crash test_databases test_deadlocks
    test_downtime test_drivers test_eval test_events test_gone test_http test_http_people test_ids test_inspect test_large_values
    test_life test_lock_owners test_locks test_log_events test_many_keys test_moving test_node_types test_pbft test_pipeline_order
    test_queue test_queue_crash test_queue_fence test_queue_http test_queue_input test_queue_made_again test_queue_workers
    test_reset_fence test_rotation test_script_limits test_server_info test_settings test_stream_keys test_streams test_streams_random
    test_suspend test_transactions test_transactions_drivers test_transactions_random
""".split()

# These run under --store redis. They do not depend on a data directory.
IN_REDIS = """
    test_cache test_crash test_growth test_locks test_members test_queue test_queue_crash test_queue_fence test_streams
""".split()

# These run under --tls. They connect only through Node.client() and Node.request().
BY_TLS = """
    test_cache test_cache_coherence test_crash test_deadlocks test_lock_owners test_locks test_members test_partition test_pbft
    test_queue test_queue_crash test_queue_fence test_queue_http test_streams test_suspend
""".split()

# The default tier leaves these out. Every feature must keep at least one test that is not listed here.
FULL_ONLY = """
    test_install.test_a_clone_is_installed_and_works_without_its_sources
""".split()

# The default tier runs only these under --consensus pbft.
PBFT_SAMPLE = """
    test_locks
""".split()

# These take longest, so they start first and the run does not end with one test running alone.
START_FIRST = """
    test_combined
""".split()

# These write so much that the fsync calls of other tests would wait for seconds, so their data is kept in memory.
WRITES_MUCH = """
    test_large_values test_many_keys
""".split()
