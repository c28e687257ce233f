units += [['growth', files(
  '../cluster_fixture.c',
  'auth_cases.c',
  'cluster_cases.c',
  'growth.c',
  'keys_cases.c',
  'lease_cases.c',
  'v2_cases.c',
  'watch_cases.c',
  'growth_test.c',
), [sim_dep, script_dep]]]
