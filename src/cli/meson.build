# The command line tool; the executable itself is linked by src/meson.build.
cli_files = files('locks/alarm_fd.c', 'bench/bench.c', 'bench/bench_cache.c', 'bench/bench_cache_load.c', 'bench/bench_cache_report.c', 'bench/bench_cache_wire.c', 'bench/bench_load.c', 'bench/bench_loop.c', 'bench/bench_meters.c', 'bench/bench_net.c', 'bench/bench_plan.c', 'bench/bench_queue.c', 'bench/bench_queue_load.c',
        'bench/bench_queue_report.c', 'bench/bench_queue_wire.c', 'bench/bench_report.c', 'bench/bench_wire.c', 'backup/backup_command.c', 'backup/backup_file.c', 'backup/backup_pbft.c', 'cache_commands.c', 'connection/channel.c', 'cli.c', 'cli_args.c', 'cli_ask.c', 'connection/cli_config.c', 'cli_output.c', 'connection/cli_tls.c', 'terminal/completion.c', 'healthcheck.c', 'backup/inspect_command.c', 'security/keygen.c', 'security/keygen_tls.c',
        'lock_commands.c', 'lock_keeper.c', 'lock_run.c', 'locks/lock_verify.c', 'connection/quorum.c', 'queue_commands.c', 'queue_consume.c', 'queue_output.c', 'queue_publish.c',
        'queue_tail.c', 'backup/rescue_command.c', 'resp_client.c', 'backup/restore_command.c', 'session_commands.c', 'status.c', 'cluster/can_stop.c',
        'cache_keys.c', 'locks/lock_watch.c', 'terminal/prompt.c', 'queues/queue_groups.c', 'queues/queue_list.c', 'queues/queue_notice.c', 'security/user_commands.c',
        'import/compare.c', 'import/copy.c', 'import/import_command.c', 'import/key_reader.c', 'import/report.c', 'import/server.c', 'import/setup.c')
cli_files += files('backup/backup_directory.c', 'backup/backup_target.c')
cli_files += files('cluster/cluster_commands.c', 'cluster/cluster_view.c', 'cluster/health.c', 'cluster/node_report.c', 'cluster/status_check.c', 'cluster/survey.c')
cli_lib = static_library('cli',
  cli_files,
  include_directories : src_inc, dependencies : [communication_dep, dns_dep, tls_dep, m_dep, threads_dep])
cli_dep = declare_dependency(link_with : cli_lib, include_directories : src_inc, dependencies : [communication_dep, dns_dep, tls_dep, m_dep, threads_dep])
