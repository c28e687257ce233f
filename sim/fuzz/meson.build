# Fuzz targets that run whole members.
testbed_lib = static_library('testbed', files(
  '../check_state.c',
  '../history.c',
  'replayer.c',
  'testbed.c',
  'testbed_http.c',
), include_directories: [test_inc, include_directories('..')], dependencies: [proto_dep], build_by_default: false)
# Whole, because it replaces functions of libraries.
testbed_dep = declare_dependency(link_whole: testbed_lib, dependencies: sim_dep)

# A script's values come from its grammar, so libFuzzer's record of comparisons would only take a third of the time.
untraced = []
foreach hook : get_option('fuzz') ? ['cov_trace_cmp1', 'cov_trace_cmp4', 'cov_trace_cmp8', 'cov_trace_const_cmp1',
    'cov_trace_const_cmp4', 'cov_trace_const_cmp8', 'cov_trace_switch', 'weak_hook_memcmp', 'weak_hook_strcmp'] : []
  untraced += '-Wl,--defsym=__sanitizer_@0@=script_ignore_comparison'.format(hook)
endforeach
script_lib = static_library('script', files('script.c'), include_directories: test_inc, dependencies: [proto_dep],
  build_by_default: false)
script_dep = declare_dependency(link_whole: script_lib, link_args: untraced)

fuzzers += [
  ['entries', files('entries_fuzz.c'), [testbed_dep, script_dep]],
  ['gateway', files('gateway_fuzz.c'), testbed_dep],
  ['join', files('join_fuzz.c'), [testbed_dep, script_dep]],
  ['member_files', files('member_files_fuzz.c'), testbed_dep],
  ['server', files('server_fuzz.c'), [testbed_dep, script_dep], 'full'], # slow
  ['ui', files('ui_fuzz.c'), [testbed_dep, ui_dep]],
  ['v2_proxy', files('v2_proxy_fuzz.c'), [testbed_dep, proxy_dep]],
  ['v2http', files('v2http_fuzz.c'), testbed_dep],
]
