state_lib = static_library('state', files(
  'auth.c',
  'keyindex.c',
  'keyindex_changed.c',
  'keyindex_compact.c',
  'keyindex_image.c',
  'keyindex_node.c',
  'keyindex_record.c',
  'lease.c',
  'lease_due.c',
  'lease_keys.c',
  'member.c',
  'member_v2.c',
  'mvcc.c',
  'mvcc_compact.c',
  'mvcc_hash.c',
  'mvcc_history.c',
  'mvcc_retain.c',
  'timeline.c',
  'v2store.c',
  'v2store_history.c',
  'v2store_image.c',
  'v2store_image_text.c',
  'v2store_read.c',
  'v2store_text.c',
  'v2store_walk.c',
  'watch.c',
  'watch_body.c',
  'watch_prefetch.c',
  'watch_step.c',
  'watch_window.c',
), include_directories: inc, dependencies: [base_dep, codec_dep, storage_dep])

state_dep = declare_dependency(link_with: state_lib, dependencies: [base_dep, codec_dep, storage_dep])

units += [
  ['auth', files('auth_test.c', '../storage/manual_env.c'), state_dep],
  ['mvcc_crash', files('mvcc_crash_test.c', '../storage/manual_env.c'), state_dep],
  ['mvcc', files('mvcc_test.c', 'mvcc_fuzz.c', '../storage/manual_env.c'), state_dep],
  ['keyindex', files('keyindex_test.c', 'keyindex_fuzz.c'), state_dep],
  ['lease', files('lease_test.c', 'lease_fuzz.c', '../storage/manual_env.c'), state_dep],
  ['member', files('member_test.c'), state_dep],
  ['timeline', files('timeline_test.c'), state_dep],
  ['v2store', files('v2store_test.c'), state_dep],
  ['watch', files('watch_test.c', 'watch_fuzz.c', 'watch_fixture.c', '../storage/manual_env.c'), state_dep],
]

fuzzers += [
  ['mvcc', files('mvcc_fuzz.c', '../storage/manual_env.c'), state_dep],
  ['keyindex', files('keyindex_fuzz.c'), state_dep],
  ['lease', files('lease_fuzz.c', '../storage/manual_env.c'), state_dep],
  ['member', files('member_fuzz.c'), state_dep],
  ['v2store', files('v2store_fuzz.c'), state_dep],
  ['watch', files('watch_fuzz.c', 'watch_fixture.c', '../storage/manual_env.c'), state_dep],
]

benches += [
  ['keyindex', files('keyindex_bench.c'), state_dep],
  ['mvcc', files('mvcc_bench.c'), state_dep],
]

mvcc_hash = executable('mvcc_hash', files('../../test/mvcc_hash.c', '../storage/manual_env.c'),
  dependencies: state_dep)
test('mvcc_oracle', find_program('python3'), args: [files('../../test/mvcc_oracle.py'), mvcc_hash],
  protocol: 'tap', suite: 'exchange', timeout: 300)
