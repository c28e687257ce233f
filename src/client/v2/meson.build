# client2: the v2 API from the client's side.
client2_lib = static_library('client2', files(
  'client2.c',
  'keys2.c',
), include_directories: inc)

client2_dep = declare_dependency(link_with: client2_lib, dependencies: [net_dep, codec_dep, env_dep])

units += [
  ['client2', files('client2_test.c'), client2_dep],
  ['keys2', files('keys2_test.c'), client2_dep],
]

fuzzers += [['keys2', files('keys2_fuzz.c'), client2_dep]]
