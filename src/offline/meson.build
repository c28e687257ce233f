offline_lib = static_library('offline', files(
  'backup.c',
  'data_swap.c',
  'incomplete.c',
  'member_replay.c',
  'migrate.c',
  'restore.c',
  'restore_id.c',
  'snapshot_file.c',
  'stored_members.c',
), include_directories: inc, dependencies: [proto_dep])

offline_dep = declare_dependency(link_with: offline_lib, dependencies: [backup_dep, datadir_dep, machine_dep, bootstrap_dep])
