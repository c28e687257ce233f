env_lib = static_library('env', files(
  'disk_gauge.c',
  'env.c',
  'loop.c',
  'posix/posix.c',
  'posix/posix_blocking.c',
  'posix/posix_cgroup.c',
  'posix/posix_crash.c',
  'posix/posix_dial.c',
  'posix/posix_denied.c',
  'posix/posix_disk.c',
  'posix/posix_executor.c',
  'posix/posix_fault.c',
  'posix/posix_files.c',
  'posix/posix_gate.c',
  'posix/posix_log.c',
  'posix/posix_names.c',
  'posix/posix_net.c',
  'posix/posix_notify.c',
  'posix/posix_offload.c',
  'posix/posix_pipe.c',
  'posix/posix_proc.c',
  'posix/posix_process.c',
  'posix/posix_profile.c',
  'posix/posix_relay.c',
  'posix/posix_resolver.c',
  'posix/posix_steps.c',
  'posix/posix_symbols.c',
  'posix/posix_thread.c',
  'posix/posix_trim.c',
  'posix/posix_tty.c',
  'posix/tools/posix_hidden_disk.c',
  'posix/tools/posix_output.c',
  'posix/tools/posix_owner.c',
  'posix/tools/posix_supervisor.c',
  'process_metrics.c',
), include_directories: inc, dependencies: [uv_dep, threads_dep, resolv_dep])

env_dep = declare_dependency(link_with: env_lib,
  dependencies: [base_dep, uv_dep, threads_dep, resolv_dep])

# A library of its own, so that only programs that enter the sandbox link libseccomp.
sandbox_args = seccomp_dep.found() ? ['-DHAVE_LIBSECCOMP'] : []
if get_option('b_sanitize') != 'none'
  sandbox_args += '-DSANITIZED'
endif
sandbox_lib = static_library('sandbox', files(
  'sandbox/sandbox.c',
  'sandbox/sandbox_capabilities.c',
  'sandbox/sandbox_escape.c',
  'sandbox/sandbox_landlock.c',
  'sandbox/sandbox_paths.c',
  'sandbox/sandbox_seccomp.c',
), include_directories: inc, c_args: sandbox_args, dependencies: seccomp_dep)

sandbox_dep = declare_dependency(link_with: sandbox_lib, dependencies: env_dep)

units += [
  ['loop', files('loop_test.c'), env_dep],
  ['posix_disk', files('posix/posix_disk_test.c'), env_dep],
  ['posix', files('posix/posix_test.c'), env_dep],
  ['posix_blocking', files('posix/posix_blocking_test.c'), env_dep],
  ['posix_executor', files('posix/posix_executor_test.c'), env_dep],
  ['posix_limits', files('posix/posix_limits_test.c'), env_dep],
  ['posix_net', files('posix/posix_net_test.c'), env_dep],
  ['posix_offload', files('posix/posix_offload_test.c'), env_dep],
  ['posix_profile', files('posix/posix_profile_test.c'), env_dep],
  ['posix_steps', files('posix/posix_steps_test.c'), env_dep],
  ['posix_process', files('posix/posix_process_test.c'), env_dep],
  ['posix_trim', files('posix/posix_trim_test.c'), env_dep],
  ['posix_tty', files('posix/posix_tty_test.c'), env_dep],
]

fuzzers += [['dns', files('posix/posix_resolver_fuzz.c'), env_dep]]

benches += [['executor', files('executor_bench.c'), env_dep]]
