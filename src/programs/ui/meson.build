subdir('page')
ui_page_files = custom_target('ui-page', input: ui_page, output: 'page_files.c',
  command: [find_program('python3'), files('pack_page.py'), '@OUTPUT@', '@INPUT@'])

ui_lib = static_library('ui', files(
  'decode.c',
  'forward.c',
  'guard.c',
  'loads.c',
  'members.c',
  'methods.c',
  'scrape.c',
  'search.c',
  'ui.c',
  'undo.c',
), ui_page_files, include_directories: inc, dependencies: [proto_dep])

ui_dep = declare_dependency(link_with: ui_lib, dependencies: [client_dep, decode_dep, diagnosis_dep, search_dep, undo_dep])

units += [
  ['guard', files('guard_test.c'), ui_dep],
  ['ui_methods', files('methods_test.c'), ui_dep],
]
