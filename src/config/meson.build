config_lib = static_library('config', files(
  'cert_auth.c',
  'config.c',
  'config_advice.c',
  'config_bootstrap.c',
  'config_derive.c',
  'config_discover.c',
  'config_env.c',
  'config_file.c',
  'config_flags.c',
  'config_gates.c',
  'config_help.c',
  'config_keys.c',
  'config_host.c',
  'config_join.c',
  'config_leftovers.c',
  'config_sandbox.c',
  'config_secrets.c',
  'config_service.c',
  'config_service_check.c',
  'config_slips.c',
  'config_upstream.c',
  'config_validate.c',
  'config_value.c',
  'env_file.c',
  'same_urls.c',
), include_directories: inc)

config_dep = declare_dependency(link_with: config_lib, dependencies: [base_dep, env_dep, sandbox_dep, codec_dep, logging_dep])

units += [
  ['cert_auth', files('cert_auth_test.c'), config_dep],
  ['config', files('config_test.c'), config_dep],
  ['config_every', files('config_every_test.c'), config_dep],
  ['config_leftovers', files('config_leftovers_test.c'), config_dep],
  ['config_service', files('config_service_test.c'), config_dep],
  ['config_start', files('config_start_test.c'), config_dep],
  ['env_file', files('env_file_test.c'), config_dep],
  ['same_urls', files('same_urls_test.c'), config_dep],
]

fuzzers += [
  ['env_file', files('env_file_fuzz.c'), config_dep],
  ['yaml_config', files('yaml_config_fuzz.c'), config_dep],
]
