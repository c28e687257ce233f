project('etcd.c', 'c',
  version: run_command('sed', '-n', 's/^#define CONFIG_OWN_VERSION "\\(.*\\)"/\\1/p', 'src/config/config.h',
    check: true).stdout().strip(),
  license: 'Apache-2.0',
  meson_version: '>=1.0.0',
  # gnu2x is the name of C23 that Debian 12's Meson 1.0 knows.
  # Warnings end the builds of the Makefile, which sets werror, and no packager's.
  default_options: ['c_std=gnu2x', 'warning_level=2', 'b_ndebug=false'])

cc = meson.get_compiler('c')
compiler_check = run_command(find_program('tools/compiler'), '--check', cc.cmd_array(), check: false)
if compiler_check.returncode() != 0
  error(compiler_check.stderr().strip())
endif

add_project_arguments('-D_GNU_SOURCE', language: 'c')
add_project_arguments(cc.get_supported_arguments(
  '-Wshadow', '-Wconversion', '-Wswitch-enum', '-Wmissing-prototypes', '-Wcast-qual', '-Wvla',
  '-Wno-unused-parameter', '-fno-omit-frame-pointer', '-fno-strict-aliasing',
), language: 'c')

# A build type of `plain` (packagers') brings its own flags; it is neither hardened here nor slowed down.
if get_option('optimization') in ['0', 'g', '1'] or get_option('b_sanitize') != 'none'
  add_project_arguments('-DSLOW_CHECKS', language: 'c')
elif get_option('optimization') != 'plain'
  # These follow the OpenSSF's compiler hardening guide. Tests run without zeroed variables, which would hide bugs.
  # What stands in CFLAGS, CPPFLAGS or the compiler itself wins: gcc warns of a second definition.
  if cc.get_define('_FORTIFY_SOURCE') == ''
    add_project_arguments('-U_FORTIFY_SOURCE', '-D_FORTIFY_SOURCE=3', language: 'c')
  endif
  add_project_arguments('-fstack-protector-strong', cc.get_supported_arguments(
    '-fstack-clash-protection', '-fno-delete-null-pointer-checks', '-fno-strict-overflow',
    '-fstrict-flex-arrays=3', '-ftrivial-auto-var-init=zero',
    host_machine.cpu_family() == 'aarch64' ? '-mbranch-protection=standard' : '-fcf-protection',
  ), language: 'c')
  add_project_link_arguments('-Wl,-z,relro,-z,now,-z,noexecstack', language: 'c')
endif

# With sanitizers, GCC takes the NULL of vsnprintf(NULL, 0, ...) for a format.
if get_option('b_sanitize') != 'none'
  add_project_arguments(cc.get_supported_arguments('-Wno-format-truncation'), language: 'c')
endif

# Tests stop at the first report anyway, and checks that cannot continue compile a quarter faster.
if get_option('b_sanitize').contains('undefined')
  add_project_arguments('-fno-sanitize-recover=all', language: 'c')
  # The code that protobuf-c generates casts the types of functions, which only clang checks.
  add_project_arguments(cc.get_supported_arguments('-fno-sanitize=function'), language: 'c')
endif

if get_option('failpoints')
  add_project_arguments('-DFAILPOINTS', language: 'c')
endif
if get_option('planted')
  add_project_arguments('-DPLANTED_BUGS', language: 'c')
endif

if cc.sizeof('void *') != 8
  error('etcd.c needs a 64-bit machine: it maps its database, which may have 8 GB and more, into memory')
endif

threads_dep = dependency('threads')
resolv_dep = cc.find_library('resolv', required: false) # SRV records; musl has them in its libc
m_dep = cc.find_library('m')
# Debian's static libuv has a name of its own.
uv_dep = get_option('prefer_static') ? dependency('libuv-static', 'libuv', version: '>=1.44') \
  : dependency('libuv', version: '>=1.44')
nghttp2_dep = dependency('libnghttp2', version: '>=1.52')
crypto_dep = dependency('libcrypto', version: '>=3.0')
ssl_dep = dependency('libssl', version: '>=3.0')
crypt_dep = dependency('libcrypt', required: false)
if not crypt_dep.found()
  crypt_dep = cc.find_library('crypt', has_headers: 'crypt.h') # musl has a small one
endif
# Sanitizers have a crypt_r() of their own that calls the library's, so the linker would leave the library out.
if get_option('b_sanitize') != 'none'
  crypt_dep = declare_dependency(dependencies: crypt_dep, link_args: '-Wl,--push-state,--no-as-needed,-lcrypt,--pop-state')
