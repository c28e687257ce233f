ui_lib = static_library('ui', files(
  'decode.c',
  'files.c',
  'forward.c',
  'guard.c',
  'loads.c',
  'members.c',
  'methods.c',
  'scrape.c',
  'search.c',
  'ui.c',
  'undo.c',
), include_directories: inc, dependencies: [proto_dep])

ui_dep = declare_dependency(link_with: ui_lib, dependencies: [client_dep, decode_dep, diagnosis_dep, search_dep, undo_dep])

units += [
  ['guard', files('guard_test.c'), ui_dep],
  ['ui_methods', files('methods_test.c'), ui_dep],
]
