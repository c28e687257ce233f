machine_lib = static_library('machine', files(
  'alarm.c',
  'apply.c',
  'apply_auth.c',
  'apply_lease.c',
  'apply_range.c',
  'apply_v2.c',
  'cluster_version.c',
  'document.c',
  'entry.c',
  'install.c',
  'index_file.c',
  'machine.c',
  'membership.c',
  'permit.c',
  'prefetch.c',
  'range.c',
  'sort/range_sort.c',
  'reply.c',
  'reply_stream.c',
  'request_kind.c',
  'request_text.c',
  'txn_exec.c',
  'txn_exec_compare.c',
  'txn_exec_reply.c',
), include_directories: inc, dependencies: [proto_dep])

machine_dep = declare_dependency(link_with: machine_lib,
  dependencies: [base_dep, env_dep, codec_dep, raft_dep, storage_dep, state_dep])

units += [
  ['alarm', files('alarm_test.c'), machine_dep],
  ['apply', files('apply_test.c'), machine_dep],
  ['apply_txn', files('apply_txn_test.c'), machine_dep],
  ['machine', files('machine_test.c', 'entry_test.c'), machine_dep],
  ['membership', files('membership_test.c'), machine_dep],
  ['permit', files('permit_test.c'), machine_dep],
  ['range', files('range_test.c'), machine_dep],
  ['range_sort', files('sort/range_sort_test.c'), machine_dep],
  ['reply', files('reply_test.c'), machine_dep],
  ['request_text', files('request_text_test.c'), machine_dep],
  ['txn_exec', files('txn_exec_test.c'), machine_dep],
]

benches += [['apply', files('apply_bench.c'), machine_dep]]

fuzzers += [['index_file', files('index_file_fuzz.c'), machine_dep]]
