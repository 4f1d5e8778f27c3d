lzf_dep = dependency('liblzf', include_type : 'system')
rdb_lib = static_library('rdb',
  files('checksum.c', 'input.c', 'packed.c', 'read_stream.c', 'read_value.c', 'reader.c', 'skip.c', 'write_stream.c',
    'writer.c'),
  include_directories : src_inc, dependencies : lzf_dep)
rdb_dep = declare_dependency(link_with : rdb_lib, include_directories : src_inc,
  dependencies : [lzf_dep.partial_dependency(link_args : true, links : true), utils_dep])
