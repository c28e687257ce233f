proxy_lib = static_library('proxy', files(
  'forward.c',
  'gateway.c',
  'grpc_proxy.c',
  'range_cache.c',
  'rewrite.c',
  'key_stripper.c',
  'large_response.c',
  'leader_watch.c',
  'leasing.c',
  'leasing_write.c',
  'logins.c',
  'owned_keys.c',
  'pacing.c',
  'proxy.c',
  'registry.c',
  'v2_members.c',
  'v2_proxy.c',
  'renewals.c',
  'watch_event.c',
  'watch_feed.c',
  'watch_serve.c',
  'web.c',
), include_directories: inc, dependencies: [proto_dep])

proxy_dep = declare_dependency(link_with: proxy_lib, dependencies: [cli_dep, client_dep, sandbox_dep])

units += [['proxy_range_cache', files('range_cache_test.c'), [proxy_dep]]]
units += [['proxy_logins', files('logins_test.c'), [proxy_dep]]]
units += [['proxy_owned_keys', files('owned_keys_test.c'), [proxy_dep]]]
units += [['proxy_rewrite', files('rewrite_test.c'), [proxy_dep, proto_dep]]]

fuzzers += [['proxy_rewrite', files('rewrite_fuzz.c'), [proxy_dep, proto_dep]]]
