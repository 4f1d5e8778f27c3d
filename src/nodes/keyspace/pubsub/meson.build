service_files += files(
  'census.c',
  'cmd_publish.c',
  'cmd_subscribe.c',
  'feed.c',
  '../engine/message_backlog.c',
  'pubsub.c',
  '../../doors/subscriptions.c',
)
