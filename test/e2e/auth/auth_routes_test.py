"""Every route of every entry point, with every kind of identity. The routes are taken from the running programs and
from the source, so a new route fails this test until it has a row that says who may use it.

auth_matrix_test.py compares the exact error codes and messages with upstream's."""
import contextlib
import glob
import json
import os
import re

import grpc

from harness import ETCD, ROOT as SOURCE, Server, equal, free_port, run, test
from auth_clients import (EMPTY, FAST_LOGINS, GatewayCall, GrpcCall, WebSocketCall, add_role, add_user, b64, basic, first, post,
                          request, token_of)
from cluster import wait_for_log
from grpc_proxy import Proxy
from pbtiny import delete_request, message, op, put_request, range_request, txn_request
from ui_session import Ui

# The stale and the deleted user had the role root when they logged in. Root is last, because it changes things.
IDENTITIES = ("none", "no permission", "stale", "deleted", "root")
USERS = {"no permission": "bob", "stale": "stale", "deleted": "deleted", "root": "root"}

# Who may use a route.
ANYONE = set(IDENTITIES)
UNLESS_BAD_TOKEN = {"none", "no permission", "root"}
ANY_USER = {"no permission", "root"}
PERMITTED = {"root"}  # needs a permission on the keys, or the role root
NOBODY = set()

VALUE = "protected-value"
S, ELECTION = b64("s"), b64("s/e")
LEADER = message(f1=b"s/e", f2=b"s/e/x", f3=1, f4=5)
LEADER_JSON = {"name": ELECTION, "key": b64("s/e/x"), "rev": 1, "lease": 5}
LEARNER_URL = f"http://127.0.0.1:{free_port()}"

