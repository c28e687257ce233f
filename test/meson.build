# Most of the sanitizer build is spent on 300 unit tests and corpus programs. Their own sources compile twice as fast without
# optimization. At a fixed address they link twice as fast, because the sanitizers' tables need no dynamic relocations.
fast_compile = []
fast_link = []
if get_option('b_sanitize').contains('address')
  fast_compile = ['optimization=0']
  fast_link = ['-no-pie', cc.first_supported_link_argument('-fuse-ld=mold', '-fuse-ld=gold')]
endif

units += [
  ['raft_transcript', files('raft/raft_transcript_test.c', 'raft/raft_transcript.c',
    'raft/raft_transcript_commands.c', 'raft/raft_transcript_text.c'), raft_dep],
]

if cmocka_dep.found()
  unit_main = static_library('unit_main', files('unit_main.c'), include_directories: inc,
    dependencies: cmocka_dep)
  foreach unit : units
    test(unit[0], executable(unit[0] + '_test', unit[1], override_options: fast_compile,
        include_directories: [inc, include_directories('.')],
        dependencies: [unit[2], sim_env_dep, cmocka_dep], link_whole: unit_main, link_args: fast_link),
      protocol: 'tap', suite: 'unit', timeout: 300,
      workdir: meson.project_source_root())
  endforeach
endif

if get_option('fuzz')
  fuzz_programs = []
  foreach fuzzer : fuzzers
    fuzz_programs += executable(fuzzer[0] + '_fuzz', fuzzer[1], include_directories: inc,
      dependencies: [fuzzer[2], sim_env_dep], link_args: '-fsanitize=fuzzer')
  endforeach
  alias_target('fuzzers', fuzz_programs)
elif not get_option('tests').disabled()
  # Without libFuzzer each target becomes a program that replays its corpus.
  # A row of `fuzzers` that ends in 'full' leaves that to `make test-full`.
  replay_main = static_library('replay_main', files('replay_main.c'), include_directories: inc)
  foreach fuzzer : fuzzers
    test('corpus_' + fuzzer[0], executable(fuzzer[0] + '_replay', fuzzer[1], override_options: fast_compile,
        include_directories: inc, dependencies: [fuzzer[2], sim_env_dep], link_whole: replay_main, link_args: fast_link),
      args: [meson.project_source_root() / 'corpus' / fuzzer[0] + '.tar'],
      protocol: 'tap', suite: ['corpus', fuzzer.get(3, 'quick')], timeout: 300)
  endforeach
endif

test('corpus_size', find_program('../tools/fuzz-all'), args: 'check', protocol: 'tap', suite: ['corpus', 'quick'])

if get_option('benches')
  foreach bench : benches
    executable(bench[0] + '_bench', bench[1], include_directories: inc, dependencies: [bench[2], sim_env_dep])
  endforeach
endif

if not get_option('tests').disabled()
  # A server that echoes, for stock clients (test/grpc_*.py) and for load.
  echo_server = executable('echo_server', files('echo_server.c'), include_directories: inc,
    dependencies: net_dep)

  # Half a member, for test/e2e/cluster/peers_test.py.
  executable('peer_member', files('peer_member.c'), include_directories: inc,
    dependencies: peer_dep)

  # What the public library promises, for test/e2e/library/client_library_test.py.
  etcdclient_check = executable('etcdclient_check', files('etcdclient_check.c'),
    dependencies: [etcdclient_dep, threads_dep])
  # The same with the header of 0.6.0, to check that the library stays compatible with existing binaries.
  executable('etcdclient_check_0_6', files('etcdclient_check.c'),
    include_directories: include_directories('client-0.6'), dependencies: [etcdclient_dep, threads_dep])
  # For test/e2e/library/client_forms_test.py.
  foreach name : ['etcdclient_cluster', 'etcdclient_dispatch', 'etcdclient_forms', 'etcdclient_sessions', 'etcdclient_waiting']
    executable(name, files(name + '.c'), dependencies: [etcdclient_dep, threads_dep])
  endforeach
  # For test/e2e/library/client_host_test.py and client_sequences_test.py.
  executable('etcdclient_host', files('etcdclient_host.c'),
    dependencies: [etcdclient_dep, threads_dep, dependency('libcrypto'), cc.find_library('dl', required: false)])
  executable('etcdclient_sequences', files('etcdclient_sequences.c'), dependencies: [etcdclient_dep, threads_dep])
  # Whole programs, for test/e2e/library/client_programs_test.py.
  foreach name : ['client_loop', 'client_registry']
    executable(name, files(name + '.c'), dependencies: [etcdclient_dep, threads_dep])
  endforeach
  if add_languages('cpp', native: false, required: false)
    foreach name : ['client_jobs', 'etcdclient_cpp']
      executable(name, files(name + '.cpp'), dependencies: [etcdclient_dep, threads_dep],
        override_options: 'cpp_std=c++17',
        cpp_args: ['-Wall', '-Wextra', '-Wpedantic', '-Wshadow', '-Wconversion', '-Wold-style-cast'])
    endforeach
  endif
  # And while servers are away, for test/e2e/library/client_outage_test.py.
  executable('etcdclient_outage', files('etcdclient_outage.c'),
    dependencies: [etcdclient_dep, threads_dep])

  # The distribution's python has the packages; another one in PATH may not.
  python_prog = find_program('/usr/bin/python3', 'python3', required: false)
  if python_prog.found()
    test('grpc_wire', python_prog, args: [files('grpc_wire_test.py'), echo_server],
      protocol: 'tap', suite: 'wire', timeout: 300)
    test('grpc_clients', python_prog, args: [files('grpc_clients_test.py'), echo_server],
      protocol: 'tap', suite: 'wire', timeout: 300)
  endif
endif

# Sessions against real servers and real clients, where they are installed.
test('etcdctl_compare', find_program('etcdctl_compare_test.py'), args: [etcdctl],
  protocol: 'tap', suite: 'e2e', timeout: 300)
test('etcdctl_completion', find_program('completion_test.sh'), args: [etcdctl], protocol: 'tap',
  suite: 'e2e')
