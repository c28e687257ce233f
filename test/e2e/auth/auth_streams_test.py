"""Long-lived streams end when their user is deleted or loses the permission, and a stale token starts nothing new on
an open stream. Also the forms in which a token may be sent, and its forwarding to the leader."""
import json
import re
import subprocess
import time

import grpc

from harness import ETCD, ETCDCTL, Server, contains, ctl, equal, official, run, test
from auth_clients import (FAST_LOGINS, WAIT_SECONDS, GatewayCall, GrpcCall, WebSocketCall, add_role, add_user, b64, basic, first,
                          jwt_flag, post, request, token_of)
from cluster import Cluster, added, status, wait_for_log
from grpc_proxy import Proxy
from pbtiny import Client, message, parse, range_request
from peer_gate import PeerGate
from watchlib import Stream, create_request

LATER = "written-after-the-revocation"
BULK_MIB = 32  # more than the socket buffers and HTTP/2 windows on the way to a client that does not read


def until(condition, what):
    end = time.monotonic() + WAIT_SECONDS
    while not (result := condition()):
        if time.monotonic() > end:
            raise AssertionError(what)
        time.sleep(0.02)
    return result


def metric(server, name, path="/metrics"):
    return next(float(line.split()[-1]) for line in server.get(path)[2].splitlines() if line.startswith(name + " "))


def enable_auth(server):
    add_user(server, "root", "root")
    post(server, "/v3/auth/enable")
    return token_of(server, "root")


def channel_to(server):
    """Its own connection, whose receive window does not grow."""
    return grpc.insecure_channel(server.url.split("//")[1], options=[
        ("grpc.use_local_subchannel_pool", 1), ("grpc.http2.bdp_probe", 0), ("grpc.max_receive_message_length", -1)])


def open_everywhere(server, proxy, token, method, protobuf, path, fields):
    """name: the call, through each entry point that serves it."""
    calls = {f"{method} by gRPC": GrpcCall(channel_to(server), method, protobuf, [("token", token)])}
    if path is not None:
        calls[f"{method} by the proxy"] = GrpcCall(channel_to(proxy), method, protobuf, [("token", token)])
        calls[f"{method} by the gateway"] = GatewayCall(server.url, path, json.dumps(fields), {"Authorization": token})
        calls[f"{method} by WebSocket"] = WebSocketCall(server, path, json.dumps(fields),
                                                        [f"Sec-WebSocket-Protocol: Bearer, {token}"])
    return calls


def expect_denied(calls):
    """Each call ends with an authorization error, and delivers nothing that was written later."""
    for name, call in calls.items():
        while (result := call.read())[0] == "OK":
            equal(LATER.encode() in result[1] or b64(LATER).encode() in result[1], False, f"{name} delivered a later value")
            equal("Lock" in name or "Campaign" in name, False, f"{name} succeeded")
        contains(result[0], "permission denied", name)
        call.close()


def delete_user(server, root, name):
    post(server, "/v3/auth/user/delete", root, name=name)


def replace_user(server, root, name):
    delete_user(server, root, name)
    add_user(server, name, name, token=root)


def revoke_role(server, root, name):
    post(server, "/v3/auth/user/revoke", root, name=name, role=name)


def delete_role(server, root, name):
    post(server, "/v3/auth/role/delete", root, role=name)


def revoke_permission(server, root, name):
    post(server, "/v3/auth/role/revoke", root, role=name, key=b64("k"), range_end=b64("l"))


def grant_write_only(server, root, name):
    post(server, "/v3/auth/role/grant", root, name=name, perm={"permType": "WRITE", "key": b64("k"), "range_end": b64("l")})


