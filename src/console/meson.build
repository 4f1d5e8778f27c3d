# The console's files, served at / and /console/FILE. A file is served only if it is listed here.
console_boards = custom_target('console_boards', output : 'dashboards.js', depend_files : files('../../tools/codegen/dashboards_panels.py'),
  command : [find_program('python3'), files('../../tools/codegen/console_boards.py'), '@OUTPUT@'])
console_files = [console_boards, files('index.html', 'icon.svg', 'console.css', 'parts.css',
  'actions.js', 'cache.js', 'cache_copies.js', 'chart_history.js', 'chart_panel.js', 'charts.js', 'cluster.js',
  'console.js', 'demos.js', 'dialogs.js', 'dom.js', 'empty_states.js', 'event_descriptions.js',
  'event_explanations.js', 'event_player.js', 'event_stream.js', 'format.js', 'lock_holders.js', 'lock_search.js',
  'failover.js', 'health.js', 'job_queues.js', 'key_memory.js', 'login.js', 'node_table.js',
  'locks.js', 'metric_samples.js', 'promql_evaluate.js', 'promql_parse.js', 'protocol.js', 'protocol_diagram.js',
  'queues.js', 'request.js', 'ring.js', 'search.js', 'shortcuts.js', 'status.js', 'tabs.js', 'theme.js', 'try_it.js',
  'try_it_recipes.js', 'wait_graph.js'),
  files('browse.css', 'connections.js', 'key_browser.js', 'key_pages.js', 'key_reads.js', 'message_peek.js', 'pager.js',
  'database_usage.js', 'values.js'),
  files('topic_actions.js', 'topic_messages.js', 'topic_names.js', 'topic_page.js', 'topic_rows.js', 'topic_schedules.js',
  'job_details.js', 'job_search.js', 'permissions.js')]
