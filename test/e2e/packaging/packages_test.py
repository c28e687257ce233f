"""`make deb` in the life of a machine: installed over Debian's etcd with data in it, started as its unit says,
upgraded, removed for Debian's again, purged. The machine is this one's root directory below an overlay, with a
network and a /run of its own, so that no service of this machine is changed. With ETCDC_LONG=1 it is a fresh Debian,
too."""
import ctypes
import glob
import os
import re
import shutil
import subprocess
import sys

from harness import LONG_ONLY, ROOT, Skip, Unsupported, contains, equal, long_tier, run, scratch, test, which
from alone import ALONE, be_alone
from machine import DEBS, Machine, make_packages, ours

FRESH = os.path.join(ROOT, "build/fresh-debian")
OLDER = "4bc88c5"  # the first whose files are in format 2
OLDER_TREE = os.path.join(ROOT, "build/older")
IS_LONG = os.environ.get("ETCDC_LONG", "0") not in ("", "0")


def repacked(package):
    """The package as it is installed here, as a file again: there is no network to get it from."""
    folder = scratch(package)
    for path in subprocess.run(["dpkg-query", "-L", package], capture_output=True, text=True, check=True).stdout.splitlines():
        if os.path.isdir(path):
            os.makedirs(folder + path, exist_ok=True)
        else:
            shutil.copy2(path, folder + path, follow_symlinks=False)
    os.mkdir(f"{folder}/DEBIAN")
    for path in glob.glob(f"/var/lib/dpkg/info/{package}.*"):
        name = path.rpartition(".")[2]
        if name != "list":
            shutil.copy2(path, f"{folder}/DEBIAN/{name}")
    about = subprocess.run(["dpkg-query", "-s", package], capture_output=True, text=True, check=True).stdout
    with open(f"{folder}/DEBIAN/control", "w", encoding="utf-8") as control:
        control.write(re.sub(r"^(Status:.*\n|Conffiles:.*\n( .*\n)*)", "", about, flags=re.M).rstrip() + "\n")
    return built(folder, f"{folder}.deb")


def built(folder, deb):
    subprocess.run(["dpkg-deb", "-Znone", "--root-owner-group", "-b", folder, deb], check=True, capture_output=True)
    return deb


def next_build(deb):
    """The same package as a later commit would give it."""
    folder = scratch("next")
    subprocess.run(["dpkg-deb", "-R", deb, folder], check=True)
    with open(f"{folder}/DEBIAN/control", "r+", encoding="utf-8") as control:
        text = re.sub(r"^Version: .*$", r"\g<0>.next", control.read(), flags=re.M)
        control.seek(0)
        control.write(text)
    return built(folder, f"{folder}/{os.path.basename(deb)}")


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
    for name in "docs/operations/runbooks/restore-cluster.md", "monitoring/etcd.rules.yml":
        contains(listing, f"/usr/share/doc/etcd.c-server/{name}")
    contains(listing, "/usr/share/doc/etcd.c-server/docs/runbooks/full-disk.md")  # a former address


@test
def the_service_is_confined():
    unit = f"{scratch('unit')}/etcd.service"
    shutil.copy(f"{ROOT}/debian/etcd.c-server.etcd.service", unit)
    done = subprocess.run([which("systemd-analyze"), "security", "--offline=true", "--threshold=20", unit],
                          capture_output=True, text=True, check=False)
    equal(done.returncode, 0, done.stdout[-300:] + done.stderr)  # an exposure of 2.0 of 10 at most


def on_each_machine(function):
    """A test on this machine, and in the long form on a fresh one."""
    function.__name__ += "_here"
    test(function)
    if IS_LONG:
        def on_a_fresh_one():
            function(Machine(FRESH))
        on_a_fresh_one.__name__ = function.__name__.replace("_here", "_on_a_fresh_debian")
        test(on_a_fresh_one)


@on_each_machine
def it_takes_over_from_debians_etcd_and_gives_back(machine=None):
    machine = machine or Machine()
    theirs = [repacked("etcd-server"), repacked("etcd-client")]
    settings = "# by the operator\nETCD_SNAPSHOT_COUNT=5000\n"
    machine.write("etc/default/etcd", settings)
    machine.run("install", "-d", "-o", "etcd", "-g", "etcd", "-m", "700", "/var/lib/etcd")
    # Debian's package was switched on, which tools/setup has undone.
    machine.run("ln", "-sfn", "/lib/systemd/system/etcd.service", "/etc/systemd/system/multi-user.target.wants/etcd.service")
    contains(machine.visit("a"), "etcd Version: 3.4")
    said = machine.install(*ours("etcd.c-server", "etcd.c-client"))
    contains(said, "Do not purge that package")
    equal((machine.state("etcd-server"), machine.state("etcd.c-server")), ("config-files", "installed"))
    contains(machine.visit("b", "a"), "etcd.c Version")
    machine.install(*(next_build(deb) for deb in ours("etcd.c-server", "etcd.c-client")))
    contains(machine.visit("c", "a", "b"), "etcd.c Version")
    machine.install(*theirs)
    equal((machine.state("etcd-server"), machine.state("etcd.c-server")), ("installed", "config-files"))
    contains(machine.visit("d", "a", "b", "c"), "etcd Version: 3.4")
    # What is left of ours can be purged beside it, and then ours comes once more.
    machine.run("dpkg", "--purge", "etcd.c-server", "etcd.c-client")
    equal(os.path.lexists(machine.path("etc/systemd/system/multi-user.target.wants/etcd.service")), True, "starts at boot")
    contains(machine.visit("e", "a", "b", "c", "d"), "etcd Version: 3.4")
    machine.install(*ours("etcd.c-server", "etcd.c-client"))
    contains(machine.visit("f", "a", "b", "c", "d", "e"), "etcd.c Version")
    with open(machine.path("etc/default/etcd"), encoding="utf-8") as file:
        equal(file.read(), settings)


