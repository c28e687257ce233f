state_lib = static_library('state', files(
  'auth/auth.c',
  'auth/gosort.c',
  'auth/permission_tree.c',
  'dialect.c',
  'entry_form.c',
  'mvcc/footprint.c',
  'mvcc/keyindex.c',
  'mvcc/keyindex_changed.c',
  'mvcc/keyindex_compact.c',
  'mvcc/keyindex_image.c',
  'mvcc/keyindex_iter.c',
  'mvcc/keyindex_node.c',
  'mvcc/keyindex_record.c',
  'mvcc/keyindex_select.c',
  'lease/lease.c',
  'lease/lease_due.c',
  'lease/lease_keys.c',
  'membership/member.c',
  'membership/member_v2.c',
  'mvcc/mvcc.c',
  'mvcc/mvcc_compact.c',
  'mvcc/mvcc_hash.c',
  'mvcc/mvcc_history.c',
  'mvcc/mvcc_retain.c',
  'rule.c',
  'mvcc/mvcc_space.c',
  'timeline.c',
  'v2store/v2store.c',
  'v2store/v2store_history.c',
  'v2store/v2store_image.c',
  'v2store/v2store_image_text.c',
  'v2store/v2store_read.c',
  'v2store/v2store_text.c',
  'v2store/v2store_walk.c',
  'watch/watch.c',
  'watch/watch_backlog.c',
  'watch/watch_body.c',
  'watch/watch_group.c',
  'watch/watch_prefetch.c',
  'watch/watch_recent.c',
  'watch/watch_spared.c',
  'watch/watch_step.c',
  'watch/watch_window.c',
), include_directories: inc, dependencies: [base_dep, codec_dep, storage_dep])

state_dep = declare_dependency(link_with: state_lib, dependencies: [base_dep, codec_dep, storage_dep])

units += [
  ['auth', files('auth/auth_test.c'), state_dep],
  ['mvcc_crash', files('mvcc/mvcc_crash_test.c'), state_dep],
  ['mvcc', files('mvcc/mvcc_test.c', 'mvcc/mvcc_compact_test.c', 'mvcc/mvcc_damage_test.c', 'mvcc/mvcc_fuzz.c'), state_dep],
  ['keyindex', files('mvcc/keyindex_test.c', 'mvcc/keyindex_fuzz.c'), state_dep],
  ['mvcc_read', files('mvcc/mvcc_read_test.c'), state_dep],
  ['keyindex_select', files('mvcc/keyindex_select_test.c'), state_dep],
  ['lease', files('lease/lease_test.c', 'lease/lease_checkpoint_test.c', 'lease/lease_fuzz.c'), state_dep],
  ['member', files('membership/member_test.c'), state_dep],
  ['gosort', files('auth/gosort_test.c'), state_dep],
  ['permission_tree', files('auth/permission_tree_test.c'), state_dep],
  ['dialect', files('dialect_test.c'), state_dep],
  ['rule', files('rule_test.c'), state_dep],
  ['timeline', files('timeline_test.c'), state_dep],
  ['v2store', files('v2store/v2store_test.c'), state_dep],
  ['watch', files('watch/watch_test.c', 'watch/watch_progress_test.c', 'watch/watch_backlog_test.c', 'watch/watch_recent_test.c', 'watch/watch_window_test.c', 'watch/watch_fuzz.c', 'watch/watch_fixture.c'), state_dep],
]

fuzzers += [
  ['mvcc', files('mvcc/mvcc_fuzz.c'), state_dep],
  ['keyindex', files('mvcc/keyindex_fuzz.c'), state_dep],
  ['lease', files('lease/lease_fuzz.c'), state_dep],
  ['member', files('membership/member_fuzz.c'), state_dep],
  ['rule', files('rule_fuzz.c'), state_dep],
  ['v2store', files('v2store/v2store_fuzz.c'), state_dep],
  ['watch', files('watch/watch_fuzz.c', 'watch/watch_fixture.c'), state_dep],
]

benches += [
  ['keyindex', files('mvcc/keyindex_bench.c'), state_dep],
  ['mvcc', files('mvcc/mvcc_bench.c'), state_dep],
]

if not get_option('tests').disabled()
  mvcc_hash = executable('mvcc_hash', files('../../test/mvcc_hash.c'),
    dependencies: [state_dep, sim_env_dep])
  test('mvcc_oracle', find_program('python3'), args: [files('../../test/mvcc_oracle.py'), mvcc_hash],
    protocol: 'tap', suite: 'exchange', timeout: 300)
endif
