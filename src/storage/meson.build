storage_lib = static_library('storage', files(
  'backend/backend.c',
  'backend/backend_batch.c',
  'backend/backend_commit.c',
  'backend/backend_defrag.c',
  'backend/backend_fetch.c',
  'backend/backend_read.c',
  'backend/backend_rows.c',
  'backend/backend_scrub.c',
  'backend/backend_shrink.c',
  'backend/backend_view.c',
  'bolt/bolt.c',
  'bolt/bolt_bucket.c',
  'bolt/bolt_cached.c',
  'bolt/bolt_check.c',
  'bolt/bolt_cursor.c',
  'bolt/bolt_export.c',
  'bolt/bolt_fetch.c',
  'bolt/bolt_free.c',
  'bolt/bolt_node.c',
  'bolt/bolt_page.c',
  'bolt/bolt_pager.c',
  'bolt/bolt_scrub.c',
  'bolt/bolt_checksum.c',
  'bolt/bolt_shrink.c',
  'bolt/bolt_spill.c',
  'bolt/bolt_sync.c',
  'bolt/bolt_tx.c',
  'bolt/bolt_verify.c',
  'bolt/bolt_walk.c',
  'password_file.c',
  'raftconv.c',
  'side_file.c',
  'snap.c',
  'wal/wal.c',
  'wal/wal_open.c',
  'wal/wal_write.c',
  'wal/wal_create.c',
  'wal/wal_format.c',
  'wal/group_commit.c',
  'wal/wal_read.c',
  'wal/wal_reader.c',
), include_directories: inc, dependencies: [base_dep, env_dep, codec_dep, raft_dep])

storage_dep = declare_dependency(link_with: storage_lib,
  dependencies: [base_dep, env_dep, codec_dep, raft_dep])

bolt_model = files('../../test/bolt/bolt_model.c')

units += [
  ['backend', files('backend/backend_test.c'), storage_dep],
  ['backend_interval', files('backend/backend_interval_test.c'), storage_dep],
  ['backend_fetch', files('backend/backend_fetch_test.c'), storage_dep],
  ['backend_defrag', files('backend/backend_defrag_test.c'), storage_dep],
  ['backend_pace', files('backend/backend_pace_test.c'), storage_dep],
  ['backend_scrub', files('backend/backend_scrub_test.c'), storage_dep],
  ['backend_shrink', files('backend/backend_shrink_test.c'), storage_dep],
  ['side_file', files('side_file_test.c'), storage_dep],
  ['bolt', files('bolt/bolt_test.c') + bolt_model, storage_dep],
  ['bolt_crash', files('bolt/bolt_crash_test.c') + bolt_model, storage_dep],
  ['bolt_damage', files('bolt/bolt_damage_test.c', 'bolt/bolt_double_fixture.c'), storage_dep],
  ['bolt_export', files('bolt/bolt_export_test.c'), storage_dep],
  ['bolt_checksum', files('bolt/bolt_checksum_test.c') + bolt_model, storage_dep],
  ['bolt_fill', files('bolt/bolt_fill_test.c'), storage_dep],
  ['bolt_shrink', files('bolt/bolt_shrink_test.c') + bolt_model, storage_dep],
  ['bolt_sync', files('bolt/bolt_sync_test.c') + bolt_model, storage_dep],
  ['bolt_verify', files('bolt/bolt_verify_test.c'), storage_dep],
  ['bolt_walk', files('bolt/bolt_walk_test.c', 'bolt/bolt_double_fixture.c') + bolt_model, storage_dep],
  ['bolt_txn', files(
'bolt/bolt_txn_test.c') + bolt_model, storage_dep],
  ['snap', files('snap_test.c'), storage_dep],
  ['wal', files('wal/wal_test.c', 'wal/wal_allocation_test.c', 'wal/wal_durable_test.c',
    'wal/wal_fault_test.c', 'wal/wal_reader_test.c', 'wal/wal_replay_test.c',
    'wal/wal_sim_fixture.c', 'wal/wal_fixture.c'), storage_dep],
  ['wal_model', files('wal/wal_model_test.c', 'wal/wal_fixture.c'), storage_dep],
  ['wal_crash', files('wal/wal_crash_test.c'), storage_dep],
  ['group_commit', files('wal/group_commit_test.c'), storage_dep],
  ['wal_space', files('wal/wal_space_test.c'), storage_dep],
  ['wal_damage', files('wal/wal_damage_test.c', 'wal/wal_fixture.c'), storage_dep],
]

fuzzers += [
  ['bolt_file', files('bolt/bolt_file_fuzz.c', 'bolt/bolt_hostile_fixture.c', 'bolt/bolt_double_fixture.c') + bolt_model, storage_dep],
  ['bolt_ops', files('bolt/bolt_ops_fuzz.c', 'bolt/bolt_double_fixture.c') + bolt_model, storage_dep],
  ['bolt_sync', files('bolt/bolt_sync_fuzz.c', 'bolt/bolt_hostile_fixture.c', 'bolt/bolt_double_fixture.c') + bolt_model, storage_dep],
  ['snap', files('snap_fuzz.c'), storage_dep],
  ['wal', files('wal/wal_fuzz.c'), storage_dep],
]

benches += [
  ['bolt', files('bolt/bolt_bench.c') + bolt_model, storage_dep],
  ['wal', files('wal/wal_bench.c'), storage_dep],
]

bolt_dump = executable('bolt_dump', files('../../test/bolt_dump.c') + bolt_model,
  include_directories: test_inc, dependencies: storage_dep)
test('bolt_oracle', find_program('python3'),
  args: [files('../../test/bolt_oracle.py'), bolt_dump, meson.project_source_root()],
  protocol: 'tap', suite: 'exchange', timeout: 600)
# Shows and writes logs as text, to be compared with Go etcd's.
executable('wal_dump', files('../../test/wal_dump.c'), include_directories: inc,
  dependencies: storage_dep, build_by_default: cmocka_dep.found())
# Changes a value in a member's database, which the members' checks have to find.
executable('row_damage', files('../../test/row_damage.c'), include_directories: inc,
  dependencies: storage_dep, build_by_default: cmocka_dep.found())
