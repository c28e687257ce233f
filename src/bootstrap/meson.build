bootstrap_lib = static_library('bootstrap', files(
  'bootstrap.c',
  'bootstrapped.c',
  'discovery.c',
  'discovery_v3.c',
  'initial_cluster.c',
  'ids.c',
  'join_claim.c',
  'join_check.c',
  'join_cluster.c',
  'join_contact.c',
  'join_match.c',
  'join_record.c',
  'join_survey.c',
  'joining.c',
  'own_host.c',
  'peer_members.c',
  'restore_match.c',
  'startup_log.c',
  'tls_settings.c',
), include_directories: inc, dependencies: [proto_dep])

bootstrap_dep = declare_dependency(link_with: bootstrap_lib,
  dependencies: [peer_dep, net_dep, datadir_dep, client_dep, client2_dep])

units += [
  ['ids', files('ids_test.c'), bootstrap_dep],
  ['join_match', files('join_match_test.c'), bootstrap_dep],
  ['startup_log', files('startup_log_test.c'), bootstrap_dep],
]
