# A node by itself, driven in virtual time.
one_node_lib = static_library('one_node', files('one_node.c'), dependencies : [nodes_dep, storage_dep])
foreach t : [
  'access',
  'archive_holds',
  'audit',
  'bad_input',
  'bootstrap',
  'bystanders',
  'cleanup',
  'consumers',
  'consumer_watches',
  'delivery_order',
  'databases',
  'doors',
  'effects',
  'engine',
  'replicated_boundary',
  'events',
  'failure_detector',
  'forward_replies',
  'hello',
  'version_exchange',
  'key_usage',
  'keys_bft',
  'name_spec',
  'overload',
  'parked_call',
  'relay',
  'reply_turns',
  'retire_replica',
  'script_table',
  'script_work',
  'service_layout',
  'snapshot_install',
  'shared_consumers',
  'snapshot_turns',
  'snapshot_policy',
  'snapshots',
  'stream_readers',
  'term_independence',
  'trusted_replies',
  'unauthenticated',
  'wire1',
  'write_pacer',
]
  test(t, executable('test_' + t, 'test_' + t + '.c', link_with : one_node_lib, dependencies : [nodes_dep, queue_full_dep, storage_dep, cmocka_dep]),
    suite : 'nodes')
endforeach
test('recorded_log', executable('test_recorded_log', 'test_recorded_log.c', link_with : one_node_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]),
  args : [meson.project_source_root() / 'tests' / 'transcripts' / 'engine'], suite : 'nodes', env : unfilled)

