api_lib = static_library('api', files(
  'activity.c',
  'api.c',
  'audit.c',
  'audit_changes.c',
  'audit_events.c',
  'check.c',
  'contend.c',
  'debug_pprof.c',
  'endpoints.c',
  'health.c',
  'password_turn.c',
  'peer_hash.c',
  'peer_http.c',
  'peer_lease.c',
  'request_log.c',
  'rpc.c',
  'rpc_activity.c',
  'rpc_auth.c',
  'rpc_election.c',
  'rpc_guard.c',
  'rpc_health.c',
  'rpc_lasting.c',
  'rpc_lease.c',
  'rpc_lock.c',
  'rpc_observe.c',
  'rpc_range_stream.c',
  'rpc_snapshot.c',
  'rpc_token.c',
  'rpc_trace.c',
  'rpc_watch.c',
  'v2.c',
  'v2_access.c',
  'v2_admin.c',
  'v2_auth.c',
  'v2_discovery.c',
  'v2_form.c',
  'v2_keys.c',
  'v2_listing.c',
  'v2_record.c',
  'v2_watch.c',
  'watch_reply.c',
), include_directories: inc, dependencies: [proto_dep])

api_dep = declare_dependency(link_with: api_lib, dependencies: [server_dep, net_dep, trace_dep])

units += [
  ['activity', files('activity_test.c'), api_dep],
  ['check', files('check_test.c'), api_dep],
  ['password_turn', files('password_turn_test.c'), api_dep],
  ['rpc_lease', files('rpc_lease_test.c', 'member_fixture.c'), api_dep],
  ['rpc_watch', files('rpc_watch_test.c', 'member_fixture.c'), api_dep],
  ['watch_reply', files('watch_reply_test.c', '../state/watch/watch_fixture.c', '../storage/backend/manual_env.c'), api_dep],
]

benches += [['lease', files('lease_bench.c', 'member_fixture.c', '../net/net_fixture.c'), api_dep]]

fuzzers += [
  ['rpc', files('rpc_fuzz.c', '../storage/backend/manual_env.c'), api_dep],
]
