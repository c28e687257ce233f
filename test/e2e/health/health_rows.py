"""The rows of the health table: the states of a cluster, and how to enter and leave each."""
import base64
import contextlib
import os
import signal
import subprocess
from typing import NamedTuple

from harness import BUILD, ROOT, WAIT_SECONDS, Server, built, free_port, wait_until
from cluster import Cluster, added, id_of, must
from health_signals import PASSWORD, get, log_in, post, put, within
from hung_device import HungDevice
from mounts import fill, mounted
from netns import Host, Network
from pbtiny import message, put_request
from slowfs import Disk, Stall, slow_disk

DAMAGE = os.environ.get("ROW_DAMAGE", f"{ROOT}/build/asan/src/storage/row_damage")
# m1 leads when the fault begins, and m4 is the learner. "single" is a cluster of one voter.
PLACES = {"none": "", "follower": "m2", "leader": "m1", "followers": "m2 m3", "pair": "m1 m2", "all": "m1 m2 m3", "single": "m1", "learner": "m4"}
# A member in one of these states does not count toward the quorum.
DISABLING = ("dead", "cut_off", "frozen", "stalled", "full", "unjoined")
ALARMS = {"nospace": 1, "corrupt": 2}
FSYNC_MS = {"slow": 200, "slower": 600}


class Row(NamedTuple):
    fault: str
    place: str
    # "busy": authentication is on, and clients write. "learner": the same with a learner.
    # "idle": nobody writes until the signals have been read once. Authentication is off, because a login is a write.
    variant: str

    @property
    def name(self):
        return "-".join(self)

    @property
    def victims(self):
        return PLACES[self.place].split()

    @property
    def voters(self):
        return ["m1"] if self.place == "single" else ["m1", "m2", "m3"]

    @property
    def spared(self):
        """The voters that must stay healthy: they lack the fault, and form a quorum."""
        names = set(self.voters) - set(self.victims)
        return names if 2 * len(names) > len(self.voters) and self.fault not in ALARMS else set()

    @property
    def is_comparable(self):
        """Upstream fences no member, and has no reserve for a disk without a free byte."""
        return self.fault not in ("fenced", "no_free_byte")


def _rows():
    for variant in ("busy", "idle", "learner"):
        for fault in (*DISABLING, "fenced", "hung_database"):
            places = ["follower", "leader", "followers", "all", *{"busy": ["pair"], "idle": [], "learner": ["learner"]}[variant]]
            if fault not in ("cut_off", "unjoined", "fenced") and variant != "learner":
                places.append("single")
            yield from (Row(fault, place, variant) for place in places)
        for fault in ("healthy", *ALARMS, *FSYNC_MS):
            yield Row(fault, "all" if fault in FSYNC_MS else "none", variant)
            if variant != "learner":
                yield Row(fault, "single", variant)
    yield from (Row("no_free_byte", place, "busy") for place in ("follower", "single"))


ROWS = {row.name: row for row in _rows()}


class Site(contextlib.ExitStack):
    """The cluster of a row, with the programs of etcd.c or upstream. Leaving the `with` block releases its disks."""

    def __init__(self, row, programs):
        super().__init__()
        self.row, self.programs, self.is_ours = row, programs, programs == BUILD
        self.users = [""] if row.variant == "idle" else ["", "limited", "root"]
        self.tokens = {}
        options = [{"name": name, "binary": f"{programs}/etcd"} for name in row.voters + ["m4"] * (row.variant == "learner")]
        self.network = Network(len(options)) if row.fault in ("cut_off", "unjoined") else None
        self.members = [Host(self.network, i, **one) if self.network else Server(**one) for i, one in enumerate(options)]
        self.voters = self.members[:len(row.voters)]
        self.victims = [member for member in self.members if member.name in row.victims]
        self.bystanders = [member for member in self.voters if member not in self.victims]
        self.cluster = Cluster(members=list(self.voters))
        self.cluster.is_checked = self.is_ours
        for member in self.members:
            member.metrics_url = f"{member.url.rpartition(':')[0]}:{free_port()}"
            member.flags += [f"--listen-metrics-urls={member.metrics_url}", "--bcrypt-cost=4", "--auth-token-ttl=3600", "--strict-reconfig-check=false"]
            if member not in self.victims:
                member.flags.append("--unsafe-no-fsync")  # The host's busy disk must not add a fault.

    def start(self):
        self.cluster.start()
        for learner in self.members[len(self.voters):]:
            self.cluster.members.append(added(self.voters[0], learner, "--learner").start())
        if "root" in self.users:
            for user in self.users[1:]:
                must(self.voters, "Auth/UserAdd", message(f1=user, f2=PASSWORD), done_if="already exists")
            must(self.voters, "Auth/UserGrantRole", message(f1="root", f2="root"))
            for member in self.voters:
                member.root_password = PASSWORD
            must(self.voters, "Auth/AuthEnable")
        wait_until(lambda: "not_decided" not in get(self.voters[0].url, "/version")[1], "a cluster version")

    def settle(self):
        """Makes m1 the leader, and logs in."""
        def is_tolerant():
            self.cluster.lead(self.voters[0])
            return self.voters[0].metric("etcdc_server_failure_tolerance") == len(self.voters) // 2

        self.cluster.lead(self.voters[0])
        log_in(self)
        assert not self.is_ours or within(WAIT_SECONDS, is_tolerant), "the failure tolerance stays reduced"

    def disarm(self):
        for alarm in post(self, self.voters[0], "maintenance/alarm").get("alarms", ()):
            post(self, self.voters[0], "maintenance/alarm", action="DEACTIVATE", **alarm)


