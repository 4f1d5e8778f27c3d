# The console's files, served at / and /console/FILE. A file is served only if it is listed here.
console_boards = custom_target('console_boards', output : 'dashboards.js', depend_files : files('../../tools/codegen/dashboards_panels.py'),
  command : [find_program('python3'), files('../../tools/codegen/console_boards.py'), '@OUTPUT@'])
console_files = [console_boards, files('index.html', 'icon.svg', 'console.css', 'parts.css',
  'actions.js', 'ask.js', 'cache.js', 'chart.js', 'charts.js', 'cluster.js', 'console.js', 'copies.js', 'dead_letters.js', 'dom.js', 'format.js', 'further_locks.js', 'graph.js', 'held.js', 'history.js',
  'keys.js', 'live.js', 'locks.js', 'meaning.js', 'query.js', 'query_parse.js', 'queues.js', 'recipes.js', 'reel.js', 'request.js', 'ring.js', 'samples.js', 'scenes.js', 'search.js',
  'script.js', 'stage.js', 'status.js', 'tabs.js', 'teach.js', 'theatre.js', 'theme.js', 'try_it.js')]
