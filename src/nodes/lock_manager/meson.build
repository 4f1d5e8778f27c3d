locks_files = files('machine/lock_batch.c', 'machine/lock_codec.c', 'machine/lock_holder_index.c', 'machine/lock_deadlines.c', 'machine/lock_dedup.c', 'machine/lock_due.c',
        'machine/lock_graph.c', 'machine/lock_signature.c', 'machine/lock_owner.c', 'machine/lock_pack.c', 'machine/lock_query.c', 'machine/lock_restore.c', 'machine/lock_session.c', 'machine/lock_summary.c',
        'machine/lock_origin_timeout.c', 'machine/lock_sm.c', 'machine/lock_snapshot.c', 'machine/lock_table.c', 'machine/lock_txn.c', 'machine/lock_wait.c', 'machine/deadlock_query.c', 'lock_authorize.c', 'deadlock_graph.c')
locks_files += files('../legacy/replay/lock_due_v1.c', '../legacy/replay/snapshots/locks_v1.c')
locks_lib = static_library('locks',
  locks_files,
  include_directories : src_inc)
locks_dep = declare_dependency(link_with : locks_lib, include_directories : src_inc, dependencies : [dedup_dep, communication_dep, utils_dep])
service_files += files('batcher.c', 'deadlock_search.c', 'lock_inspect.c', 'lock_propose_due.c', 'lock_service.c', 'lock_reseed.c', 'sessions.c', 'lock_txn_ops.c', 'orphaned_grant.c', 'doors/cmd_lock.c', 'doors/cmd_lock_query.c',
        'doors/cmd_walk.c', 'doors/conn_session.c', 'doors/http_lock.c', 'doors/lock_api.c', 'doors/lock_metrics.c', 'doors/lock_console.c', 'doors/lock_unblock.c', 'doors/watch.c')
