units += [['growth', files(
  'auth_cases.c',
  'cluster_cases.c',
  'growth.c',
  'keys_cases.c',
  'lease_cases.c',
  'v2_cases.c',
  'watch_cases.c',
  'growth_test.c',
), [cluster_dep, script_dep]]]