four_nodes_lib = static_library('four_nodes', files('four_nodes.c'), dependencies : [nodes_dep, storage_dep, pbft_dep])
test('locks_bft', executable('test_locks_bft', 'test_locks_bft.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('write_queue', executable('test_write_queue', 'test_write_queue.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes', timeout : 120)
test('lock_batches', executable('test_lock_batches', 'test_lock_batches.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('unwell_disks', executable('test_unwell_disks', 'test_unwell_disks.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes', timeout : 300)
test('log_batching', executable('test_log_batching', 'test_log_batching.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('eviction_bft', executable('test_eviction_bft', 'test_eviction_bft.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('recorded_levels', executable('test_recorded_levels', 'test_recorded_levels.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes', timeout : 120)
test('tenant_rule', executable('test_tenant_rule', 'test_tenant_rule.c', dependencies : [dedup_dep, cmocka_dep]), suite : 'nodes')
test('time', executable('test_time', 'test_time.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes', timeout : 300)
test('queue_limits', executable('test_queue_limits', 'test_queue_limits.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes', timeout : 120)
test('consumer_deletion', executable('test_consumer_deletion', 'test_consumer_deletion.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('forced_cancel', executable('test_forced_cancel', 'test_forced_cancel.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('queues_bft', executable('test_queues_bft', 'test_queues_bft.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('transactions_bft', executable('test_transactions_bft', 'test_transactions_bft.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
forged_batches_lib = static_library('forged_batches', files('forged_batches.c'), link_with : one_node_lib, dependencies : [nodes_dep, storage_dep])
forged_batches_dep = declare_dependency(link_with : [forged_batches_lib, one_node_lib], include_directories : '.', dependencies : [nodes_dep, storage_dep])
test('forged_batches', executable('test_forged_batches', 'test_forged_batches.c', link_with : four_nodes_lib, dependencies : [forged_batches_dep, cmocka_dep]), suite : 'nodes', timeout : 120, env : unfilled)
test('tracking_order', executable('test_tracking_order', 'test_tracking_order.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('tracking_pipeline', executable('test_tracking_pipeline', 'test_tracking_pipeline.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('stream_pipelines', executable('test_stream_pipelines', 'test_stream_pipelines.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('blocked_read', executable('test_blocked_read', 'test_blocked_read.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('read_order', executable('test_read_order', 'test_read_order.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('overlapping_batches', executable('test_overlapping_batches', 'test_overlapping_batches.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('lease_reads', executable('test_lease_reads', 'test_lease_reads.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('unlogged_writes', executable('test_unlogged_writes', 'test_unlogged_writes.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), args : files('../transcripts/engine/commands.txt'), suite : 'nodes', timeout : 120, env : unfilled)
test('old_copy', executable('test_old_copy', 'test_old_copy.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('replaced_disk', executable('test_replaced_disk', 'test_replaced_disk.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes', timeout : 120)
test('link_health', executable('test_link_health', 'test_link_health.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes', timeout : 120)
test('successor', executable('test_successor', 'test_successor.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes', timeout : 120)
test('new_cluster', executable('test_new_cluster', 'test_new_cluster.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes', timeout : 120)
test('processors', executable('test_processors', 'test_processors.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes', timeout : 120)
test('replica_moves', executable('test_replica_moves', 'test_replica_moves.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('two_voters', executable('test_two_voters', 'test_two_voters.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('stale_links', executable('test_stale_links', 'test_stale_links.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('master_choice', executable('test_master_choice', 'test_master_choice.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('overdue_snapshot', executable('test_overdue_snapshot', 'test_overdue_snapshot.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('long_commands', executable('test_long_commands', 'test_long_commands.c', link_with : four_nodes_lib, dependencies : [sim_dep, storage_dep, cmocka_dep]), suite : 'nodes', timeout : 300)
test('late_resend', executable('test_late_resend', 'test_late_resend.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes', timeout : 120)
test('numbered_writes', executable('test_numbered_writes', 'test_numbered_writes.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes', timeout : 120)
test('many_connections', executable('test_many_connections', 'test_many_connections.c', 'one_node.c', c_args : '-DONE_CONNS_MAX=50001', dependencies : [nodes_dep, queue_full_dep, storage_dep, cmocka_dep]), suite : 'nodes', timeout : 300)
test('slow_link', executable('test_slow_link', 'test_slow_link.c', 'one_gateway.c', 'one_node.c', c_args : '-DONE_CONNS_MAX=100', dependencies : [nodes_dep, queue_full_dep, storage_dep, cmocka_dep]), suite : 'nodes', timeout : 120)
test('gateway_polls', executable('test_gateway_polls', 'test_gateway_polls.c', 'one_gateway.c', 'one_node.c', c_args : '-DONE_CONNS_MAX=2', dependencies : [nodes_dep, queue_full_dep, storage_dep, cmocka_dep]), suite : 'nodes', timeout : 120)
test('dead_data', executable('test_dead_data', 'test_dead_data.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes', timeout : 300)
test('pop_confirmation', executable('test_pop_confirmation', 'test_pop_confirmation.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('pop_order', executable('test_pop_order', 'test_pop_order.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('edited_strings', executable('test_edited_strings', 'test_edited_strings.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('lying_peer', executable('test_lying_peer', 'test_lying_peer.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes', timeout : 120)
test('publish_counts', executable('test_publish_counts', 'test_publish_counts.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('slow_readers', executable('test_slow_readers', 'test_slow_readers.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes', timeout : 120)
test('busy_leader', executable('test_busy_leader', 'test_busy_leader.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('attached_pops', executable('test_attached_pops', 'test_attached_pops.c', 'one_node.c', link_with : four_nodes_lib, dependencies : [nodes_dep, queue_full_dep, storage_dep, cmocka_dep]), suite : 'nodes', timeout : 120)
test('pipelined_pops', executable('test_pipelined_pops', 'test_pipelined_pops.c', link_with : four_nodes_lib, dependencies : [nodes_dep, queue_full_dep, storage_dep, cmocka_dep]), suite : 'nodes', timeout : 120)
blocked_commands = executable('test_blocked_commands', 'test_blocked_commands.c', link_with : four_nodes_lib, dependencies : [nodes_dep, queue_full_dep, storage_dep, cmocka_dep])
test('blocked_commands', blocked_commands, args : 'raft*', suite : 'nodes', timeout : 600)
test('blocked_commands_bft', blocked_commands, args : 'pbft', suite : 'nodes', timeout : 600)
test('freshness', executable('test_freshness', 'test_freshness.c', link_with : [four_nodes_lib, one_node_lib], dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('members', executable('test_members', 'test_members.c', link_with : [four_nodes_lib, one_node_lib], dependencies : [nodes_dep, queue_full_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('state_transfer_bft', executable('test_state_transfer_bft', 'test_state_transfer_bft.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('pauses', executable('test_pauses', 'test_pauses.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('versions_bft', executable('test_versions_bft', 'test_versions_bft.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes', timeout : 120)
test('bootstrap_bft', executable('test_bootstrap_bft', 'test_bootstrap_bft.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')
test('slow_primary', executable('test_slow_primary', 'test_slow_primary.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes')

test('openapi', executable('test_openapi', 'test_openapi.c', dependencies : [nodes_dep, jansson_dep, cmocka_dep]), suite : 'nodes')
test('switch', executable('test_switch', 'test_switch.c', link_with : four_nodes_lib, dependencies : [nodes_dep, storage_dep, cmocka_dep]), suite : 'nodes', timeout : 120)

# A command's row must compile only if it states its first cluster version.
row = '''#include "nodes/replicated/command_row.h"
const struct command ROW = {"X", 1, 0, NULL, "server", "A summary.", "", "0.1.0", VERSION NAMED};'''
foreach named : ['NO_NAMES', 'PLAIN_NAMES(NAME_KEY, 1, 1, 1)']
  row_args = ['-I' + meson.project_source_root() / 'src', '-DNAMED=' + named]
  assert(cc.compiles(row, args : row_args + '-DVERSION=FEATURE_ENGINE,') and not cc.compiles(row, args : row_args + '-DVERSION='),
    'a command row without a cluster version must not compile')
endforeach
