apply_lib = static_library('apply', files(
  'applier.c',
  'plan.c',
  'quota_forecast.c',
), include_directories: inc, dependencies: [proto_dep])

apply_dep = declare_dependency(link_with: apply_lib, dependencies: [client_dep, spool_dep, state_dep])