def streams_end(*flags):
    server = Server(flags=[*FAST_LOGINS, *flags]).start()
    proxy = Proxy([server]).start()
    enable_auth(server)
    for lease, revoke in enumerate((delete_user, replace_user, revoke_role, delete_role, revoke_permission, grant_write_only), 1):
        name, key, root = revoke.__name__, f"k{lease}", token_of(server, "root")
        add_role(server, name, "k", root)
        add_user(server, name, name, token=root)
        root, token = token_of(server, "root"), token_of(server, name)
        for lease_id in (lease, lease + 100):
            post(server, "/v3/lease/grant", root, ID=lease_id, TTL=1000)
        leader = post(server, "/v3/election/campaign", root, name=b64(key), lease=lease)["leader"]
        calls = {**open_everywhere(server, proxy, token, "Watch/Watch", create_request(key.encode(), b"l"), "/v3/watch",
                                   {"create_request": {"key": b64(key), "range_end": b64("l")}}),
                 **open_everywhere(server, proxy, token, "Election/Observe", message(f1=key), "/v3/election/observe", {"name": b64(key)})}
        equal({name: call.read()[0] for name, call in calls.items()}, dict.fromkeys(calls, "OK"))
        until(lambda: metric(server, "etcd_debugging_mvcc_watcher_total") == 8, "the streams do not watch")
        for method, path in (("Lock/Lock", "/v3/lock/lock"), ("Election/Campaign", "/v3/election/campaign")):
            calls |= open_everywhere(server, proxy, token, method, message(f1=key, f2=lease + 100), path,
                                     {"name": b64(key), "lease": lease + 100})
        until(lambda: metric(server, "etcd_debugging_mvcc_watcher_total") == 16, "the contenders do not wait")
        revoke(server, root, name)
        # All but watches end without a further event.
        expect_denied({name: call for name, call in calls.items() if "Watch" not in name})
        post(server, "/v3/election/proclaim", token_of(server, "root"), leader=leader, value=b64(LATER))
        expect_denied({name: call for name, call in calls.items() if "Watch" in name})
        until(lambda: metric(server, "etcd_debugging_mvcc_watcher_total") == 0, "watchers are left")
    proxy.stop()
    server.stop()


@test
def watches_observers_and_contenders_end():
    streams_end()


@test
def watches_observers_and_contenders_end_with_jwts():
    streams_end(jwt_flag())


@test
def downloads_end():
    server = Server(flags=FAST_LOGINS).start()
    proxy = Proxy([server]).start()
    client = Client(server)
    client.put_all((b"k%d" % i, bytes(1 << 20)) for i in range(BULK_MIB))
    client.close()
    root = enable_auth(server)
    for revoke in (delete_user, lambda *_: post(server, "/v3/auth/user/revoke", root, name="admin", role="root")):
        add_user(server, "admin", "root", token=root)
        token = token_of(server, "admin")
        calls = {**open_everywhere(server, proxy, token, "KV/RangeStream", range_request(b"k", b"l"), None, None),
                 **open_everywhere(server, proxy, token, "Maintenance/Snapshot", b"", "/v3/maintenance/snapshot", {})}
        equal({name: call.read()[0] for name, call in calls.items()}, dict.fromkeys(calls, "OK"))
        revoke(server, root, "admin")
        expect_denied(calls)
    proxy.stop()
    server.stop()


@test
def streams_without_a_user_end_when_authentication_is_enabled():
    server = Server(flags=FAST_LOGINS).start()
    post(server, "/v3/election/campaign", name=b64("k"))
    observer = GrpcCall(channel_to(server), "Election/Observe", message(f1=b"k"))
    equal(observer.read()[0], "OK")
    enable_auth(server)
    contains(first(observer), "user name is empty")
    server.stop()


@test
def clients_with_credentials_resume_their_watches_when_authentication_is_enabled():
    server = Server(flags=FAST_LOGINS).start()
    proxy = Proxy([server]).start()
    add_role(server, "r", "k")
    add_user(server, "ann", "r")

    def watch(at, *flags):
        return subprocess.Popen([official("3.7") + "/etcdctl", f"--endpoints={at.url}", f"--dial-timeout={WAIT_SECONDS}s", *flags,
                                 "watch", "--rev=1", "k"], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)

    with_login = [watch(at, "--user=ann:annpw") for at in (server, proxy)]
    without = [watch(at) for at in (server, proxy)]
    try:
        post(server, "/v3/kv/put", key=b64("k"), value=b64("1"))
        for process in with_login + without:
            equal([process.stdout.readline() for _ in range(3)], ["PUT\n", "k\n", "1\n"])
        post(server, "/v3/kv/put", enable_auth(server), key=b64("k"), value=b64(LATER))
        for process in with_login:
            equal([process.stdout.readline() for _ in range(3)], ["PUT\n", "k\n", LATER + "\n"])
        for process in without:
            equal(process.communicate(timeout=WAIT_SECONDS)[0], "")
    finally:
        for process in with_login + without:
            process.kill()
    proxy.stop()
    server.stop()


