offline_lib = static_library('offline', files(
  'backup.c',
  'force.c',
  'incomplete.c',
  'migrate.c',
  'restore.c',
  'restore_id.c',
  'snapshot_file.c',
), include_directories: inc, dependencies: [proto_dep])

offline_dep = declare_dependency(link_with: offline_lib, dependencies: [backup_dep, datadir_dep, machine_dep, founding_dep])
