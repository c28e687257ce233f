"""Connections between members, against official etcds: test/peer_member.c is the other half of a
cluster of two, so that nothing is elected or committed without messages in both directions."""
import json
import os
import signal
import subprocess
import time
import urllib.request

from harness import RECENT, ROOT, Server, built, contains, ctl, equal, free_port, official, run, scratch, test

MEMBER = os.path.join(ROOT, "build/asan/test/peer_member")
SECONDS = 30


class Member:
    """Our half. What it prints goes to a file, so that it never waits for us."""

    def __init__(self, args, port):
        folder = scratch("member")
        self.out, self.err = os.path.join(folder, "out"), os.path.join(folder, "err")
        with open(self.out, "wb") as out, open(self.err, "wb") as err:
            self.process = subprocess.Popen([MEMBER] + args, stdout=out, stderr=err)
        self.port = port

    def printed(self):
        with open(self.out, encoding="utf-8") as out:
            return out.read()

    def wait_for(self, text, behind=0):
        """The first line with `text` in what was printed behind that offset."""
        end = time.monotonic() + SECONDS
        while time.monotonic() < end:
            lines = [line for line in self.printed()[behind:].splitlines() if text in line]
            if lines:
                return lines[0]
            if self.process.poll() is not None:
                break
            time.sleep(0.02)
        with open(self.err, encoding="utf-8") as err:
            raise AssertionError(f"{text!r} does not come:\n{self.printed()[-2000:]}\n{err.read()[-6000:]}")

    def stop(self):
        if self.process.poll() is None:
            self.process.terminate()
        equal(self.process.wait(SECONDS), 0, "status of the member")
        return self.printed()


def members_of(server):
    """(cluster id, {name: id}) as its peer port tells them, once it is up."""
    end = time.monotonic() + SECONDS
    while True:
        try:
            with urllib.request.urlopen(server.peer_url + "/members", timeout=5) as answer:
                ids = {m["name"]: f"{m['id']:x}" for m in json.load(answer)}
                return answer.headers["X-Etcd-Cluster-Id"], ids
        except OSError:
            if time.monotonic() > end:
                raise
            time.sleep(0.02)


def cluster(version):
    """An official etcd and our half of a member beside it."""
    folder = official(version)
    built(MEMBER)
    port = free_port()
    server = Server(binary=folder + "/etcd", name="go")
    server.flags = ["--initial-cluster", f"go={server.peer_url},half=http://127.0.0.1:{port}"]
    server.start(wait=False)
    cluster_id, ids = members_of(server)
    member = Member([ids["half"], cluster_id, str(port), ids["go"], server.peer_url], port)
    return folder, server, member, ids


def leader_of(member):
    return [line for line in member.printed().splitlines() if line.startswith("leader ")][-1].split()[1]


def speaks_with(version):
    folder, server, member, ids = cluster(version)
    etcdctl = folder + "/etcdctl"
    try:
        # Somebody is elected, by two votes.
        member.wait_for("entry ")
        server.wait_healthy()
        if leader_of(member) != ids["go"]:
            seen = len(member.printed())
            member.process.send_signal(signal.SIGUSR1)
            member.wait_for(f"leader {ids['go']}", seen)
        # Its entries come to us and are committed by our acknowledgement ...
        ctl(server, "put", "led-by-go", "value", binary=etcdctl)
        member.wait_for("led-by-go")
        seen = len(member.printed())
        ctl(server, "move-leader", ids["half"], binary=etcdctl)
        member.wait_for(f"leader {ids['half']}", seen)
        # ... and ours go to it, together with what its clients ask of the leader.
        ctl(server, "put", "led-by-us", "value", binary=etcdctl)
        equal(ctl(server, "get", "led-by-us", "--print-value-only", binary=etcdctl)[1], "value\n")
        # Longer than either side bears silence: heartbeats of the link keep the idle streams up.
        time.sleep(6)
        equal(server.logged().count("lost TCP streaming connection"), 0, "streams lost by etcd")
    finally:
        printed = member.stop()
        server.kill()
    go, half = ids["go"], ids["half"]
    contains(printed, f'etcd_network_active_peers{{Local="{half}",Remote="{go}"}} 1\n')
    contains(printed, f'etcd_network_disconnected_peers_total{{Local="{half}",Remote="{go}"}} 0\n')
    posts = int(printed.split("posts ")[1].split()[0])
    equal(posts < 20, True, f"{posts} messages came by requests: the streams were not used")
    contains(printed, f'etcd_network_peer_received_failures_total{{From="{go}"}} 0\n')


@test
def a_member_of_3_5_elects_and_replicates_with_us():
    speaks_with("3.5")


@test
def a_recent_member_elects_and_replicates_with_us():
    speaks_with(RECENT)


run()
