locks_files = files('machine/lock_codec.c', 'machine/lock_crowd.c', 'machine/lock_deadlines.c', 'machine/lock_dedup.c', 'machine/lock_due.c',
        'machine/lock_graph.c', 'machine/lock_key.c', 'machine/lock_owner.c', 'machine/lock_pack.c', 'machine/lock_query.c', 'machine/lock_restore.c', 'machine/lock_session.c', 'machine/lock_show.c',
        'machine/lock_silence.c', 'machine/lock_sm.c', 'machine/lock_snapshot.c', 'machine/lock_table.c', 'machine/lock_together.c', 'machine/lock_wait.c', 'machine/lock_waits.c', 'may_ask.c', 'wait_graph.c')
locks_lib = static_library('locks',
  locks_files,
  include_directories : src_inc)
locks_dep = declare_dependency(link_with : locks_lib, include_directories : src_inc, dependencies : [dedup_dep, communication_dep, utils_dep])
service_files += files('deadlocks.c', 'inspect.c', 'lock_duties.c', 'lock_service.c', 'renew.c', 'sessions.c', 'transacts.c', 'unheard.c', 'doors/cmd_lock.c', 'doors/cmd_lock_query.c',
        'doors/cmd_walk.c', 'doors/conn_session.c', 'doors/http_lock.c', 'doors/lock_counter.c', 'doors/lock_facts.c', 'doors/lock_view.c', 'doors/script_locks.c', 'doors/unblock.c', 'doors/watch.c')
