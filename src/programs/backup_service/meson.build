backup_service_lib = static_library('backup-service', files(
  'backup_follow.c',
  'backup_hook.c',
  'backup_lease.c',
  'backup_probe.c',
  'backup_prove.c',
  'backup_record.c',
  'backup_report.c',
  'backup_resume.c',
  'backup_snapshot.c',
  'backup_upkeep.c',
), include_directories: inc, dependencies: [proto_dep])

backup_service_dep = declare_dependency(link_with: backup_service_lib, dependencies: [backup_dep, client_dep])
