"""Users and roles: the same session gives the same answers with Go's server and programs and with ours."""
import re
from concurrent.futures import Future
from typing import Callable

from grpc import RpcError

from harness import RECENT, Server, contains, ctl, equal, in_this_tier, long_tier, official, quick_tier, run, test
from cluster import Cluster
from pbtiny import Client, field, parse, put_request

# Typed in order; "@name:password" in front: as that user.
SESSION = """
auth status
auth enable
user add root:rootpw
user add alice --interactive=false
user add bob --new-user-password bobpw
user add cn --no-password
user add alice:x
user add long:yyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyy
user add :x
user list
-w json user list
role add root
role add r1
role add r1
role add
role list
-w fields role list
role grant-permission r1 read foo
role grant-permission r1 write w/ --prefix
role grant-permission r1 readwrite a c
role grant-permission r1 read z --from-key
role grant-permission r1 readwrite k
role grant-permission r1 write k
role grant-permission r1 readwrite k
role grant-permission r1 bad k
role grant-permission r1 read c a
role grant-permission nor read k
role get r1
-w json role get r1
-w fields role get r1
role get root
role get none
role revoke-permission r1 foo
role revoke-permission r1 z --from-key
role revoke-permission r1 w/ --prefix
role revoke-permission r1 nokey
user grant-role root root
user grant-role alice r1
user grant-role alice r1
user grant-role alice nor
user grant-role nobody r1
user get alice
user get alice --detail
-w json user get alice
user get nobody
user revoke-role alice nor
put k before
auth enable
auth enable
get foo
@alice:alicepw get k
@alice:alicepw get foo
@alice:alicepw put k v
@alice:alicepw put a1 v --prev-kv
@alice:alicepw get a c
@alice:alicepw get a d
@alice:alicepw del a b
@alice:alicepw put c v
@alice:alicepw user get alice
@alice:alicepw user get bob
@alice:alicepw role get r1
@alice:alicepw role get root
@alice:alicepw user list
@alice:alicepw user add eve:x
@alice:alicepw member list
@alice:alicepw compact 2
@alice:alicepw defrag
@alice:alicepw alarm list
@alice:alicepw auth disable
@alice:alicepw lease grant 100
@bob:bobpw get k
@bob:wrong get k
@nobody:x get k
@cn:x get k
member list
auth status
@root:rootpw auth status
@root:rootpw user delete root
@root:rootpw user revoke-role root root
@root:rootpw role delete root
@root:rootpw user passwd alice --interactive=false
@alice:alicepw get k
@root:rootpw role delete r1
@root:rootpw user get alice
@root:rootpw user delete alice
@root:rootpw get k
@root:rootpw auth disable
auth status
get k
auth disable
""".strip().splitlines()


def plain(text: str) -> str:
    """Without what differs from run to run."""
    text = "\n".join(line for line in text.splitlines() if not line.startswith('{"level"'))
    text = re.sub(r"\b[0-9a-f]{10,19}\b|\b\d{17,20}\b", "ID", text)
    text = re.sub(r"\. took [\d.]+[mµ]?s\.", "", text)
    text = text.replace(" (valid values: read, write and readwrite)", "")  # more than the official one says
    return re.sub(r"127\.0\.0\.1:\d+", "HERE", text)


def transcript(server: Server, binary: str | None) -> list[str]:
    said = []
    for line in SESSION:
        user = re.match(r"@(\S+) ", line)
        words = line[user.end():].split(" ") if user else line.split(" ")
        if user:
            words = ["--user", user.group(1), *words]
        typed = "newpw\n" if "passwd" in line else "alicepw\n"
        status, out, err = ctl(server, *words, binary=binary, stdin=typed, check=False)
        said.append(f"$ {line} -> {status}\n{plain(out)}{plain(err)}")
    return said


def compare(got: list[str], want: list[str]) -> None:
    wrong = [f"got:  {one}\nwant: {other}" for one, other in zip(got, want) if one != other]
    if wrong:
        raise AssertionError("\n".join(wrong))


@test
def a_session_with_users_says_what_the_official_one_says():
    """CVE-2020-15115 (GHSA-4993): a password of one letter is taken, here as there."""
    go = official("3.7")
    theirs = Server(binary=go + "/etcd").start()
    want = transcript(theirs, go + "/etcdctl")
    theirs.stop()
    for binary in (go + "/etcdctl", None):
        ours = Server().start()
        compare(transcript(ours, binary), want)
        ours.stop()


def found_users(server: Server) -> None:
    ctl(server, "put", "k", "v")
    for words in ("user add root:rootpw", "user add ann:annpw", "role add r", "role grant-permission r read k",
                  "user grant-role ann r", "user grant-role root root", "auth enable"):
        ctl(server, *words.split(" "))


