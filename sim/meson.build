# Simulated worlds in which whole programs run: only for tests.
if not get_option('tests').disabled() or get_option('fuzz')
  sim_lib = static_library('sim', files('host_disk.c', 'sim.c', 'sim_member.c'),
    include_directories: test_inc, dependencies: [proto_dep])
  sim_dep = declare_dependency(link_with: sim_lib, include_directories: include_directories('.'),
    dependencies: [embed_dep, client_dep, sim_env_dep])
  subdir('fuzz')
endif

if cmocka_dep.found()
  world_lib = static_library('world', files(
    'check_lease.c',
    'check_raft.c',
    'check_request.c',
    'check_state.c',
    'check_watch.c',
    'clients.c',
    'clients_lease.c',
    'clients_lock.c',
    'clients_members.c',
    'clients_operator.c',
    'clients_request.c',
    'clients_users.c',
    'clients_watch.c',
    'faults.c',
    'faults_election.c',
    'faults_flags.c',
    'history.c',
    'placement.c',
    'places.c',
    'slow.c',
    'slow_checks.c',
    'slow_clients.c',
    'slow_leases.c',
    'slow_plan.c',
    'slow_reader.c',
    'world.c',
  ), include_directories: test_inc, dependencies: [proto_dep])
  world_dep = declare_dependency(link_with: world_lib, dependencies: sim_dep)
  executable('sim', files('main.c'), include_directories: test_inc, dependencies: world_dep)

  cluster_lib = static_library('cluster', files('cluster_checks.c', 'cluster_fixture.c'),
    include_directories: [test_inc, include_directories('../test')], dependencies: [proto_dep, cmocka_dep])
  cluster_dep = declare_dependency(link_with: cluster_lib, dependencies: world_dep)

  operator_fixture = files('operator_fixture.c')
  units += [
    ['sim_check', files('check_test.c'), world_dep],
    ['join', files('join_test.c'), cluster_dep],
    ['bootstrap', files('bootstrap_test.c'), cluster_dep],
    ['held_input', files('held_input_test.c'), testbed_dep],
    ['identity', files('identity_test.c'), cluster_dep],
    ['corruption', files('corruption_test.c'), cluster_dep],
    ['roster', files('roster_test.c'), cluster_dep],
    ['failover', files('failover_test.c'), cluster_dep],
    ['availability', files('availability_test.c'), cluster_dep],
    ['apply_ahead', files('apply_ahead_test.c'), cluster_dep],
    ['full_disk', files('full_disk_test.c'), cluster_dep],
    ['five_members', files('five_members_test.c'), cluster_dep],
    ['library', files('library_test.c', 'library_fixture.c'), [cluster_dep, offline_dep]],
    ['limits', files('limits_test.c'), cluster_dep],
    ['limit_delays', files('limit_delays_test.c'), cluster_dep],
    ['memory_limit', files('memory_limit_test.c'), cluster_dep],
    ['operator', files('operator_test.c') + operator_fixture, [cluster_dep, offline_dep]],
    ['operator_scenarios', files('operator_scenarios_test.c') + operator_fixture, [cluster_dep, offline_dep]],
    ['recovery', files('recovery_test.c', 'restore_fixture.c'), [cluster_dep, offline_dep]],
    ['pasts', files('pasts_test.c', 'pasts_fixture.c', 'restore_fixture.c'), [cluster_dep, offline_dep]],
    ['overload', files('overload_test.c', 'order_fixture.c'), cluster_dep],
    ['fairness', files('fairness_test.c'), cluster_dep],
    ['queue_order', files('queue_order_test.c'), sim_dep],
    ['write_order', files('write_order_test.c', 'order_fixture.c'), cluster_dep],
    ['priority', files('priority_test.c'), cluster_dep],
    ['reconfig', files('reconfig_test.c'), cluster_dep],
    ['replay', files('replay_test.c'), cluster_dep],
    ['replica', files('replica_test.c'), cluster_dep],
    ['resync', files('resync_test.c', 'restore_fixture.c'), [cluster_dep, offline_dep]],
    ['scenarios', files('scenarios_test.c'), cluster_dep],
    ['forks', files('forks_test.c'), cluster_dep],
    ['slow_database', files('slow_database_test.c'), cluster_dep],
    ['slow_network', files('slow_network_test.c'), cluster_dep],
    ['times', files('times_test.c'), [cluster_dep, undo_dep]],
    ['three_members', files('three_members_test.c'), cluster_dep],
    ['unfinished_input', files('unfinished_input_test.c'), testbed_dep],
  ]
  subdir('growth')
  subdir('raft')
  subdir('scripted')
  if get_option('planted') and get_option('b_sanitize') == 'none' # sanitizers would take minutes for a day
    units += [['week', files('week_test.c'), cluster_dep]]
  endif
endif
