"""What `etcdctl ui` serves: the page's files, the JSON gateway in front of ours and of Go's servers, and refusals."""
import hashlib
import json
import os
import re
import shutil
import signal
import subprocess
import time
from pathlib import Path
from typing import Any

from harness import ETCDCTL, ROOT, Server, binaries, contains, ctl, equal, free_port, run, scratch, test, wait_until
from certificates import Authority, SecureServer
from cluster import Cluster
from ui_session import SESSION_HEADER, Ui, b64

HOSTILE = "</script><img src=x onerror=alert(1)>\r\nSet-Cookie: a=b\x00\x1b[2J\u2028\""


def endpoint(server: Server) -> str:
    return server.url.replace("http://", "")


def overview(ui: Ui, responding: int) -> Any:
    """The first overview with that many named members that respond: on a busy machine one may miss its short timeout."""
    said: Any = {}

    def is_complete() -> bool:
        said.update(ui.ask("/ui/members")[1])
        return sum(m["name"] != "" and m["error"] == "" for m in said.get("members", [])) == responding

    wait_until(is_complete, lambda: f"{responding} members that respond in {said}")
    return said


@test
def the_address_is_good_once_and_begins_a_session() -> None:
    server = Server().start()
    with Ui(endpoint(server), opens_session=False) as ui:
        assert re.fullmatch(r"http://127\.0\.0\.1:\d+/\?token=[0-9a-f]{64}", ui.address), ui.address
        entry = f"/?{ui.url.query}"
        equal(ui.raw("GET", "/?token=" + "0" * 64, {})[0], 403, "with another token")
        assert SESSION_HEADER not in ui.raw("HEAD", entry, {})[1], "HEAD does not spend the token"
        status, fields, text = ui.raw("GET", entry, {})
        equal((status, fields["Cache-Control"], fields["Set-Cookie"], fields["Location"]), (200, "no-store", None, None))
        secret = fields[SESSION_HEADER]
        assert re.fullmatch("[0-9a-f]{64}", secret) and secret not in ui.address, secret
        contains(text, f'<meta name="session" content="{secret}">')
        for path, wanted in ((entry, 200), ("/", 200), ("/?token=", 200), ("/ui/index.html", 200), (f"/ui/index.html?{ui.url.query}", 200)):
            status, fields, text = ui.raw("GET", path, {})
            equal((status, secret in f"{fields}{text}"), (wanted, False), path)
        contains(ui.raw("GET", "/ui/info", {})[2], "start `etcdctl ui` again")
        equal(ui.raw("GET", "/ui/info", {SESSION_HEADER: secret})[0], 200)
    server.stop()


@test
def only_the_session_header_authorizes_a_request() -> None:
    server = Server().start()
    with Ui(endpoint(server), "--write") as ui:
        secret = ui.session[SESSION_HEADER]
        key = json.dumps({"key": b64("a")})
        routes = (("GET", "/ui/info", None), ("HEAD", "/ui/info", None), ("GET", "/ui/members", None), ("POST", "/ui/main.js", key),
                  ("GET", f"/ui/metrics?endpoint={server.url}", None), ("GET", f"/ui/info?token={secret}", None),
                  ("POST", "/v3/kv/range", key), ("POST", "/v3/kv/put", key), ("POST", "/v3/maintenance/snapshot", "{}"),
                  ("POST", "/v3/watch", f'{{"create_request":{key}}}'))
        for fields in ({}, {"Cookie": f"etcdctl-ui-{ui.url.port}={secret}"}, {"Referer": ui.address},
                       *({SESSION_HEADER: wrong} for wrong in ("", secret[:-1], secret + "0", ui.url.query.removeprefix("token=")))):
            for method, path, body in routes:
                equal(ui.raw(method, path, fields, body)[0], 401, f"{fields} {method} {path}")
    equal(ctl(server, "get", "a")[1], "")
    server.stop()


