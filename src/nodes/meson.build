dedup_files = files('state_machine/counts.c', 'state_machine/snapshot_writer.c', 'state_machine/dedup.c', 'state_machine/idem.c', 'state_machine/snapshot_records.c')
dedup_files += files('legacy/replay/snapshots/dedup_v1.c')
dedup_lib = static_library('dedup', dedup_files, include_directories : src_inc)
dedup_dep = declare_dependency(link_with : dedup_lib, include_directories : src_inc, dependencies : [utils_dep])
# Each service adds its files to these, but for those that know no node.
service_files = []
subdir('lock_manager')
subdir('queue_node')
subdir('cache_node')
service_files += files('doors/pipeline_order.c', 'base_node/recovery/backup_notice.c')
subdir('keyspace')
service_files += files('legacy/handlers/switch.c', 'legacy/handlers/exec.c', 'legacy/handlers/cmd_keys.c', 'legacy/handlers/cmd_set.c', 'legacy/handlers/submit_op.c')
service_files += files('legacy/handlers/other_types.c', 'legacy/replay/stream_adoption.c', 'legacy/handlers/stream_keys.c', 'legacy/handlers/streams_clear.c')
service_files += files('legacy/handlers/stream_queries.c', 'legacy/handlers/old_peers.c')
service_files += files('legacy/replay/script_locks.c', 'legacy/replay/script_queues.c', 'legacy/handlers/atomic_entries.c')
service_files += files('legacy/replay/transaction_codec.c',  'legacy/replay/transactions.c')
openapi_c = custom_target('openapi', input : '../../share/openapi.json', output : 'openapi_json.c',
  command : [find_program('python3'), files('../../tools/codegen/embed.py'), '@INPUT@', '@OUTPUT@', 'openapi_json', meson.project_version()])
# The page for people, with the manual in it.
pages_c = custom_target('pages', output : 'pages.c', depfile : 'pages.d', depend_files : files('../../tools/codegen/embed_pages.py'),
  command : [find_program('python3'), '-B', files('../../tools/codegen/embed_manual.py'), '@OUTPUT@', '@DEPFILE@', meson.project_source_root() / 'docs'])
console_c = custom_target('console', input : console_files, output : 'console.c', command : [find_program('python3'), files('../../tools/codegen/embed_pages.py'), '@OUTPUT@', 'console_files', '@INPUT@'])
service_files += files('doors/http_page.c', 'base_node/observability/protocol_trace.c', 'base_node/observability/console_views.c', 'doors/http_events.c', 'doors/cluster_views.c')
service_files += files('doors/http_cors.c', 'doors/node_view.c', 'doors/connections_view.c')
service_files += files('base_node/replica/divergence.c', 'base_node/replica/costly_entries.c', 'cache_node/script_budget.c')
service_files += files('base_node/membership/keyspace_layout.c', 'base_node/routing/reply_transfer.c')
service_files += files('base_node/replica/group_schedule.c')
node_files = service_files + files('access/access_service.c', 'access/accounts.c', 'access/command_catalogue.c', 'access/access_change.c', 'access/acl_update.c', 'access/access_machine.c', 'access/password.c',
        'access/freshness.c', 'doors/admission.c',
        'access/rights.c', 'access/access_table.c', 'access/access_user.c', 'doors/acl_log.c', 'doors/cmd_acl.c', 'doors/login.c',
        'disk_job.c', 'effects.c', 'worker_jobs.c', 'node_lifecycle.c', 'node.c', 'service.c', 'service_calls.c', 'services.c', 'base_node/peers/admin_requests.c', 'base_node/routing/reply.c', 'base_node/replica/apply.c', 'base_node/recovery/backup_source.c', 'base_node/routing/outbox.c', 'base_node/membership/creation_settings.c', 'base_node/snapshots/disk_space.c',
        'base_node/membership/replication_factor.c', 'base_node/membership/bootstrap.c', 'base_node/groups.c', 'base_node/replica/entries_in_memory.c', 'base_node/peers/hello.c', 'base_node/observability/inspection.c', 'base_node/membership/cluster_meta.c', 'base_node/links.c',
        'base_node/peers/links_send.c', 'base_node/members.c', 'base_node/membership/node_types.c', 'base_node/recovery/old_copy.c', 'base_node/replica/leader_entry.c', 'base_node/routing/write_pacer.c', 'base_node/peers/peer_table.c', 'base_node/membership/placement.c', 'base_node/membership/placement_record.c', 'base_node/reads.c', 'base_node/rejoin.c',
        'base_node/clocks/busy.c', 'base_node/clocks/group_clock.c', 'base_node/clocks/wall_clock.c',
        'base_node/requests.c', 'base_node/recovery/node_restore.c', 'base_node/membership/retire_replica.c', 'base_node/membership/cluster_version.c', 'base_node/membership/service_layout.c', 'base_node/snapshots/snapshot_policy.c',
        'base_node/replica/settled_index.c', 'base_node/snapshots/snapshot_digest.c', 'base_node/snapshots.c', 'base_node/routing/leader_admission.c', 'doors/access_check.c', 'doors/audit.c', 'doors/cmd_args.c', 'doors/cmd_client.c', 'doors/cmd_client_list.c', 'doors/cmd_cluster.c', 'doors/cmd_config.c', 'doors/cmd_conn.c', 'doors/cmd_info.c', 'doors/cmd_sentinel.c', 'doors/cmd_server.c',
        'doors/client_memory.c', 'doors/input_gate.c', 'doors/throttle.c',
        'doors/command_docs.c', 'doors/command_stats.c', 'doors/commands.c', 'doors/conn.c', 'doors/conn_replies.c', 'doors/conn_clock.c', 'doors/conn_output.c', 'doors/databases.c',
        'doors/door_http.c', 'doors/doors_api.c', 'doors/gather.c', 'doors/http_metrics.c', 'doors/http_routes.c', 'doors/http_status.c', 'doors/http_long_body.c', 'doors/long_args.c',
        'doors/sentinel_failover.c', 'doors/absent_commands.c',
        'doors/exec.c', 'doors/exec_retry.c', 'doors/parked_call.c', 'doors/http_transaction.c', 'doors/multi.c', 'doors/unauthenticated.c', 'doors/monitor.c', 'doors/find_key_args.c', 'doors/missing_service.c', 'base_node/recovery/reseed.c', 'base_node/recovery/backup_parts.c', 'doors/cmd_backup.c',
        'base_node/state_transfer/checkpoint.c', 'base_node/state_transfer/state_transfer_send.c', 'base_node/state_transfer/checkpoint_snapshot.c', 'base_node/state_transfer/state_transfer_recv.c',
        'state_machine/log_history.c')
nodes_lib = static_library('nodes', openapi_c, pages_c, console_c, node_files,
  include_directories : src_inc)
nodes_dep = declare_dependency(link_with : nodes_lib, include_directories : src_inc,
  dependencies : [locks_dep, queue_dep, cache_dep, cache_ops_dep, dependency('libcrypto'), consensus_dep, storage_dep, communication_dep, utils_dep])