def users_work(server: Server) -> None:
    equal(ctl(server, "--user=ann:annpw", "get", "k")[1], "k\nv\n")
    contains(ctl(server, "--user=ann:annpw", "put", "k", "w", check=False)[2], "permission denied")
    contains(ctl(server, "get", "k", check=False)[2], "user name is empty")
    contains(ctl(server, "--user=ann:bad", "get", "k", check=False)[2], "invalid user ID or password")


@test
def a_directory_with_users_goes_to_and_fro():
    for version in in_this_tier("3.5", RECENT):
        go = official(version) + "/etcd"
        server = Server(binary=go).start()
        found_users(server)
        for binary in (None, go, None):
            server.stop()
            server.binary = binary or Server().binary
            server.start(wait=False)
            wait_until_served(server)
            users_work(server)
        server.stop()


def wait_until_served(server: Server) -> None:
    while ctl(server, "--user=root:rootpw", "get", "k", check=False)[0] != 0:
        pass


@test
@quick_tier
def a_token_is_good_at_every_member_and_rights_change_everywhere():
    cluster = Cluster().start()
    found_users(cluster.members[0])
    for member in cluster.members:
        wait_until_served(member)
        users_work(member)
    ctl(cluster.members[1], "--user=root:rootpw", "role", "grant-permission", "r", "readwrite", "k")
    for member in cluster.members:
        ctl(member, "--user=ann:annpw", "put", "k", "v")
    ctl(cluster.members[2], "--user=root:rootpw", "role", "revoke-permission", "r", "k")
    for member in cluster.members:
        contains(ctl(member, "--user=ann:annpw", "get", "k", check=False)[2], "permission denied")
    cluster.stop()


