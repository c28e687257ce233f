ctl_common_lib = static_library('ctl-common', files(
  'audit_log.c',
  'backup_read.c',
  'changes.c',
  'ctl.c',
  'ctl_exec.c',
  'ctl_setup.c',
  'endpoints.c',
  'input/goscan.c',
  'input/kv_op.c',
  'input/records.c',
  'input/records_json.c',
  'input/records_yaml.c',
  'input/text_input.c',
  'input/time_text.c',
  'input/txn_parse.c',
  'kubernetes.c',
  'members.c',
  'outcome.c',
  'output/diff.c',
  'output/findings.c',
  'output/hints.c',
  'output/remedies.c',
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
  'pager.c',
  'prefixes.c',
  'read_source.c',
  'restore_point.c',
  'revision_times.c',
  'scratch.c',
  'writes.c',
), include_directories: inc, dependencies: [proto_dep])

ctl_common_needs = [cli_dep, client_dep, decode_dep, diagnosis_dep, offline_dep, undo_dep, m_dep, utf8proc_dep]
ctl_common_dep = declare_dependency(link_with: ctl_common_lib, dependencies: ctl_common_needs)
# Every object is linked, so this fails if any file here refers to a command or to the backup service.
ctl_common_whole_dep = declare_dependency(link_whole: ctl_common_lib, dependencies: ctl_common_needs)

units += [
  ['diff', files('output/diff_test.c'), ctl_common_dep],
  ['kubernetes', files('kubernetes_test.c'), ctl_common_dep],
  ['prefixes', files('prefixes_test.c'), ctl_common_whole_dep],
  ['print', files('output/print_test.c'), ctl_common_dep],
  ['records', files('input/records_test.c'), ctl_common_dep],
  ['time_text', files('input/time_text_test.c'), ctl_common_dep],
  ['txn_parse', files('input/txn_parse_test.c'), ctl_common_dep],
]

fuzzers += [
  ['records', files('input/records_fuzz.c'), ctl_common_dep],
  ['txn_parse', files('input/txn_parse_fuzz.c'), ctl_common_dep],
  ['time_text', files('input/time_text_fuzz.c'), ctl_common_dep],
]
