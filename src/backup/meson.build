backup_lib = static_library('backup', files(
  'batch.c',
  'changefile.c',
  'gzip/compressed.c',
  'gzip/database.c',
  'ends.c',
  'extract.c',
  'finish.c',
  'folder.c',
  'latest.c',
  'ledger.c',
  'lineage.c',
  'lookup.c',
  'merge.c',
  'names.c',
  'gzip/reader.c',
  'replay.c',
  'retention.c',
  'rows.c',
  'sent.c',
  'snapshot.c',
  'split.c',
  'status.c',
  'store.c',
  'thinning.c',
  'uploads.c',
), include_directories: inc, dependencies: [proto_dep])

backup_dep = declare_dependency(link_with: backup_lib, dependencies: [storage_dep])

units += [
  ['changefile', files('changefile_test.c'), backup_dep],
  ['backup_folder', files('folder_test.c'), backup_dep],
  ['backup_ledger', files('ledger_test.c'), backup_dep],
  ['backup_lookup', files('lookup_test.c'), backup_dep],
  ['backup_replay', files('replay_test.c'), backup_dep],
  ['backup_compressed', files('gzip/compressed_test.c'), backup_dep],
  ['backup_merge', files('merge_test.c'), backup_dep],
  ['retention', files('retention_test.c'), backup_dep],
  ['backup_status', files('status_test.c'), backup_dep],
]

fuzzers += [
  ['backup_status', files('status_fuzz.c'), backup_dep],
  ['backup_compressed', files('gzip/compressed_fuzz.c'), backup_dep],
  ['changefile', files('changefile_fuzz.c'), backup_dep],
]
