utl_lib = static_library('utl', command_sources['etcdutl'], files(
  'dbstatus.c',
  'hint.c',
  'recover_cluster.c',
  'recover_join.c',
  'recover_sources.c',
  'recovery.c',
  'restore.c',
  'utl.c',
), include_directories: inc, dependencies: [proto_dep])

utl_dep = declare_dependency(link_with: utl_lib, dependencies: [ctl_common_dep, recovery_dep])
