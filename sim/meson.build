# The simulator: another driver of the node beside src/io (docs/internals/simulator.md). `synaxis sim` links sim_lib, too.
# Every build looks up the commit. If the command fails, as it does in a source package or without git, the fallback applies.
in_checkout = fs.exists(meson.project_source_root() / '.git')
sim_commit_c = vcs_tag(input : 'commit.c.in', output : 'commit.c', fallback : 'unknown',
  command : in_checkout ? ['git', 'describe', '--always', '--dirty', '--exclude=*'] : ['false'])
sim_files = files('cache_client.c', 'cache_work.c', 'check_cache.c', 'check_cache_history.c', 'check_history.c', 'check_locks.c', 'check_queue.c', 'check_queue_part.c', 'check_queue_seen.c', 'check_agreement.c', 'checks/check_sessions.c', 'client.c', 'client_reply.c', 'checks/cluster_state.c', 'event_heap.c', 'faults.c', 'faults/byzantine_node.c', 'fakes/fake_crypto.c', 'faults/tiny_limits.c', 'fakes/sim_storage.c', 'network.c', 'faults/operators.c',
        'checks/check_divergence.c',
        'faults/operators_old_copy.c',
        'checks/check_clock.c', 'faults/long_apply.c', 'checks/check_placement.c',
        'scenarios/cost_scenario.c', 'scenarios/failover_scenario.c', 'scenarios/upgrade_scenario.c',
        'workloads/keyspace_workload.c', 'workloads/keyspace_requests.c', 'workloads/keyspace_model.c', 'checks/check_keyspace.c',
        'checks/check_blocking_pops.c', 'checks/check_messages.c',
        'queue_client.c', 'queue_work.c',
        'sim_disk.c', 'scenarios/node_types_scenario.c', 'sim_main.c', 'sim_node.c', 'sim_run.c', 'workloads/stream_workload.c', 'workloads/bank_workload.c', 'checks/check_visibility.c', 'wgl.c', 'workload.c')
sim_lib = static_library('sim',
  sim_files, sim_commit_c,
  include_directories : [src_inc, include_directories('.')],
  dependencies : [nodes_dep])
sim_dep = declare_dependency(link_with : sim_lib, include_directories : include_directories('.'), dependencies : [nodes_dep])
sim_exe = executable('synaxis-sim', 'main.c', dependencies : [sim_dep], build_by_default : not get_option('tests').disabled()) # installed it is `synaxis sim`