@test
def a_member_that_learns_of_a_deletion_from_a_snapshot_ends_streams_and_drops_tokens():
    cluster = Cluster(flags=[*FAST_LOGINS, "--snapshot-count=10", "--snapshot-catchup-entries=5", "--snapshot-catchup-bytes=0"])
    gate = PeerGate(cluster)
    leader = cluster.start().leader()
    follower = cluster.others(leader)[0]
    post(leader, "/v3/election/campaign", name=b64("k"))
    add_user(leader, "ann", "root")
    add_user(leader, "bob", "root")
    root = enable_auth(leader)
    watch = GrpcCall(channel_to(follower), "Watch/Watch", create_request(b"x"), [("token", token_of(follower, "bob"))])
    equal(watch.read()[0], "OK")
    token = [("token", token_of(follower, "ann"))]
    observer = GrpcCall(channel_to(follower), "Election/Observe", message(f1=b"k"), token)
    equal(observer.read()[0], "OK")
    gate.cut(follower, token)
    delete_user(leader, root, "ann")
    delete_user(leader, root, "bob")
    add_user(leader, "bob", "root", token=root)  # someone else
    deleted_at = status(leader, [("token", root)])["index"]

    def is_compacted():
        post(leader, "/v3/kv/put", root, key=b64("x"))
        return all(any(int(index) > deleted_at for index in re.findall(r'"compact-index":(\d+)', member.logged()))
                   for member in cluster.others(follower))

    until(is_compacted, "the deletion stays in the Raft log")
    gate.join()
    wait_for_log(follower, "applied snapshot", WAIT_SECONDS)
    expect_denied({"Observe": observer})
    contains(first(watch), "authentication has changed")
    contains(first(GrpcCall(channel_to(follower), "Maintenance/Status", b"", token)), "invalid auth token")
    cluster.stop()


@test
def the_proxy_shares_a_watch_only_among_clients_of_one_user():
    server = Server(flags=FAST_LOGINS).start()
    proxy = Proxy([server]).start()
    add_role(server, "r", "k")
    for name in ("ann", "bob", "eve"):
        add_user(server, name, "r")
    root = enable_auth(server)
    client = Client(proxy)
    tokens = [dict(parse(client.call("/etcdserverpb.Auth/Authenticate", message(f1=name, f2=name + "pw"))[2]))[2].decode()
              for name in ("ann", "ann", "bob", "bob")]
    client.close()
    streams = [Stream(proxy, metadata=[("token", token)]) for token in (*tokens, token_of(server, "eve"))]
    for stream in streams:
        equal(stream.create(key=b"k").canceled, False)
    post(server, "/v3/kv/put", root, key=b64("k"), value=b64("1"))
    equal([stream.events(1)[0].value for stream in streams], [b"1"] * 5)
    shared = metric(proxy, "etcd_grpc_proxy_watchers_coalescing_total", "/proxy/metrics")
    post(server, "/v3/auth/user/revoke", root, name="bob", role="r")
    delete_user(server, root, "eve")
    post(server, "/v3/kv/put", root, key=b64("k"), value=b64(LATER))
    equal([stream.events(1)[0].value for stream in streams[:2]], [LATER.encode()] * 2)
    for stream in streams[2:]:
        response = stream.next()
        equal((response.canceled, response.events), (True, []))
        contains(response.reason, "permission denied")
    equal(shared, 2, "the clients of ann share one watch, and so do those of bob")
    for stream in streams:
        stream.close()
    proxy.stop()
    server.stop()


