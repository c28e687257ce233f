"""The cluster fixture. Cluster.check() runs by itself when a cluster is stopped, or else when its test ends."""
import contextlib
import http.client
import itertools
import json
import os
import re
import shutil
import subprocess
import time
import urllib.request
from pathlib import Path

from harness import BUILD, IS_TEST, ROOT, WAIT_SECONDS, Server, after_test, contains, ctl, equal, started_servers, wait_until
from acked import ALL_KEYS, CALL_SECONDS, Load, Writer, call, check_writes, hash_kv  # noqa: F401
from pbtiny import Client, message, parse

# Parts of the log messages that report an inconsistency, a fork or a rollback.
ACCUSATIONS = ("data inconsistency", "hash mismatch", "different hash values", "resynchronized the database", "different history",
               "has diverged", "contradicts entries", "lost acknowledged", "leads in the same term", "this leader lacks",
               "does not belong to the database")
GLANCE_SECONDS = 0.5  # Cluster.check() leaves out a member that takes longer.


class Cluster:
    patience = 20  # seconds for which hashes may differ

    def __init__(self, size=3, flags=(), binaries=None, members=None):
        self.members = members or [Server(name=f"m{i + 1}", binary=binaries and binaries[i]) for i in range(size)]
        founders = ",".join(f"{member.name}={member.peer_url}" for member in self.members)
        for member in self.members:
            member.flags = ["--initial-cluster", founders, *flags]
        self.endpoints = ",".join(member.url.replace("http://", "") for member in self.members)
        self.outsiders = []  # former and temporary members, whose logs are checked too
        self.is_checked = IS_TEST  # A benchmark must not pay for hashes.
        after_test[self] = self.check

    def expect_damage(self):
        """Turns the automatic checks off, for a test that forks the cluster or damages a member on purpose."""
        self.is_checked = False
        return self

    def start(self, wait=True):
        after_test[self] = self.check
        for member in self.members:
            member.start(wait=False)
        for member in self.members if wait else ():
            member.wait_healthy()
        return self

    def stop(self):
        after_test.pop(self, None)
        try:
            self.check()
        finally:
            statuses = [member.stop() for member in self.members if member.process is not None]
        return statuses

    def kill(self):
        """Unlike stop(), it sends no request first: a hash would commit the database."""
        for member in self.members:
            member.kill()

    def running(self):
        return [member for member in self.members if member.process and member.process.poll() is None]

    def check(self):
        """No member has logged an accusation. Those that respond at once have equal hashes and all acknowledged writes."""
        if not self.is_checked:
            return
        self.check_logs()
        awake = [member for member in self.running() if not _is_paused(member)]
        found = {}

        def agree():
            found.clear()
            for member, (cluster_id, compacted, value) in _hashes(awake, GLANCE_SECONDS).items():
                # Releases of upstream differ in which compacted deletions they hash.
                found.setdefault((cluster_id, compacted, compacted and member.binary), {})[member.name] = value
            return all(len(set(values.values())) == 1 for values in found.values())
        if len(awake) > 1:
            wait_until(agree, lambda: f"equal hashes: {found}", self.patience)  # They can differ during a compaction.
        self._check_writes([member for member in awake if member.url.startswith("http:")],
                           lambda member: call(member, "KV/Range", ALL_KEYS, GLANCE_SECONDS, [("hasleader", "true")])[2])

    def converge(self):
        """Like check(), but waits for every member that was not stopped. The peer URLs must be plain HTTP."""
        members = [member for member in self.members if member in started_servers()]
        self._check_writes(members, lambda member: must([member], "KV/Range", ALL_KEYS))
        wait_until(lambda: len(found := _hashes(members, CALL_SECONDS)) == len(members) and len(set(found.values())) == 1,
                   lambda: f"equal hashes at all members: {[(one.name, got) for one, got in _hashes(members, CALL_SECONDS).items()]}")
        self.check_logs()

    def _check_writes(self, members, read):
        writers = {writer for member in self.members + self.outsiders for writer in getattr(member, "writers", ())}
        for member in members if writers else ():
            check_writes(writers, member, read)

    def check_logs(self):
        for member in self.members + self.outsiders:
            log = member.logged() if os.path.isfile(member.log) else ""
            for text in filter(log.__contains__, ACCUSATIONS):
                raise AssertionError(f"{member.name} has logged: " + next(line for line in log.splitlines() if text in line))

    def keep_logs(self, name, **notes):
        """Copies the logs to build/NAME, with a file for each list in `notes`, and returns that directory."""
        folder = Path(ROOT, "build", name)
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        for member in self.members + self.outsiders:
            if os.path.isfile(member.log):
                shutil.copy(member.log, folder / f"{member.name}.log")
        for title, lines in notes.items():
            (folder / title).write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")
        return folder

    def restore(self, snapshot, *flags, members=None, programs=BUILD):
        """Replaces the data of the stopped members, or of those given."""
        founders = ",".join(f"{member.name}={member.peer_url}" for member in self.members)
        for member in members or self.members:
            shutil.rmtree(member.data_dir, ignore_errors=True)
            etcdutl("snapshot", "restore", snapshot, "--name", member.name, "--data-dir", member.data_dir, "--initial-cluster", founders,
                    "--initial-advertise-peer-urls", member.peer_url, *flags, programs=programs)
        return self

    def add_root(self):
        """Adds the user as whom ctl(), status() and writers log in from now on. Authentication stays off."""
        must(self.members, "Auth/UserAdd", message(f1="root", f2="pw"), done_if="already exists")
        must(self.members, "Auth/UserGrantRole", message(f1="root", f2="root"))
        for member in self.members + self.outsiders:
            member.root_password, member.ctl_flags = "pw", ["--user=root:pw"]

    def lead(self, member):
        """Moves the leadership to this member."""
        def leads():
            if (leader := self.leader()) is not member:
                call(leader, "Maintenance/MoveLeader", message(f1=target), 5)
            return leader is member
        target = id_of(member)
        wait_until(leads, f"{member.name} leads")

    def leader(self, seconds=WAIT_SECONDS):
        """The running member that leads, as soon as it says so."""
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            for member in self.running():
                found = status(member)
                if found["id"] is not None and found["leader"] == found["id"]:
                    return member
            time.sleep(0.02)
        raise AssertionError("nobody leads:\n" + self.members[0].logged()[-3000:])

    def others(self, than):
        return [member for member in self.members if member is not than]

    def ctl(self, *args, **options):
        """etcdctl with all endpoints."""
        return ctl(self.members[0], "--endpoints", self.endpoints, *args, **options)


