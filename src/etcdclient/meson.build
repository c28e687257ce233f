# The public library: etcdclient.h, and of the symbols only etcd_*.
etcdclient_sources = files(
  'etcdclient.c',
  'etcdclient_auth.c',
  'etcdclient_call.c',
  'etcdclient_claim.c',
  'etcdclient_config.c',
  'etcdclient_dispatch.c',
  'etcdclient_do.c',
  'etcdclient_keep.c',
  'etcdclient_loop.c',
  'etcdclient_observe.c',
  'etcdclient_request.c',
  'etcdclient_result.c',
  'etcdclient_session.c',
  'etcdclient_snapshot.c',
  'etcdclient_stm.c',
  'etcdclient_watch.c',
)
etcdclient_version = meson.project_version()
configure_file(input: 'etcdclient_version.h.in', output: 'etcdclient_version.h',
  configuration: {'version': etcdclient_version}, install: true, install_dir: get_option('includedir'))
etcdclient_map = meson.current_source_dir() / 'etcdclient.map'

etcdclient_lib = shared_library('etcdclient', etcdclient_sources, include_directories: inc,
  dependencies: [client_dep, proto_dep, threads_dep], version: etcdclient_version, soversion: '0',
  # nodelete: an abandoned DNS look-up may return into the library after dlclose().
  link_args: ['-Wl,--version-script,' + etcdclient_map, '-Wl,-z,nodelete'], link_depends: 'etcdclient.map',
  install: true)
# The static one too: what it needs of all of ours as one object, in which everything else is local,
# so that a program may have an `arena` or a `map` of its own.
etcdclient_own = static_library('etcdclient-own', etcdclient_sources, include_directories: inc,
  dependencies: [client_dep, proto_dep, threads_dep])
# Users link the library with any compiler, so it must contain no LTO bytecode.
lto_to_machine_code = cc.get_id() == 'gcc' ? '-flinker-output=nolto-rel' : '-flto'
etcdclient_static = custom_target('etcdclient-static',
  input: [etcdclient_own, client_lib, net_lib, codec_lib, env_lib, base_lib, proto_lib],
  output: 'libetcdclient.a',
  command: [files('../../tools/one-object'), '@OUTPUT@', 'etcd_[!_]*', '@INPUT@', '--',
            cc.cmd_array(), get_option('b_lto') ? lto_to_machine_code : []],
  build_by_default: true, install: true, install_dir: get_option('libdir'))
etcdclient_dep = declare_dependency(link_with: etcdclient_lib, include_directories: '.')
# For projects that have this one as a Meson subproject: dependency('etcdclient').
meson.override_dependency('etcdclient', etcdclient_dep)
# For CMake: find_package(etcdclient), then target_link_libraries(... etcdclient::etcdclient).
foreach file : ['etcdclient-config.cmake', 'etcdclient-config-version.cmake']
  configure_file(input: file + '.in', output: file, configuration: {
      'libdir': get_option('libdir'),
      'includedir': get_option('includedir'),
      'version': etcdclient_version,
      'major': etcdclient_version.split('.')[0],
    }, install: true, install_dir: get_option('libdir') / 'cmake/etcdclient')
endforeach
install_headers('etcdclient.h', 'etcdclient.hpp')
install_man('../../docs/reference/man/etcdclient.3', '../../docs/reference/man/etcdclient_async.3',
  '../../docs/reference/man/etcdclient_cluster.3', '../../docs/reference/man/etcdclient_lock.3', '../../docs/reference/man/etcdclient_watch.3')
# No Requires.private: pkg-config would look for all of these files even for --cflags, and find none
# where only this library is installed. libuv_a is Debian's name of the static libuv.
etcdclient_needs = [cc.find_library('uv_a', required: false).found() ? '-luv_a' : '-luv',
                    '-lnghttp2', '-lprotobuf-c', '-lz', '-lssl', '-lcrypto', '-lcrypt', '-pthread', '-ldl']
import('pkgconfig').generate(name: 'etcdclient', description: 'A client of etcd',
  libraries: ['-L${libdir}', '-letcdclient'], libraries_private: etcdclient_needs)

fuzzers += [
  ['client', [files('client_fuzz.c', '../net/net_fixture.c'), etcdclient_sources],
    [client_dep, proto_dep, threads_dep, declare_dependency(include_directories: '.')]],
]
