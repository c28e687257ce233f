backup_service_lib = static_library('backup-service', files(
  'context.c',
  'control.c',
  'follower.c',
  'forecast.c',
  'hook.c',
  'leases.c',
  'probes.c',
  'prover.c',
  'recorder.c',
  'reporter.c',
  'resume.c',
  'service.c',
  'snapshots.c',
  'upkeep.c',
  'volume.c',
), include_directories: inc, dependencies: [proto_dep])

backup_service_dep = declare_dependency(link_with: backup_service_lib, dependencies: [backup_dep, cli_dep, client_dep])

# years_test.c has files without content.
years_wraps = []
foreach name : ['backup_database_close', 'backup_database_open', 'backup_database_scan', 'backup_delete', 'backup_folder_open',
                'backup_snapshot_check', 'changefile_read_end', 'disk_unlink', 'merge_choose']
  years_wraps += '-Wl,--wrap=' + name
endforeach

# The test links nothing of the commands or of programs/common, so the service cannot refer to them.
units += [
  ['backup_service', files('service_test.c', 'service_fixture.c'), [backup_service_dep, embed_dep, offline_dep]],
  ['backup_volume', files('volume_test.c', 'service_fixture.c'), [backup_service_dep, embed_dep, offline_dep]],
  ['backup_years', files('years_test.c'), [backup_service_dep, declare_dependency(link_args: years_wraps)]],
]
