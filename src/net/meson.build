# net: sockets joined to protocols.
net_lib = static_library('net', files(
  'server/admission.c',
  'json_gateway/gateway.c',
  'json_gateway/gateway_ws.c',
  'server/grpc_call.c',
  'client/grpc_client.c',
  'client/grpc_client_call.c',
  'server/grpc_local.c',
  'server/grpc_recv.c',
  'server/grpc_send.c',
  'server/http.c',
  'client/http_client.c',
  'client/http_fetch.c',
  'server/http_h1.c',
  'server/http_h2.c',
  'client/http_proxy.c',
  'server/http_query.c',
  'server/http_request.c',
  'client/http_tunnel.c',
  'server/http_use.c',
  'server/http_web.c',
  'server/rpc_metrics.c',
  'stream.c',
  'tls/tls_chain.c',
  'tls/tls_context.c',
  'tls/tls_crl.c',
  'tls/tls_known.c',
  'tls/tls_mixed.c',
  'tls/tls_names.c',
  'tls/tls_pem.c',
  'tls/tls_rules.c',
  'tls/tls_self_signed.c',
  'tls/tls_probe.c',
  'tls/tls_reload.c',
  'tls/tls_sock.c',
), include_directories: inc, dependencies: [base_dep, env_dep, codec_dep, ssl_dep])
net_dep = declare_dependency(link_with: net_lib, dependencies: [base_dep, env_dep, codec_dep, ssl_dep])

units += [
  ['admission', files('server/admission_test.c'), net_dep],
  ['grpc_client', files('client/grpc_client_test.c', 'server/http_fixture.c'), net_dep],
  ['grpc_local', files('server/grpc_local_test.c', 'server/http_fixture.c'), net_dep],
  ['http', files('server/http_test.c', 'server/http_fixture.c'), net_dep],
  ['http_client', files('client/http_client_test.c'), net_dep],
  ['http_fetch', files('client/http_fetch_test.c'), net_dep],
  ['rpc_metrics', files('server/rpc_metrics_test.c'), net_dep],
  ['slow_link', files('slow_link_test.c', 'link_fixture.c'), net_dep],
  ['stream', files('stream_test.c', 'net_fixture.c'), net_dep],
  ['tls', files('tls/tls_test.c'), net_dep],
  ['tls_names', files('tls/tls_names_test.c'), [net_dep, ssl_dep]],
  ['http_web', files('server/http_web_test.c', 'server/http_fixture.c'), net_dep],
  ['http_raw', files('server/http_raw_test.c', 'server/http_fixture.c'), net_dep],
]

fuzzers += [
  ['grpc_client', files('client/grpc_client_fuzz.c', 'net_fixture.c'), net_dep],
  ['h2', files('server/h2_fuzz.c', 'net_fixture.c'), net_dep],
  ['http_query', files('server/http_query_fuzz.c'), net_dep],
  ['tls_names', files('tls/tls_names_fuzz.c'), [net_dep, ssl_dep]],
  ['tls_pem', files('tls/tls_pem_fuzz.c'), [net_dep, ssl_dep]],
]

benches += [['http', files('server/http_bench.c', 'net_fixture.c'), net_dep]]
