"""The packages and the manual on Debian 12 and 13, with their own systemd, apt and etcd (booted_hosts.py)."""
import concurrent.futures
import contextlib
import glob
import http.client
import os
import re
import shutil

from harness import IS_LONG, LONG_ONLY, Skip, Unsupported, contains, equal, long_tier, run, test, wait_until
from booted_hosts import booted, system
from docs_session import sessions
from machine import make_packages, make_previous_packages
from packaged_hosts import FOUNDERS, RUNBOOKS, SETTINGS, read, section
from runbook_sites import Gateway, add_rows, check, configure_upstream, load, page, populate_upstream

RELEASES = {"debian_12": "bookworm", "debian_13": "trixie"}
OURS = "apt-get install -y /root/etcd.c-server_*.deb /root/etcd.c-client_*.deb"
DEBIANS = "apt-get install -y etcd-server etcd-client"
PURGE_REMOVED = "apt-get purge -y '~c'"
OFF_SITE = "operations/off-site-backups.md"


def on_each_release(function):
    for title, release in RELEASES.items():
        def on_one(release=release):
            if not IS_LONG:
                raise Skip(LONG_ONLY)
            if os.geteuid() != 0:
                raise Unsupported("not root: cannot boot a system")
            with booted(release) as site:
                function(site)
        on_one.__name__ = f"{function.__name__}_on_{title}"
        test(on_one)


def runs_ours(host):
    """Also checks that the process runs the installed program."""
    equal(host.output(f"readlink /proc/{host.pid()}/exe"), "/usr/bin/etcd")
    return "etcd.c Version" in host.output("etcd --version")


def await_member(host):
    """Unlike `systemctl start`, it fails if nothing has started the member."""
    wait_until(lambda: host.ask("systemctl", "is-active", "etcd") == "active" and not host.ask("systemctl", "list-jobs", "--no-legend"), host.tail)


class Life:
    """A single member, which must have all earlier keys after each step."""

    def __init__(self, host):
        self.host, self.keys = host, []

    def step(self, command, is_ours):
        self.host.output(command)
        await_member(self.host)
        equal(runs_ours(self.host), is_ours, command)
        equal(self.host.output("etcdctl get key --prefix --keys-only").split(), self.keys, command)
        self.keys.append(f"key{len(self.keys):02}")
        self.host.output(f"etcdctl put {self.keys[-1]} value")

    def undisturbed(self, command):
        """The member keeps its process, and all that its next start needs."""
        def state():
            return self.host.pid(), self.host.output(f"id etcd; cat /{SETTINGS}; systemctl is-enabled etcd")
        is_ours, before = runs_ours(self.host), state()
        self.host.output(command)
        equal(state(), before, command)
        self.step("systemctl reset-failed; systemctl restart etcd", is_ours)


def assert_private(host, *names):
    equal([name for name in names if host.path(name).stat().st_mode & 0o007], [], "readable by all")


@on_each_release
def debians_packages_are_replaced_purged_and_brought_back(site):
    host = site["m1"]
    life = Life(host)
    life.step(DEBIANS, False)
    host.configure("ETCD_SNAPSHOT_COUNT=5000")
    life.step(OURS, True)
    assert_private(host, SETTINGS, "etc/default/etcd-backup")
    life.step("apt-get install -y etcd-server", False)
    life.undisturbed(PURGE_REMOVED)
    life.step(OURS, True)
    life.undisturbed(PURGE_REMOVED)
    equal(host.ask("sh", "-c", "dpkg-query -W -f '${db:Status-Status}' etcd-server | grep config-files; ls /etc/rc?.d/*etcd"), "", "leftovers")
    life.step(DEBIANS, False)
    life.step(OURS + " --purge", True)
    contains(host.path(SETTINGS).read_text(), "ETCD_SNAPSHOT_COUNT=5000")


@on_each_release
def a_migration_with_dpkg_survives_a_purge_before_it_is_configured(site):
    host = site["m1"]
    life = Life(host)
    life.step(DEBIANS, False)
    host.configure("ETCD_SNAPSHOT_COUNT=5000")
    life.step("apt-get satisfy -y \"$(dpkg-deb -f /root/etcd.c-server_*.deb Depends)\" && "
              "dpkg --unpack /root/etcd.c-server_*.deb && dpkg -P etcd-server && dpkg --configure -a", True)
    contains(host.path(SETTINGS).read_text(), "ETCD_SNAPSHOT_COUNT=5000")


