# Everything that touches the outside world.
uv_dep = dependency('libuv')
hiredis_dep = dependency('hiredis')
io_store_files = files('offline/files_overlay.c', 'files_posix.c', 'log_thread.c', 'redis_store/redis_link.c', 'redis_store/redis_tls.c', 'redis_store/redis_url.c', 'redis_store/redis_witness.c')
io_store_lib = static_library('io_store', io_store_files,
  include_directories : src_inc, dependencies : [storage_dep, dns_dep, tls_dep, uv_dep, hiredis_dep, threads_dep])
io_store_dep = declare_dependency(link_with : io_store_lib, include_directories : src_inc,
  dependencies : [storage_dep, dns_dep, tls_dep, uv_dep, hiredis_dep, threads_dep])
io_files = files('security/acl_file.c', 'network/listen_address.c', 'offline/reseed_common.c', 'security/certs.c', 'security/sandbox.c', 'network/peer_dial.c', 'offline/staged_store.c', 'startup/start_probe.c', 'network/tls_handshake.c', 'offline/inspect_directory.c', 'security/node_keys.c', 'monitoring/process_metrics.c', 'monitoring/systemd_notify.c', 'offline/offline_node.c', 'startup/store_backend.c', 'offline/rescue_directory.c', 'offline/restore_backup.c', 'memory/script_memory.c', 'server.c', 'startup/server_options.c', 'shell.c', 'shell_clients.c', 'shell_disk.c', 'network/shell_keepalive.c', 'network/shell_listen.c', 'monitoring/shell_notify.c', 'shell_peers.c', 'network/transport.c')
io_files += files('offline/data_owner.c', 'memory/machine_memory.c', 'network/shell_teardown.c')
io_files += files('network/address_check.c', 'monitoring/busy_monitor.c', 'monitoring/probe_port.c', 'redis_store/redis_stall_monitor.c')
io_lib = static_library('io',
  io_files,
  include_directories : src_inc, dependencies : [dns_dep, tls_dep, uv_dep, threads_dep, pbft_dep])
io_dep = declare_dependency(link_with : io_lib, include_directories : src_inc,
  dependencies : [nodes_dep, io_store_dep, dns_dep, tls_dep, pbft_dep, uv_dep])