# gRPC method: (who may call it, request, the same as JSON); the request is empty if left out. Lease 5 has the key s, and
# lease 6 the key s6.
RPCS = {
    "KV/Range": (PERMITTED, range_request(b"s"), {"key": S}),
    "KV/RangeStream": (PERMITTED, range_request(b"s"), None),
    "KV/Put": (PERMITTED, put_request(b"s2", b"1"), {"key": b64("s2")}),
    "KV/DeleteRange": (PERMITTED, delete_request(b"s3"), {"key": b64("s3")}),
    "KV/Txn": (PERMITTED, txn_request([], [op(range=range_request(b"s"))]), {"success": [{"request_range": {"key": S}}]}),
    "KV/Compact": (PERMITTED, message(f1=1), {"revision": 1}),
    "Watch/Watch": (PERMITTED, message(f1=message(f1=b"s")), {"create_request": {"key": S}}),
    "Lease/LeaseGrant": (ANY_USER, message(f1=1000), {"TTL": 1000}),
    "Lease/LeaseKeepAlive": (PERMITTED, message(f1=5), {"ID": 5}),
    "Lease/LeaseTimeToLive": (PERMITTED, message(f1=5, f2=True), {"ID": 5, "keys": True}),
    "Lease/LeaseLeases": (PERMITTED,),
    "Lease/LeaseRevoke": (PERMITTED, message(f1=6), {"ID": 6}),
    "Cluster/MemberList": (ANY_USER,),
    "Replicas/ReplicaAdd": (PERMITTED, message(f1=f"http://127.0.0.1:{free_port()}"), None),  # before a learner that never connects
    "Cluster/MemberAdd": (PERMITTED, message(f1=LEARNER_URL, f2=True), {"peerURLs": [LEARNER_URL], "isLearner": True}),
    "Cluster/MemberRemove": (PERMITTED,),
    "Cluster/MemberUpdate": (PERMITTED,),
    "Cluster/MemberPromote": (PERMITTED,),
    "Maintenance/Alarm": (ANY_USER,),
    "Maintenance/Status": (ANY_USER,),
    "Maintenance/Defragment": (PERMITTED,),
    "Maintenance/Hash": (PERMITTED,),
    "Maintenance/HashKV": (PERMITTED,),
    "Maintenance/Snapshot": (PERMITTED,),
    "Maintenance/MoveLeader": (PERMITTED,),
    "Maintenance/Downgrade": (PERMITTED,),
    "Timeline/Points": (ANY_USER,),
    "Space/Prefixes": (PERMITTED, message(f1=b"s"), {"key": S}),
    "Activity/Report": (ANY_USER,),
    "Rules/List": (PERMITTED,),
    "Health/Check": (ANYONE,),
    "Health/List": (ANYONE,),
    "Health/Watch": (ANYONE,),
    "Lock/Lock": (PERMITTED, message(f1=b"s/l", f2=5), {"name": b64("s/l"), "lease": 5}),
    "Lock/Unlock": (PERMITTED, message(f1=b"s3"), {"key": b64("s3")}),
    "Election/Campaign": (PERMITTED, message(f1=b"s/e", f2=5), {"name": ELECTION, "lease": 5}),
    "Election/Leader": (PERMITTED, message(f1=b"s/e"), {"name": ELECTION}),
    "Election/Observe": (PERMITTED, message(f1=b"s/e"), {"name": ELECTION}),
    "Election/Proclaim": (PERMITTED, message(f1=LEADER), {"leader": LEADER_JSON}),
    "Election/Resign": (PERMITTED, message(f1=LEADER), {"leader": LEADER_JSON}),
    "Auth/AuthStatus": (UNLESS_BAD_TOKEN,),
    "Auth/Authenticate": (ANYONE, message(f1="bob", f2="bobpw"), {"name": "bob", "password": "bobpw"}),
    "Auth/AuthEnable": (PERMITTED,),
    "Auth/UserAdd": (PERMITTED, message(f1="new", f2="x"), {"name": "new", "password": "x"}),
    "Auth/UserGet": (PERMITTED, message(f1="root"), {"name": "root"}),
    "Auth/UserList": (PERMITTED,),
    "Auth/UserChangePassword": (PERMITTED, message(f1="new", f2="y"), {"name": "new", "password": "y"}),
    "Auth/UserGrantRole": (PERMITTED, message(f1="new", f2="r"), {"user": "new", "role": "r"}),
    "Auth/UserRevokeRole": (PERMITTED, message(f1="new", f2="r"), {"name": "new", "role": "r"}),
    "Auth/UserDelete": (PERMITTED, message(f1="new"), {"name": "new"}),
    "Auth/RoleAdd": (PERMITTED, message(f1="new"), {"name": "new"}),
    "Auth/RoleGet": (PERMITTED, message(f1="new"), {"role": "new"}),
    "Auth/RoleList": (PERMITTED,),
    "Auth/RoleGrantPermission": (PERMITTED, message(f1="new", f2=message(f2=b"s")), {"name": "new", "perm": {"key": S}}),
    "Auth/RoleRevokePermission": (PERMITTED, message(f1="new", f2=b"s"), {"role": "new", "key": S}),
    "Auth/RoleDelete": (PERMITTED, message(f1="new"), {"role": "new"}),
    "Auth/AuthDisable": (PERMITTED,),  # last
}

