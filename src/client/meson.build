client_lib = static_library('client', files(
  'auto_sync.c',
  'cause.c',
  'client.c',
  'client_call.c',
  'client_login.c',
  'client_rpc.c',
  'client_stream.c',
  'conn_error.c',
  'download.c',
  'endpoint.c',
  'error.c',
  'keeper.c',
  'lock/contender.c',
  'lock/lock_key.c',
  'lock/lock_request.c',
  'lock/observer.c',
  'lock/session.c',
  'namespace_probe.c',
  'range_pager.c',
  'recovery.c',
  'snapshot_digest.c',
  'stall.c',
  'watcher.c',
), include_directories: inc, dependencies: [proto_dep])

client_dep = declare_dependency(link_with: client_lib, dependencies: [net_dep, codec_dep, env_dep])

units += [
  ['client', files('client_test.c', 'endpoint_test.c', 'error_test.c'), client_dep],
  ['retry', files('retry_test.c'), client_dep],
  ['client_stream', files('client_stream_test.c'), client_dep],
  ['conn_error', files('conn_error_test.c'), client_dep],
  ['keeper', files('keeper_test.c'), client_dep],
  ['outage', files('outage_test.c', '../net/link_fixture.c'), client_dep],
  ['range_pager', files('range_pager_test.c'), client_dep],
  ['snapshot_digest', files('snapshot_digest_test.c'), client_dep],
  ['watcher', files('watcher_test.c'), client_dep],
]
