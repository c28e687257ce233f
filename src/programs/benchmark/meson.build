bench_lib = static_library('bench', files(
  'bench.c',
  'bench_aside.c',
  'bench_clients.c',
  'bench_commands.c',
  'bench_lease.c',
  'bench_load.c',
  'bench_perfdash.c',
  'bench_report.c',
  'bench_requests.c',
  'bench_stm.c',
  'bench_watch.c',
), include_directories: inc, dependencies: [proto_dep])

bench_dep = declare_dependency(link_with: bench_lib, dependencies: [cli_dep, client_dep, m_dep])

units += [
  ['bench', files('bench_test.c'), bench_dep],
  ['bench_report', files('bench_report_test.c'), bench_dep],
]
