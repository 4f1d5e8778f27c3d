test('snapshot_writer', executable('test_snapshot_writer', 'test_snapshot_writer.c', dependencies : [dedup_dep, cmocka_dep], include_directories : src_inc), suite : 'state_machine')
test('log_history', executable('test_log_history', 'test_log_history.c', dependencies : [nodes_dep, cmocka_dep], include_directories : src_inc), suite : 'state_machine')
test('v1_snapshots', executable('test_v1_snapshots', 'test_v1_snapshots.c', dependencies : [nodes_dep, cmocka_dep]),
  workdir : meson.current_source_dir(), suite : 'state_machine', timeout : 120)