@test
def the_proxy_stops_serving_from_memory_when_authentication_is_enabled():
    server = Server(flags=FAST_LOGINS).start()
    proxy = Proxy([server], "--experimental-leasing-prefix=own/").start()
    post(server, "/v3/kv/put", key=b64("k"), value=b64("1"))
    client = Client(proxy)
    for counter, read in (("etcdc_grpc_proxy_owned_reads_total", range_request(b"k")),
                          ("etcd_grpc_proxy_cache_hits_total", range_request(b"k", serializable=True))):
        until(lambda: client.kv("Range", read)[0] == "OK" and metric(proxy, counter, "/proxy/metrics") > 0, counter)
    root = enable_auth(server)
    for read in (range_request(b"k"), range_request(b"k", serializable=True)):
        until(lambda: "user name is empty" in client.kv("Range", read)[1], "the proxy still serves the value")
        equal(client.call("/etcdserverpb.KV/Range", read, [("token", root)])[0], "OK")
        contains(client.kv("Range", read)[1], "user name is empty", "a user's response was cached")
    client.close()
    proxy.stop()
    server.stop()


@test
def v2_watches_end():
    server = Server(flags=["--enable-v2", *FAST_LOGINS]).start()

    def change(method, path, body=None):
        code, _, text = server.get("/v2/" + path, method, basic("root", "rootpw"), body and json.dumps(body).encode())
        equal(code in (200, 201), True, text)

    change("PUT", "auth/roles/r", {"role": "r", "permissions": {"kv": {"read": ["/k"]}}})
    for name in ("root", "kept", "deleted", "revoked"):
        change("PUT", f"auth/users/{name}", {"user": name, "password": name + "pw", "roles": ["r"]})
    change("PUT", "auth/enable")
    logins = {"guest": {}, **{name: basic(name, name + "pw") for name in ("kept", "deleted", "revoked")}}
    watches = {name: request(server.url, "GET", "/v2/keys/k?wait=true&stream=true", login) for name, login in logins.items()}
    change("PUT", "keys/k?value=1")
    equal([json.loads(watch.readline())["node"]["value"] for watch in watches.values()], ["1"] * 4)
    change("DELETE", "auth/users/deleted")
    change("PUT", "auth/users/revoked", {"user": "revoked", "revoke": ["r"]})
    change("DELETE", "auth/roles/guest")
    change("PUT", f"keys/k?value={LATER}")
    contains(watches.pop("kept").readline().decode(), LATER)
    equal({name: watch.readline() for name, watch in watches.items()}, dict.fromkeys(watches, b""))
    server.stop()


def after_password_change(binary, *flags):
    """What a token does on streams that were opened before its user's password changed."""
    server = Server(binary=binary, flags=[*FAST_LOGINS, *flags]).start()
    add_role(server, "r", "k")
    add_user(server, "ann", "r")
    post(server, "/v3/lease/grant", ID=5, TTL=1000)
    post(server, "/v3/kv/put", key=b64("k"), lease=5)
    root = enable_auth(server)
    token = [("token", token_of(server, "ann"))]
    watch = GrpcCall(channel_to(server), "Watch/Watch", create_request(b"k"), token)
    renewals = GrpcCall(channel_to(server), "Lease/LeaseKeepAlive", message(f1=5), token)
    equal((watch.read()[0], renewals.read()[0]), ("OK", "OK"))
    post(server, "/v3/auth/user/changepw", root, name="ann", password="changed")
    watch.requests.put(create_request(b"k"))
    renewals.requests.put(message(f1=5))
    outcomes = [watch.read()[0], first(renewals), first(GrpcCall(channel_to(server), "Watch/Watch", create_request(b"k"), token))]
    post(server, "/v3/kv/put", token_of(server, "root"), key=b64("k"))
    equal(first(watch), "OK", "the watch from before continues")
    server.stop()
    return outcomes


@test
def a_stale_token_creates_no_watch_and_renews_no_lease():
    cases = (([], "invalid auth token"), ([jwt_flag()], "revision of auth store is old"))
    ours = [after_password_change(ETCD, *flags) for flags, _ in cases]
    for outcomes, (_, error) in zip(ours, cases):
        equal([error in outcome for outcome in outcomes], [True] * 3, outcomes)
    equal(ours, [after_password_change(official("3.7") + "/etcd", *flags) for flags, _ in cases])


