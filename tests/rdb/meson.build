test('reader', executable('test_reader', 'test_reader.c', dependencies : [rdb_dep, cmocka_dep]),
  workdir : meson.current_source_dir() / 'files', suite : 'rdb')