@test
def files_have_their_types_and_guarding_fields() -> None:
    server = Server().start()
    with Ui(endpoint(server)) as ui:
        status, fields, text = ui.get("/")
        equal((status, fields["Content-Type"], fields["Cache-Control"]), (200, "text/html; charset=utf-8", "no-cache"))
        contains(fields["Content-Security-Policy"], "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self';")
        assert "unsafe" not in fields["Content-Security-Policy"]
        equal((fields["X-Content-Type-Options"], fields["Referrer-Policy"], fields["X-Frame-Options"]), ("nosniff", "no-referrer", "DENY"))
        equal((fields["Cross-Origin-Opener-Policy"], fields["Cross-Origin-Resource-Policy"]), ("same-origin", "same-origin"))
        assert re.search(r"<script(?![^>]*\bsrc=)[^>]*>|<style|\bstyle=|\bon\w+=", text) is None, "what the policy forbids"
        equal(ui.get("/", If_None_Match=fields["ETag"])[0], 304)
        for name in re.findall(r'(?:src|href)="(/ui/[^"]+)"', text):
            status, fields, _ = ui.get(name)
            kind = {".js": "text/javascript; charset=utf-8", ".css": "text/css; charset=utf-8", ".svg": "image/svg+xml"}[os.path.splitext(name)[1]]
            equal((status, fields["Content-Type"]), (200, kind), name)
        for path in ("/ui/", "/ui/none.js", "/ui/../etcd", "/ui/%2e%2e/x", "/etc/passwd", "//", "/v3"):
            equal(ui.get(path)[0], 404, path)
        equal(ui.raw("POST", "/ui/info", ui.session, "{}")[0], 501)
    server.stop()


@test
def each_embedded_file_equals_its_source_and_has_its_digest_as_etag() -> None:
    page = Path(ROOT, "src/programs/ui/page")
    manual = {path.name: path for section in ("deployment", "reference", "operations") for path in Path(ROOT, "docs", section).rglob("*.md")}
    linked = [manual[name] for name in re.findall(r"'([\w-]+\.md)'", (page / "docs.js").read_text())]
    assert linked
    server = Server().start()
    with Ui(endpoint(server)) as ui:
        for path in [*(path for path in page.iterdir() if path.suffix in (".css", ".html", ".js")), *linked]:
            status, fields, text = ui.get(f"/ui/{path.name}")
            source = path.read_bytes()
            equal((status, fields.get("ETag"), text), (200, f'"{hashlib.sha256(source).hexdigest()[:16]}"', source.decode()), path.name)
    server.stop()


@test
def other_sites_are_refused() -> None:
    server = Server().start()
    with Ui(endpoint(server)) as ui:
        own = f"127.0.0.1:{ui.url.port}"
        for fields in ({"Host": "evil.example"}, {"Host": f"evil.example:{ui.url.port}"}, {"Origin": "http://evil.example"}, {"Origin": "null"},
                       {"Origin": f"https://{own}"}, {"Sec-Fetch-Site": "cross-site"}, {"Sec-Fetch-Site": "same-site"}):
            for method, path, body in (("GET", "/ui/info", None), ("GET", "/", None), ("POST", "/v3/kv/range", '{"key":"YQ=="}')):
                status, answer, text = ui.raw(method, path, {**ui.session, **fields}, body)
                equal(status, 403, f"{fields} {path}")
                assert "Access-Control-Allow-Origin" not in answer and "kvs" not in text
        for fields in ({"Origin": f"http://{own}", "Sec-Fetch-Site": "same-origin"}, {"Host": f"localhost:{ui.url.port}"}):
            equal(ui.raw("GET", "/ui/info", {**ui.session, **fields})[0], 200, str(fields))
        upgrade = {**ui.session, "Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13",
                   "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ=="}
        equal(ui.raw("GET", "/v3/watch", upgrade)[0], 501, "a WebSocket")
        secret = upgrade.pop(SESSION_HEADER)
        for path, offered, origin, wanted in (("/ui/watch", secret, own, 101), ("/ui/watch", secret[:-1], own, 401), ("/ui/watch", "", own, 401),
                                              ("/ui/watch", secret, "localhost:1", 403), ("/ui/info", secret, own, 401)):
            fields = {**upgrade, "Sec-WebSocket-Protocol": f"Bearer, {offered}", "Origin": f"http://{origin}"}
            equal(ui.raw("GET", path, fields)[0], wanted, f"{path} {fields}")
    server.stop()


