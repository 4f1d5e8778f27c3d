# Everything that touches the outside world.
uv_dep = dependency('libuv')
hiredis_dep = dependency('hiredis')
io_store_files = files('files_over.c', 'files_posix.c', 'log_thread.c', 'redis_link.c', 'redis_tls.c', 'redis_url.c', 'redis_witness.c')
io_store_lib = static_library('io_store', io_store_files,
  include_directories : src_inc, dependencies : [storage_dep, tls_dep, uv_dep, hiredis_dep, threads_dep])
io_store_dep = declare_dependency(link_with : io_store_lib, include_directories : src_inc,
  dependencies : [storage_dep, tls_dep, uv_dep, hiredis_dep, threads_dep])
io_files = files('acl_file.c', 'address.c', 'anew.c', 'certs.c', 'confine.c', 'dial.c', 'fresh_place.c', 'handshake.c', 'inspect.c', 'keys.c', 'measure.c', 'notify.c', 'offline.c', 'place.c', 'rescue.c', 'restore.c', 'script_memory.c', 'server.c', 'server_options.c', 'shell.c', 'shell_clients.c', 'shell_disk.c', 'shell_gone.c', 'shell_listen.c', 'shell_notify.c', 'shell_peers.c', 'wire.c')
io_files += files('machine_memory.c', 'shell_endings.c')
io_files += files('store_watch.c')
io_lib = static_library('io',
  io_files,
  include_directories : src_inc, dependencies : [tls_dep, uv_dep, threads_dep, pbft_dep])
io_dep = declare_dependency(link_with : io_lib, include_directories : src_inc,
  dependencies : [nodes_dep, io_store_dep, tls_dep, pbft_dep, uv_dep])
