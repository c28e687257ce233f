"""Random requests through every member of a mixed cluster.

A single server of the other release is the oracle. It gets the same requests, and must give the same responses. All members
must have its keys, users, roles, leases and alarms. Meanwhile the leader moves, learners come and go, our members are killed,
and a member migrates. In the end all migrate, and roll back. The exceptions are those of docs/deployment/mixed-clusters.md.

Half of the requests reach the cluster in an unusual encoding, and some names have arbitrary bytes.

The long form sends 100,000 requests beside each release."""
import collections
import functools
import os
import random
import traceback
from pathlib import Path

import grpc
from harness import (ETCD, IS_SHORT, Server, equal, free_port, long_tier, official, pick_seed, run, scratch, test, wait_until,
                     which)
from certificates import Authority, SecureServer
from cluster import Cluster
from odd_encodings import Encoder
from pbtiny import Client, message, parse, put_request, range_request, without_identity
from random_requests import LEASES, PASSWORD, ROLES, USERS, Generator, Request

IS_LONG = os.environ.get("ETCDC_LONG", "0") not in ("", "0")
SEEDS, REQUESTS = (3, 5600) if IS_LONG else (1 if IS_SHORT else 3, 700)
COMPARE_EVERY = 400 if IS_LONG else 100
FLAGS = ("--bcrypt-cost=4", "--unsafe-no-fsync", "--strict-reconfig-check=false", "--auth-token-ttl=3600",
         "--logger=zap", "--log-level=error", "--election-timeout=2500", "--grpc-keepalive-min-time=1ns")
STALE = ("invalid auth token", "revision of auth store is old")
DENIED = ("permission denied", "user name is empty", "user name not found", *STALE)
ALARMED = ("database space exceeded", "corrupt cluster")
NOT_UTF8 = "string field contains invalid UTF-8"
INVALID_TXN = ("key not found", "lease not found", "has been compacted", "future revision")
os.environ["GOMAXPROCS"] = "1"  # requests come one at a time, and idle Go threads spin


def fields(reply, number):
    return [value for at, value in parse(reply) if at == number]


@functools.cache
def authority_and_certificates():
    authority = Authority()
    return authority, {name: authority.sign(name or "nobody", "IP:127.0.0.1") for name in ("root", None, *USERS)}


class CertifiedClient(Client):
    def __init__(self, server, user):
        authority, certificates = authority_and_certificates()
        files = (Path(path).read_bytes() for path in (authority.ca, *reversed(certificates[user])))
        self.channel = grpc.secure_channel(f"127.0.0.1:{server.port}", grpc.ssl_channel_credentials(*files),
                                           options=[("grpc.use_local_subchannel_pool", 1)])


