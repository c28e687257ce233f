# Simulated devices. Every unit test, fuzz target and benchmark may use them; no program of the product links them.
sim_env_lib = static_library('sim-env', files(
  'manual_env.c',
  'sim_crash.c',
  'sim_disk.c',
  'sim_disk_map.c',
  'sim_env.c',
  'sim_image.c',
  'sim_link.c',
  'sim_net.c',
  'sim_state.c',
), include_directories: test_inc, build_by_default: false)

sim_env_dep = declare_dependency(link_with: sim_env_lib, include_directories: test_inc, dependencies: env_dep)

units += [
  ['sim_disk', files('sim_disk_test.c'), sim_env_dep],
  ['sim_env', files('sim_env_test.c'), sim_env_dep],
  ['sim_net', files('sim_net_test.c'), sim_env_dep],
]