PEERS = json.dumps({"peerURLs": [LEARNER_URL]})
# Listener: [(method and path, who may use it, their status, body)]. Under /v2 and /new the identities are v2 users.
HTTP = {
    "metrics": [(f"GET {path}", ANYONE, 200) for path in ("/metrics", "/health", "/livez", "/readyz")],
    "debug": [
        *((f"GET {path}", ANYONE, 200) for path in ("/version", "/debug/vars", "/debug/pprof/")),
        *((f"GET /debug/pprof/{name}", ANYONE, 200) for name in ("cmdline", "goroutine", "heap", "symbol", "allocs", "threadcreate")),
        *((f"GET /debug/pprof/{name}", ANYONE, 501) for name in ("block", "mutex", "trace")),
        ("GET /debug/pprof/profile?seconds=1", ANYONE, 200),
        ("POST /v3beta/kv/range", PERMITTED, 200, json.dumps({"key": S})),
        ("POST /v3alpha/kv/range", ANYONE, 404),
    ],
    "v2": [
        ("GET /v2/keys/s", PERMITTED, 200),
        ("GET /v2/keys/s?quorum=true", PERMITTED, 200),
        ("GET /v2/keys/?recursive=true", PERMITTED, 200),
        ("GET /v2/keys/s?wait=true&waitIndex=1", PERMITTED, 200),
        ("HEAD /v2/keys/s", PERMITTED, 200),
        ("PUT /v2/keys/t?value=1", PERMITTED, 201),
        ("POST /v2/keys/d?value=1", PERMITTED, 201),
        ("DELETE /v2/keys/t", PERMITTED, 200),
        ("GET /new", PERMITTED, 200),
        *((f"GET /v2/{path}", ANYONE, 200) for path in ("members", "members/leader", "machines", "stats/self", "stats/store",
                                                        "stats/leader", "auth/enable")),
        ("POST /v2/members", NOBODY, None, PEERS),
        ("PUT /v2/members/12", NOBODY, None, PEERS),
        ("DELETE /v2/members/12", NOBODY, None),
        *((f"GET /v2/auth/{path}", PERMITTED, 200) for path in ("users", "users/root", "roles", "roles/root")),
        ("PUT /v2/auth/users/new", PERMITTED, 201, '{"user":"new","password":"x"}'),
        ("DELETE /v2/auth/users/new", PERMITTED, 200),
        ("PUT /v2/auth/roles/new", PERMITTED, 201, '{"role":"new"}'),
        ("DELETE /v2/auth/roles/new", PERMITTED, 200),
        ("PUT /v2/auth/enable", PERMITTED, 409),
        ("DELETE /v2/auth/enable", PERMITTED, 200),  # last
    ],
    # As upstream, the peer port is protected by peer TLS, not by users.
    "peer": [
        *((f"GET {path}", ANYONE, 200) for path in ("/version", "/members", "/members/links", "/downgrade/enabled", "/raft/probing")),
        ("GET /members/contact", ANYONE, 200),
        ("GET /members/hashkv", ANYONE, 200, "{}"),
        *((f"GET {path}", ANYONE, 405) for path in ("/leases", "/leases/internal", "/raft", "/raft/snapshot")),
        ("POST /raft/stream/message/12", ANYONE, 405),
        ("POST /members/promote/12", PERMITTED, 404),
        ("POST /members/replace/12", ANYONE, 412),  # it needs the cluster ID, like a Raft message
    ],
    "grpc-proxy": [
        *((f"GET {path}", ANYONE, 200) for path in ("/metrics", "/version", "/proxy/metrics")),
        *((f"GET {path}", ANYONE, 200) for path in ("/health", "/proxy/health")),
        ("GET /debug/pprof/cmdline", ANYONE, 501),
    ],
    "v2-proxy": [("GET /metrics", ANYONE, 200), ("GET /v2/config/local/proxy", ANYONE, 200)],
    # With a session. Without one, only the static files are served.
    "ui": [
        ("GET /", ANYONE, 200),
        ("GET /ui/index.html", ANYONE, 200),
        ("GET /ui/info", ANYONE, 200),
        ("GET /ui/members", ANY_USER, 200),
        ("GET /ui/metrics?endpoint={endpoint}", ANYONE, 200),
        ("GET /ui/watch", ANYONE, 404),  # It is only a WebSocket; ui_server_test.py checks its guard.
        ("POST /ui/decode", ANYONE, 200, json.dumps({"key": S, "value": S})),
        ("POST /ui/diff", ANYONE, 200, json.dumps({"key": S, "old": S, "new": S})),
        ("POST /ui/search", PERMITTED, 200, json.dumps({"pattern": "protected", "prefix": S})),
        ("POST /ui/undo/preview", PERMITTED, 400, json.dumps({"operation": "undelete", "key": S})),  # Root learns that it is not deleted.
        ("POST /ui/undo/apply", ANYONE, 404, json.dumps({"plan": "0"})),
    ],
}
STATIC = ("GET /", "GET /ui/index.html")

DENIALS = ("user name is empty", "permission denied", "invalid auth token", "authentication failed", "Insufficient credentials",
           "no session here")
# What root gets for the requests above that name nothing that exists. Any other error is a failure.
ERRORS_OF_ROOT = ("member not found", "requested lease not found", "bad leader transferee", "wrong downgrade target version format",
                  "election: not leader")


# ---- the routes that exist ----

def source(path):
    with open(os.path.join(SOURCE, path), encoding="utf-8") as file:
        return re.sub(r"/\* .*?\*/", "", file.read(), flags=re.S)


def served_methods(server, path="/metrics"):
    """Each registered gRPC method has its metrics from the start."""
    lines = re.findall(r"^grpc_server_started_total\{(.*)\}", server.get(path)[2], re.M)
    labels = [dict(re.findall(r'(\w+)="([^"]*)"', line)) for line in lines]
    return in_table_order({f"{one['grpc_service'].split('.')[-1]}/{one['grpc_method']}": None for one in labels})


