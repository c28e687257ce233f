# peer: the connections to the other members of the cluster.
peer_lib = static_library('peer', files(
  'extensions.c',
  'peer_call.c',
  'peer_codec.c',
  'peer_health.c',
  'peer_in.c',
  'peer_out.c',
  'peer_post.c',
  'peer_probe.c',
  'peer_serve.c',
  'peer_snapshot_in.c',
  'peer_snapshot_out.c',
  'peers.c',
  'term_history.c',
), include_directories: inc, dependencies: [net_dep, storage_dep])
peer_dep = declare_dependency(link_with: peer_lib, dependencies: [net_dep, storage_dep])

units += [
  ['term_history', files('term_history_test.c'), peer_dep],
  ['extensions', files('extensions_test.c'), peer_dep],
  ['peer_serve', files('peer_serve_test.c', 'peer_fixture.c'), peer_dep],
  ['peer_snapshot', files('peer_snapshot_test.c', 'peer_fixture.c'), peer_dep],
  ['peers', files('peers_test.c', 'peer_fixture.c'), peer_dep],
  ['peer_codec', files('peer_codec_test.c'), peer_dep],
  ['peer_capture', files('peer_capture_test.c'), peer_dep],
]

fuzzers += [
  ['term_history', files('term_history_fuzz.c'), peer_dep],
  ['extensions', files('extensions_fuzz.c'), peer_dep],
  ['peer_codec', files('peer_codec_fuzz.c'), peer_dep],
  ['peer_snapshot', files('peer_snapshot_fuzz.c', 'peer_fixture.c'), peer_dep],
]
