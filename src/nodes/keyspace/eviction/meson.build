service_files += files(
  'evict.c',
  'key_usage.c',
  'policies.c',
  'requests.c',
  'usage_reports.c',
  'victims.c',
)
