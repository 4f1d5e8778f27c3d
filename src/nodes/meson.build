dedup_files = files('state_machine/counts.c', 'state_machine/cut.c', 'state_machine/dedup.c', 'state_machine/idem.c', 'state_machine/records.c')
dedup_lib = static_library('dedup', dedup_files, include_directories : src_inc)
dedup_dep = declare_dependency(link_with : dedup_lib, include_directories : src_inc, dependencies : [utils_dep])
subdir('scripts')
# Each service adds its files to these, but for those that know no node.
service_files = []
subdir('lock_manager')
subdir('queue_node')
subdir('cache_node')
service_files += files('doors/order.c')
service_files += files('transactions/codec.c', 'transactions/machine.c', 'transactions/transactions.c')
openapi_c = custom_target('openapi', input : '../../share/openapi.json', output : 'openapi_json.c',
  command : [find_program('python3'), files('../../tools/codegen/embed.py'), '@INPUT@', '@OUTPUT@', 'openapi_json', meson.project_version()])
# The page for people, with the manual in it.
manual = []
foreach page : ['choose', 'clients', 'http', 'redis', 'migrate', 'locks', 'queues', 'cache', 'transactions', 'promises', 'commands', 'errors', 'settings', 'metrics', 'log', 'install', 'operating', 'security', 'users', 'tls', 'console', 'containers', 'pbft']
  manual += '../../docs/' + page + '.md'
endforeach
pages_c = custom_target('pages', input : manual, output : 'pages.c', command : [find_program('python3'), files('../../tools/codegen/embed_pages.py'), '@OUTPUT@', 'pages', '@INPUT@'])
console_c = custom_target('console', input : console_files, output : 'console.c', command : [find_program('python3'), files('../../tools/codegen/embed_pages.py'), '@OUTPUT@', 'console_files', '@INPUT@'])
service_files += files('doors/http_page.c', 'base_node/trace.c', 'base_node/views.c', 'doors/http_events.c', 'doors/own_views.c')
service_files += files('base_node/divergence.c', 'base_node/costly.c', 'cache_node/script_budget.c')
node_files = service_files + files('access/access_service.c', 'access/accounts.c', 'access/catalogue.c', 'access/change.c', 'access/errand.c', 'access/machine.c', 'access/password.c',
        'access/freshness.c', 'doors/admission.c',
        'access/rights.c', 'access/table.c', 'access/user.c', 'doors/acl_log.c', 'doors/cmd_acl.c', 'doors/login.c',
        'disk_job.c', 'effects.c', 'work.c', 'life.c', 'node.c', 'service.c', 'service_calls.c', 'services.c', 'base_node/admin.c', 'base_node/answers.c', 'base_node/apply.c', 'base_node/backup.c', 'base_node/carry.c', 'base_node/created.c', 'base_node/disk_space.c',
        'base_node/factor.c', 'base_node/founding.c', 'base_node/groups.c', 'base_node/held_entries.c', 'base_node/hello.c', 'base_node/inspect.c', 'base_node/known.c', 'base_node/links.c',
        'base_node/links_out.c', 'base_node/members.c', 'base_node/node_types.c', 'base_node/old_copy.c', 'base_node/own_entry.c', 'base_node/pace.c', 'base_node/peers.c', 'base_node/placement.c', 'base_node/reads.c', 'base_node/rejoin.c',
        'base_node/group_clock.c', 'base_node/wall_clock.c',
        'base_node/requests.c', 'base_node/restore.c', 'base_node/retire.c', 'base_node/rules.c', 'base_node/served.c', 'base_node/snapshot_when.c',
        'base_node/settled.c', 'base_node/snapshot_digest.c', 'base_node/snapshots.c', 'base_node/take.c', 'doors/access.c', 'doors/audit.c', 'doors/cmd_args.c', 'doors/cmd_client.c', 'doors/cmd_client_list.c', 'doors/cmd_cluster.c', 'doors/cmd_config.c', 'doors/cmd_conn.c', 'doors/cmd_info.c', 'doors/cmd_sentinel.c', 'doors/cmd_server.c',
        'doors/client_memory.c', 'doors/input_gate.c', 'doors/throttle.c',
        'doors/command_docs.c', 'doors/command_stats.c', 'doors/commands.c', 'doors/conn.c', 'doors/conn_answers.c', 'doors/conn_clock.c', 'doors/conn_output.c', 'doors/databases.c',
        'doors/door_http.c', 'doors/doors_counter.c', 'doors/gather.c', 'doors/http_metrics.c', 'doors/http_routes.c', 'doors/http_status.c', 'doors/http_long.c', 'doors/long_words.c',
        'doors/sentinel_failover.c',
        'doors/exec.c', 'doors/exec_again.c', 'doors/parked_call.c', 'doors/http_transaction.c', 'doors/multi.c', 'doors/sentinel_events.c', 'doors/strangers.c', 'doors/monitor.c', 'doors/names.c', 'doors/unserved.c', 'base_node/renew.c', 'doors/cmd_backup.c',
        'base_node/proof.c', 'base_node/proof_give.c', 'base_node/proof_snapshot.c', 'base_node/proof_take.c',
        'state_machine/history.c')
nodes_lib = static_library('nodes', openapi_c, pages_c, console_c, node_files,
  include_directories : src_inc)
nodes_dep = declare_dependency(link_with : nodes_lib, include_directories : src_inc,
  dependencies : [locks_dep, queue_dep, cache_dep, cache_ops_dep, dependency('libcrypto'), consensus_dep, storage_dep, communication_dep, utils_dep])
