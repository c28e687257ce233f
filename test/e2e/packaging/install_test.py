"""Building and installing as others do it: with a distribution's compiler flags, and as root in somebody else's
checkout."""
import os
import pwd
import shlex
import subprocess
from pathlib import Path

from harness import BUILD, ROOT, Unsupported, contains, equal, run, scratch, test, which
from compiler import c_compiler

# What Fedora, Debian and Ubuntu give to every package; the last one clashes with a definition of our own.
FLAGS = "-g -O2 -fstack-protector-strong -Wformat -Werror=format-security -Wp,-D_FORTIFY_SOURCE=3"


@test
def a_distributions_compiler_flags_make_no_warning():
    for tool in ("meson", "ninja"):
        which(tool)
    folder = scratch("flags")
    subprocess.run(["meson", "setup", folder, "--buildtype=release", "-Dtests=disabled", "-Dbenches=false"], cwd=ROOT,
                   env=dict(os.environ, CC=shlex.join(c_compiler()), CFLAGS=FLAGS), capture_output=True, check=True)
    # The flags are the same for every source.
    done = subprocess.run(["ninja", "-C", folder, "src/base/libbase.a.p/bytes.c.o"], capture_output=True, text=True,
                          check=False)
    equal((done.returncode, "warning" in done.stdout), (0, False), done.stdout[-2000:])


def older_compiler():
    """Returns a directory for PATH whose default compilers claim to be GCC 12 or clang 14."""
    directory = Path(scratch("older"))
    for name in "cc", "gcc-16", "clang":
        (directory / name).write_text(f"#!/bin/sh\nexec {shlex.join(c_compiler())} -w -U__GNUC__ -D__GNUC__=12 "
                                      '-U__clang_major__ -D__clang_major__=14 "$@"\n')
        (directory / name).chmod(0o755)
    return directory


@test
def an_older_default_compiler_gives_way_to_clang_22_unless_cc_is_set():
    def choice(**variables):
        return subprocess.check_output([f"{ROOT}/tools/compiler"], env={"PATH": f"{directory}:{os.environ['PATH']}", **variables}, text=True)

    directory = older_compiler()
    equal((choice(), choice(CC="cc -m64")), ("clang-22\n", "cc -m64\n"))
    (directory / "cc").write_text(f'#!/bin/sh\nexec {shlex.join(c_compiler())} "$@"\n')
    equal(choice(), "cc\n")


@test
def meson_refuses_an_older_compiler_with_advice():
    done = subprocess.run([which("meson"), "setup", scratch("refused")], cwd=ROOT, env=dict(os.environ, CC=f"{older_compiler()}/cc"),
                          capture_output=True, text=True, check=False)
    equal(done.returncode, 1)
    contains(done.stdout, "etcd.c needs GCC 16 or clang 22")
    contains(done.stdout, "Set CC")


@test
def a_build_directory_replaces_an_older_compiler_and_keeps_a_supported_one():
    tree = Path(scratch("configure"))
    (tree / "tools").symlink_to(f"{ROOT}/tools")
    (tree / "meson.build").write_text("project('a', 'c')\nexecutable('a', 'a.c')\n")
    (tree / "a.c").write_text("int main(void) { return __GNUC__ == 12; }\n")
    inherited = {name: value for name, value in os.environ.items() if name != "CC"}

    def build(command, **variables):
        """Returns the exit status of the program, which is 1 if the older compiler has built it."""
        subprocess.run(f"{command} && ninja -C build", shell=True, cwd=tree, env=inherited | variables, capture_output=True, check=True)
        return subprocess.run([tree / "build/a"], check=False).returncode

    equal(build("meson setup build -Db_lto=false", CC=f"{older_compiler()}/cc"), 1)
    (tree / "build/crash").touch()
    equal(build("tools/configure build -Db_lto=false"), 0)
    assert (tree / "build/crash").exists()
    for variables in {"CC": shlex.join([*c_compiler(), "-DCHOSEN"])}, {}:
        equal(build("tools/configure build -Db_lto=false", **variables), 0)
        contains((tree / "build/compile_commands.json").read_text(), "-DCHOSEN")


def owners(folder):
    return {os.lstat(os.path.join(path, name)).st_uid for path, folders, files in os.walk(folder) for name in folders + files}


@test
def root_leaves_nothing_of_its_own_in_somebody_elses_checkout():
    if os.geteuid() != 0:
        raise Unsupported("not root")
    user = pwd.getpwnam("nobody").pw_uid
    checkout = scratch("checkout")
    os.chown(checkout, user, -1)
    command = [os.path.join(ROOT, "tools/guest-shell"), "-c", "mkdir -p build/release && touch build/release/log; exit 3"]
    equal(subprocess.run(command, cwd=checkout, check=False).returncode, 3)
    equal(owners(checkout), {user})


@test
def an_installation_writes_nothing_into_the_checkout():
    def state():
        return {os.path.join(path, name): os.lstat(os.path.join(path, name)).st_mtime_ns
                for path, _, files in os.walk(BUILD) for name in files}

    before = state()
    target = scratch("target")
    subprocess.run([os.path.join(ROOT, "tools/install"), "/opt/etcd", target], cwd=ROOT, check=True)
    equal([path for path, changed in state().items() if before.get(path) != changed], [])
    equal(sorted(os.listdir(f"{target}/opt/etcd/bin")), ["etcd", "etcdctl", "etcdutl"])
    for path, _, names in os.walk(target):
        if "etcdclient.pc" in names:
            with open(os.path.join(path, "etcdclient.pc"), encoding="utf-8") as config:
                equal(config.readline(), "prefix=/opt/etcd\n")
            return
    raise AssertionError("there is no etcdclient.pc")


if __name__ == "__main__":
    run()