@on_each_release
def a_first_installation_is_removed_and_purged_without_its_data(site):
    host = site["m1"]
    life = Life(host)
    life.step(OURS, True)
    assert_private(host, SETTINGS, "etc/default/etcd-backup")
    host.configure("ETCD_SNAPSHOT_COUNT=5000")
    life.step(f"apt-get remove -y etcd.c-server etcd.c-client && {OURS}", True)
    contains(host.path(SETTINGS).read_text(), "ETCD_SNAPSHOT_COUNT=5000")
    host.output("apt-get purge -y etcd.c-server etcd.c-client")
    equal((host.is_running(), list(host.path("etc/default").glob("etcd*")), host.output("dpkg-divert --list '*etcd*'")), (False, [], ""))
    life.step(OURS, True)


@on_each_release
def a_rollback_needs_no_earlier_package_of_debian(site):
    """The data is upstream's, as after a migration from its archive: it would refuse a cluster of a later version."""
    host = site["m1"]
    life = Life(host)
    life.step(DEBIANS, False)
    host.output("systemctl stop etcd; mv /var/lib/etcd /root/data; apt-get purge -y etcd-server etcd-client")
    host.output("useradd --system etcd; mv /root/data /var/lib/etcd; chown -R etcd:etcd /var/lib/etcd; echo ETCD_SNAPSHOT_COUNT=5000 >/etc/default/etcd")
    life.step(OURS, True)
    life.step("apt-get install -y etcd-server", False)
    life.undisturbed(PURGE_REMOVED)
    equal(host.path(SETTINGS).read_text(), "ETCD_SNAPSHOT_COUNT=5000\n")


@on_each_release
def our_client_comes_and_goes_beside_debians_server(site):
    host = site["m1"]
    life = Life(host)
    life.step(DEBIANS, False)
    theirs = host.ask("sha256sum", "/usr/bin/etcdutl")
    life.undisturbed("apt-get install -y /root/etcd.c-client_*.deb")
    contains(host.output("etcdutl --help"), "recover")
    life.undisturbed("apt-get install -y etcd-client")
    equal(host.ask("sha256sum", "/usr/bin/etcdutl"), theirs)


@on_each_release
def the_previous_release_is_upgraded(site):
    host = site["m1"]
    life = Life(host)
    host.path("root/previous").mkdir()
    for deb in glob.glob(f"{make_previous_packages()}/etcd.c-*.deb"):
        shutil.copy(deb, host.path("root/previous"))
    life.step(DEBIANS, False)
    life.step("apt-get install -y /root/previous/*.deb", True)
    host.output("echo BACKUP_ARGS=--compress >>/etc/default/etcd-backup; systemctl enable --now etcd-backup")
    old_backup = host.pid("etcd-backup")
    life.step(OURS, True)
    assert host.pid("etcd-backup") not in (0, old_backup)
    contains(host.path("etc/default/etcd-backup").read_text(), "BACKUP_ARGS=--compress")
    assert_private(host, SETTINGS, "etc/default/etcd-backup")
    life.undisturbed(PURGE_REMOVED)
    life.step(f"systemctl reset-failed; systemctl disable etcd; {OURS} --reinstall", True)
    host.output(f"systemctl stop etcd; {OURS} --reinstall")
    equal((host.is_running(), host.ask("systemctl", "list-jobs", "--no-legend")), (False, ""), "a disabled and stopped service")


