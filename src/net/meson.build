# net: sockets joined to protocols.
net_lib = static_library('net', files(
  'admission.c',
  'gateway.c',
  'gateway_ws.c',
  'grpc_call.c',
  'grpc_client.c',
  'grpc_client_call.c',
  'grpc_local.c',
  'grpc_recv.c',
  'grpc_send.c',
  'http.c',
  'http_client.c',
  'http_fetch.c',
  'http_h1.c',
  'http_h2.c',
  'http_proxy.c',
  'http_query.c',
  'http_request.c',
  'http_tunnel.c',
  'http_use.c',
  'http_web.c',
  'rpc_metrics.c',
  'stream.c',
  'tls_chain.c',
  'tls_context.c',
  'tls_crl.c',
  'tls_known.c',
  'tls_mixed.c',
  'tls_names.c',
  'tls_pem.c',
  'tls_rules.c',
  'tls_self_signed.c',
  'tls_probe.c',
  'tls_reload.c',
  'tls_sock.c',
), include_directories: inc, dependencies: [base_dep, env_dep, codec_dep, ssl_dep])
net_dep = declare_dependency(link_with: net_lib, dependencies: [base_dep, env_dep, codec_dep, ssl_dep])

units += [
  ['admission', files('admission_test.c'), net_dep],
  ['grpc_client', files('grpc_client_test.c', 'http_fixture.c'), net_dep],
  ['grpc_local', files('grpc_local_test.c', 'http_fixture.c'), net_dep],
  ['http', files('http_test.c', 'http_fixture.c'), net_dep],
  ['http_client', files('http_client_test.c'), net_dep],
  ['http_fetch', files('http_fetch_test.c'), net_dep],
  ['rpc_metrics', files('rpc_metrics_test.c'), net_dep],
  ['slow_link', files('slow_link_test.c', 'link_fixture.c'), net_dep],
  ['stream', files('stream_test.c', 'net_fixture.c'), net_dep],
  ['tls', files('tls_test.c'), net_dep],
  ['tls_names', files('tls_names_test.c'), [net_dep, ssl_dep]],
  ['http_web', files('http_web_test.c', 'http_fixture.c'), net_dep],
  ['http_raw', files('http_raw_test.c', 'http_fixture.c'), net_dep],
]

fuzzers += [
  ['grpc_client', files('grpc_client_fuzz.c', 'net_fixture.c'), net_dep],
  ['h2', files('h2_fuzz.c', 'net_fixture.c'), net_dep],
  ['http_query', files('http_query_fuzz.c'), net_dep],
  ['tls_names', files('tls_names_fuzz.c'), [net_dep, ssl_dep]],
  ['tls_pem', files('tls_pem_fuzz.c'), [net_dep, ssl_dep]],
]

benches += [['http', files('http_bench.c', 'net_fixture.c'), net_dep]]