@test
def reads_and_writes_reach_ours_and_go_s_servers() -> None:
    for binary in binaries():
        server = Server(binary=binary).start()
        with Ui(endpoint(server), "--write", "--separator", ":") as ui:
            equal(ui.ask("/ui/info")[1] | {"version": ""},
                  {"write": True, "separator": ":", "endpoints": [endpoint(server)], "user": "", "commonName": "", "version": "", "page": 1})
            lease = ui.ask("/v3/lease/grant", {"TTL": "60"})[1]["ID"]
            equal(ui.ask("/v3/kv/put", {"key": b64(HOSTILE), "value": b64(b"\xff\x00"), "lease": lease})[0], 200)
            _, got = ui.ask("/v3/kv/range", {"key": b64(HOSTILE)})
            equal((got["kvs"][0]["key"], got["kvs"][0]["value"], got["kvs"][0]["lease"]), (b64(HOSTILE), b64(b"\xff\x00"), lease))
            first, second = ui.lines("/v3/watch", {"create_request": {"key": b64("\0"), "range_end": b64("\0"), "start_revision": "2"}}, 2)
            equal((first["result"]["created"], second["result"]["events"][0]["kv"]["key"]), (True, b64(HOSTILE)))
            equal(ui.lines("/v3/lease/keepalive", {"ID": lease}, 1)[0]["result"]["TTL"], "60")
            _, refused = ui.ask("/v3/kv/put", {"key": ""})
            equal((refused["code"], refused["message"]), (3, "etcdserver: key is not provided"))
            equal(ui.ask("/v3/kv/txn", {"compare": [{"key": b64("a"), "target": "VERSION", "version": "0"}],
                                        "success": [{"request_put": {"key": b64("a"), "value": b64("1")}}]})[1]["succeeded"], True)
            equal(ctl(server, "get", "a", "--print-value-only")[1], "1\n")
        server.stop()


@test
def without_write_nothing_changes() -> None:
    """Every path of the server's gateway is there, and those that only read are all that goes through."""
    with open(os.path.join(ROOT, "src/codec/proto/methods.def"), encoding="utf-8") as file:
        paths = set(re.findall(r'"(/v3/[a-z/-]+)"', file.read()))
    assert len(paths) > 45, paths
    reads = {"/v3/kv/range", "/v3/kv/txn", "/v3/watch", "/v3/lease/timetolive", "/v3/kv/lease/timetolive", "/v3/lease/leases",
             "/v3/kv/lease/leases", "/v3/cluster/member/list", "/v3/maintenance/status", "/v3/maintenance/alarm", "/v3/maintenance/hashkv",
             "/v3/auth/status", "/v3/auth/user/get", "/v3/auth/user/list", "/v3/auth/role/get", "/v3/auth/role/list",
             "/v3/timeline/points", "/v3/rules/list", "/v3/space/prefixes"}
    server = Server().start()
    ctl(server, "put", "a", "1")
    with Ui(endpoint(server)) as ui:
        for path in paths - reads:
            status, said = ui.ask(path, {})
            equal((status, said["code"], said["error"]), (403, 7, said["message"]), path)
            contains(said["message"], "etcdctl ui --write")
        for path in reads - {"/v3/watch"}:
            status, said = ui.ask(path, {})
            assert status not in (403, 404), f"{path}: {status} {said}"
        put = {"request_put": {"key": b64("a"), "value": b64("2")}}
        read = {"request_range": {"key": b64("a")}}
        equal(ui.ask("/v3/kv/txn", {"success": [read, {"request_txn": {"failure": [read]}}]})[0], 200)
        for txn in ({"success": [put]}, {"failure": [read, put]}, {"success": [{"request_txn": {"failure": [put]}}]}, {"requestPut": 1, "success": [put]}):
            equal(ui.ask("/v3/kv/txn", txn)[0], 403, str(txn))
        equal(ui.ask("/v3/maintenance/alarm", {"action": "ACTIVATE", "alarm": "NOSPACE"})[0], 403)
        equal(ui.ask("/v3/none", {})[0], 404)
    equal(ctl(server, "get", "a", "-w", "json")[1].count('"mod_revision":2'), 1)
    server.stop()


