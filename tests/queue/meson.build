fake_backlog = static_library('fake_backlog', 'fake_backlog.c', 'queue_log_fixture.c', dependencies : [queue_log_dep, cmocka_dep])
fake_backlog_dep = declare_dependency(link_with : fake_backlog, dependencies : [queue_log_dep, cmocka_dep])
test('queue_log', executable('test_queue_log', 'test_queue_log.c', dependencies : fake_backlog_dep), suite : 'queue', timeout : 120)
test('queue_log_files', executable('test_queue_log_files', 'test_queue_log_files.c', dependencies : fake_backlog_dep), suite : 'queue', timeout : 120)
test('queue_log_model', executable('test_queue_log_model', 'test_queue_log_model.c', dependencies : fake_backlog_dep), suite : 'queue', timeout : 300)
test('queue_log_equal', executable('test_queue_log_equal', 'test_queue_log_equal.c', dependencies : fake_backlog_dep), suite : 'queue', timeout : 300)
test('message', executable('test_message', 'test_message.c', dependencies : [queue_log_dep, cmocka_dep]), suite : 'queue')
queue_world = static_library('queue_world', 'queue_world.c', dependencies : [queue_dep])
queue_world_dep = declare_dependency(link_with : queue_world, dependencies : [queue_dep])
queue_sm_test = executable('test_queue_sm', 'test_queue_sm.c', dependencies : [queue_world_dep, cmocka_dep])
test('queue_sm', queue_sm_test, suite : 'queue')
test('queue_may_ask', executable('test_queue_may_ask', 'test_queue_may_ask.c', dependencies : [queue_world_dep, cmocka_dep]), suite : 'queue')
test('queue_due', executable('test_queue_due', 'test_queue_due.c', dependencies : [queue_world_dep, cmocka_dep]), suite : 'queue')
test('queue_fence', executable('test_queue_fence', 'test_queue_fence.c', dependencies : [queue_world_dep, cmocka_dep]), suite : 'queue')
test('queue_size', executable('test_queue_size', 'test_queue_size.c', dependencies : [queue_world_dep, cmocka_dep]), suite : 'queue')
test('queue_together', executable('test_queue_together', 'test_queue_together.c', dependencies : [queue_world_dep, cmocka_dep]), suite : 'queue')
queue_model_test = executable('test_queue_model', 'test_queue_model.c', 'queue_model.c', dependencies : queue_world_dep)
test('queue_model', queue_model_test, suite : 'queue', timeout : 300)
queue_chaos_test = executable('test_queue_chaos', 'test_queue_chaos.c', dependencies : queue_world_dep)
test('queue_chaos', queue_chaos_test, suite : 'queue', timeout : 300)
test('queue_chaos_erased_after_a_gap', queue_chaos_test, args : ['98'], suite : 'queue', timeout : 300)
queue_full_dep = declare_dependency(link_with : static_library('queue_full', 'queue_full.c', dependencies : [queue_dep]), dependencies : [queue_dep])
test('queue_snapshot', executable('test_queue_snapshot', 'test_queue_snapshot.c', dependencies : [queue_full_dep, cmocka_dep]), suite : 'queue', timeout : 180)
topic_world = static_library('topic_world', 'topic_world.c', dependencies : [queue_dep])
topic_world_dep = declare_dependency(link_with : topic_world, dependencies : [queue_dep])
test('dedup', executable('test_dedup', 'test_dedup.c', dependencies : [dedup_dep, cmocka_dep]), suite : 'queue')
topics_test = executable('test_topics', 'test_topics.c', dependencies : [topic_world_dep, cmocka_dep])
test('topics', topics_test, suite : 'queue')
test('topic_assign', executable('test_topic_assign', 'test_topic_assign.c', dependencies : topic_world_dep), suite : 'queue', timeout : 300)
test('topic_spread', executable('test_topic_spread', 'test_topic_spread.c', dependencies : [topic_world_dep, cmocka_dep, cc.find_library('m', required : false)]), suite : 'queue')
topic_chaos_test = executable('test_topic_chaos', 'test_topic_chaos.c', dependencies : topic_world_dep)
test('topic_chaos', topic_chaos_test, suite : 'queue', timeout : 300)
test('stream_keys', executable('test_stream_keys', 'test_stream_keys.c', dependencies : [topic_world_dep, queue_world_dep, cmocka_dep]), suite : 'queue')
test('topic_snapshot', executable('test_topic_snapshot', 'test_topic_snapshot.c', dependencies : [topic_world_dep, cmocka_dep]), suite : 'queue', timeout : 120)
test('queue_transcripts', executable('test_queue_transcripts', 'test_queue_transcripts.c', 'queue_transcript.c', 'queue_transcript_print.c',
  '../consensus/transcript_files.c', dependencies : [queue_world_dep, topic_world_dep]),
  args : [meson.project_source_root() / 'tests' / 'transcripts' / 'queue'], suite : 'queue')
# As earlier releases apply entries: what a cluster does until it is raised.
foreach rules : ['1', '2']
  foreach name, t : {'queue_sm' : [queue_sm_test], 'queue_chaos' : [queue_chaos_test], 'queue_model' : [queue_model_test, '0', '500'],
                     'topics' : [topics_test], 'topic_chaos' : [topic_chaos_test, '1', '5000']}
    test(name + '_rules' + rules, t[0], args : t.length() > 1 ? [t[1], t[2]] : [], env : ['SYN_RULES=' + rules], suite : 'queue')
  endforeach
endforeach