@on_each_release
def the_services_see_the_files_of_the_host(site):
    host = site["m1"]
    host.output(OURS)
    await_member(host)
    for parent in ("/tmp", "/var/tmp", "/dev/shm", "/home", "/usr/local"):
        life = Life(host)
        host.configure(f"ETCD_DATA_DIR={parent}/etcd")
        life.step(f"install -d -m 700 -o etcd -g etcd {parent}/etcd; systemctl reset-failed; systemctl restart etcd", True)
        life.step("systemctl restart etcd", True)
        host.output(f"test -s {parent}/etcd/member/snap/db")
    for directory in ("/var/tmp/backup", "/srv/backup"):
        host.output(f"install -d -m 700 -o backup {directory}; echo BACKUP_DIR={directory} >/etc/default/etcd-backup; systemctl start etcd-backup")
        wait_until(lambda directory=directory: "key01" in host.ask("etcdctl", "get", "key01", "--backup", directory), host.tail)
        host.output(f"systemctl stop etcd-backup; etcdctl backup verify {directory}")
    equal(host.failures(), [])
    host.output("echo BACKUP_DIR=/home/new/backup >/etc/default/etcd-backup; ! systemctl start etcd-backup && systemctl stop etcd-backup")
    wait_until(lambda: "ProtectHome=" in host.tail(), host.tail)


@on_each_release
def the_units_deny_no_system_call(site):
    host = site["m1"]
    host.output(OURS)
    await_member(host)
    log = re.search(r"--audit-log=([^`]+)", read("operations/audit-log.md"))[1]
    host.configure(f"ETCD_AUDIT_LOG={log}", """ETCD_LOG_ROTATION_CONFIG_JSON='{"maxsize":1}'""")
    host.output(f"systemctl restart etcd && systemctl stop etcd && adduser etcd adm && chgrp adm {log} && truncate -s 1M {log}")
    host.path("etc/default/etcd-backup").write_text("""BACKUP_ARGS="--exec='test -d $HOME/.ssh && install -o root {} /srv/uploaded'"\n""")
    # systemd's own calls precede the execve() of a service.
    host.output("systemd-run --unit=trace strace -ff -o /root/trace -p 1")
    wait_until(lambda: host.path("root/trace.1").exists(), "strace")
    host.output("systemctl start etcd etcd-backup && etcdctl put key value && systemctl restart etcd && etcdctl get key && etcdctl defrag")
    wait_until(host.path("srv/uploaded").exists, host.tail)
    host.output("systemctl stop etcd-backup etcd && systemctl stop trace")
    traces = {int(path.suffix[1:]): path.read_text(errors="replace") for path in host.path("root").glob("trace.*")}
    calls = []
    pending = [parts[1] for text in traces.values() if len(parts := re.split(r'execve\("/usr/bin/etcd(?:ctl)?"', text)) == 2]
    while pending:
        calls.append(pending.pop())
        pending += [traces[int(child)] for child in re.findall(r"^(?:clone3?|v?fork)\(.* = (\d+)$", calls[-1], re.M)]
    text = "".join(calls)
    equal(re.findall(r"^.* = -1 EPERM .*", text, re.M), [])
    for call in ("mincore", "chown"):
        assert re.search(rf"^f?{call}(at)?\(.* = 0$", text, re.M), call
    equal(host.output(f"stat -c %G {log}; ls $(dirname {log}) | wc -l"), "adm\n2")


@on_each_release
def the_command_that_diagnose_suggests_shows_the_warning(site):
    host = site["m1"]
    host.output(OURS)
    await_member(host)
    host.configure("ETCD_ENABLE_DISTRIBUTED_TRACING=true", "ETCD_DISTRIBUTED_TRACING_ADDRESS=localhost:4317", "ETCD_DISTRIBUTED_TRACING_SAMPLING_RATE=1000000")
    host.output("systemctl restart etcd && etcdctl put key value")
    suggested = []

    def has_suggestion():
        suggested[:] = re.findall(r"Run: (journalctl .*)", host.ask("etcdctl", "diagnose"))
        return suggested
    wait_until(has_suggestion, host.tail)
    shown = host.output(suggested[0])
    assert re.search('"warn".*4317', shown) and '"level":"info"' not in shown, shown


def follow_off_site_recipe(site):
    """Types the page's key, remote and scripts on the backup host, and gives them to the service."""
    backup, text = site["backup"], read(OFF_SITE)
    for _, command, lines in sessions(text):
        if re.match("age-keygen|export RCLONE|cat >|chmod", command):
            backup.type(command, lines)
    backup.output("install etcd-upload etcd-prune etcd-fetch /usr/local/bin && cp rclone.conf recipients.txt /etc/etcd")
    backup.output("sed -i /^BACKUP_ARGS=/d /etc/default/etcd-backup")
    # The service may not write to root's home.
    backup.output("sed -i 's|/root/remote|/srv/remote|' rclone.conf /etc/etcd/rclone.conf")
    with backup.path("etc/default/etcd-backup").open("a") as settings:
        settings.writelines(re.findall(r"^    ((?:RCLONE_CONFIG|BACKUP_ARGS)=.*\n)", text, re.M))
    backup.output("systemctl restart etcd-backup")
    backup.output(f"wait_for etcdc_backup_uploaded curl -sS http://{backup.address}:2390/metrics")


