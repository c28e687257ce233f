ctl_sources = files(
  'audit_log.c',
  'changes.c',
  'ctl.c',
  'ctl_exec.c',
  'ctl_setup.c',
  'download.c',
  'endpoints.c',
  'guarded.c',
  'hint.c',
  'kubernetes.c',
  'members.c',
  'pager.c',
  'prefixes.c',
  'read_source.c',
  'revision_times.c',
  'scratch.c',
  'command/auth_shared.c',
  'command/commands.c',
  'command/member_status.c',
  'command/backup/backup.c',
  'command/backup/backup_follow.c',
  'command/backup/backup_hook.c',
  'command/backup/backup_lease.c',
  'command/backup/backup_list.c',
  'command/backup/backup_probe.c',
  'command/backup/backup_prove.c',
  'command/backup/backup_read.c',
  'command/backup/backup_record.c',
  'command/backup/backup_report.c',
  'command/backup/backup_resume.c',
  'command/backup/backup_run.c',
  'command/backup/backup_snapshot.c',
  'command/backup/backup_upkeep.c',
  'command/backup/backup_verify.c',
  'command/backup/restore_point.c',
  'command/import/import.c',
  'command/import/import_apply.c',
  'command/import/import_batch.c',
  'command/import/import_plan.c',
  'command/make_mirror/make_mirror.c',
  'command/make_mirror/mirror_lease.c',
  'command/make_mirror/mirror_target.c',
  'command/top/clients.c',
  'command/top/top.c',
  'input/goscan.c',
  'input/kv_op.c',
  'input/records.c',
  'input/records_json.c',
  'input/records_yaml.c',
  'input/text_input.c',
  'input/time_text.c',
  'input/txn_parse.c',
  'output/diff.c',
  'output/live.c',
  'output/print.c',
  'output/print_fields.c',
  'output/print_json.c',
  'output/print_lease.c',
  'output/print_protobuf.c',
  'output/print_simple.c',
  'output/print_table.c',
  'output/progress.c',
  'output/readable.c',
  'output/table.c',
  'output/width.c',
  'utl/dbstatus.c',
  'utl/restore.c',
  'utl/utl.c',
)

# A line in commands.def is enough for a command that has a file of its name.
fs = import('fs')
foreach directory : ['command', 'utl']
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
  ['ctl', files('ctl_test.c'), ctl_dep],
  ['diff', files('output/diff_test.c'), ctl_dep],
  ['kubernetes', files('kubernetes_test.c'), ctl_dep],
  ['prefixes', files('prefixes_test.c'), ctl_dep],
  ['print', files('output/print_test.c'), ctl_dep],
  ['records', files('input/records_test.c'), ctl_dep],
  ['time_text', files('input/time_text_test.c'), ctl_dep],
  ['txn_parse', files('input/txn_parse_test.c'), ctl_dep],
]

fuzzers += [
  ['pflag', files('input/pflag_fuzz.c'), ctl_dep],
  ['records', files('input/records_fuzz.c'), ctl_dep],
  ['txn_parse', files('input/txn_parse_fuzz.c'), ctl_dep],
  ['time_text', files('input/time_text_fuzz.c'), ctl_dep],
]
