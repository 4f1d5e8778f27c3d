# What any store owes a node, and the embedded one. No store has threads or locks of its own: they are src/io's.
storage_files = files('store_job.c', 'log_codec.c', 'replay.c', 'store.c', 'snapshot_verify.c',
        'embedded/backlog.c', 'embedded/block.c', 'embedded/embedded.c', 'embedded/files_mem.c', 'embedded/files_mem_inode.c', 'embedded/identity.c',
        'embedded/cluster_meta_file.c', 'embedded/log_read.c', 'embedded/log_write.c', 'embedded/handoff.c', 'embedded/open.c', 'embedded/probe_directory.c',
        'embedded/recovery.c', 'embedded/free_space.c', 'embedded/segments.c', 'embedded/snapshot.c', 'embedded/snapshot_file.c',
        'embedded/held_snapshots.c', 'embedded/snapshot_stream.c',
        'redis/server_check.c', 'redis/redis_files.c', 'redis/store_scripts.c', 'redis/redis_session.c')
storage_lib = static_library('storage',
  storage_files,
  include_directories : src_inc, dependencies : [zstd_dep])
storage_dep = declare_dependency(link_with : storage_lib, include_directories : src_inc,
  dependencies : [utils_dep, zstd_dep])