@on_each_machine
def a_first_installation_keeps_its_data_through_a_purge(machine=None):
    machine = machine or Machine()
    machine.run("dpkg", "--purge", "etcd-server", "etcd-client")
    equal(os.path.exists(machine.path("var/lib/etcd")), False)
    machine.install(*ours("etcd.c-server", "etcd.c-client"))
    machine.visit("a")
    contains(machine.run("dpkg", "--purge", "etcd.c-server"), "The data in /var/lib/etcd and the user etcd were not removed")
    equal(os.path.exists(machine.path("etc/default/etcd")), False)
    machine.install(*ours("etcd.c-server"))
    machine.visit("b", "a")


@test
def packages_of_an_older_release_are_upgraded():
    if not IS_LONG:
        raise Skip(LONG_ONLY)
    machine = Machine()
    machine.run("dpkg", "--purge", "etcd-server", "etcd-client")
    machine.install(*(glob.glob(f"{OLDER_TREE}/build/deb/{name}_*.deb")[0] for name in ("etcd.c-server", "etcd.c-client")))
    machine.visit("a")
    machine.install(*ours("etcd.c-server", "etcd.c-client"))
    machine.visit("b", "a")
    machine.run("dpkg", "--purge", "etcd.c-server")
    machine.install(*ours("etcd.c-server"))
    machine.visit("c", "a", "b")


@test
@long_tier
def an_installation_starts_the_service_and_does_not_wait_for_it():
    """A member of three is ready when a second one runs, and that one may be installed next."""
    machine = Machine()
    machine.run("dpkg", "--purge", "etcd-server", "etcd-client")
    machine.write("usr/sbin/policy-rc.d", "#!/bin/sh\nexit 0\n", 0o755)
    os.makedirs(machine.path("run/systemd/system"))
    machine.run("dpkg-divert", "--rename", "--divert", "/usr/bin/systemctl.real", "/usr/bin/systemctl")
    machine.write("usr/bin/systemctl", """#!/bin/sh
echo "$*" >>/tmp/asked
case "$*" in
*--no-block*) ;;
*start*) sleep 600 ;;
esac
""", 0o755)
    machine.write("etc/default/etcd", "ETCD_NAME=m1\n")  # written first, as Ansible and cloud-init do
    machine.install(*ours("etcd.c-server"))
    machine.install(*(next_build(deb) for deb in ours("etcd.c-server")))
    with open(machine.path("tmp/asked"), encoding="utf-8") as file:
        asked = [line.strip() for line in file if "start" in line]
    equal(asked, ["--quiet --no-block start etcd.service", "--quiet --no-block restart etcd.service"])
    with open(machine.path("etc/default/etcd"), encoding="utf-8") as file:
        equal(file.read(), "ETCD_NAME=m1\n")


@test
def programs_are_built_with_the_library_of_the_packages():
    machine = Machine()
    machine.install(*ours("libetcdclient0", "libetcdclient-dev"))
    shutil.copytree(f"{ROOT}/examples", machine.path("tmp/examples"))
    machine.run("sh", "-ec", "cd /tmp && cc -o lock examples/library/lock.c $(pkg-config --cflags --libs etcdclient)")
    contains(machine.run("ldd", "/tmp/lock"), "libetcdclient.so.0 => /lib")


def make_fresh_debian():
    """Debian 12 with its etcd and what our packages depend on, from the network that the tests do not have."""
    needed = ["etcd-server", "etcd-client"]
    for deb in ours("etcd.c-server", "etcd.c-client"):
        fields = subprocess.run(["dpkg-deb", "-f", deb, "Depends"], capture_output=True, text=True, check=True).stdout
        needed += [name.split()[0] for name in fields.split(",")]
    shutil.rmtree(FRESH, ignore_errors=True)
    subprocess.run([which("debootstrap"), "--variant=minbase", "--include=" + ",".join(sorted(set(needed))), "bookworm", FRESH],
                   check=True, stdout=subprocess.DEVNULL)
    with open(f"{FRESH}/etc/hosts", "w", encoding="utf-8") as hosts:
        hosts.write("127.0.0.1 localhost\n")  # as Debian's installer does


def make_older_packages():
    """That release installs its own build dependencies, so this needs the network."""
    shutil.rmtree(OLDER_TREE, ignore_errors=True)
    for command in (["git", "clone", "-q", ROOT, OLDER_TREE], ["git", "-C", OLDER_TREE, "checkout", "-q", OLDER], ["make", "-C", OLDER_TREE, "deb"]):
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


if __name__ == "__main__":
    if ALONE not in os.environ:
        if shutil.which("dh") is None:
            print("1..0 # SKIP debhelper is not installed")
            sys.exit(0)
        make_packages()
        if IS_LONG:
            make_fresh_debian()
            make_older_packages()
    be_alone([])
    # CLONE_NEWNS: mounts are seen here alone.
    if ALONE not in os.environ or os.geteuid() != 0 or ctypes.CDLL(None).unshare(0x20000) != 0:
        print(f"1..0 # SKIP {Unsupported('needs the right to make namespaces')}")
        sys.exit(0)
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    run()
