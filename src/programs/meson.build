ctl_sources = files(
  'common/audit_log.c',
  'common/changes.c',
  'common/ctl.c',
  'common/ctl_exec.c',
  'common/ctl_setup.c',
  'common/download.c',
  'common/endpoints.c',
  'common/guarded.c',
  'common/hint.c',
  'common/kubernetes.c',
  'common/members.c',
  'common/pager.c',
  'common/prefixes.c',
  'common/read_source.c',
  'common/revision_times.c',
  'common/scratch.c',
  'etcdctl/auth_shared.c',
  'etcdctl/commands.c',
  'etcdctl/member_status.c',
  'backup_service/backup.c',
  'backup_service/backup_follow.c',
  'backup_service/backup_hook.c',
  'backup_service/backup_lease.c',
  'backup_service/backup_list.c',
  'backup_service/backup_probe.c',
  'backup_service/backup_prove.c',
  'backup_service/backup_read.c',
  'backup_service/backup_record.c',
  'backup_service/backup_report.c',
  'backup_service/backup_resume.c',
  'backup_service/backup_run.c',
  'backup_service/backup_snapshot.c',
  'backup_service/backup_upkeep.c',
  'backup_service/backup_verify.c',
  'backup_service/restore_point.c',
  'etcdctl/import/import.c',
  'etcdctl/import/import_apply.c',
  'etcdctl/import/import_batch.c',
  'etcdctl/import/import_plan.c',
  'etcdctl/make_mirror/make_mirror.c',
  'etcdctl/make_mirror/mirror_lease.c',
  'etcdctl/make_mirror/mirror_target.c',
  'etcdctl/top/clients.c',
  'etcdctl/top/top.c',
  'common/input/goscan.c',
  'common/input/kv_op.c',
  'common/input/records.c',
  'common/input/records_json.c',
  'common/input/records_yaml.c',
  'common/input/text_input.c',
  'common/input/time_text.c',
  'common/input/txn_parse.c',
  'common/output/diff.c',
  'common/output/live.c',
  'common/output/print.c',
  'common/output/print_fields.c',
  'common/output/print_json.c',
  'common/output/print_lease.c',
  'common/output/print_protobuf.c',
  'common/output/print_simple.c',
  'common/output/print_table.c',
  'common/output/progress.c',
  'common/output/readable.c',
  'common/output/table.c',
  'common/output/width.c',
  'etcdutl/dbstatus.c',
  'etcdutl/restore.c',
  'etcdutl/utl.c',
)

# A line in commands.def is enough for a command that has a file of its name.
fs = import('fs')
foreach directory : ['etcdctl', 'etcdutl']
  foreach line : fs.read(directory / 'commands.def').split('\n')
    if line.startswith('COMMAND(')
      source = directory / line.split('(')[1].split(')')[0] + '.c'
      if fs.exists(source)
        ctl_sources += files(source)
      endif
    endif
  endforeach
endforeach

ctl_lib = static_library('ctl', ctl_sources, include_directories: inc, dependencies: [proto_dep])

ctl_dep = declare_dependency(link_with: ctl_lib, dependencies: [backup_dep, bench_dep, offline_dep, ui_dep, undo_dep, m_dep])

units += [
  ['ctl', files('common/ctl_test.c'), ctl_dep],
  ['diff', files('common/output/diff_test.c'), ctl_dep],
  ['kubernetes', files('common/kubernetes_test.c'), ctl_dep],
  ['prefixes', files('common/prefixes_test.c'), ctl_dep],
  ['print', files('common/output/print_test.c'), ctl_dep],
  ['records', files('common/input/records_test.c'), ctl_dep],
  ['time_text', files('common/input/time_text_test.c'), ctl_dep],
  ['txn_parse', files('common/input/txn_parse_test.c'), ctl_dep],
]

fuzzers += [
  ['pflag', files('common/input/pflag_fuzz.c'), ctl_dep],
  ['records', files('common/input/records_fuzz.c'), ctl_dep],
  ['txn_parse', files('common/input/txn_parse_fuzz.c'), ctl_dep],
  ['time_text', files('common/input/time_text_fuzz.c'), ctl_dep],
]
