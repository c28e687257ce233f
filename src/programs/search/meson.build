search_lib = static_library('search', files(
  'matcher.c',
  'posix_regex.c',
  'search.c',
), include_directories: inc, dependencies: [pcre2_dep])

search_dep = declare_dependency(link_with: search_lib, dependencies: [decode_dep, pcre2_dep])

units += [
  ['search', files('search_test.c'), search_dep],
]

fuzzers += [
  ['matcher', files('matcher_fuzz.c'), search_dep],
]