class Run:
    """One cluster and its oracle."""

    def __init__(self, release, binary, seed):
        self.release, self.seed, self.rng = release, seed, random.Random(seed)
        self.identity = ("simple", "jwt", "certificate")[seed % 3]
        self.generator = Generator(self.rng, has_odd_names=True)
        self.oracle = self.new_server("oracle", binary)
        self.members = [self.new_server(f"m{i}", one) for i, one in enumerate((ETCD, binary, binary))]
        self.servers = [*self.members, self.oracle]
        self.clients = {}
        self.tokens = {}  # by user, and whether the oracle issued it
        self.locked_on_3_4 = set()  # users whose password was set through our member
        self.has_current_jwt = set()
        self.is_enabled = False
        self.recent = collections.deque(maxlen=8)
        self.outcomes = collections.Counter()

    def new_server(self, name, binary):
        if self.identity != "certificate":
            return Server(name=name, binary=binary)
        authority, certificates = authority_and_certificates()
        return SecureServer(authority, certificates[None], certificates["root"], name=name, binary=binary)

    def start(self):
        key = Path(scratch("jwt"), "key")
        key.write_bytes(b"k" * 32)
        jwt = [f"--auth-token=jwt,sign-method=HS256,priv-key={key},ttl=1h"] if self.identity == "jwt" else []
        self.oracle.flags = [*FLAGS, *jwt, "--election-timeout=500"]
        self.oracle.start()
        self.cluster = Cluster(members=self.members, flags=[*FLAGS, *jwt]).start()
        for user, role in zip(("root", *USERS), ("root", *ROLES), strict=True):
            self.administer("Auth/UserAdd", message(f1=user, f2=PASSWORD))
            self.administer("Auth/RoleAdd", message(f1=role))
            self.administer("Auth/UserGrantRole", message(f1=user, f2=role))
        self.administer("Auth/AuthEnable", b"")

    def stop(self):
        self.disconnect()
        for server in self.servers:
            server.kill()

    def disconnect(self):
        while self.clients:
            self.clients.popitem()[1].close()

    def call(self, server, method, body=b"", user="root"):
        """Returns the error message or "", and the response."""
        slot = (server, user if self.identity == "certificate" else None)
        if slot not in self.clients:
            self.clients[slot] = CertifiedClient(*slot) if self.identity == "certificate" else Client(server)
        token = self.tokens.get((user, server is self.oracle))
        code, error, reply = self.clients[slot].call(f"/etcdserverpb.{method}", body, [("token", token)] if token else ())
        assert code not in ("UNAVAILABLE", "DEADLINE_EXCEEDED"), f"{method} at {server.name}: {error}\n{server.logged()[-3000:]}"
        return error.replace("auth: revision in header is old", "etcdserver: " + STALE[1]), reply

    def must(self, server, method, body=b""):
        error, reply = self.call(server, method, body)
        equal(error, "", f"{method} at {server.name}")
        return reply

    def ours(self):
        return [member for member in self.members if member.binary == ETCD]

    def catch_up(self):
        """A login begins with a linearizable read, and needs no permission."""
        for member in self.members:
            self.call(member, "Auth/Authenticate", message(f1="unknown", f2="x"), None)

    def log_in(self, user):
        if user is None or self.identity == "certificate" or not self.is_enabled:
            return
        self.has_current_jwt.add(user)
        errors = []
        for server in (self.members[0] if user in self.locked_on_3_4 else self.rng.choice(self.members), self.oracle):
            error, reply = self.call(server, "Auth/Authenticate", message(f1=user, f2=PASSWORD), None)
            errors.append(error)
            if not error:
                self.tokens[user, server is self.oracle] = fields(reply, 2)[0].decode()
        equal(*errors, f"login of {user}")
        if self.identity == "simple" and not errors[0]:
            self.catch_up()

    def log_in_all(self):
        self.tokens.clear()
        for user in ("root", *USERS):
            self.log_in(user)

    def administer(self, method, body):
        equal(self.send(Request(method, body, "root", set()), self.members[2]), "", method)

    def is_stricter(self, request, error):
        """Whether this is a refusal of ours that the oracle would not give. No member may apply the request then."""
        if "fatal" in request.traits or "zero byte in string" in error:
            return True
        if error.endswith(NOT_UTF8) and self.release != "3.7":
            return request.method.endswith("Add") or self.call(self.oracle, request.method, request.body, request.user)[0] != ""
        if self.release != "3.4":
            return False
        is_unchecked = request.method == "KV/Txn" and "unchecked" in request.traits
        if error.endswith(DENIED):
            return (is_unchecked or self.generator.alarm or request.method in ("KV/Compact", "Maintenance/Alarm") or
                    (request.method.startswith("Lease/") and error.endswith("user name is empty")))
        return ((is_unchecked and error.endswith(ALARMED)) or
                (request.method == "Auth/RoleGrantPermission" and error.endswith("invalid auth management")))

    def are_alike(self, request, errors):
        """Releases differ in the order of their checks, so a request with several faults may get either error."""
        if self.generator.alarm and all(error.endswith(ALARMED + DENIED) for error in errors):
            return True
        if errors[1].endswith(NOT_UTF8) and errors[0].endswith(DENIED):
            return True
        return errors[0] == errors[1] or (request.method == "KV/Txn" and all(error.endswith(INVALID_TXN) for error in errors))

    def encode_for(self, member, request):
        is_ours = member.binary == ETCD
        is_current = is_ours or self.release == "3.7"
        only_reads = request.method == "KV/Range" or (request.method == "KV/Txn" and not request.traits & {"put", "delete"})
        # Up to 3.6, upstream misreads an empty range_end in a request that it does not encode again.
        if self.rng.random() < 0.5 or (not is_current and only_reads):
            return request.body
        return Encoder(self.rng, is_current, mistypes=is_current and not is_ours).encode(request.method, request.body)

    def send(self, request, member):
        """Returns the error message, or ""."""
        arguments = (request.method, request.body, request.user)
        if "fatal" in request.traits or (self.release == "3.4" and self.generator.alarm):
            member = self.members[0]
        if request.method == "KV/Txn" and not fields(request.body, 2) + fields(request.body, 3):
            self.catch_up()  # it counts as serializable
        expected = None if member.binary == ETCD else self.call(self.oracle, *arguments)
        # A second member of 3.4 to 3.6 would apply a Txn that the first refuses for its reads.
        if expected and expected[0] and "reads" in request.traits and "3.4" <= self.release <= "3.6" and len(self.ours()) == 1:
            member = self.members[0]
        encoded = self.encode_for(member, request)
        error, reply = self.call(member, request.method, encoded, request.user)
        self.recent.append(f"{member.name} {request.user} {request.method} {encoded[:300]!r}: {error}")
        self.outcomes[request.method, not error] += 1
        if error and member.binary == ETCD and self.is_stricter(request, error):
            return error
        expected = expected or self.call(self.oracle, *arguments)
        if member.binary == ETCD and "keep the previous one" in error:  # applied, as upstream does without an error
            equal(expected[0], "")
            self.follow(request, member, reply)
            return ""
        # Upstream proposes a nested Txn even if it only reads. We serve it under CORRUPT, and always check its JWT.
        if (member.binary == ETCD and request.traits & {"txn", "put", "delete"} == {"txn"} and
                (expected[0].endswith("corrupt cluster") or error.endswith(STALE))):
            return error
        assert self.are_alike(request, (error, expected[0])), f"got {error!r}, but the oracle gives {expected[0]!r}"
        if not error:
            essence = (lambda one: fields(one, 2)) if request.method == "Maintenance/Alarm" else without_identity
            equal(essence(reply), essence(expected[1]), "the response")
            self.follow(request, member, reply)
        return error

    def follow(self, request, member, reply):
        if request.method.startswith("KV/"):
            self.generator.revision = fields(fields(reply, 1)[0], 3)[0]
            if {"deletes tail", "put"} <= request.traits:
                self.generator.recreating_revisions.add(self.generator.revision)
        elif not request.method.startswith("Lease/"):
            self.catch_up()  # a member that lags would judge tokens by old users and roles
            self.has_current_jwt.clear()
        if request.method == "Maintenance/Alarm":
            self.generator.alarm = 0 if self.generator.alarm else fields(request.body, 3)[0]
        elif request.method == "Auth/UserDelete":
            for server in self.servers:  # 3.5 may still see the user until its next database commit, which this forces
                self.must(server, "Maintenance/Hash")
        elif request.method in ("Auth/UserAdd", "Auth/UserChangePassword") and self.release == "3.4":
            update = self.locked_on_3_4.add if member.binary == ETCD else self.locked_on_3_4.discard
            update(fields(request.body, 1)[0].decode(errors="replace"))
        elif request.method == ("Auth/AuthDisable" if self.is_enabled else "Auth/AuthEnable"):
            self.is_enabled = not self.is_enabled
            self.log_in_all()

    def state_of(self, server):
        state = {"alarms": fields(self.must(server, "Maintenance/Alarm"), 2),
                 "keys": without_identity(self.must(server, "KV/Range", range_request(b"\0", b"\0"))),
                 "hash": fields(self.must(server, "Maintenance/HashKV"), 2),
                 "leases": sorted(fields(self.must(server, "Lease/LeaseLeases"), 2))}
        for kind in ("User", "Role"):
            state[kind] = fields(self.must(server, f"Auth/{kind}List"), 2)
            for name in (one for one in state[kind] if one != b"root" and b"\0" not in one):
                found = fields(self.must(server, f"Auth/{kind}Get", message(f1=name)), 2)
                # Upstream stores the unknown fields of a permission.
                state[kind, name] = found if kind == "User" else [[fields(one, at) for at in (1, 2, 3)] for one in found]
        for lease in LEASES:
            reply = self.must(server, "Lease/LeaseTimeToLive", message(f1=lease, f2=True))
            state["lease", lease] = fields(reply, 4), sorted(fields(reply, 5))
        if self.release != "3.4":
            state["auth"] = without_identity(self.must(server, "Auth/AuthStatus"))
        return state

    def compare_states(self):
        self.log_in("root")
        if self.generator.alarm:
            self.administer("Maintenance/Alarm", self.generator.toggle_alarm())
        self.administer("KV/Put", put_request(b"e", b"1"))  # the hash of a store without keys depends on compaction's progress
        expected = self.state_of(self.oracle)
        for member in self.members:
            for part, value in self.state_of(member).items():
                equal(value, expected.get(part), f"{part} of {member.name}")

    def make_leader(self, target):
        replies = {member: self.must(member, "Maintenance/Status") for member in self.members}
        ids = {member: fields(fields(reply, 1)[0], 2) for member, reply in replies.items()}
        leader = next(member for member in self.members if ids[member] == fields(replies[member], 4))
        self.must(leader, "Maintenance/MoveLeader", message(f1=ids[target]))
        for member in self.members:
            wait_until(lambda at=member: fields(self.must(at, "Maintenance/Status"), 4) == ids[target], "the new leader")
            member.wait_healthy()

    def restart_as_ours(self, member):
        self.make_leader(self.members[2])
        member.kill() if member.binary == ETCD else member.stop()
        member.binary = ETCD
        self.disconnect()
        member.start()
        self.log_in_all()

    def restart_all_as(self, binary):
        self.disconnect()
        for member in self.members:
            member.stop()
            member.binary = binary
        self.cluster.start()
        self.log_in_all()
        self.compare_states()

    def add_and_remove_learner(self):
        request = message(f1=f"http://127.0.0.1:{free_port()}", f2=True)
        learner = fields(self.must(self.rng.choice(self.members), "Cluster/MemberAdd", request), 2)[0]
        self.catch_up()
        self.must(self.rng.choice(self.members), "Cluster/MemberRemove", message(f1=fields(learner, 1)))
        self.catch_up()

    def run(self):
        events = {2: lambda: self.restart_as_ours(self.members[0]), 3: self.add_and_remove_learner,
                  5: lambda: self.restart_as_ours(self.members[1])}
        for number in range(1, REQUESTS + 1):
            request = self.generator.next()
            if self.identity == "jwt" and request.user not in self.has_current_jwt and self.rng.random() < 0.5:
                self.log_in(request.user)
            if self.send(request, self.rng.choice(self.members)).endswith((*STALE, "user name is empty")):
                self.log_in(request.user)
            if number % COMPARE_EVERY == 0:
                self.compare_states()
            if number % (REQUESTS // 7) == 0:
                events.get(number // (REQUESTS // 7), lambda: self.make_leader(self.rng.choice(self.members)))()
        self.cluster.check_logs()
        self.restart_all_as(ETCD)
        self.restart_all_as(self.oracle.binary)


def agrees_with(release, binary):
    outcomes, failed = collections.Counter(), []
    for seed in range(pick_seed(1), pick_seed(1) + SEEDS):
        one = Run(release, binary, seed)
        try:
            one.start()
            one.run()
        except AssertionError:
            failed.append(seed)
            print(f"# ETCDC_SEED={seed}, {one.identity}, after {one.outcomes.total()} requests; the last were:",
                  *one.recent, *traceback.format_exc().splitlines(), sep="\n# ", flush=True)
        finally:
            one.stop()
        outcomes += one.outcomes
    print(f"# {release}: {outcomes.total()} requests, {sum(n for (_, is_ok), n in outcomes.items() if is_ok)} succeeded")
    equal(failed, [], "failed seeds")
    for method in ("KV/Put", "KV/DeleteRange", "KV/Txn", "Lease/LeaseRevoke", "Auth/RoleGrantPermission"):
        assert outcomes[method, True] and outcomes[method, False], f"{method} has only one outcome"


@test
@long_tier
def members_agree_with_3_4():
    agrees_with("3.4", which("etcd"))


@test
def members_agree_with_3_5():
    agrees_with("3.5", official("3.5") + "/etcd")


@test
def members_agree_with_3_6():
    agrees_with("3.6", official("3.6") + "/etcd")


@test
def members_agree_with_3_7():
    agrees_with("3.7", official("3.7") + "/etcd")


run()
