# decode: stored values as text for people, and their differences.
decode_lib = static_library('decode', files(
  'cbor.c',
  'compare.c',
  'compression.c',
  'decode.c',
  'json.c',
  'line_diff.c',
  'metadata.c',
  'protobuf.c',
  'schema.c',
  'secrets.c',
  'tree.c',
  'yaml.c',
), include_directories: inc)
decode_dep = declare_dependency(link_with: decode_lib, dependencies: [codec_dep, m_dep])

units += [
  ['decode', files('decode_test.c'), decode_dep],
  ['line_diff', files('line_diff_test.c'), decode_dep],
]

fuzzers += [['decode', files('decode_fuzz.c'), decode_dep]]