@test
def users_see_what_they_may_and_why_a_login_fails() -> None:
    for binary in binaries():
        server = Server(binary=binary).start()
        for command in ("user add root:secret", "user grant-role root root", "user add ann:pass", "role add r",
                        "role grant-permission r read a b", "user grant-role ann r", "put a 1", "put c 3", "auth enable"):
            status, _, errors = ctl(server, *command.split(), check=False)
            if status != 0 and "role add root" not in errors:
                ctl(server, "role", "add", "root", check=False)
                ctl(server, *command.split())
        with Ui(endpoint(server), "--user", "ann:pass", "--dial-timeout=50s") as ui:
            equal(ui.ask("/ui/info")[1]["user"], "ann")
            created, *_ = ui.lines("/v3/watch", {"create_request": {"key": b64("a")}}, 1)
            equal(created["result"].get("canceled", False), False, "a watch that comes first")
            equal(ui.ask("/v3/kv/range", {"key": b64("a")})[1]["count"], "1")
            status, said = ui.ask("/v3/kv/range", {"key": b64("c")})
            equal((status, said["message"]), (403, "etcdserver: permission denied"))
            overview(ui, 1)
        with Ui(endpoint(server), "--user", "ann:wrong") as ui:
            status, said = ui.ask("/v3/kv/range", {"key": b64("a")})
            assert status in (400, 401), status
            contains(said["message"], "authentication failed, invalid user ID or password")
            assert "wrong" not in json.dumps(said)
        server.stop()


@test
def members_are_shown_when_one_is_away_or_hangs() -> None:
    for kinds in (None, list(binaries())[1:2] * 3):
        cluster = Cluster(binaries=kinds).start()
        first, second, third = cluster.members
        with Ui(endpoint(first), "--command-timeout=10m") as ui:  # a request that waits for it fails in ui.ask()
            said = overview(ui, 3)
            equal(sorted((m["name"], m["error"], m["clientURLs"], m["peerURLs"]) for m in said["members"]),
                  [(m.name, "", [m.url], [m.peer_url]) for m in cluster.members])
            assert all(re.fullmatch("[0-9a-f]+", m["id"]) and int(m["status"]["dbSize"]) > 0 for m in said["members"])
            equal(len({m["status"]["leader"] for m in said["members"]}), 1)
            equal(said["alarms"], [])
            third.kill()
            assert second.process is not None
            second.pause()
            try:
                for _ in range(2):
                    said = overview(ui, 1)
                    states = {m["name"]: (m["status"] is not None, m["error"] != "") for m in said["members"]}
                    equal(states, {"m1": (True, False), "m2": (False, True), "m3": (False, True)})
            finally:
                second.process.send_signal(signal.SIGCONT)
        cluster.stop()


@test
def the_page_of_every_finding_is_served() -> None:
    with open(os.path.join(ROOT, "src/programs/diagnosis/rules.def"), encoding="utf-8") as file:
        pages = set(re.findall(r'([\w-]+\.md)[#"]', file.read()))
    assert len(pages) > 5, pages
    with Ui(endpoint(Server().start())) as ui:
        equal([page for page in pages if ui.get(f"/ui/{page}")[0] != 200], [])


@test
def metrics_come_from_members_alone() -> None:
    server = Server().start()
    stranger = Server().start()
    with Ui(endpoint(server)) as ui:
        release = wait_until(lambda: ui.ask("/ui/members")[1]["members"][0]["release"], "the member's release")
        for address in (endpoint(server), server.url):
            status, fields, text = ui.get(f"/ui/metrics?endpoint={address}")
            equal((status, fields["Content-Type"]), (200, "text/plain; charset=utf-8"))
            contains(text, "etcd_server_has_leader 1")
            contains(text, f'etcdc_server_version{{version="{release}"}} 1')
        for address in (stranger.url, endpoint(stranger), f"{server.url}/", f"{server.url}@{endpoint(stranger)}", ""):
            status, _, text = ui.get(f"/ui/metrics?endpoint={address}")
            equal((status, "etcd_server" in text), (403, False), address)
        equal(ui.get("/ui/metrics")[0], 403)
        server.stop()
        status, said = ui.ask(f"/ui/metrics?endpoint={server.url}")
        equal(status, 503)
        contains(said["message"], "connection refused")
    stranger.stop()


