ctl2_lib = static_library('ctl2', files(
  'ctl2.c',
  'ctl2_auth.c',
  'ctl2_backup.c',
  'ctl2_cluster.c',
  'ctl2_commands.c',
  'ctl2_keys.c',
  'ctl2_watch.c',
), include_directories: inc)

ctl2_dep = declare_dependency(link_with: ctl2_lib, dependencies: [cli_dep, client2_dep, offline_dep])
