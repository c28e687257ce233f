# codec: bytes in, structs out, and the reverse; one file a format.

# A library in most distributions. Debian 12 has its C sources in node-llhttp, llhttp's own releases in src/ and
# include/.
llhttp_dep = dependency('libllhttp', required: false)
if not llhttp_dep.found()
  fs = import('fs')
  llhttp_dir = get_option('llhttp')
  llhttp_headers = '/usr/share/include/llhttp'
  if fs.exists(llhttp_dir / 'src' / 'llhttp.c')
    llhttp_headers = llhttp_dir / 'include'
    llhttp_dir = llhttp_dir / 'src'
  endif
  if not fs.exists(llhttp_dir / 'llhttp.c')
    error('llhttp is missing: install libllhttp-dev (Debian 13), node-llhttp (Debian 12) or llhttp-devel, or give '
      + '-Dllhttp= the folder of its release')
  endif
  llhttp_inc = include_directories(llhttp_headers, is_system: true)
  llhttp_lib = static_library('llhttp',
    [llhttp_dir / 'api.c', llhttp_dir / 'http.c', llhttp_dir / 'llhttp.c'],
    include_directories: llhttp_inc, override_options: ['warning_level=0', 'werror=false'],
    c_args: ['-w'])
  llhttp_dep = declare_dependency(link_with: llhttp_lib, include_directories: llhttp_inc)
endif

codec_lib = static_library('codec', files(
  'json/gojson.c',
  'proto/grpc.c',
  'gzip.c',
  'gzip_write.c',
  'http/h2.c',
  'http/h2_command.c',
  'http/h2_fields.c',
  'http/h2_guard.c',
  'http/h2_long.c',
  'http/h2_peek.c',
  'http/h2_mem.c',
  'http/http1.c',
  'http/http1_reader.c',
  'http/http1_status.c',
  'http/http1_chunks.c',
  'http/http1_fields.c',
  'http/http1_lines.c',
  'json/json.c',
  'json/json_lexer.c',
  'json/json_reader.c',
  'json/jwt.c',
  'proto/methods.c',
  'http/outq.c',
  'proto/pb.c',
  'proto/pb_text.c',
  'json/pbjson_in.c',
  'json/pbjson_out.c',
  'json/pbjson_pieces.c',
  'proto/pbwire.c',
  'proto/pprof.c',
  'proto/raftpb.c',
  'proto/status.c',
  wslay_dep.found() ? 'http/ws.c' : 'http/ws_absent.c',
  'yaml.c',
), include_directories: inc,
  dependencies: [nghttp2_dep, llhttp_dep, zlib_dep, isal_dep, proto_dep, wslay_dep,
    yaml_dep, crypto_dep],
  implicit_include_directories: false) # else our yaml.h would hide libyaml's

codec_dep = declare_dependency(link_with: codec_lib,
  dependencies: [base_dep, proto_dep, nghttp2_dep, llhttp_dep, zlib_dep, wslay_dep,
    yaml_dep, crypto_dep])

units += [
  ['gojson', files('json/gojson_test.c'), codec_dep],
  ['grpc', files('proto/grpc_test.c'), codec_dep],
  ['gzip', files('gzip_test.c'), codec_dep],
  ['h2', files('http/h2_test.c'), codec_dep],
  ['h2_fields', files('http/h2_fields_test.c'), codec_dep],
  ['h2_guard', files('http/h2_guard_test.c'), codec_dep],
  ['h2_long', files('http/h2_long_test.c'), codec_dep],
  ['h2_response', files('http/h2_response_test.c'), codec_dep],
  ['h2_shutdown', files('http/h2_shutdown_test.c'), codec_dep],
  ['http1', files('http/http1_test.c'), codec_dep],
  ['http1_reader', files('http/http1_reader_test.c'), codec_dep],
  ['json', files('json/json_test.c'), codec_dep],
  ['json_lexer', files('json/json_lexer_test.c'), codec_dep],
  ['json_reader', files('json/json_reader_test.c'), codec_dep],
  ['jwt', files('json/jwt_test.c'), codec_dep],
  ['pb', files('proto/pb_test.c'), codec_dep],
  ['pbjson', files('json/pbjson_test.c'), codec_dep],
  ['pbwire', files('proto/pbwire_test.c'), codec_dep],
  ['raftpb', files('proto/raftpb_test.c'), codec_dep],
  ['outq', files('http/outq_test.c'), codec_dep],
  ['ws', files('http/ws_test.c'), codec_dep],
  ['yaml', files('yaml_test.c'), codec_dep],
]

fuzzers += [
  ['grpc', files('proto/grpc_fuzz.c'), codec_dep],
  ['h2_guard', files('http/h2_guard_fuzz.c'), codec_dep],
  ['h2_long', files('http/h2_long_fuzz.c'), codec_dep],
  ['http1', files('http/http1_fuzz.c'), codec_dep],
  ['http1_reader', files('http/http1_reader_fuzz.c'), codec_dep],
  ['json', files('json/json_fuzz.c'), codec_dep],
  ['jwt', files('json/jwt_fuzz.c'), codec_dep],
  ['pb_request', files('proto/pb_request_fuzz.c'), codec_dep],
  ['pbjson', files('json/pbjson_fuzz.c'), codec_dep],
  ['raftpb', files('proto/raftpb_fuzz.c'), codec_dep],
  ['ws', files('http/ws_fuzz.c'), codec_dep],
]

benches += [
  ['pb', files('proto/pb_bench.c'), codec_dep],
]
