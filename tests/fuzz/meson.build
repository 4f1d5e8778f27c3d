# libFuzzer targets; tools/testing/fuzz.sh builds and runs them.
# The targets replace these functions with their own __wrap_ versions. The comment at the top of each file says why.
wrapped = {
  'backup_restore' : ['server_settings', 'store_backend_open', 'store_backend_close', 'data_owner_assign', 'reseed_wall_ms', 'getrandom'],
  'cli_replies' : ['channel_open', 'channel_send', 'channel_recv', 'dial_await_name', 'dial_is_resolving', 'dial_connect', 'process_close_socket',
    'getpeername', 'epoll_ctl', 'epoll_pwait2', 'poll', 'pthread_tryjoin_np', 'clock_gettime',
    'clock_nanosleep', 'nanosleep', 'usleep', 'fork', 'pthread_create', 'pthread_join', 'pthread_cond_wait'],
  'fast_start' : ['access_catalogue_new'],
  'redis_replies' : ['redisConnectUnixWithTimeout', 'redisSetTimeout', 'redisCommandArgv', 'redisFree', 'nanosleep'],
  'replication_stream' : ['write_batch_lane', 'write_batch_server', 'lane_add', 'write_batch_count_slow_command', 'write_batch_commit',
    'write_batch_empty_database', 'import_select', 'import_copy'],
}
wraps = {}
foreach file, functions : wrapped
  args = []
  foreach f : functions
    args += '-Wl,--wrap=' + f
  endforeach
  wraps += {file : declare_dependency(link_args : args)}
endforeach
fast_start_lib = static_library('fast_start', 'fast_start.c', dependencies : nodes_dep)
fast_start_dep = declare_dependency(link_whole : fast_start_lib, dependencies : wraps['fast_start'])
fuzz_node_lib = static_library('fuzz_node', 'fuzz_node.c', include_directories : '../nodes', dependencies : [nodes_dep, storage_dep])
fuzz_node_dep = declare_dependency(link_with : [fuzz_node_lib, one_node_lib], include_directories : '../nodes',
  dependencies : [nodes_dep, storage_dep, fast_start_dep])
fuzz_targets = {
  'append_only_files' : [cli_dep],
  'backup_restore' : [io_dep, fast_start_dep, wraps['backup_restore']],
  'binary_formats' : [fuzz_node_dep, fake_host_dep, tls_dep],
  'cache_memory' : [cache_dep, cache_ops_dep],
  'cache_msgs' : [cache_dep],
  'cache_ops' : [cache_ops_dep],
  'cli_replies' : [cli_dep, jansson_dep, declare_dependency(sources : files('library_calls.c') + library_call_files), wraps['cli_replies']],
  'client_commands' : [fuzz_node_dep, client_dep],
  'engine_batches' : [forged_batches_dep, fast_start_dep],
  'gateway_links' : [fuzz_node_dep],
  'http_requests' : [communication_dep, utils_dep],
  'json_bodies' : [communication_dep, utils_dep, jansson_dep],
  'lock_ops' : [locks_dep],
  'log_recovery' : [storage_dep],
  'pbft_messages' : [pbft_dep, utils_dep],
  'peer_frames' : [communication_dep, consensus_dep, utils_dep],
  'peer_messages' : [fuzz_node_dep],
  'raft_messages' : [consensus_dep],
  'rdb_files' : [rdb_dep],
  'redis_replies' : [io_store_dep, wraps['redis_replies']],
  'relayed_links' : [fuzz_node_dep],
  'replication_stream' : [cli_dep, wraps['replication_stream']],
  'resp_commands' : [communication_dep, utils_dep],
  'resp_replies' : [client_dep, communication_dep, utils_dep, jansson_dep],
  'script_rules' : [nodes_dep],
  'scripts' : [fake_host_dep],
  'service_requests' : [fuzz_node_dep],
  'snapshot_load' : [storage_dep],
  'state_transfer' : [fuzz_node_dep],
  'text_formats' : [cli_dep, io_dep, jansson_dep],
}
foreach f, deps : fuzz_targets
  if get_option('fuzz')
    executable('fuzz_' + f, f + '.c', dependencies : deps, include_directories : src_inc, c_args : '-fsanitize=fuzzer', link_args : '-fsanitize=fuzzer')
  endif
  # The corpus in every build: seeds, and what was once found.
  test('corpus_' + f, executable('replay_' + f, f + '.c', 'replay.c', dependencies : deps, include_directories : src_inc),
    args : [meson.current_source_dir() / 'corpus' / f], suite : 'fuzz')
endforeach
