# libFuzzer targets; tools/testing/fuzz.sh builds and runs them.
fuzz_node_lib = static_library('fuzz_node', 'fuzz_node.c', include_directories : '../nodes', dependencies : [nodes_dep, storage_dep])
fuzz_node_dep = declare_dependency(link_with : [fuzz_node_lib, one_node_lib], include_directories : '../nodes', dependencies : [nodes_dep, storage_dep])
# cli_replies.c replaces these functions, so that it opens no connection and never waits.
wrapped = []
foreach f : ['channel_open', 'channel_send', 'channel_recv', 'endpoint_connect', 'clock_gettime', 'clock_nanosleep', 'nanosleep', 'usleep', 'pthread_create']
  wrapped += '-Wl,--wrap=' + f
endforeach
fuzz_targets = {
  'binary_formats' : [fuzz_node_dep, fake_host_dep],
  'cache_memory' : [cache_dep, cache_ops_dep],
  'cache_msgs' : [cache_dep, cache_ops_dep],
  'cache_ops' : [cache_ops_dep],
  'cli_replies' : [cli_dep, jansson_dep, declare_dependency(link_args : wrapped)],
  'client_commands' : [fuzz_node_dep],
  'engine_batches' : [forged_batches_dep],
  'http_requests' : [communication_dep, utils_dep],
  'json_bodies' : [communication_dep, utils_dep, jansson_dep],
  'lock_ops' : [locks_dep],
  'log_recovery' : [storage_dep],
  'pbft_messages' : [pbft_dep, utils_dep],
  'peer_frames' : [communication_dep, consensus_dep, utils_dep],
  'peer_messages' : [fuzz_node_dep],
  'resp_commands' : [communication_dep, utils_dep],
  'resp_replies' : [communication_dep, utils_dep, jansson_dep],
  'scripts' : [fake_host_dep],
  'service_requests' : [fuzz_node_dep],
  'snapshot_load' : [storage_dep],
  'text_formats' : [cli_dep, nodes_dep, io_store_dep, jansson_dep],
}
foreach f, deps : fuzz_targets
  if get_option('fuzz')
    executable('fuzz_' + f, f + '.c', dependencies : deps, include_directories : src_inc, c_args : '-fsanitize=fuzzer', link_args : '-fsanitize=fuzzer')
  endif
  # The corpus in every build: seeds, and what was once found.
  test('corpus_' + f, executable('replay_' + f, f + '.c', 'replay.c', dependencies : deps, include_directories : src_inc),
    args : [meson.current_source_dir() / 'corpus' / f], suite : 'fuzz')
endforeach
