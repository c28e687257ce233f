ctl_lib = static_library('ctl', command_sources['etcdctl'], files(
  'access/access.c',
  'access/access_apply.c',
  'access/access_export.c',
  'access/access_import.c',
  'access/access_load.c',
  'access/access_plan.c',
  'access/access_read.c',
  'access/access_write.c',
  'auth_shared.c',
  'backup/backup.c',
  'backup/backup_list.c',
  'backup/backup_run.c',
  'backup/backup_splice.c',
  'backup/backup_trial.c',
  'backup/backup_verify.c',
  'commands.c',
  'diagnose/bundle.c',
  'diagnose/command_line.c',
  'diagnose/diagnose.c',
  'diagnose/local_members.c',
  'endpoint/compare.c',
  'endpoint/health.c',
  'hint.c',
  'import/import.c',
  'import/import_apply.c',
  'import/import_plan.c',
  'import/import_unchanged.c',
  'make_mirror/make_mirror.c',
  'make_mirror/mirror_lease.c',
  'make_mirror/mirror_target.c',
  'member_status.c',
  'rules.c',
  'snapshot/barrier.c',
  'snapshot/snapshot.c',
  'top/clients.c',
  'top/top.c',
), include_directories: inc, dependencies: [proto_dep])

ctl_dep = declare_dependency(link_with: ctl_lib,
  dependencies: [backup_service_dep, bench_dep, ctl_common_dep, ui_dep, utl_dep])

units += [
  ['command_line', files('diagnose/command_line_test.c'), ctl_dep],
  ['ctl', files('ctl_test.c'), ctl_dep],
]

fuzzers += [
  ['access_read', files('access/access_read_fuzz.c'), ctl_dep],
  ['pflag', files('pflag_fuzz.c'), ctl_dep],
]
