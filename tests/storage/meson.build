storage_fixture = static_library('storage_fixture', 'backlog_fixture.c', 'fixture.c', include_directories : src_inc,
  dependencies : [storage_dep, cmocka_dep])
foreach t : ['backlog', 'backlog_crash', 'crash', 'log_read', 'drop_replica', 'held_snapshots', 'segment_allocation', 'segment_growth', 'notes', 'snapshot', 'store']
  test('store ' + t, executable('test_store_' + t, 'test_' + t + '.c', link_with : storage_fixture,
    include_directories : src_inc, dependencies : [storage_dep, cmocka_dep]), timeout : 120,
    suite : 'storage',
    env : t in ['backlog_crash', 'crash', 'snapshot'] ? unfilled : {})
endforeach

if is_variable('io_store_dep')
  test('log thread', executable('test_log_thread', 'test_log_thread.c', link_with : storage_fixture,
    include_directories : src_inc, dependencies : [io_store_dep, cmocka_dep]), suite : 'storage', timeout : 120)
  test('files of a directory', executable('test_files_posix', 'test_files_posix.c',
    include_directories : src_inc, dependencies : [io_store_dep, cmocka_dep]), suite : 'storage', timeout : 120)
endif

test('toy store', executable('test_toy_store', 'test_toy_store.c', 'toy_store.c', dependencies : [sim_dep, cmocka_dep]), suite : 'storage', timeout : 120)

if is_variable('io_store_dep')
  redis_server = static_library('redis_server', 'redis_server.c', include_directories : src_inc, dependencies : [io_store_dep])
  foreach t : ['conformance', 'redis']
    test('store ' + t, executable('test_store_' + t, 'test_' + t + '.c', link_with : [storage_fixture, redis_server],
      include_directories : src_inc, dependencies : [io_store_dep, cmocka_dep]), suite : 'storage', timeout : 120)
  endforeach
endif
