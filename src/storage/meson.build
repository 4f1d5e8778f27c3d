# What any store owes a node, and the embedded one. No store has threads or locks of its own: they are src/io's.
zstd_dep = dependency('libzstd')
storage_files = files('job.c', 'log_codec.c', 'replay.c', 'store.c', 'verify.c',
        'embedded/backlog.c', 'embedded/block.c', 'embedded/embedded.c', 'embedded/files_mem.c', 'embedded/files_mem_inode.c', 'embedded/identity.c',
        'embedded/known.c', 'embedded/log_read.c', 'embedded/log_write.c', 'embedded/meet.c', 'embedded/open.c', 'embedded/peek.c',
        'embedded/recovery.c', 'embedded/room.c', 'embedded/segments.c', 'embedded/snapshot.c', 'embedded/snapshot_file.c',
        'redis/fitness.c', 'redis/redis_files.c', 'redis/script.c', 'redis/session.c')
storage_lib = static_library('storage',
  storage_files,
  include_directories : src_inc, dependencies : [zstd_dep])
storage_dep = declare_dependency(link_with : storage_lib, include_directories : src_inc,
  dependencies : [utils_dep, zstd_dep])
