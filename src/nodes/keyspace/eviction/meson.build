service_files += files(
  'evict.c',
  'key_usage.c',
  'policies.c',
  'eviction_commands.c',
  'usage_reports.c',
  'victims.c',
)
