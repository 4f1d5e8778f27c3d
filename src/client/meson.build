schedule_c = custom_target('schedule_lua', input : '../../share/schedule.lua', output : 'schedule_lua.c',
  command : [find_program('python3'), files('../../tools/codegen/embed.py'), '@INPUT@', '@OUTPUT@', 'schedule_lua', meson.project_version()])

# Connections, failover, the queue worker, schedules and the renewal of locks, which libsynaxis and the command line share.
client_files = [schedule_c] + files('alarm_fd.c', 'channel.c', 'client.c', 'command.c', 'commit.c', 'consumer.c', 'dial.c',
  'extension.c', 'last_delivery.c', 'membership.c', 'node_url.c', 'node_watch.c', 'process.c', 'reply_scan.c', 'routes.c', 'scheduler.c',
  'time_zone.c', 'words.c', 'worker.c', '../cli/lock_keeper.c', '../cli/resp_client.c')
client_deps = [communication_dep, dns_dep, tls_dep, threads_dep]
client_lib = static_library('client', client_files, include_directories : src_inc, dependencies : client_deps)
client_dep = declare_dependency(link_with : client_lib, include_directories : src_inc, dependencies : client_deps)

# The calls that only libsynaxis has.
library_call_files = files('cache.c', 'election.c', 'guarded_write.c', 'lock.c', 'publish.c', 'schedule.c', 'topic.c')

# Clang cannot link a shared library that is instrumented for fuzzing, and a static build has no shared libraries.
if get_option('fuzz') or static_build
  subdir_done()
endif

# libsynaxis has its own build of what it needs from other folders: with hidden symbols, and without link-time
# optimisation, so that any compiler can link the static library.
libsynaxis_files = client_files + library_call_files + files(
  '../communication/resp_read.c', '../communication/resp_write.c',
  '../dns/name_lookup.c',
  '../tls/tls.c', '../tls/tls_chain.c', '../tls/tls_context.c', '../tls/tls_explain.c',
  '../utils/alloc.c', '../utils/assert.c', '../utils/buf.c', '../utils/database.c', '../utils/text/decimal.c',
  '../utils/text/decimal_short.c', '../utils/hash.c', '../utils/mutant.c', '../utils/number.c',
  '../utils/settings/units.c', '../utils/text/url.c',
)
libsynaxis_deps = [ssl_dep, crypto_dep, m_dep, threads_dep]
libsynaxis_objects = static_library('synaxis_objects', libsynaxis_files,
  include_directories : src_inc, dependencies : libsynaxis_deps,
  c_args : ['-fno-lto', '-ffunction-sections', '-fdata-sections'], gnu_symbol_visibility : 'hidden', pic : true)

# The soname changes only if synaxis.h changes incompatibly. The library is never unloaded, because the thread of an
# abandoned name lookup may still be running in it.
libsynaxis = shared_library('synaxis', link_whole : libsynaxis_objects, dependencies : libsynaxis_deps,
  link_args : ['-Wl,--version-script=' + meson.current_source_dir() / 'synaxis.map', '-Wl,--gc-sections', '-Wl,-z,nodelete'],
  link_depends : 'synaxis.map', version : meson.project_version(), soversion : '0', install : true, install_tag : 'library')

# The static library is one object whose internal symbols are local, so they cannot clash with an application's.
libsynaxis_linked = custom_target('libsynaxis_linked', input : libsynaxis_objects, output : 'linked.o',
  command : [find_program('ld'), '-r', '--whole-archive', '@INPUT@', '-o', '@OUTPUT@'])
libsynaxis_object = custom_target('libsynaxis_object', input : libsynaxis_linked, output : 'synaxis.o',
  command : [find_program('objcopy'), '--wildcard', '--keep-global-symbol=synaxis_*', '@INPUT@', '@OUTPUT@'])
custom_target('libsynaxis_static', input : libsynaxis_object, output : 'libsynaxis.a',
  command : [find_program('ar'), 'rcsD', '@OUTPUT@', '@INPUT@'],
  install : true, install_dir : get_option('libdir'), install_tag : 'devel')

install_headers('synaxis.h')
import('pkgconfig').generate(name : 'synaxis', description : 'Client of Synaxis: distributed locks, queues and a cache',
  libraries : ['-L${libdir}', '-lsynaxis'], libraries_private : ['-lm', '-pthread'], requires_private : ['libssl', 'libcrypto'])
