# Everything that touches the outside world.
uv_dep = dependency(static_build ? ['libuv-static', 'libuv'] : ['libuv'])
hiredis_dep = dependency('hiredis')
# Sanitizers bring their own allocator. jemalloc refuses to start if the kernel's pages are larger than it was built for.
jemalloc_dep = dependency('', required : false)
if get_option('jemalloc') and get_option('b_sanitize') == 'none' and not get_option('fuzz')
  jemalloc_dep = declare_dependency(dependencies : [dependency('jemalloc'), m_dep], compile_args : '-DSYN_JEMALLOC')
  probe = '#include <jemalloc/jemalloc.h>\nint main(void) { return mallocx(1, 0) == NULL; }'
  if not static_build and meson.can_run_host_binaries() and cc.run(probe, dependencies : jemalloc_dep, name : 'jemalloc').returncode() != 0
    warning('jemalloc does not work on this machine, so freed memory may not return to the system (docs/sizing.md).')
    jemalloc_dep = dependency('', required : false)
  endif
endif
io_store_files = files(
  'files_posix.c',
  'log_thread.c',
  'offline/deletion_list.c',
  'offline/files_overlay.c',
  'redis_store/redis_link.c',
  'redis_store/redis_tls.c',
  'redis_store/redis_url.c',
  'redis_store/redis_witness.c',
)
io_store_lib = static_library('io_store', io_store_files,
  include_directories : src_inc, dependencies : [storage_dep, dns_dep, tls_dep, uv_dep, hiredis_dep, threads_dep])
io_store_dep = declare_dependency(link_with : io_store_lib, include_directories : src_inc,
  dependencies : [storage_dep, dns_dep, tls_dep, uv_dep, hiredis_dep, threads_dep])
io_files = files(
  'memory/allocator.c',
  'memory/machine_memory.c',
  'memory/script_memory.c',
  'monitoring/busy_monitor.c',
  'monitoring/probe_port.c',
  'monitoring/process_metrics.c',
  'monitoring/shell_notify.c',
  'monitoring/systemd_notify.c',
  'network/address_check.c',
  'network/listen_address.c',
  'network/peer_dial.c',
  'network/shell_keepalive.c',
  'network/shell_listen.c',
  'network/shell_teardown.c',
  'network/subnets.c',
  'network/tls_handshake.c',
  'network/transport.c',
  'network/unix_socket.c',
  'offline/archive_replay.c',
  'offline/archive_standby.c',
  'offline/archive_times.c',
  'offline/backup_reader.c',
  'offline/archive_reader.c',
  'offline/data_owner.c',
  'offline/inspect_archive.c',
  'offline/inspect_directory.c',
  'offline/offline_node.c',
  'offline/rescue_directory.c',
  'offline/reseed_common.c',
  'offline/restore.c',
  'offline/restore_backup.c',
  'offline/restore_room.c',
  'offline/restore_shards.c',
  'offline/staged_store.c',
  'offline/standby_facts.c',
  'offline/standby_files.c',
  'offline/standby_ports.c',
  'redis_store/redis_stall_monitor.c',
  'security/acl_file.c',
  'security/certs.c',
  'security/node_keys.c',
  'security/sandbox.c',
  'security/secret_watch.c',
  'server.c',
  'shell.c',
  'shell_clients.c',
  'shell_disk.c',
  'shell_peers.c',
  'standby.c',
  'startup/gateway_start.c',
  'startup/identities.c',
  'startup/server_options.c',
  'startup/start_probe.c',
  'startup/static_build.c',
  'startup/store_backend.c',
)
io_lib = static_library('io',
  io_files, c_args : static_build ? ['-DSYN_STATIC'] : [],
  include_directories : src_inc, dependencies : [dns_dep, tls_dep, uv_dep, threads_dep, pbft_dep, jemalloc_dep])
io_dep = declare_dependency(link_with : io_lib, include_directories : src_inc,
  dependencies : [nodes_dep, io_store_dep, dns_dep, tls_dep, pbft_dep, uv_dep])