endif
protobuf_c_dep = dependency('libprotobuf-c', version: '>=1.4')
# Debian's wslay has no pkg-config file. Only tools/sysroot has static libraries of it and of ISA-L; other static builds do
# without (src/codec/http/ws_absent.c, src/base/crc32c.c).
linkage = get_option('prefer_static') ? {'static': true} : {}
wslay_dep = cc.find_library('wslay', has_headers: ['wslay/wslay.h'], required: get_option('websocket'), kwargs: linkage)
seccomp_dep = dependency('libseccomp', version: '>=2.5', required: get_option('seccomp'))
yaml_dep = dependency('yaml-0.1')
# The shared library has another name in Debian 13, where the packages of Debian 12 must install too.
utf8proc_dep = dependency('libutf8proc', static: true)
pcre2_dep = dependency('libpcre2-8', version: '>=10.34')
zlib_dep = dependency('zlib')
xxhash_dep = dependency('libxxhash')
isal_dep = get_option('prefer_static') ? cc.find_library('isal', required: false, static: true) \
  : dependency('libisal', required: false)
cmocka_dep = dependency('cmocka', required: get_option('tests'))
protoc_c = find_program('protoc', 'protoc-c') # protobuf-c 1.5 deprecates its own driver, and warns

if get_option('prefer_static') and cc.has_header('nss.h')
  add_project_arguments('-DSTATIC_PROGRAMS', language: 'c')
endif
if isal_dep.found()
  add_project_arguments('-DHAVE_ISAL', language: 'c')
endif

inc = include_directories('src')
# Only test code can include from sim and test.
test_inc = include_directories('src', '.')

# Each folder adds its library to the next, its unit tests to `units`, its fuzz targets to
# `fuzzers` and its micro-benchmarks to `benches`: [name, sources, dependencies].
units = []
fuzzers = []
benches = []

subdir('proto')
subdir('src/base')
subdir('src/env')
subdir('sim/env')
subdir('src/codec')
subdir('src/programs/decode')
subdir('src/programs/search')
subdir('src/raft')
subdir('src/programs/spool')
subdir('src/storage')
subdir('src/backup')
subdir('src/net')
subdir('src/peer')
subdir('src/trace')
subdir('src/state')
subdir('src/client')
subdir('src/programs/apply')
subdir('src/programs/undo')
subdir('src/etcdclient')
subdir('src/client/v2')
subdir('src/logging')
subdir('src/config')
subdir('src/machine')
subdir('src/datadir')
subdir('src/bootstrap')
subdir('src/offline')
subdir('src/server')
subdir('src/api')
subdir('src/embed')
subdir('src/cli')
subdir('src/programs/benchmark')
subdir('src/proxy')
subdir('src/programs/survey')
subdir('src/programs/recovery')
subdir('src/programs/diagnosis')
subdir('src/programs/ui')
subdir('src/programs')
subdir('src/programs/etcdctl_v2')
subdir('sim')

# The programs stand at the top of the build directory: build/release/etcd.
etcd_sources = files('cmd/etcd.c', 'cmd/etcd_check.c', 'cmd/etcd_restore.c', 'cmd/etcd_shell.c',
  'cmd/etcd_v2_proxy.c')
# Only cmd/etcd.c includes the commit, so a new commit recompiles one file and links one program.
etcd_sources += custom_target('git-sha', output: 'git_sha.h', depfile: 'git_sha.d',
  command: [find_program('tools/git-sha'), '@OUTPUT@', '@DEPFILE@'])
if get_option('failpoints')
  etcd_sources += files('cmd/failpoints.c')
endif
etcd = executable('etcd', etcd_sources, include_directories: inc,
  dependencies: [embed_dep, proxy_dep, cli_dep, utl_dep],
  install: true)
etcdctl = executable('etcdctl', files('cmd/etcdctl.c', 'cmd/etcdctl_member.c'), include_directories: inc,
  dependencies: [ctl_dep, ctl2_dep, embed_dep], install: true)
etcdutl = executable('etcdutl', files('cmd/etcdutl.c'), include_directories: inc,
  dependencies: utl_dep, install: true)
# Meson keeps "benchmark" for a target of its own, so the program gets that name by a link.
benchmark = executable('benchmark-tool', files('cmd/benchmark.c'), include_directories: inc,
  dependencies: bench_dep)
benchmark_link = custom_target('benchmark-link', input: benchmark, output: 'benchmark.linked',
  command: ['sh', '-c', 'ln -f "$0" "${0%-tool}" && : > "$1"', '@INPUT@', '@OUTPUT@'],
  build_by_default: true)

subdir('docs')
subdir('examples')
subdir('test')