# A fault is a generator of three steps: it starts the cluster, begins the fault, and ends it. The caller then restarts
# the members that have exited, and disarms alarms. The last step yields False if only a rebuild would repair the cluster.

def healthy(site):
    yield site.start()
    yield


def dead(site):
    yield site.start()
    for member in site.victims:
        member.kill()
    yield


def frozen(site):
    yield site.start()
    for member in site.victims:
        member.pause()
    yield
    for member in site.victims:
        member.process.send_signal(signal.SIGCONT)


def cut_off(site):
    yield site.start()
    for member in site.victims:
        site.network.cut_off(member.number, site.network.hosts)
    for member in site.victims if site.row.fault == "unjoined" else ():
        member.kill()
        member.start(wait=False)
    yield
    site.network.heal()


def stalled(site):
    device = HungDevice("ext4", 2048)
    site.callback(device.close)
    site.callback(site.cluster.kill)
    site.callback(device.resume)
    for member in site.victims:
        member.data_dir = f"{device.path}/{member.name}"
        if site.row.fault == "hung_database":
            member.flags.append(f"--wal-dir={member.dir}/wal")
    yield site.start()
    yield device.hang()
    device.resume()


def full(site):
    """With "no_free_byte", the members still have their preallocated space. With "full", large puts use it up."""
    points = [mounted((100 if site.is_ours else 140) << 20, "tmpfs") for _ in site.victims]  # Upstream preallocates 128 MB.
    for member, point in zip(site.victims, points):
        member.data_dir = f"{point}/data"
    yield site.start()
    for point in points:
        fill(point, 0)
    failures = 0
    for _ in range(100 if site.row.fault == "full" else 0):
        failures += not put(site, (site.bystanders or site.voters)[0], size=200_000)
        if failures == 3:
            break
    yield
    for point in points:
        subprocess.run(["mount", "-o", "remount,size=1g", point], check=True)


def fenced(site):
    """Each victim loses another key, so no two of them agree."""
    site.cluster.expect_damage()
    site.start()
    for member in site.victims:
        must(site.voters, "KV/Put", put_request(f"sound-{member.name}"))
    for member in site.victims:
        member.wait_healthy()
        member.stop()
        subprocess.run([built(DAMAGE), f"{member.data_dir}/member/snap/db", f"sound-{member.name}", f"wrong-{member.name}"], check=True)
        member.start()
    yield
    keys = [base64.b64encode(f"sound-{member.name}".encode()).decode() for member in site.victims]
    post(site, site.voters[0], "kv/txn", success=[{"request_put": {"key": key}} for key in keys])
    wait_until(lambda: any("data inconsistency" in member.logged() for member in site.members), "a detected inconsistency")
    yield
    if len(site.victims) > 1:
        yield False
    site.victims[0].stop()
    site.victims[0].flags.append("--on-inconsistency=resync")


def alarm(site):
    """The database is far below its quota, as it is after a compaction."""
    yield site.start()
    yield must(site.voters, "Maintenance/Alarm", message(f1=1, f2=id_of(site.voters[-1]), f3=ALARMS[site.row.fault]))


def slow(site):
    stall = Stall()
    point = site.enter_context(slow_disk(Disk(0, 1e10, 0), stall))
    site.callback(site.cluster.kill)
    for member in site.members:
        member.data_dir = f"{point}/{member.name}"
    yield site.start()
    yield stall.set(FSYNC_MS[site.row.fault])
    assert stall.delayed() > 0
    stall.set(0)


FAULTS = {"healthy": healthy, "dead": dead, "frozen": frozen, "cut_off": cut_off, "unjoined": cut_off, "stalled": stalled, "hung_database": stalled,
          "full": full, "no_free_byte": full, "fenced": fenced, **dict.fromkeys(ALARMS, alarm), **dict.fromkeys(FSYNC_MS, slow)}
