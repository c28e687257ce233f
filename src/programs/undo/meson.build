undo_lib = static_library('undo', files(
  'apply.c',
  'change_feed.c',
  'cursor.c',
  'deletions.c',
  'kube_object.c',
  'object_graph.c',
  'plan_keys.c',
  'plan_namespace.c',
  'time_point.c',
  'time_poll.c',
  'undo.c',
), include_directories: inc, dependencies: [proto_dep])

undo_dep = declare_dependency(link_with: undo_lib, dependencies: [apply_dep, decode_dep])

units += [
  ['kube_object', files('kube_object_test.c'), undo_dep],
  ['object_graph', files('object_graph_test.c'), undo_dep],
  ['time_point', files('time_point_test.c'), undo_dep],
]

fuzzers += [
  ['kube_object', files('kube_object_fuzz.c'), undo_dep],
]