def exhaust_space(site):
    """Fills m3's disk, and then exceeds the quota."""
    m3, runbook = site["m3"], RUNBOOKS + "database-space-exceeded.md"
    m3.output("! cat /dev/zero >/var/lib/etcd/application.log")
    client = Gateway(site["m1"])
    for _ in range(70):
        client.put("big", "x" * 1_000_000)
    for heading in ("Identify the member and the cause", "Full disk", "Check the result"):
        site.type(section(runbook, heading))
    m3.output("mount -o remount,size=4g /var/lib/etcd")
    for host in (site[name] for name in FOUNDERS):
        host.configure("ETCD_QUOTA_BACKEND_BYTES=8000000")
        host.output("systemctl restart etcd")
    with contextlib.suppress(http.client.HTTPException):
        Gateway(site["m1"]).put("big", "x" * 1_000_000)
    site["m1"].output("wait_for NOSPACE etcdctl alarm list")
    for heading in ("Quota exceeded", "Check the result"):
        site.type(section(runbook, heading))


@on_each_release
def the_guides_and_runbooks_follow_each_other(site):
    def follow(text, names=FOUNDERS):
        site.type(text)
        check(site, names)
    m2, m3 = site["m2"], site["m3"]
    m3.output("mkdir /var/lib/etcd; mount -t tmpfs -o size=400m,mode=700 tmpfs /var/lib/etcd")
    site.deploy()
    add_rows(site)
    follow_off_site_recipe(site)
    exhaust_space(site)
    check(site)
    m3.lose_data()
    follow(section(RUNBOOKS + "replace-disk.md"))
    follow(page("certificate-rotation.md"))
    m2.lose_data()
    m3.kill()
    follow(section(RUNBOOKS + "quorum-loss.md"))
    for name in FOUNDERS:
        site[name].lose_data()
    follow(section(RUNBOOKS + "quorum-loss.md"))
    follow(page("lost-root-password.md"))
    site.prepare("m4")
    m3.kill()
    follow(page("replace-machine.md"), ("m1", "m2", "m4"))
    backup = site["backup"]
    backup.output("systemctl stop etcd-backup && ./etcd-prune offsite:etcd 7 168 && ./etcd-fetch identity.txt offsite:etcd fetched")
    backup.output("etcdctl backup verify --cluster fetched")


def install_debians(site, members):
    """Debian's package waits for a quorum, so the hosts install it concurrently."""
    configure_upstream(site, members)
    for name in members:  # The package does this only if it creates the user.
        site[name].output("install -d -o etcd -g etcd /var/lib/etcd")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(lambda name: site[name].output(f"{DEBIANS} -o Dpkg::Options::=--force-confold"), members))
    populate_upstream(site)


@on_each_release
def a_cluster_of_debians_packages_migrates_and_rolls_back(site):
    install_debians(site, FOUNDERS)
    for heading in (None, "Roll back"):
        with load(site):
            for name in FOUNDERS:
                site.type(section(RUNBOOKS + "migrate-from-upstream.md", heading).replace("m1$", f"{name}$"))
                equal(runs_ours(site[name]), heading is None)
                site[name].output(PURGE_REMOVED)
        check(site)


@on_each_release
def a_member_of_debians_package_is_expanded(site):
    install_debians(site, ["m1"])
    with load(site):
        site.type(page("expand-upstream-member.md"))
    check(site)
    equal([runs_ours(site[name]) for name in FOUNDERS], [True] * 3)


if __name__ == "__main__":
    if IS_LONG and os.geteuid() == 0:  # These need the network, which the first site leaves.
        make_packages()
        make_previous_packages()
        for codename in RELEASES.values():
            system(codename)
    run(long_tier)  # CI covers the subject with runbook, packages, tls and docs.
