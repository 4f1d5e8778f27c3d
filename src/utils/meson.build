utils_files = files('alloc.c', 'assert.c', 'bounds.c', 'buf.c', 'config.c', 'config_check.c', 'settings/config_suggest.c', 'config_members.c', 'settings/config_names.c', 'settings/config_self.c', 'config_value.c', 'settings/config_warn.c', 'crc32c.c', 'database.c', 'errors.c', 'glob.c',
        'text/decimal.c', 'text/decimal_short.c', 'settings/eviction_policy.c',
        'settings/key_event_classes.c', 'placement/shard_map.c', 'version_limits.c',
        'settings/config_env.c', 'settings/config_file.c', 'settings/config_fixed.c', 'settings/config_memory.c', 'settings/config_pbft.c', 'settings/config_removed.c', 'settings/redis_conf.c',
        'placement/balance.c', 'hash.c', 'hash_ring.c', 'hist.c', 'list.c', 'log.c', 'map.c', 'metrics.c', 'mutant.c', 'name_index.c', 'number.c', 'prng.c', 'slab.c', 'text/text.c', 'text/url.c', 'timer_wheel.c', 'placement/tolerance.c', 'settings/units.c')
crypto_dep = dependency('libcrypto')
utils_lib = static_library('utils',
  utils_files,
  include_directories : src_inc, dependencies : crypto_dep)
utils_dep = declare_dependency(link_with : utils_lib, include_directories : src_inc, dependencies : crypto_dep)
