# The command line tool; the executable itself is linked by src/meson.build.
cli_files = files('alarm_fd.c', 'bench/bench.c', 'bench/bench_cache.c', 'bench/bench_cache_load.c', 'bench/bench_cache_report.c', 'bench/bench_cache_wire.c', 'bench/bench_load.c', 'bench/bench_loop.c', 'bench/bench_meters.c', 'bench/bench_net.c', 'bench/bench_plan.c', 'bench/bench_queue.c', 'bench/bench_queue_load.c',
        'bench/bench_queue_report.c', 'bench/bench_queue_wire.c', 'bench/bench_report.c', 'bench/bench_wire.c', 'backup_command.c', 'backup_file.c', 'backup_pbft.c', 'cache_commands.c', 'channel.c', 'cli.c', 'cli_args.c', 'cli_ask.c', 'cli_config.c', 'cli_output.c', 'cli_tls.c', 'completion.c', 'healthcheck.c', 'inspect_command.c', 'keygen.c', 'keygen_tls.c',
        'lock_commands.c', 'lock_keeper.c', 'lock_run.c', 'lock_verify.c', 'quorum.c', 'queue_commands.c', 'queue_consume.c', 'queue_output.c', 'queue_publish.c',
        'queue_tail.c', 'rescue_command.c', 'resp_client.c', 'restore_command.c', 'session_commands.c', 'status.c', 'can_stop.c',
        'cache_keys.c', 'lock_watch.c', 'prompt.c', 'queue_groups.c', 'queue_list.c', 'queue_notice.c', 'user_commands.c',
        'import/compare.c', 'import/copy.c', 'import/import_command.c', 'import/key_reader.c', 'import/report.c', 'import/server.c', 'import/setup.c')
cli_files += files('backup_directory.c', 'backup_target.c')
cli_files += files('cluster_commands.c', 'cluster_view.c', 'health.c', 'node_report.c', 'status_check.c', 'survey.c')
cli_lib = static_library('cli',
  cli_files,
  include_directories : src_inc, dependencies : [communication_dep, dns_dep, tls_dep, m_dep, threads_dep])
cli_dep = declare_dependency(link_with : cli_lib, include_directories : src_inc, dependencies : [communication_dep, dns_dep, tls_dep, m_dep, threads_dep])
