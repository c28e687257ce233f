recovery_lib = static_library('recovery', files('host.c', 'peers.c', 'rejoin.c'),
  include_directories: inc, dependencies: [proto_dep])

recovery_dep = declare_dependency(link_with: recovery_lib, dependencies: [bootstrap_dep, survey_dep])
