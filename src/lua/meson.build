# Lua's own libraries, in a copy whose functions count their work (tools/codegen/metered_lua.py).
lua_dep = dependency('lua5.1')
lua_folder = lua_dep.get_variable(pkgconfig : 'libdir')
if not lua_folder.startswith(sysroot) # Some versions of pkg-config add the sysroot to variables, and others do not.
  lua_folder = sysroot + lua_folder
endif
lua_archives = [lua_folder / 'liblua5.1.a', lua_folder / 'liblua5.1-cjson.a', lua_folder / 'liblua5.1-bitop.a']
foreach archive : lua_archives
  if not fs.exists(archive)
    error(archive + ' is missing. The build needs the static Lua libraries of Debian 12 or 13: run tools/setup.sh run.',
      'On other systems, use the container image (docs/containers.md).')
  endif
endforeach
binutils = {'NM' : find_program('nm').full_path(), 'OBJCOPY' : find_program('objcopy').full_path(), 'AR' : find_program('ar').full_path()}
foreach tool : ['as', 'ld', 'objdump']
  binutils += {tool.to_upper() : run_command(cc.cmd_array(), '-print-prog-name=' + tool, check : true).stdout().strip()}
endforeach
metered_lua = custom_target('metered_lua', output : 'libmetered_lua.a',
  input : lua_archives,
  env : binutils,
  depend_files : files('../../tools/codegen/metered_lua.py', '../../tools/codegen/x86_results.py'),
  command : [find_program('python3'), '-B', files('../../tools/codegen/metered_lua.py'), '@OUTPUT@', '@INPUT@'])
scripts_files = files(
  'arena.c',
  'ascii_ctype.c',
  'deterministic_math.c',
  'exact_math.c',
  'fingerprint.c',
  'image_cache.c',
  'lua_base.c',
  'lua_cmsgpack.c',
  'lua_fields.c',
  'lua_libraries.c',
  'lua_math.c',
  'lua_patterns.c',
  'lua_random.c',
  'lua_redis.c',
  'lua_string.c',
  'lua_struct.c',
  'metered_core.c',
  'metered_libc.c',
  'metered_memory.c',
  'resp_convert.c',
  'script_calls.c',
  'script_format.c',
  'scripts.c',
  'shebang.c',
  'state_reset.c',
  'x86_results.c',
)
scripts_lib = static_library('scripts',
  scripts_files,
  c_args : ['-fno-math-errno'], include_directories : src_inc, dependencies : lua_dep.partial_dependency(compile_args : true, includes : true))
scripts_dep = declare_dependency(link_with : [scripts_lib, metered_lua], include_directories : src_inc,
  dependencies : [communication_dep, utils_dep, dependency('libcrypto'), cc.find_library('m', required : false)])
