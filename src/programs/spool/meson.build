spool_lib = static_library('spool', files(
  'sorter.c',
  'spool.c',
), include_directories: inc)

spool_dep = declare_dependency(link_with: spool_lib, dependencies: [base_dep, env_dep])

units += [
  ['sorter', files('sorter_test.c'), spool_dep],
]
