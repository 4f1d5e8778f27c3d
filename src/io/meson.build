# Everything that touches the outside world.
uv_dep = dependency('libuv')
hiredis_dep = dependency('hiredis')
io_store_files = files('files_overlay.c', 'files_posix.c', 'log_thread.c', 'redis_link.c', 'redis_tls.c', 'redis_url.c', 'redis_witness.c')
io_store_lib = static_library('io_store', io_store_files,
  include_directories : src_inc, dependencies : [storage_dep, dns_dep, tls_dep, uv_dep, hiredis_dep, threads_dep])
io_store_dep = declare_dependency(link_with : io_store_lib, include_directories : src_inc,
  dependencies : [storage_dep, dns_dep, tls_dep, uv_dep, hiredis_dep, threads_dep])
io_files = files('acl_file.c', 'listen_address.c', 'reseed_common.c', 'certs.c', 'sandbox.c', 'peer_dial.c', 'staged_store.c', 'start_probe.c', 'tls_handshake.c', 'inspect_directory.c', 'node_keys.c', 'process_metrics.c', 'systemd_notify.c', 'offline_node.c', 'store_backend.c', 'rescue_directory.c', 'restore_backup.c', 'script_memory.c', 'server.c', 'server_options.c', 'shell.c', 'shell_clients.c', 'shell_disk.c', 'shell_keepalive.c', 'shell_listen.c', 'shell_notify.c', 'shell_peers.c', 'transport.c')
io_files += files('data_owner.c', 'machine_memory.c', 'shell_teardown.c')
io_files += files('address_check.c', 'busy_monitor.c', 'probe_port.c', 'redis_stall_monitor.c')
io_lib = static_library('io',
  io_files,
  include_directories : src_inc, dependencies : [dns_dep, tls_dep, uv_dep, threads_dep, pbft_dep])
io_dep = declare_dependency(link_with : io_lib, include_directories : src_inc,
  dependencies : [nodes_dep, io_store_dep, dns_dep, tls_dep, pbft_dep, uv_dep])