def json_paths(with_extensions=False):
    """gRPC method: its paths, aliases included. Only the web UI serves the paths of etcd.c's own services."""
    paths = {}
    rows = source("src/codec/proto/methods.def").split("ROW(")
    text = "".join(row for row in rows if with_extensions or ".is_extension" not in row)
    for service, name, path in re.findall(r'(?:([A-Z]+|"[\w.]+"),\s*"(\w+)",\s*)?"(/v3/[^"]+)"', text):
        if name:
            service = service.strip('"').split(".")[-1]
            method = f"{service if service == 'KV' else service.capitalize()}/{name}"
        paths.setdefault(method, []).append(path)
    return in_table_order(paths)


def in_table_order(methods):
    equal(sorted(set(methods) - set(RPCS)), [], "gRPC methods without a row")
    equal(len(methods) > 40, True, f"too few methods were found: {methods}")
    return {method: methods[method] for method in RPCS if method in methods}


MEMBER = ("metrics", "debug", "v2", "peer")
LISTENERS = {"src/api": MEMBER, "src/peer": ("peer",), "src/programs/ui": ("ui",), "src/proxy": ("grpc-proxy", "v2-proxy")}
MOUNTS = {"src/api/v2http/v2_auth.c": "/v2/auth", "src/api/v2http/v2_admin.c": "/v2/stats"}  # their paths are relative
# Literals that look like routes: keys of the v2 store, and paths that the program requests from others.
NOT_ROUTES = re.compile(r"/[02](/|$)|/_etcd|/_config|/v3/?$|/etcdserverpb\.")
REQUESTED = {("src/programs/ui/scrape.c", "/metrics")}


def routed_paths():
    """(listeners, path) for each path literal in a file that handles HTTP requests."""
    for directory, listeners in LISTENERS.items():
        for name in sorted(glob.glob(f"{directory}/**/*.c", root_dir=SOURCE, recursive=True)):
            text = source(name)
            if "struct http_request" in text and not re.search(r"_(test|fixture|fuzz|bench)\.c$", name):
                yield from ((listeners, MOUNTS.get(name, "") + path) for path in re.findall(r'"(/\w[\w/.-]*)"', text)
                            if not NOT_ROUTES.match(path) and (name, path) not in REQUESTED)
    pprof = source("src/api/etcdhttp/debug_pprof.c")
    names = re.findall(r'\{"(\w+)", PPROF_', pprof) + re.findall(r'slice_eq_str\(name, "(\w+)"', pprof)
    yield from ((MEMBER, f"/debug/pprof/{name}") for name in names)


@test
def every_http_route_has_a_row():
    found = list(routed_paths())
    equal(len(found) > 40, True, f"too few routes were found: {found}")
    missing = [path for listeners, path in found
               if not any((row[0].split(" ")[1].split("?")[0] + "/").startswith(path.rstrip("/") + "/")
                          for listener in listeners for row in HTTP[listener])]
    equal(missing, [], "HTTP routes without a row")


# ---- identities ----

class Member(Server):
    """A single-member cluster with authentication enabled, and a token for each identity."""

    def __init__(self, *flags):
        super().__init__(flags=[*FAST_LOGINS, *flags])
        self.start()
        for lease, key in ((5, "s"), (6, "s6")):
            post(self, "/v3/lease/grant", ID=lease, TTL=1000)
            post(self, "/v3/kv/put", key=b64(key), value=b64(VALUE), lease=lease)
        post(self, "/v3/kv/put", key=b64("s3"))
        post(self, "/v3/election/campaign", name=ELECTION, lease=5, value=b64(VALUE))
        add_role(self, "r", "k")
        for name in USERS.values():
            add_user(self, name, "r" if name == "bob" else "root")
        post(self, "/v3/auth/enable")
        self.tokens = {"none": None, **{identity: token_of(self, name) for identity, name in USERS.items()}}

    def revoke(self):
        post(self, "/v3/auth/user/changepw", self.tokens["root"], name="stale", password="changed")
        post(self, "/v3/auth/user/delete", self.tokens["root"], name="deleted")
        return self

    def headers(self, identity):
        return {"Authorization": self.tokens[identity]} if self.tokens[identity] else {}

    def state(self):
        status = post(self, "/v3/auth/status", self.tokens["root"])
        members = post(self, "/v3/cluster/member/list", self.tokens["root"])["members"]
        return status["header"]["revision"], status["authRevision"], members

    def add_v2_users(self):
        def put(path, body=None):
            equal(self.get("/v2/" + path, "PUT", data=body and json.dumps(body).encode())[0] in (200, 201), True, path)

        put(f"keys/s?value={VALUE}")
        put("auth/roles/guest", {"role": "guest"})
        for name in USERS.values():
            put(f"auth/users/{name}", {"user": name, "password": name + "pw", "roles": [] if name == "bob" else ["root"]})
        put("auth/enable")
        root = basic("root", "rootpw")
        for name in ("stale", "deleted"):  # the member caches a password that it has verified
            equal(self.get("/v2/keys/s", headers=basic(name, name + "pw"))[0], 200)
        equal(self.get("/v2/auth/users/stale", "PUT", root, b'{"user":"stale","password":"changed"}')[0], 200)
        equal(self.get("/v2/auth/users/deleted", "DELETE", root)[0], 200)
        return self


