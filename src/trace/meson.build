# trace: OpenTelemetry spans and their export over OTLP/gRPC.
trace_lib = static_library('trace', files(
  'exporter.c',
  'span.c',
  'traceparent.c',
  'tracer.c',
), include_directories: inc, dependencies: [net_dep])
trace_dep = declare_dependency(link_with: trace_lib, dependencies: [net_dep])

units += [
  ['traceparent', files('traceparent_test.c'), trace_dep],
  ['tracer', files('tracer_test.c', '../net/link_fixture.c'), trace_dep],
]

fuzzers += [['traceparent', files('traceparent_fuzz.c'), trace_dep]]