@test
def tls_reaches_the_cluster_and_the_browser() -> None:
    authority = Authority()
    shown = authority.sign("server", "IP:127.0.0.1,DNS:localhost")
    server = SecureServer(authority, shown, client=authority.sign("alice", use="clientAuth")).start()
    ctl(server, *server.credentials(), "put", "a", "1")
    with Ui(server.url, *server.credentials(), "--listen", "0.0.0.0:0", "--listen-cert", shown[0], "--listen-key", shown[1], ca=authority.ca) as ui:
        assert ui.address.startswith("https://localhost:"), ui.address
        equal(ui.ask("/v3/kv/range", {"key": b64("a")})[1]["count"], "1")
        overview(ui, 1)
        contains(ui.get(f"/ui/metrics?endpoint={server.url}")[2], "etcd_server_has_leader 1")
        equal(ui.raw("GET", "/ui/info", {**ui.session, "Origin": f"http://localhost:{ui.url.port}"})[0], 403)
        if shutil.which("curl"):
            said = subprocess.run(["curl", "-sS", "--http2", "--cacert", authority.ca, "-H", f"{SESSION_HEADER}: {ui.session[SESSION_HEADER]}",
                                   "-w", " %{http_version}", f"https://localhost:{ui.url.port}/ui/info"], capture_output=True, text=True, timeout=20, check=True).stdout
            contains(said, '"page":1} 2')
    server.stop()


@test
def other_addresses_need_tls() -> None:
    for flags, sentence in ((("--listen", "0.0.0.0:0"), "--listen-cert and --listen-key, or listen on 127.0.0.1"),
                            (("--listen", ":0"), "--listen-cert"),
                            (("--listen", "127.0.0.1:0", "--listen-cert", "x.pem"), "needed together"),
                            (("--listen", "127.0.0.1"), "missing port in address"),
                            (("prefix",), "no arguments")):
        done = subprocess.run([ETCDCTL, "ui", *flags], capture_output=True, text=True, timeout=20, check=False)
        equal((done.returncode, done.stdout), (128, ""), str(flags))
        contains(done.stderr, sentence)


@test
def a_cluster_that_is_away_is_said_to_be() -> None:
    nobody = f"127.0.0.1:{free_port()}"
    with Ui(nobody, "--command-timeout", "1s") as ui:
        equal(ui.get("/")[0], 200)
        status, said = ui.ask("/v3/kv/range", {"key": b64("a")})
        equal(status, 503)
        contains(said["message"], "connection refused")
        contains(said["message"], f"{nobody}: nothing listens")
        status, said = ui.ask("/ui/members")
        equal(status, 503)
        contains(said["message"], f"{nobody}: nothing listens")
        contains(said["message"], "connection refused")


@test
def a_large_answer_has_a_limit_and_a_way_out() -> None:
    server = Server().start()
    for number in range(40):
        ctl(server, "put", f"k{number}", stdin="x" * 1_000_000)
    everything = {"key": b64("k"), "range_end": b64("l")}
    with Ui(endpoint(server)) as ui:
        status, said = ui.ask("/v3/kv/range", everything)
        equal(status, 429)
        contains(said["message"], "request fewer keys")
        status, said = ui.ask("/v3/kv/range", everything | {"limit": "3"})
        equal((status, len(said["kvs"]), said["more"], said["count"]), (200, 3, True, "40"))
        status, said = ui.ask("/v3/kv/put", {"key": b64("a"), "value": "A" * (5 << 20)})
        equal(status, 429)
        contains(said["message"], "--max-request-bytes")
    server.stop()


@test
def a_browser_is_started_where_there_is_a_display() -> None:
    server = Server().start()
    folder = scratch("browser")
    browser = os.path.join(folder, "browser")
    seen = os.path.join(folder, "seen")
    with open(browser, "w", encoding="utf-8") as script:
        script.write(f'#!/bin/sh\necho "$# $1" >{seen}.new && mv {seen}.new {seen}\n')
    os.chmod(browser, 0o755)
    for flags, is_started in (((), True), (("--no-open",), False)):
        with Ui(endpoint(server), *flags, env={"DISPLAY": ":7", "BROWSER": browser}, opens_session=False) as ui:
            end = time.monotonic() + (60 if is_started else 0.5)
            while not os.path.exists(seen) and time.monotonic() < end:
                time.sleep(0.02)
            equal(os.path.exists(seen), is_started)
            if is_started:
                with open(seen, encoding="utf-8") as file:
                    count, launcher = file.read().split()
                equal((count, os.stat(os.path.dirname(launcher)).st_mode & 0o777), ("1", 0o700))
                with open(launcher, encoding="utf-8") as file:
                    contains(file.read(), ui.address)
                os.unlink(seen)
            status, errors = ui.stop()
            equal(status, 0, errors)
            contains(errors, "one browser")
    server.stop()


if __name__ == "__main__":
    run()
