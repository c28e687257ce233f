"""Several members of one cluster, and clients that know all of them and what was acknowledged."""
import re
import threading
import time
import urllib.request

from harness import WAIT_SECONDS, Server, contains, ctl, equal, started_servers, wait_until
from pbtiny import Client, parse, put_request, range_request

CALL_SECONDS = 15


class Cluster:
    def __init__(self, size=3, flags=(), binaries=None, members=None):
        self.members = members or [Server(name=f"m{i + 1}", binary=binaries and binaries[i]) for i in range(size)]
        founders = ",".join(f"{member.name}={member.peer_url}" for member in self.members)
        for member in self.members:
            member.flags = ["--initial-cluster", founders, *flags]
        self.endpoints = ",".join(member.url.replace("http://", "") for member in self.members)

    def start(self):
        for member in self.members:
            member.start(wait=False)
        for member in self.members:
            member.wait_healthy()
        return self

    def stop(self):
        return [member.stop() for member in self.members if member.process is not None]

    def leader(self, seconds=WAIT_SECONDS):
        """The running member that leads, as soon as it says so."""
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            for member in self.members:
                found = status(member) if member.process.poll() is None else {"id": None}
                if found["id"] is not None and found["leader"] == found["id"]:
                    return member
            time.sleep(0.02)
        raise AssertionError("nobody leads:\n" + self.members[0].logged()[-3000:])

    def others(self, than):
        return [member for member in self.members if member is not than]

    def ctl(self, *args, **options):
        """etcdctl with all endpoints."""
        return ctl(self.members[0], "--endpoints", self.endpoints, *args, **options)


def status(server, metadata=()):
    """What Status says: id, leader, index, applied."""
    client = Client(server)
    code, details, reply = client.call("/etcdserverpb.Maintenance/Status", metadata=metadata)
    client.close()
    if code != "OK":
        return {"id": None, "why": f"{code} {details}"}
    fields = dict(parse(reply))
    return {"id": dict(parse(fields[1])).get(2), "leader": fields.get(4, 0), "index": fields.get(5, 0),
            "applied": fields.get(7, 0), "term": fields.get(6, 0)}


def _lacks(peer_url, member_id):
    """Whether the peer responds with a member list that lacks this ID."""
    try:
        with urllib.request.urlopen(peer_url + "/members", timeout=5) as response:
            return b'"id":%d,' % member_id not in response.read()
    except OSError:
        return False


def added(at, server, *options, seconds=WAIT_SECONDS):
    """Adds the member as a user does: `member add`, again while the cluster is unhealthy, and a start with
    the variables that it prints."""
    end = time.monotonic() + seconds
    while True:
        code, out, err = ctl(at, "member", "add", server.name, "--peer-urls", server.peer_url, *options, check=False)
        if code == 0:
            break
        contains(err, "etcdserver: unhealthy cluster")
        assert time.monotonic() < end, err
        time.sleep(0.2)
    variables = dict(re.findall(r'^ETCD_(\w+)="(.*)"$', out, re.M))
    equal(variables["NAME"], server.name)
    equal(variables["INITIAL_ADVERTISE_PEER_URLS"], server.peer_url)
    # The new member takes the list of the first peer that responds, which may not have applied the addition yet.
    member_id = int(re.search(r"^Member +(\w+) added", out, re.M)[1], 16)
    urls = {pair.partition("=")[2] for pair in variables["INITIAL_CLUSTER"].split(",")}
    peers = {one.peer_url for one in started_servers() if one.peer_url in urls and one.peer_url.startswith("http:")}
    wait_until(lambda: not any(_lacks(url, member_id) for url in peers), "every peer lists the new member", seconds)
    server.flags += ["--initial-cluster", variables["INITIAL_CLUSTER"],
                     "--initial-cluster-state", variables["INITIAL_CLUSTER_STATE"]]
    return server


class Writer(threading.Thread):
    """Puts numbers to a key of its own, one after the other, at the member it has reached last; when a put
    fails the next member is asked. `acked` is the last one acknowledged, `sent` the last one sent."""

    def __init__(self, members, number, at=None):
        super().__init__(daemon=True)
        self.members = members
        self.key = b"writer/%d" % number
        self.at = number if at is None else at
        self.acked = self.sent = self.count = 0
        self.failures = []
        self.longest = 0.0  # between two acknowledgements
        self.is_over = False

    def run(self):
        client = Client(self.members[self.at % len(self.members)])
        last = time.monotonic()
        while not self.is_over:
            self.sent += 1
            code, details, _ = client.call("/etcdserverpb.KV/Put", put_request(self.key, b"%d" % self.sent),
                                           timeout=CALL_SECONDS)
            if code == "OK":
                self.acked = self.sent
                self.count += 1
                self.longest = max(self.longest, time.monotonic() - last)
                last = time.monotonic()
                continue
            self.failures.append(f"{code} {details}")
            self.at += 1
            client.close()
            client = Client(self.members[self.at % len(self.members)])
        client.close()

    def check(self, member):
        """The member has what was acknowledged last, or one that was sent later."""
        client = Client(member)
        code, details, reply = client.kv("Range", range_request(self.key))
        client.close()
        if code != "OK":
            raise AssertionError(f"Range at {member.name}: {code} {details}")
        rows = [dict(parse(value)) for number, value in parse(reply) if number == 2]
        value = int(rows[0][5]) if rows else 0
        if not self.acked <= value <= self.sent:
            raise AssertionError(f"{self.key} is {value} at {member.name}; {self.acked} was acknowledged")


class Load:
    def __init__(self, members, writers=6):
        self.writers = [Writer(members, number) for number in range(writers)]
        for writer in self.writers:
            writer.start()

    def stop(self):
        for writer in self.writers:
            writer.is_over = True
        for writer in self.writers:
            writer.join(CALL_SECONDS * 2)
            if writer.is_alive():
                raise AssertionError("a client still waits for its answer")

    def check(self, member):
        for writer in self.writers:
            writer.check(member)

    def failures(self):
        return [failure for writer in self.writers for failure in writer.failures]

    def count(self):
        return sum(writer.count for writer in self.writers)


def same_state(members, seconds=WAIT_SECONDS):
    """Waits until all have applied the same and hold the same."""
    from acked import hash_kv  # pylint: disable=import-outside-toplevel
    end = time.monotonic() + seconds
    while True:
        states = []
        for member in members:
            client = Client(member)
            states.append((status(member).get("applied"), hash_kv(client)))
            client.close()
        if len(set(states)) == 1:
            return states[0]
        if time.monotonic() > end:
            raise AssertionError(f"members differ: {states}\n{members[0].logged()[-2000:]}")
        time.sleep(0.05)


def wait_for_log(member, text, seconds=WAIT_SECONDS):
    end = time.monotonic() + seconds
    while text not in member.logged():
        if time.monotonic() > end:
            raise AssertionError(f"{member.name} does not log {text!r}:\n{member.logged()[-3000:]}")
        time.sleep(0.02)
