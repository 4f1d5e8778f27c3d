# The command line tool: parsing and printing by themselves, and whole commands against a scripted server in the same process.
cli_tests = {
  'cli_args' : files('test_cli_args.c'),
  'cli_bench' : files('test_bench.c', 'fake_server.c'),
  'cli_bench_cache' : files('test_bench_cache.c', 'fake_server.c'),
  'cli_bench_queue' : files('test_bench_queue.c', 'fake_server.c'),
  'cli_cache_commands' : files('test_cache_commands.c', 'fake_server.c'),
  'cli_client_parts' : files('test_client_parts.c', 'fake_server.c'),
  'cli_commands' : files('test_commands.c', 'fake_server.c'),
  'cli_lock_run' : files('test_lock_run.c', 'fake_server.c'),
  'cli_past_time' : files('test_past_time.c'),
  'cli_queue_commands' : files('test_queue_commands.c', 'fake_server.c'),
  'cli_resp_client' : files('test_resp_client.c', 'fake_server.c'),
}
foreach name, sources : cli_tests
  exe = executable('test_' + name, sources, dependencies : [cli_dep, cmocka_dep, threads_dep])
  test(name, exe, suite : 'cli')
endforeach
