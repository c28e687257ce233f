"""The clusters on which tests type the runbooks, and the check of their result."""
import base64
import contextlib
import filecmp
import http.client
import json
import os
import re
import shutil
import ssl
import subprocess
import threading
import time

from harness import ETCD, Skip, equal, official, scratch, wait_until
from docs_session import sessions
from packaged_hosts import FOUNDERS, GUIDE, RUNBOOKS, SETTINGS, Site, read, with_passwords

ROWS = 200
WAL = "/var/lib/etcd/wal"


def page(name):
    return read(RUNBOOKS + name)


def before(steps, text):
    """Splits steps at the first command that contains the text."""
    at = next(number for number, (_, command, _) in enumerate(steps) if text in command)
    return steps[:at], steps[at:]


def earlier_state(text, *flags):
    """Changes the recovery runbook as it says for the return of a working cluster to an earlier state."""
    return text.replace("m1$ systemctl stop", "each$ systemctl stop").replace("recover --backup", " ".join(["recover --ignore m1", *flags, "--backup"]))


class Gateway:
    """A client of one member's JSON gateway, which logs in as root unless `password` is None."""

    def __init__(self, host, password="top-secret"):
        context = ssl.create_default_context(cafile=host.site["m1"].path("etc/etcd/ca.pem"))
        if (nameless := host.site["m1"].path("etc/etcd/nameless.pem")).exists():
            context.load_cert_chain(nameless, nameless.with_name("login.key"))
        self.connection = http.client.HTTPSConnection(host.address, 2379, context=context, timeout=15)
        self.headers = {}
        if password:
            self.headers["Authorization"] = self.call("auth/authenticate", name="root", password=password)["token"]

    def call(self, path, **fields):
        self.connection.request("POST", f"/v3/{path}", json.dumps(fields), self.headers)
        response = self.connection.getresponse()
        body = response.read()
        if response.status != 200:
            raise http.client.HTTPException(f"{path}: {body}")
        return json.loads(body)

    def put(self, key, value=""):
        self.call("kv/put", key=base64.b64encode(key.encode()).decode(), value=base64.b64encode(value.encode()).decode())


def keys(host, prefix):
    return set(host.output(f"ETCDCTL_ENDPOINTS=https://{host.address}:2379 etcdctl get {prefix} --prefix --keys-only").split())


@contextlib.contextmanager
def load(site, password="top-secret"):
    """A client that knows all members writes new keys. Every acknowledged one must be on every member afterwards."""
    hosts, acked, is_over = [site[name] for name in FOUNDERS], set(), threading.Event()

    def write():
        while not is_over.is_set():
            with contextlib.suppress(OSError, http.client.HTTPException):
                client = Gateway(hosts[0], password)
                while not is_over.wait(0.005):
                    key = f"load/{time.monotonic_ns()}"
                    client.put(key)
                    acked.add(key)
            hosts.append(hosts.pop(0))
            time.sleep(0.02)
    writer = threading.Thread(target=write, daemon=True)
    writer.start()
    try:
        wait_until(lambda: acked, "a write")
        yield
    finally:
        is_over.set()
        writer.join()
    for host in hosts:
        equal(acked - keys(host, "load/"), set(), f"lost writes on {host.name}")


def add_rows(site, password="top-secret"):
    client = Gateway(site["m1"], password)
    for number in range(ROWS):
        client.put(f"row/{number}", "x" * number)


def separate_wal(site, *names):
    """Their WAL survives the loss of the data directory."""
    for host in (site[name] for name in names):
        host.configure(f"ETCD_WAL_DIR={WAL}")
        host.type(f"sed -i 's| WAL= | WAL={WAL} |' /root/etcd-shell; . /root/etcd-shell")
        host.type("systemctl stop etcd && mv $DATA/member/wal $WAL && systemctl start etcd")


spare = []  # (site, what closes it)


def close_spare():
    while spare:
        spare.pop()[1].close()


def new_site(*arguments):
    close_spare()  # all sites have the same addresses
    return Site(*arguments)


@contextlib.contextmanager
def recommended(with_wal=(), disk=None):
    """The recommended deployment, with data that its backup has. `disk` is mounted at m3's /var/lib/etcd."""
    with new_site() as site:
        if disk:
            site["m3"].path("var/lib/etcd").mkdir()
            subprocess.run(["mount", "--bind", disk, site["m3"].path("var/lib/etcd")], check=True)
        site.deploy()
        separate_wal(site, *with_wal)
        add_rows(site)
        site.check_result()
        yield site


