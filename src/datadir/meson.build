datadir_lib = static_library('datadir', files(
  'new_cluster.c',
  'pairing.c',
  'received_index.c',
  'recover.c',
  'replaced_database.c',
  'rollback.c',
  'state_file.c',
  'stored_dialects.c',
  'wal_summary.c',
), include_directories: inc, dependencies: [proto_dep])

datadir_dep = declare_dependency(link_with: datadir_lib,
  dependencies: [storage_dep, state_dep, config_dep])

units += [
  ['rollback', files('rollback_test.c'), datadir_dep],
  ['state_file', files('state_file_test.c'), datadir_dep],
]