@test
def our_client_keeps_its_lease_when_its_jwt_becomes_stale():
    server = Server(flags=[*FAST_LOGINS, jwt_flag()]).start()
    add_role(server, "r", "k")
    add_user(server, "ann", "r")
    root = enable_auth(server)
    post(server, "/v3/lease/grant", root, ID=5, TTL=9)
    post(server, "/v3/kv/put", root, key=b64("k"), lease=5)
    with subprocess.Popen([ETCDCTL, f"--endpoints={server.url}", "--user=ann:annpw", "lease", "keep-alive", "5"],
                          stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as keeper:
        try:
            contains(keeper.stdout.readline(), "keepalived")
            add_user(server, "other", token=root)
            until(lambda: 'grpc_code="InvalidArgument",grpc_method="LeaseKeepAlive"' in "".join(
                line for line in server.get("/metrics")[2].splitlines() if not line.endswith(" 0")), "no renewal is rejected")
            contains(keeper.stdout.readline(), "keepalived")
        finally:
            keeper.terminate()
    server.stop()


def token_forms_work(binary):
    server = Server(binary=binary, flags=FAST_LOGINS).start()
    proxy = Proxy([server]).start()
    token = enable_auth(server)
    body, outcomes = json.dumps({"key": b64("k")}), {}
    watch = json.dumps({"create_request": {"key": b64("k")}})
    for value in (token, f"Bearer {token}"):
        for name in ("token", "authorization"):
            for at in (server, proxy):
                outcomes[at.name, name, value] = first(GrpcCall(channel_to(at), "KV/Range", range_request(b"k"), [(name, value)]))
        for name in ("Authorization", "Grpc-Metadata-Token", "Grpc-Metadata-Authorization"):
            outcomes[name, value] = first(GatewayCall(server.url, "/v3/kv/range", body, {name: value}))
    protocol = "Sec-WebSocket-Protocol: "
    for fields in ([f"{protocol}Bearer, {token}"], [f"{protocol}Bearer,{token}"], [f"{protocol}chat, Bearer, {token}"],
                   [f"Cookie: token={token}"], [f'Cookie: a=b; token="{token}"; c=d'], ["Cookie: a=b", f"Cookie: token={token}"],
                   [f"Cookie: token={token}", f"{protocol}Bearer, x.1"], [f"{protocol}Bearer, {token}", "Authorization: Basic eDp5"]):
        outcomes[str(fields)] = first(WebSocketCall(server, "/v3/watch", watch, fields))
    equal({form: outcome for form, outcome in outcomes.items() if outcome != "OK"}, {})
    contains(first(GatewayCall(server.url, "/v3/kv/range", body, {"Cookie": f"token={token}"})), "user name is empty")
    contains(first(WebSocketCall(server, "/v3/watch", watch, [f"Cookie: other_token={token}"])), "user name is empty")
    proxy.stop()
    server.stop()


@test
def tokens_are_accepted_in_the_forms_that_upstream_accepts():
    token_forms_work(ETCD)
    token_forms_work(official("3.7") + "/etcd")


@test
def a_follower_forwards_a_promotion_with_its_token():
    """In both directions between ours and upstream."""
    cluster = Cluster(size=2, binaries=[None, official("3.7") + "/etcd"], flags=[*FAST_LOGINS, "--strict-reconfig-check=false"]).start()
    ids = {member: f"{status(member)['id']:x}" for member in cluster.members}
    root = "--user=root:rootpw"
    for number, (leader, follower) in enumerate((cluster.members[::-1], cluster.members[:]), 3):
        until(lambda: cluster.leader() is leader or ctl(cluster.leader(), "move-leader", ids[leader], check=False)[0] == 0,
              "the leadership does not move")
        learner = added(leader, Server(name=f"m{number}"), "--learner").start(wait=False)
        cluster.members.append(learner)
        row = until(lambda: [row for row in ctl(leader, "member", "list")[1].splitlines() if f", started, m{number}," in row],
                    "the learner does not start")[0]
        if number == 3:
            add_user(leader, "root", "root")
        post(leader, "/v3/auth/enable")

        def is_promoted():
            code, _, errors = ctl(follower, root, "--command-timeout=30s", "member", "promote", row.split(",")[0], check=False)
            if code != 0:
                contains(errors, "in sync with leader")
            return code == 0

        until(is_promoted, "the learner does not catch up")
        ctl(leader, root, "auth", "disable")
    cluster.kill()


run()
