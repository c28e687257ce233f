"""What the packages of `make deb` contain, and what dpkg does with them. No service runs: systemd_test.py covers those. The machine is this
one's root directory below an overlay."""
import ctypes
import glob
import os
import shutil
import subprocess
import sys

from harness import ROOT, Skip, Unsupported, contains, equal, long_tier, run, scratch, test, which
from alone import ALONE, be_alone
from machine import DEBS, Machine, make_packages, ours


@test
@long_tier
def lintian_has_nothing_to_say():
    which("lintian")
    done = subprocess.run(["lintian", "--allow-root", "--fail-on", "error,warning",
                           *glob.glob(f"{DEBS}/*.deb")], capture_output=True, text=True, check=False)
    equal((done.returncode, done.stdout), (0, ""), done.stderr)


@test
def the_manual_is_packaged_and_nothing_links_into_the_checkout():
    listing = "".join(subprocess.run(["dpkg-deb", "--contents", deb], capture_output=True, text=True, check=True).stdout
                      for deb in glob.glob(f"{DEBS}/*.deb"))
    equal([line for line in listing.splitlines() if f"-> {ROOT}" in line], [])
    for name in "docs/operations/runbooks/quorum-loss.md", "monitoring/etcd.rules.yml":
        contains(listing, f"/usr/share/doc/etcd.c-server/{name}")
    contains(listing, "/usr/share/doc/etcd.c-server/docs/operations/runbooks/database-space-exceeded.md")


@test
def the_service_is_confined():
    unit = f"{scratch('unit')}/etcd.service"
    shutil.copy(f"{ROOT}/debian/etcd.c-server.etcd.service", unit)
    done = subprocess.run([which("systemd-analyze"), "security", "--offline=true", "--threshold=22", unit],
                          capture_output=True, text=True, check=False)
    equal(done.returncode, 0, done.stdout[-300:] + done.stderr)  # an exposure of 2.2 of 10 at most


@test
def purging_debians_server_after_a_migration_keeps_the_member():
    machine = Machine()
    if machine.state("etcd-server") != "installed":
        raise Skip("Debian's etcd-server is not installed")
    machine.write("etc/default/etcd", "ETCD_SNAPSHOT_COUNT=5000\n")
    machine.run("install", "-D", "-o", "etcd", "/etc/passwd", "/var/lib/etcd/default/member/snap/db")
    machine.install(*ours("etcd.c-server", "etcd.c-client"))
    machine.run("dpkg", "--purge", "etcd-server")
    equal(machine.run("stat", "-c", "%U", "/var/lib/etcd/default/member/snap/db"), "etcd\n")
    equal(machine.run("cat", "/etc/default/etcd"), "ETCD_SNAPSHOT_COUNT=5000\n")
    equal(machine.run("stat", "-c", "%a", "/etc/default/etcd", "/etc/default/etcd-backup"), "640\n600\n")


@test
def programs_are_built_with_the_library_of_the_packages():
    machine = Machine()
    machine.install(*ours("libetcdclient0", "libetcdclient-dev"))
    shutil.copytree(f"{ROOT}/examples", machine.path("tmp/examples"))
    machine.run("sh", "-ec", "cd /tmp && cc -o lock examples/library/lock.c $(pkg-config --cflags --libs etcdclient)")
    contains(machine.run("ldd", "/tmp/lock"), "libetcdclient.so.0 => /lib")


if __name__ == "__main__":
    if ALONE not in os.environ:
        if shutil.which("dh") is None:
            print("1..0 # SKIP debhelper is not installed")
            sys.exit(0)
        make_packages()
    be_alone([])
    # CLONE_NEWNS: mounts are seen here alone.
    if ALONE not in os.environ or os.geteuid() != 0 or ctypes.CDLL(None).unshare(0x20000) != 0:
        print(f"1..0 # SKIP {Unsupported('needs the right to make namespaces')}")
        sys.exit(0)
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    run()