@contextlib.contextmanager
def reused(is_last=False):
    """A deployment takes ten seconds, so the tests of CI pass theirs on, unless one fails."""
    site, stack = spare.pop() if spare else (None, contextlib.ExitStack())
    with stack:
        site = site or stack.enter_context(recommended(with_wal=["m1", "m3"]))
        yield site
        if not is_last:
            spare.append((site, stack.pop_all()))


def upstream_programs(version):
    """The directory of upstream's etcd and etcdctl. 3.4: Debian's."""
    if version != "3.4":
        return official(version)
    directory = scratch("upstream")
    for program in ("etcd", "etcdctl"):
        path = shutil.which(program, path="/usr/bin")
        if path is None:
            raise Skip(f"Debian's {program} is not installed")
        os.symlink(path, os.path.join(directory, program))
    return directory


def static_settings(host, members):
    """Those of a member without --join."""
    urls = [f"ETCD_{name}_URLS=https://{host.address}:{port}" for name, port in
            (("LISTEN_CLIENT", 2379), ("ADVERTISE_CLIENT", 2379), ("LISTEN_PEER", 2380), ("INITIAL_ADVERTISE_PEER", 2380))]
    cluster = ",".join(f"{name}=https://{host.site[name].address}:2380" for name in members)
    host.configure(*urls, f"ETCD_INITIAL_CLUSTER={cluster}", without="ETCD_JOIN|ETCD_CLUSTER_SIZE")


def configure_upstream(site, members):
    """All founders get the guide's certificates and settings, and the members static ones instead of --join."""
    site.has_passwords = True
    configuration, _ = before(sessions(with_passwords(read(GUIDE)).replace("IP:10.99.0.3", "IP:10.99.0.3,IP:10.99.0.4")), "apt-get")
    site.run(configuration)
    site.prepare(*FOUNDERS)
    for name in members:
        static_settings(site[name], members)


def populate_upstream(site):
    # A member that joins before the cluster has decided on its version may exit.
    site["m1"].type("wait_for 'etcdcluster\":\"3.[4-7]' curl -sS --cacert $ETCDCTL_CACERT https://10.99.0.1:2379/version", ["..."])
    site["m1"].type("(unset ETCDCTL_USER; export ETCDCTL_ENDPOINTS=https://10.99.0.1:2379; "
                    "etcdctl user add root:top-secret && etcdctl auth enable)", ["..."])
    add_rows(site)


@contextlib.contextmanager
def upstream(version, members=FOUNDERS):
    """A cluster of upstream etcd, with the guide's certificates and data. The other founders are configured, but not installed."""
    with new_site(upstream_programs(version)) as site:
        configure_upstream(site, members)
        for name in members:
            site[name].apt_get("install", "-y", "etcd-server", "etcd-client")
        for name in members:
            site[name].etcd.wait_ready()
        populate_upstream(site)
        yield site


def check(site, names=FOUNDERS):
    """These are the cluster, all of them vote, and each has all of the data."""
    equal(sorted(name for name, host in site.items() if host.is_running()), list(names))
    site.check_result()
    for host in (site[name] for name in names):
        listed = host.output(f"ETCDCTL_ENDPOINTS=https://{host.address}:2379 etcdctl member list")
        rows = [line.split(", ") for line in listed.splitlines() if not line.startswith("{")]
        equal(sorted((row[2], row[1], row[5]) for row in rows), [(name, "started", "false") for name in names])
        equal(len({key for key in keys(host, "row/") if key.startswith("row/")}), ROWS)
        equal(re.findall("FORCE_NEW|RESTORE", host.path(SETTINGS).read_text()), [], "settings that were left")


def count(host, pattern):
    return len(list(host.path("var/lib/etcd").glob(pattern)))


def runs_ours(host):
    return filecmp.cmp(f"/proc/{host.etcd.process.pid}/exe", ETCD, shallow=False)


def prepare_learner(site):
    site.prepare("m4")
    site.run(before(sessions(page("replace-machine.md")), "getent")[1][:4])  # it gets m1's files
    static_settings(site["m4"], ["m4"])
