queue_log_files = files('log/message.c', 'log/queue_log.c', 'log/queue_log_check.c', 'log/queue_log_chunk.c', 'log/queue_log_bft.c', 'log/queue_log_import.c',
        'log/queue_log_fragments.c', 'log/queue_log_salvage.c', 'log/queue_log_part.c', 'log/queue_log_read.c',
        'log/queue_log_save.c', 'log/queue_log_tidy.c', 'log/queue_log_verify.c', 'log/queue_log_write.c')
queue_log_lib = static_library('queue_log',
  queue_log_files,
  include_directories : src_inc)
queue_log_dep = declare_dependency(link_with : queue_log_lib, include_directories : src_inc, dependencies : [utils_dep])
queue_files = files('machine/queue_authorize.c', 'machine/queue_check.c', 'machine/queue_claim.c', 'machine/queue_codec.c', 'machine/queue_snapshot_write.c', 'machine/queue_fence.c', 'machine/queue_offset_gaps.c',
        'machine/queue_ids.c', 'machine/queue_key_streams.c', 'machine/queue_small_streams.c', 'machine/queue_snapshot_load.c', 'machine/queue_names.c', 'machine/queue_partition.c', 'machine/queue_position.c', 'machine/queue_query.c',
        'machine/queue_restore.c', 'machine/queue_settle.c', 'machine/queue_sm.c', 'machine/queue_sizes.c', 'machine/queue_snapshot.c', 'machine/queue_stream.c',
        'machine/offset_set.c', 'machine/queue_stream_limits.c',
        'machine/queue_txn.c', 'machine/queue_topic.c', 'machine/queue_tree.c', 'machine/topic_assign.c', 'machine/topics.c', 'machine/topics_codec.c',
        'machine/topics_snapshot_write.c', 'machine/topics_snapshot_load.c', 'machine/topics_members.c', 'machine/topics_save.c')
queue_files += files('../legacy/replay/queue_keys.c', '../legacy/replay/topics_keys.c', '../legacy/replay/snapshots/queue_v1.c', '../legacy/replay/snapshots/topics_v1.c')
queue_files += files('../legacy/replay/snapshots/queue_v1_write.c')
queue_lib = static_library('queue',
  queue_files,
  include_directories : src_inc)
queue_dep = declare_dependency(link_with : [queue_lib, queue_log_lib], include_directories : src_inc, dependencies : [dedup_dep, communication_dep, utils_dep])
service_files += files('claims.c', 'message_replies.c', 'group_log.c', 'group_queue.c', 'queue_inspect.c', 'queries.c', 'queue_reply_format.c', 'queue_state_transfer.c', 'queue_machine.c', 'queue_service.c', 'queue_reseed.c', 'queue_txn_ops.c',
        'doors/cmd_queue.c', 'doors/cmd_queue_fence.c', 'doors/cmd_queue_query.c', 'doors/cmd_queue_settle.c',
        'doors/cmd_stream_read.c', 'doors/cmd_stream_multi_read.c', 'doors/http_queue.c', 'doors/http_queue_view.c',
        'doors/queue_deferred_call.c', 'doors/queue_console.c', 'doors/queue_consume.c', 'doors/queue_consume_claims.c', 'doors/queue_api.c', 'doors/queue_metrics.c', 'doors/queue_prefetch.c', 'doors/queue_topic_metrics.c',
        'doors/local_members.c', 'doors/queue_multi.c', 'doors/queue_publish.c', 'doors/queue_topics.c', 'doors/queue_view.c')
service_files += files('doors/queue_settle_by_id.c', 'doors/queue_subscription.c', 'doors/queue_watches.c')
service_files += files('../legacy/handlers/streams/cmd_stream.c', '../legacy/handlers/streams/cmd_stream_claim.c', '../legacy/handlers/streams/cmd_stream_group.c',
        '../legacy/handlers/streams/cmd_stream_info.c', '../legacy/handlers/streams/stream_ids.c', '../legacy/handlers/streams/stream_replies.c')
