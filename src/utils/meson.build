utils_files = files('alloc.c', 'assert.c', 'bounds.c', 'buf.c', 'config.c', 'config_check.c', 'config_suggest.c', 'config_members.c', 'config_names.c', 'config_self.c', 'config_value.c', 'config_warn.c', 'crc32c.c', 'database.c', 'errors.c', 'glob.c',
        'decimal.c', 'decimal_short.c', 'eviction_policy.c',
        'key_event_classes.c', 'version_limits.c',
        'config_env.c', 'config_file.c', 'config_fixed.c', 'config_pbft.c', 'redis_conf.c',
        'balance.c', 'hash.c', 'hash_ring.c', 'hist.c', 'list.c', 'log.c', 'map.c', 'metrics.c', 'mutant.c', 'number.c', 'prng.c', 'slab.c', 'text.c', 'timer_wheel.c', 'tolerance.c', 'units.c')
utils_lib = static_library('utils',
  utils_files,
  include_directories : src_inc)
utils_dep = declare_dependency(link_with : utils_lib, include_directories : src_inc)
