# The simulator: another driver of the node beside src/io (docs/internals/simulator.md). `synaxis sim` links sim_lib, too.
# Every build looks up the commit. If the command fails, as it does in a source package or without git, the fallback applies.
in_checkout = fs.exists(meson.project_source_root() / '.git')
sim_commit_c = vcs_tag(input : 'commit.c.in', output : 'commit.c', fallback : 'unknown',
  command : in_checkout ? ['git', 'describe', '--always', '--dirty', '--exclude=*'] : ['false'])
sim_files = files('cache_client.c', 'cache_work.c', 'check_cache.c', 'check_cache_history.c', 'check_history.c', 'check_locks.c', 'check_queue.c', 'check_queue_part.c', 'check_queue_seen.c', 'check_agreement.c', 'check_sessions.c', 'client.c', 'client_reply.c', 'cluster_state.c', 'event_heap.c', 'faults.c', 'byzantine_node.c', 'fake_crypto.c', 'tiny_limits.c', 'sim_storage.c', 'network.c', 'operators.c',
        'check_divergence.c',
        'operators_old_copy.c',
        'check_clock.c', 'long_apply.c', 'check_placement.c',
        'cost_scenario.c', 'failover_scenario.c', 'upgrade_scenario.c',
        'keyspace_workload.c', 'keyspace_requests.c', 'keyspace_model.c', 'check_keyspace.c',
        'check_blocking_pops.c', 'check_messages.c',
        'queue_client.c', 'queue_work.c',
        'sim_disk.c', 'node_types_scenario.c', 'sim_main.c', 'sim_node.c', 'sim_run.c', 'stream_workload.c', 'bank_workload.c', 'check_visibility.c', 'wgl.c', 'workload.c')
sim_lib = static_library('sim',
  sim_files, sim_commit_c,
  include_directories : [src_inc, include_directories('.')],
  dependencies : [nodes_dep])
sim_dep = declare_dependency(link_with : sim_lib, include_directories : include_directories('.'), dependencies : [nodes_dep])
sim_exe = executable('synaxis-sim', 'main.c', dependencies : [sim_dep], build_by_default : not get_option('tests').disabled()) # installed it is `synaxis sim`
