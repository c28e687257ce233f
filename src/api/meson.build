api_lib = static_library('api', files(
  'activity.c',
  'api.c',
  'audit.c',
  'audit_changes.c',
  'audit_events.c',
  'caller.c',
  'v3rpc/check.c',
  'v3rpc/contend.c',
  'etcdhttp/debug_pprof.c',
  'etcdhttp/endpoints.c',
  'etcdhttp/health.c',
  'password_turn.c',
  'etcdhttp/peer_hash.c',
  'etcdhttp/peer_http.c',
  'etcdhttp/peer_lease.c',
  'v3rpc/request_log.c',
  'v3rpc/rpc.c',
  'v3rpc/rpc_activity.c',
  'v3rpc/rpc_auth.c',
  'v3rpc/rpc_election.c',
  'v3rpc/rpc_guard.c',
  'v3rpc/rpc_health.c',
  'v3rpc/rpc_lasting.c',
  'v3rpc/rpc_lease.c',
  'v3rpc/rpc_lock.c',
  'v3rpc/rpc_observe.c',
  'v3rpc/rpc_range_stream.c',
  'v3rpc/rpc_snapshot.c',
  'v3rpc/rpc_token.c',
  'v3rpc/rpc_trace.c',
  'v3rpc/rpc_watch.c',
  'v2http/v2.c',
  'v2http/v2_access.c',
  'v2http/v2_admin.c',
  'v2http/v2_auth.c',
  'v2http/v2_discovery.c',
  'v2http/v2_form.c',
  'v2http/v2_keys.c',
  'v2http/v2_listing.c',
  'v2http/v2_record.c',
  'v2http/v2_watch.c',
  'v3rpc/watch_reply.c',
), include_directories: inc, dependencies: [proto_dep])

api_dep = declare_dependency(link_with: api_lib, dependencies: [server_dep, net_dep, trace_dep])

units += [
  ['activity', files('activity_test.c'), api_dep],
  ['check', files('v3rpc/check_test.c'), api_dep],
  ['password_turn', files('password_turn_test.c'), api_dep],
  ['rpc_lease', files('v3rpc/rpc_lease_test.c', 'member_fixture.c'), api_dep],
  ['rpc_watch', files('v3rpc/rpc_watch_test.c', 'member_fixture.c'), api_dep],
  ['watch_reply', files('v3rpc/watch_reply_test.c', '../state/watch/watch_fixture.c', '../storage/backend/manual_env.c'), api_dep],
]

benches += [['lease', files('v3rpc/lease_bench.c', 'member_fixture.c', '../net/net_fixture.c'), api_dep]]

fuzzers += [
  ['rpc', files('v3rpc/rpc_fuzz.c', '../storage/backend/manual_env.c'), api_dep],
]
