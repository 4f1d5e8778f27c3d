cache_files = files('machine/cache_sm.c', 'machine/cache_sm_store.c', 'machine/cache_sm_scan.c', '../legacy/replay/cache_sm_batch.c', '../legacy/replay/cache_sm_txn.c', 'machine/cache_sm_apply.c', 'machine/cache_sm_cell.c', 'machine/cache_sm_watch.c', 'machine/cache_sm_codec.c', 'machine/cache_sm_due.c',
        'machine/cache_sm_fill.c', 'machine/cache_sm_large.c', 'machine/cache_sm_large_edit.c', 'machine/cache_sm_graves.c', '../legacy/replay/cache_sm_multi.c', '../legacy/replay/cache_sm_script.c', '../legacy/replay/cache_sm_script_batch.c', 'machine/cache_sm_script_account.c', 'machine/cache_sm_snapshot.c', '../legacy/replay/snapshots/cache_v1.c',
        'machine/cache_sm_table.c', 'machine/cache_sm_memory_limit.c', 'machine/cache_sm_guards.c', 'machine/cache_sm_eviction.c', 'coherence/cache_msg.c', 'coherence/cacher.c', 'coherence/cacher_lease.c', 'coherence/cacher_lines.c',
        'coherence/cacher_listen.c', 'coherence/cacher_on.c', 'coherence/cacher_trace.c', 'coherence/home.c', 'coherence/home_lease.c', 'coherence/home_lifecycle.c', 'coherence/home_reserve.c', 'coherence/home_tickets.c',
        'coherence/lines.c', 'coherence/lines_policy.c', 'coherence/mesi_table.c', 'cache_authorize.c')
cache_files += files('machine/cache_sm_collections.c')
cache_lib = static_library('cache',
  cache_files,
  include_directories : src_inc)
cache_dep = declare_dependency(link_with : cache_lib, include_directories : src_inc, dependencies : [collections_dep, dedup_dep, scripts_dep, communication_dep, utils_dep])
# What commands do to a value: apart, so that tests of memory and of the protocol can have simpler ones.
cache_ops_files = files('ops/cache_lcs.c', 'ops/cache_large_range.c', '../legacy/replay/ops/cache_op.c', '../legacy/replay/ops/cache_op_bits.c', '../legacy/replay/ops/cache_op_codec.c', '../legacy/replay/ops/cache_op_expire.c', '../legacy/replay/ops/cache_op_large.c',
        'ops/cache_op_real.c', '../legacy/replay/ops/cache_op_set.c', '../legacy/replay/ops/cache_op_string.c', '../legacy/replay/ops/cache_op_words.c', '../legacy/replay/ops/cache_op_words_numbers.c')
cache_ops_lib = static_library('cache_ops',
  cache_ops_files,
  include_directories : src_inc)
cache_ops_dep = declare_dependency(link_with : cache_ops_lib, include_directories : src_inc, dependencies : [communication_dep, utils_dep])
service_files += files('cache_reply_format.c', 'command_writes.c', 'cache_service.c', 'counts.c', '../legacy/replay/entry_keys.c', '../legacy/handlers/write_replies.c', 'group_cache.c', 'group_home.c', 'cache_inspect.c', 'cache_sim_probes.c', 'node_cacher.c', '../legacy/handlers/cache_bft.c', 'queries.c', 'cache_reseed.c', '../legacy/replay/script_calls.c', '../legacy/handlers/script_entries.c', '../legacy/replay/cache_txn_ops.c',
        'memory_sharing.c', '../legacy/handlers/write_batches.c',
        'doors/back_pressure.c', 'doors/cache_api.c', 'doors/cache_defer.c', 'doors/cache_door.c', 'doors/cache_metrics.c', 'doors/cache_console.c', 'doors/fill_right.c', 'doors/large_upload.c', 'doors/large_download.c',
        'doors/fill_right_reply.c', 'doors/cache_many.c', 'doors/cache_poll.c', 'doors/cmd_cache.c', '../legacy/handlers/cmd_cache_flushdb.c', '../legacy/handlers/cmd_cache_fence.c', 'doors/cmd_cache_flush.c',
        '../legacy/handlers/cmd_cache_keys.c', 'doors/cmd_cache_lease.c', '../legacy/handlers/cmd_cache_look.c', 'doors/cmd_cache_watch.c', '../legacy/handlers/cmd_cache_expiretime.c', '../legacy/handlers/cmd_script.c', 'doors/known_scripts.c', '../legacy/handlers/script_pipeline.c', '../legacy/handlers/other_keys.c',
        'doors/cmd_tracking.c', 'doors/http_cache.c', 'doors/track.c', 'doors/track_bcast.c', 'doors/track_order.c', 'doors/track_txn.c')
