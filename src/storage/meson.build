storage_lib = static_library('storage', files(
  'backend.c',
  'backend_batch.c',
  'backend_commit.c',
  'backend_defrag.c',
  'backend_fetch.c',
  'backend_read.c',
  'backend_rows.c',
  'backend_scrub.c',
  'backend_shrink.c',
  'backend_view.c',
  'bolt.c',
  'bolt_bucket.c',
  'bolt_cached.c',
  'bolt_check.c',
  'bolt_cursor.c',
  'bolt_export.c',
  'bolt_fetch.c',
  'bolt_free.c',
  'bolt_node.c',
  'bolt_page.c',
  'bolt_pager.c',
  'bolt_scrub.c',
  'bolt_checksum.c',
  'bolt_shrink.c',
  'bolt_spill.c',
  'bolt_sync.c',
  'bolt_tx.c',
  'bolt_verify.c',
  'bolt_walk.c',
  'raftconv.c',
  'snap.c',
  'wal.c',
  'wal_open.c',
  'wal_write.c',
  'wal_create.c',
  'wal_format.c',
  'group_commit.c',
  'wal_read.c',
  'wal_reader.c',
), include_directories: inc, dependencies: [base_dep, env_dep, codec_dep, raft_dep])

storage_dep = declare_dependency(link_with: storage_lib,
  dependencies: [base_dep, env_dep, codec_dep, raft_dep])

units += [
  ['backend', files('backend_test.c', 'manual_env.c'), storage_dep],
  ['backend_fetch', files('backend_fetch_test.c', 'manual_env.c'), storage_dep],
  ['backend_defrag', files('backend_defrag_test.c', 'manual_env.c'), storage_dep],
  ['backend_pace', files('backend_pace_test.c'), storage_dep],
  ['backend_scrub', files('backend_scrub_test.c'), storage_dep],
  ['backend_shrink', files('backend_shrink_test.c', 'manual_env.c'), storage_dep],
  ['bolt', files('bolt_test.c', 'bolt_model.c'), storage_dep],
  ['bolt_crash', files('bolt_crash_test.c', 'bolt_model.c'), storage_dep],
  ['bolt_damage', files('bolt_damage_test.c', 'bolt_double_fixture.c'), storage_dep],
  ['bolt_checksum', files('bolt_checksum_test.c', 'bolt_model.c'), storage_dep],
  ['bolt_shrink', files('bolt_shrink_test.c', 'bolt_model.c'), storage_dep],
  ['bolt_sync', files('bolt_sync_test.c', 'bolt_model.c'), storage_dep],
  ['bolt_verify', files('bolt_verify_test.c'), storage_dep],
  ['bolt_walk', files('bolt_walk_test.c', 'bolt_double_fixture.c', 'bolt_model.c'), storage_dep],
  ['bolt_txn', files(
'bolt_txn_test.c', 'bolt_model.c'), storage_dep],
  ['snap', files('snap_test.c'), storage_dep],
  ['wal', files('wal_test.c', 'wal_fixture.c'), storage_dep],
  ['wal_crash', files('wal_crash_test.c'), storage_dep],
  ['group_commit', files('group_commit_test.c'), storage_dep],
  ['wal_space', files('wal_space_test.c'), storage_dep],
  ['wal_damage', files('wal_damage_test.c', 'wal_fixture.c'), storage_dep],
]

fuzzers += [
  ['bolt_file', files('bolt_file_fuzz.c', 'bolt_hostile_fixture.c', 'bolt_double_fixture.c', 'bolt_model.c'), storage_dep],
  ['bolt_ops', files('bolt_ops_fuzz.c', 'bolt_double_fixture.c', 'bolt_model.c'), storage_dep],
  ['bolt_sync', files('bolt_sync_fuzz.c', 'bolt_hostile_fixture.c', 'bolt_double_fixture.c', 'bolt_model.c'), storage_dep],
  ['snap', files('snap_fuzz.c'), storage_dep],
  ['wal', files('wal_fuzz.c'), storage_dep],
]

benches += [
  ['bolt', files('bolt_bench.c', 'bolt_model.c'), storage_dep],
  ['wal', files('wal_bench.c'), storage_dep],
]

bolt_dump = executable('bolt_dump', files('../../test/bolt_dump.c', 'bolt_model.c'),
  dependencies: storage_dep)
test('bolt_oracle', find_program('python3'),
  args: [files('../../test/bolt_oracle.py'), bolt_dump, meson.project_source_root()],
  protocol: 'tap', suite: 'exchange', timeout: 600)
# Shows and writes logs as text, to be compared with Go etcd's.
executable('wal_dump', files('../../test/wal_dump.c'), include_directories: inc,
  dependencies: storage_dep)
# Changes a value in a member's database, which the members' checks have to find.
executable('row_damage', files('../../test/row_damage.c'), include_directories: inc,
  dependencies: storage_dep)
