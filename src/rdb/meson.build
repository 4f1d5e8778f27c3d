lzf_dep = dependency('liblzf', include_type : 'system')
if static_build # Debian has no static liblzf, but its development package includes the sources.
  lzf_headers = lzf_dep.partial_dependency(compile_args : true, includes : true)
  lzf_lib = static_library('lzf', sysroot + '/usr/src/liblzf/lzf_d.c', dependencies : lzf_headers, c_args : '-w')
  lzf_dep = declare_dependency(link_with : lzf_lib, dependencies : lzf_headers)
endif
rdb_lib = static_library('rdb',
  files('checksum.c', 'input.c', 'packed.c', 'read_stream.c', 'read_value.c', 'reader.c', 'skip.c', 'write_stream.c',
    'writer.c'),
  include_directories : src_inc, dependencies : lzf_dep)
# Every replica must round alike, so this file has the options of replicated_math_lib.
hll_lib = static_library('hll', files('hll.c'),
  c_args : ['-ffp-contract=off', '-fno-math-errno', '-fno-lto'], dependencies : [utils_dep, cc.find_library('m')])
rdb_dep = declare_dependency(link_with : [rdb_lib, hll_lib], include_directories : src_inc,
  dependencies : [lzf_dep.partial_dependency(link_args : true, links : true), utils_dep])
