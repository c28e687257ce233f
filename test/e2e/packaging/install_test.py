"""Building and installing as others do it: with a distribution's compiler flags, and as root in somebody else's
checkout."""
import os
import pwd
import shlex
import subprocess

from harness import BUILD, ROOT, Unsupported, equal, run, scratch, test, which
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