def v2_headers(identity):
    return basic(USERS[identity], USERS[identity] + "pw") if identity in USERS else {}


# ---- running the tables ----

def is_denial(method, outcome):
    # As upstream, Observe reports no error to a client that may not read the election.
    return any(text in outcome for text in DENIALS) or (method == "Election/Observe" and outcome == EMPTY)


def check_rpcs(member, methods, call, allowed=None):
    """call(identity, method, path, protobuf, JSON) returns the outcome. `allowed` overrides rows."""
    wrong = []
    before = member.state()
    for identity in IDENTITIES:
        if identity == "root":
            equal(member.state(), before, "an unauthorized request changed something")
        for method, paths in methods.items():
            who, protobuf, fields = (*RPCS[method], b"", {})[:3]
            for path in paths or [None]:
                outcome = call(identity, method, path, protobuf, json.dumps(fields))
                if identity in (allowed or {}).get(method, who):
                    is_right = outcome == "OK" or (identity == "root" and any(text in outcome for text in ERRORS_OF_ROOT))
                else:
                    is_right = is_denial(method, outcome)
                wrong += [] if is_right else [f"{path or method} as {identity}: {outcome}"]
    equal("\n".join(wrong), "")


def check_grpc(member, server, methods, allowed=None):
    with grpc.insecure_channel(server.url.split("//")[1]) as channel:
        def call(identity, method, _path, protobuf, _body):
            token = member.tokens[identity]
            return first(GrpcCall(channel, method, protobuf, [("token", token)] if token else []))

        check_rpcs(member, methods, call, allowed)


def check_http(url, rows, headers_of, identities=IDENTITIES):
    wrong = []
    for identity in identities:
        for route, who, status, *body in rows:
            if "seconds=" in route and identity != "none":
                continue  # it takes a second, and nobody has fewer permissions than this one
            method, path = route.split(" ")
            headers = {**headers_of(identity), **({"Content-Type": "application/json"} if body else {})}
            with request(url, method, path, headers, *body) as response:
                text = response.read().decode("latin-1")
            if identity in who:
                is_right = response.status == status
            else:  # as upstream 3.5, /v2/members reports a missing v3 user as an internal error
                is_right = (response.status == 401 or (response.status >= 400 and is_denial(route, text)) or
                            (who == NOBODY and response.status == 500))
            if not is_right or (identity != "root" and (VALUE in text or b64(VALUE) in text)):
                wrong.append(f"{route} as {identity}: {response.status} {text[:200]!r}")
    equal("\n".join(wrong), "")


@test
def grpc_api():
    member = Member().revoke()
    methods = served_methods(member)
    equal(list(methods), list(RPCS), "rows of methods that do not exist")
    check_grpc(member, member, methods)
    member.stop()


@test
def json_gateway():
    member = Member().revoke()
    check_rpcs(member, json_paths(),
               lambda identity, _method, path, _protobuf, body: first(GatewayCall(member.url, path, body, member.headers(identity))))
    member.stop()


@test
def websocket():
    member = Member().revoke()

    def call(identity, _method, path, _protobuf, body):
        token = member.tokens[identity]
        return first(WebSocketCall(member, path, body, [f"Sec-WebSocket-Protocol: Bearer, {token}"] if token else []))

    check_rpcs(member, json_paths(), call)
    member.stop()


