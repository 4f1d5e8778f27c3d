# The files of replay/, by the library that they are part of.
legacy_replay_files = {
  'cache' : files(
    'replay/cache_sm_batch.c',
    'replay/cache_sm_multi.c',
    'replay/cache_sm_script.c',
    'replay/cache_sm_script_batch.c',
    'replay/cache_sm_txn.c',
    'replay/snapshots/cache_v1.c',
  ),
  'cache_ops' : files(
    'replay/ops/cache_op.c',
    'replay/ops/cache_op_bits.c',
    'replay/ops/cache_op_codec.c',
    'replay/ops/cache_op_expire.c',
    'replay/ops/cache_op_large.c',
    'replay/ops/cache_op_set.c',
    'replay/ops/cache_op_string.c',
    'replay/ops/cache_op_words.c',
    'replay/ops/cache_op_words_numbers.c',
  ),
  'service' : files(
    'replay/allowances/allowance_rule.c',
    'replay/allowances/cache_sm_draining.c',
    'replay/allowances/draining.c',
    'replay/cache_txn_ops.c',
    'replay/entry_keys.c',
    'replay/other_types.c',
    'replay/script_calls.c',
    'replay/script_entries.c',
    'replay/script_locks.c',
    'replay/script_queues.c',
    'replay/stream_adoption.c',
    'replay/transaction_codec.c',
    'replay/transactions.c',
    'replay/write_replies.c',
  ),
  'locks' : files(
    'replay/lock_due_v1.c',
    'replay/snapshots/locks_v1.c',
  ),
  'dedup' : files(
    'replay/snapshots/dedup_v1.c',
  ),
  'queue' : files(
    'replay/queue_keys.c',
    'replay/snapshots/queue_v1.c',
    'replay/snapshots/queue_v1_write.c',
    'replay/snapshots/topics_v1.c',
    'replay/topics_keys.c',
  ),
}

no_handlers_files = files('no_handlers.c')
legacy_handlers_files = no_handlers_files
if fs.exists('handlers/meson.build')
  subdir('handlers')
endif
legacy_handlers_lib = static_library('legacy_handlers', legacy_handlers_files, include_directories : src_inc,
  override_options : cold_code_options)
