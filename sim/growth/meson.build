units += [['growth', files(
  '../cluster_fixture.c',
  'growth.c',
  'keys_cases.c',
), [sim_dep, script_dep]]]
