"""Three hosts with one command line, TLS and users: they bootstrap a cluster, and survive a lost disk, a rollback and a
restore. The long form runs under the cross-region profile, where each host finds its own address and loses its disk."""
import contextlib
import json
import os
import shutil
import signal
import subprocess

from harness import ETCD, LONG_ONLY, Server, Skip, contains, ctl, equal, run, scratch, test, wait_until
from certificates import Authority
from cluster import Cluster
from conditions import PROFILES, network_under
from slowfs import slow_disk

PATIENCE_SECONDS = 120
PASSWORD = "secretpw"


class Member(Server):
    """`prefix` and `own` are what differs between hosts besides the name and the data directory."""

    def __init__(self, number, data_dir=None):
        super().__init__(name=f"m{number + 1}", data_dir=data_dir)
        self.url, self.peer_url = (url.replace("http:", "https:") for url in (self.url, self.peer_url))
        self.prefix, self.own = [], ["--listen-client-urls", self.url, "--listen-peer-urls", self.peer_url]

    def command(self):
        return [*self.prefix, ETCD, "--name", self.name, "--data-dir", self.data_dir, *self.own, *self.flags]


class Hosts(Cluster):
    def __init__(self, members, addresses):
        authority = Authority()
        cert, key = authority.sign("member", ",".join(f"IP:{address}" for address in addresses))
        super().__init__(members=members)
        self.acknowledged = set()
        self.credentials = ["--cacert", authority.ca]
        for member in members:
            member.env = {"ETCD_JOIN_PASSWORD": PASSWORD}
            member.flags = ["--join", ",".join(each.url for each in members), "--cluster-size=3", "--join-user=root",
                            "--cert-file", cert, "--key-file", key, "--join-cacert", authority.ca, "--bcrypt-cost=4",
                            "--peer-cert-file", cert, "--peer-key-file", key, "--peer-trusted-ca-file", authority.ca,
                            "--peer-client-cert-auth"]

    def ctl(self, member, *words, check=True):
        return ctl(member, *self.credentials, *words, check=check)

    def status(self, member):
        return json.loads(self.ctl(member, "endpoint", "status", "-w", "json")[1])[0]["Status"]

    def wait_whole(self, gone=None):
        """Returns each member's ID and role when there are three voters, of which one may fail and none is `gone`."""
        lines = []

        def is_whole():
            at = next(member for member in self.members if gone is None or member.name != gone[0])
            lines[:] = self.ctl(at, "member", "list", "--status", check=False)[1].splitlines()
            roles = sorted(line.split(", ")[3] for line in lines[:-1])
            return (roles == ["follower", "follower", "leader"] and lines[-1] == "failure tolerance: 1" and
                    not (gone and any(line.startswith(gone[1]) for line in lines)))

        wait_until(is_whole, lambda: f"three voters, not {lines}:\n" + "".join(m.logged()[-1500:] for m in self.members),
                   PATIENCE_SECONDS)
        return {row[1]: (row[0], row[3]) for row in (line.split(", ") for line in lines[:-1])}

    def write(self, member):
        key = f"key{len(self.acknowledged)}"
        wait_until(lambda: self.ctl(member, "put", key, "1", check=False)[0] == 0, f"a write at {member.name}", PATIENCE_SECONDS)
        self.acknowledged.add(key)

    def check_writes(self):
        for member in self.members:
            self.write(member)
            equal(set(self.ctl(member, "get", "key", "--prefix", "--keys-only")[1].split()), self.acknowledged)

    def bootstrap(self):
        first, second, third = self.members
        for member in (first, second):
            member.start(wait=False)
        wait_until(lambda: f"{third.url} has not confirmed that it has no data" in first.logged(), first.logged)
        equal(self.ctl(first, "--command-timeout=300ms", "put", "early", "1", check=False)[0] != 0, True)
        third.start(wait=False)
        wait_until(lambda: "user name is empty" in self.ctl(first, "put", "early", "1", check=False)[2], first.logged, PATIENCE_SECONDS)
        self.credentials += ["--user", f"root:{PASSWORD}"]
        self.wait_whole()
        self.check_writes()

    def lose_disk(self, member):
        old_id = self.wait_whole()[member.name][0]
        cluster_id = self.status(member)["header"]["cluster_id"]
        member.kill()
        shutil.rmtree(member.data_dir)
        member.start(wait=False)
        self.wait_whole(gone=(member.name, old_id))
        self.check_writes()
        equal(self.status(member)["header"]["cluster_id"], cluster_id)

    def roll_back(self):
        """Only the leader that has seen the lost acknowledgements notices a rollback, so an election means another try."""
        self.check()
        self.expect_damage()
        while True:
            roles = self.wait_whole()
            leader, member = (next(each for each in self.members if roles[each.name][1] == role) for role in ("leader", "follower"))
            term, image, logged = self.status(leader)["raftTerm"], member.data_dir + ".image", len(member.logged())
            member.pause()
            subprocess.run(["cp", "-r", "--sparse=always", member.data_dir, image], check=True)
            member.process.send_signal(signal.SIGCONT)
            for _ in range(3):
                self.write(member)
            member.kill()
            shutil.rmtree(member.data_dir)
            os.rename(image, member.data_dir)
            member.start(wait=False)
            member.process.expect_exit(1)

            def is_noticed(member=member, logged=logged):
                return "was rolled back" in member.logged()[logged:]

            wait_until(lambda: is_noticed() or self.status(leader)["raftTerm"] != term, member.logged, PATIENCE_SECONDS)
            if is_noticed():
                break
        equal(member.process.wait(PATIENCE_SECONDS), 1)
        equal(os.path.exists(os.path.join(member.data_dir, "member/snap/db")), True)
        shutil.rmtree(member.data_dir)
        member.start(wait=False)
        self.wait_whole(gone=(member.name, roles[member.name][0]))
        self.check_writes()
        contains(member.logged(), "invalid Raft")

    def restore_all(self):
        backup = os.path.join(scratch("backup"), "backup.db")
        self.ctl(self.members[0], "snapshot", "save", backup)
        self.kill()
        self.restore(backup, "--initial-cluster-token=restored").start(wait=False)
        self.wait_whole()
        self.check_writes()

    def show_tolerance(self):
        roles = self.wait_whole()
        down = next(member for member in self.members if roles[member.name][1] == "follower")
        up = next(member for member in self.members if member is not down)

        def tolerance():
            shown = json.loads(self.ctl(up, "top", "--interval=100ms", "-w", "json")[1])
            return shown.get("failure_tolerance"), shown.get("failure_tolerance_reason")

        wait_until(lambda: tolerance() == (1, ""), lambda: str(tolerance()))
        down.stop()
        reason = f"{down.name} ({roles[down.name][0]}) does not respond to the leader"
        wait_until(lambda: f"\nfailure tolerance: 0; {reason}\n" in self.ctl(up, "top", "--once", "--interval=100ms")[1], reason)


@test
def three_hosts_on_loopback():
    hosts = Hosts([Member(number) for number in range(3)], ["127.0.0.1"])
    hosts.bootstrap()
    hosts.lose_disk(hosts.members[0])
    hosts.roll_back()
    hosts.restore_all()
    hosts.show_tolerance()
    hosts.stop()


@test
def three_hosts_across_regions():
    if not os.environ.get("ETCDC_LONG"):
        raise Skip(LONG_ONLY)
    profile = PROFILES["cross-region"]
    network = network_under(profile)
    with contextlib.ExitStack() as stack:
        members = [Member(number, os.path.join(stack.enter_context(slow_disk(disk)), "data"))
                   for number, disk in enumerate(profile.disks)]
        addresses = [network.address(number) for number in range(len(members))]
        for number, member in enumerate(members):
            member.prefix, member.own = network.inside(number), []
            member.url, member.peer_url = f"https://{addresses[number]}:2379", f"https://{addresses[number]}:2380"
            stack.callback(member.kill)
        hosts = Hosts(members, addresses)
        hosts.bootstrap()
        for member in members:
            hosts.lose_disk(member)
        hosts.roll_back()
        hosts.restore_all()
        hosts.show_tolerance()
        hosts.stop()


run()