@test
def debug_metrics_and_peer_paths():
    metrics_url = f"http://127.0.0.1:{free_port()}"
    member = Member("--enable-pprof", f"--listen-metrics-urls={metrics_url}").revoke()
    check_http(member.url, HTTP["metrics"] + HTTP["debug"], member.headers)
    check_http(metrics_url, HTTP["metrics"], member.headers)
    check_http(member.peer_url, HTTP["peer"], member.headers)
    for url in (metrics_url, member.peer_url):  # neither serves the client API
        check_http(url, [(route, ANYONE, 404) for route in ("POST /v3/kv/range", "GET /debug/vars", "GET /v2/keys/")], member.headers)
    member.stop()


V2_FLAGS = ("--enable-v2", "--enable-discovery-service")


@test
def v2_api():
    member = Member(*V2_FLAGS).revoke().add_v2_users()
    before = member.state()
    check_http(member.url, HTTP["v2"], v2_headers)
    # The last row has disabled v2 authentication. The membership stays protected, even from a v3 token.
    check_http(member.url, [row for row in HTTP["v2"] if row[1] == NOBODY], member.headers)
    equal(member.state(), before)
    member.stop()


class Relay(Server):
    """`etcd` with other arguments than a member's."""

    def __init__(self, arguments):
        super().__init__()
        self.arguments = arguments(self)

    def command(self):
        return [ETCD, *self.arguments]


@test
def v2_proxy():
    member = Member(*V2_FLAGS).revoke().add_v2_users()
    proxy = Relay(lambda own: ["--proxy=on", f"--data-dir={own.data_dir}", f"--listen-client-urls={own.url}",
                               f"--initial-cluster={member.name}={member.peer_url}"]).start()
    check_http(proxy.url, HTTP["v2-proxy"] + HTTP["v2"], v2_headers)
    proxy.stop()
    member.stop()


@test
def tcp_gateway():
    member = Member().revoke()
    gateway = Relay(lambda own: ["gateway", "start", f"--listen-addr=127.0.0.1:{own.port}",
                                 f"--endpoints=127.0.0.1:{member.port}"]).start()
    check_grpc(member, gateway, served_methods(member))
    gateway.stop()
    member.stop()


@test
def grpc_proxy():
    member = Member().revoke()
    proxy = Proxy([member], "--enable-pprof").start(wait=False)
    wait_for_log(proxy, "started gRPC proxy", 60)
    check_http(proxy.url, HTTP["grpc-proxy"], member.headers)
    # The proxy answers MemberList itself, with its own address.
    check_grpc(member, proxy, served_methods(proxy, "/proxy/metrics"), {"Cluster/MemberList": ANYONE})
    proxy.stop()
    member.stop()


@test
def web_ui():
    """A session acts as the user that `etcdctl ui` was started with."""
    member = Member()
    methods = json_paths(with_extensions=True)
    with contextlib.ExitStack() as stack:
        logins = {"none": [], **{identity: [f"--user={name}:{name}pw"] for identity, name in USERS.items()}}
        uis = {identity: stack.enter_context(Ui(f"127.0.0.1:{member.port}", "--write", *login)) for identity, login in logins.items()}
        for identity in ("stale", "deleted"):
            equal(uis[identity].ask("/v3/kv/range", {"key": S})[0], 200)
        member.revoke()
        urls = {identity: f"http://{ui.url.netloc}" for identity, ui in uis.items()}

        # Root's UI serves nobody without its session secret: not with another UI's, and not with a token.
        routes = [(route, ANYONE if route in STATIC else NOBODY, *rest) for route, _, *rest in HTTP["ui"]]
        routes += [(f"POST {path}", NOBODY, None, "{}") for paths in methods.values() for path in paths]
        check_http(urls["root"], routes, member.headers)
        check_http(urls["root"], routes, lambda identity: uis[identity].session, IDENTITIES[:-1])

        for identity, ui in uis.items():
            rows = [(route.format(endpoint=f"127.0.0.1:{member.port}"), *rest) for route, *rest in HTTP["ui"]]
            check_http(urls[identity], rows, lambda _, session=ui.session: session, [identity])
        check_rpcs(member, methods, lambda identity, _method, path, _protobuf, body:
                   first(GatewayCall(urls[identity], path, body, uis[identity].session)))
    member.stop()


run()