def _is_paused(member):
    try:
        return Path(f"/proc/{member.process.pid}/stat").read_bytes().rpartition(b") ")[2][:1] in b"Tt"
    except OSError:  # It has just exited.
        return True


def _hashes(members, seconds, revision=0):
    """{member: (cluster ID, compact revision, hash)} at one revision, of those that respond.
    The peer port needs no login and no quorum, and leaves no trace in audit logs and request metrics."""
    found, revisions = {}, set()
    for member in (one for one in members if one.peer_url.startswith("http://")):
        link = http.client.HTTPConnection(member.peer_url.removeprefix("http://"), timeout=seconds)
        with contextlib.closing(link), contextlib.suppress(OSError, http.client.HTTPException):
            link.request("GET", "/members/hashkv", json.dumps({"revision": revision}))
            if (response := link.getresponse()).status == 200:
                body = json.load(response)
                found[member] = response.headers["X-Etcd-Cluster-Id"], max(body.get("compact_revision", 0), 0), body.get("hash")
                revisions.add(revision or body["header"]["revision"])
    return _hashes(found, seconds, min(revisions)) if len(revisions) > 1 else found


def etcdutl(*words, programs=BUILD):
    done = subprocess.run([f"{programs}/etcdutl", *words], capture_output=True, text=True, check=False)
    equal(done.returncode, 0, f"{done.args}: {done.stderr}")


def must(members, method, request=b"", done_if=None):
    """Tries the members in turn until a call succeeds, and returns its response. `done_if` matches the error which shows
    that an earlier try has had its effect."""
    end = time.monotonic() + 2 * WAIT_SECONDS
    for tries, member in enumerate(itertools.cycle(members)):
        code, details, reply = call(member, method, request, min(2 + tries, CALL_SECONDS))
        if code == "OK" or (done_if and re.search(done_if, details)):
            return reply
        assert time.monotonic() < end and member.process.poll() is None, f"{method} at {member.name}: {details}\n{member.logged()[-3000:]}"
        time.sleep(0.1)


def id_of(member):
    return dict(parse(dict(parse(must([member], "Maintenance/Status")))[1]))[2]


def status(server, metadata=()):
    """What Status says: id, leader, index, applied."""
    code, details, reply = call(server, "Maintenance/Status", metadata=metadata)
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


def same_state(members, seconds=WAIT_SECONDS):
    """Waits until all have applied the same and hold the same."""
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


def wait_for_log(member, text, seconds=WAIT_SECONDS, times=1):
    wait_until(lambda: member.logged().count(text) >= times, lambda: f"{member.name} logs {text!r}:\n{member.logged()[-3000:]}", seconds)