@test
def a_token_is_good_at_another_member_at_once():
    """That one may not have applied the login yet: the call waits for it, whatever its kind."""
    cluster = Cluster().start()
    found_users(cluster.members[0])
    for member in cluster.members:
        wait_until_served(member)
    clients = [Client(member) for member in cluster.members]
    calls = [("KV/Put", put_request(b"a", b"1")), ("KV/RangeStream", field(1, b"a")), ("Maintenance/Snapshot", b""),
             ("Lease/LeaseKeepAlive", field(1, 7))]
    for at in range(120):
        login = field(1, b"root") + field(2, b"rootpw")
        code, why, reply = clients[at % 3].call("/etcdserverpb.Auth/Authenticate", login)
        equal(code, "OK", why)
        shown = [("token", dict(parse(reply))[2].decode())]
        name, request = calls[at // 3 % len(calls)]
        stream = clients[(at + 1) % 3].channel.stream_stream("/etcdserverpb." + name)
        try:
            next(stream(iter([request]), metadata=shown, timeout=60))
        except RpcError as error:
            raise AssertionError(f"{name}: {error.details()}") from error
    for client in clients:
        client.close()
    cluster.stop()


@test
def a_call_that_waits_for_a_login_ends_with_its_client_its_deadline_and_the_server():
    cluster = Cluster().start()
    found_users(cluster.members[0])
    member = cluster.members[0]
    for other in cluster.others(member):
        other.kill()
    client = Client(member)
    later = [("token", "a.999999")]  # of a login that this member cannot come to know of
    calls = [("KV/Put", put_request(b"a", b"1")), ("KV/RangeStream", field(1, b"a")), ("Maintenance/Snapshot", b""),
             ("Lease/LeaseKeepAlive", field(1, 7)), ("Watch/Watch", b"")]
    streams = [(client.channel.stream_stream("/etcdserverpb." + name), request) for name, request in calls]
    for stream, request in streams * 20:
        stream(iter([request]), metadata=later).cancel()
    late = [stream(iter([request]), metadata=later, timeout=0.3) for stream, request in streams]
    # The member resets a stream at its deadline; the client reports CANCELLED if that precedes its own timer.
    equal({one.code().name for one in late} - {"DEADLINE_EXCEEDED", "CANCELLED"}, set())
    left = [stream(iter([request]), metadata=later) for stream, request in streams]
    equal(member.stop(), -15)
    equal({one.code().name for one in left}, {"UNAVAILABLE"})
    client.close()


def leases_ask_for_rights(binary: str | None) -> None:
    server = Server(binary=binary).start()
    lease = ctl(server, "lease", "grant", "500")[1].split()[1]
    ctl(server, "put", "mine", "1", "--lease", lease)
    found_users(server)
    for words in (("grant", "100"), ("keep-alive", lease, "--once"), ("timetolive", lease), ("list",), ("revoke", lease)):
        contains(ctl(server, "lease", *words, check=False)[2], "user name is empty")
    for words in (("keep-alive", lease, "--once"), ("timetolive", lease, "--keys"), ("list",), ("revoke", lease)):
        contains(ctl(server, "--user=ann:annpw", "lease", *words, check=False)[2], "permission denied")
    contains(ctl(server, "--user=ann:annpw", "lease", "timetolive", lease)[1], "granted with TTL(500s)")
    contains(ctl(server, "--user=ann:annpw", "lease", "grant", "100")[1], "granted with TTL(100s)")
    contains(ctl(server, "--user=root:rootpw", "lease", "keep-alive", lease, "--once")[1], "keepalived with TTL(500)")
    server.stop()


@test
def leases_need_a_user_and_rights_to_their_keys():
    """CVE-2023-32082 (GHSA-3p4g): a lease showed its keys to everybody."""
    leases_ask_for_rights(None)
    leases_ask_for_rights(official("3.7") + "/etcd")


def slow_logins() -> tuple[Server, Client, Callable[..., Future]]:
    """A server that takes some 0.2 s for a password, and how to log in there without waiting for the answer."""
    server = Server(flags=["--bcrypt-cost=12"]).start()
    found_users(server)
    client = Client(server)
    login = client.channel.unary_unary("/etcdserverpb.Auth/Authenticate")
    return server, client, lambda name, password, more=b"": login.future(field(1, name) + field(2, password) + more, timeout=120)


@test
def a_login_is_judged_by_the_users_of_the_moment_when_its_turn_comes():
    server, client, login = slow_logins()
    shown = [("token", dict(parse(login(b"root", b"rootpw").result()))[2].decode())]
    guesses = [login(b"root", b"guess%d" % number) for number in range(12)]
    waiting = login(b"ann", b"annpw")
    deleted = client.call("/etcdserverpb.Auth/UserDelete", field(1, b"ann"), metadata=shown)
    equal((deleted[:2], waiting.done()), (("OK", ""), False))
    equal(waiting.exception().details(), "etcdserver: authentication failed, invalid user ID or password")
    equal({guess.exception().details() for guess in guesses}, {waiting.exception().details()})
    client.close()
    server.stop()


@test
@long_tier
def logins_that_wait_have_a_limit_in_memory_and_go_with_their_clients():
    server, client, login = slow_logins()
    padding = field(9, b"x" * 1000000)  # of a field that the server does not know
    refused = [one.exception().details() for one in [login(b"root", b"guess%d" % number, padding) for number in range(25)]
               if one.exception().code().name == "UNKNOWN"]
    print(f"# {len(refused)} of 25 refused")
    contains(refused[0], "etcdserver: too many requests: ")
    contains(refused[0], " password checks are queued")
    gone = [login(b"root", b"guess%d" % number, padding) for number in range(12)]
    for one in gone:
        one.cancel()
    equal(login(b"root", b"rootpw").exception(), None)
    client.close()
    server.stop()


@test
@quick_tier
def a_token_that_nobody_gave_out_is_refused():
    server = Server().start()
    client = Client(server)
    forged = [("token", "aaaaaaaaaaaaaaaa.9")]
    equal(client.call("/etcdserverpb.KV/Put", put_request(b"a", b"1"), metadata=forged)[0], "OK")
    found_users(server)
    equal(client.call("/etcdserverpb.KV/Put", put_request(b"a", b"1"), metadata=forged)[:2],
          ("UNAUTHENTICATED", "etcdserver: invalid auth token"))
    status, _, body = server.get("/v3/auth/authenticate", "POST", data=b'{"name":"ann","password":"annpw"}')
    token = re.search('"token":"([^"]+)"', body).group(1)
    equal(status, 200)
    for header in (token, "Bearer " + token):
        status, _, body = server.get("/v3/kv/range", "POST", {"Authorization": header}, b'{"key":"aw=="}')
        contains(body, '"count":"1"')
    equal(server.get("/v3/kv/range", "POST", {"Authorization": "x"}, b'{"key":"aw=="}')[0], 401)
    server.stop()


@test
def a_name_that_the_database_cannot_store_is_rejected():
    server = Server().start()
    for command in (("role", "add"), ("user", "add", "--no-password")):
        contains(ctl(server, *command, "n" * 32769, check=False)[2], "32768")
        ctl(server, *command, "n" * 32768)
    server.stop()
    server.start()
    equal([len(ctl(server, kind, "list")[1].strip()) for kind in ("role", "user")], [32768, 32768])
    server.stop()


run()
