# libFuzzer targets; tools/testing/fuzz.sh builds and runs them.
fuzz_targets = {
  'cache_memory' : [cache_dep, cache_ops_dep],
  'cache_msgs' : [cache_dep, cache_ops_dep],
  'cache_ops' : [cache_ops_dep],
  'engine_batches' : [forged_batches_dep],
  'http_requests' : [communication_dep, utils_dep],
  'json_bodies' : [communication_dep, utils_dep, jansson_dep],
  'lock_ops' : [locks_dep],
  'log_recovery' : [storage_dep],
  'pbft_messages' : [pbft_dep, utils_dep],
  'peer_frames' : [communication_dep, consensus_dep, utils_dep],
  'resp_commands' : [communication_dep, utils_dep],
  'resp_replies' : [communication_dep, utils_dep, jansson_dep],
  'scripts' : [fake_host_dep],
  'snapshot_load' : [storage_dep],
}
foreach f, deps : fuzz_targets
  if get_option('fuzz')
    executable('fuzz_' + f, f + '.c', dependencies : deps, include_directories : src_inc, c_args : '-fsanitize=fuzzer', link_args : '-fsanitize=fuzzer')
  endif
  # The corpus in every build: seeds, and what was once found.
  test('corpus_' + f, executable('replay_' + f, f + '.c', 'replay.c', dependencies : deps, include_directories : src_inc),
    args : [meson.current_source_dir() / 'corpus' / f], suite : 'fuzz')
endforeach
