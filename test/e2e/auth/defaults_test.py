"""The defaults let nobody in: web pages, empty passwords, the process list, and what the client port shows without a login."""
import http.client
import http.server
import json
import subprocess
import threading
import urllib.request
from pathlib import Path

from harness import ETCD, ETCDCTL, Server, contains, ctl, equal, free_port, run, scratch, test, wait_until
from browser import Browser
from certificates import Authority

ATTEMPTS = """
const [url, done] = arguments;
const body = JSON.stringify({key: btoa('page'), value: btoa('x')});
const socket = new Promise((resolve) => {
  const ws = new WebSocket(url.replace('http', 'ws') + '/v3/watch');
  ws.onopen = () => resolve(true);
  ws.onerror = () => resolve(false);
});
const blind = fetch(url + '/v3/kv/put', {method: 'POST', mode: 'no-cors', body});
const read = fetch(url + '/v3/kv/range', {method: 'POST', body: '{"key":"aw=="}'}).then((response) => response.ok, () => false);
Promise.all([socket, read, blind.catch(() => 0)]).then((results) => done(results.slice(0, 2)));
"""


class EmptyPage(http.server.BaseHTTPRequestHandler):
    def do_GET(self):  # noqa: N802
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()

    def log_message(self, *_):
        pass


@test
def a_browser_lets_only_a_listed_page_read_write_and_watch():
    browser = Browser()
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), EmptyPage) as site:
        threading.Thread(target=site.serve_forever, daemon=True).start()
        origin = f"http://localhost:{site.server_port}"
        browser.driver.get(origin)
        for flags, is_allowed in (([], False), (["--cors=http://other.example:80"], False), ([f"--cors={origin}"], True)):
            server = Server(flags=flags).start()
            equal(browser.driver.execute_async_script(ATTEMPTS, server.url), [is_allowed] * 2, flags)
            equal(ctl(server, "get", "page")[1], "page\nx\n" if is_allowed else "")
            server.stop()
        site.shutdown()

    # The web UI is entered through a file, so that the browser's arguments lack its token.
    server, directory = Server().start(), Path(scratch("launch"))
    (directory / "browser").write_text(f'#!/bin/sh\necho "$1" >{directory}/new && mv {directory}/new {directory}/seen\n')
    (directory / "browser").chmod(0o755)
    ctl(server, "put", "welcome", "v")
    with subprocess.Popen([ETCDCTL, "--endpoints", server.url, "ui"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
                          env={"DISPLAY": ":7", "BROWSER": f"{directory}/browser", "PATH": "/usr/bin:/bin"}) as ui:
        try:
            wait_until((directory / "seen").exists, "the browser is started")
            browser.driver.get("file://" + (directory / "seen").read_text().strip())
            browser.shows("welcome")
        finally:
            ui.terminate()
    browser.stop()
    server.stop()


@test
def a_websocket_library_may_send_any_origin():
    server = Server().start()
    for agent, wanted in (("Python/3.11 websockets/10.4", 101), ("Mozilla/5.0", 403)):
        connection = http.client.HTTPConnection("127.0.0.1", server.port, timeout=30)
        connection.request("GET", "/v3/watch", headers={"Origin": "http://localhost/", "User-Agent": agent, "Upgrade": "websocket", "Connection": "Upgrade",
                                                        "Sec-WebSocket-Version": "13", "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ=="})
        equal(connection.getresponse().status, wanted, agent)
        connection.close()
    server.stop()


@test
def passwords_are_not_empty_and_not_in_the_process_list_and_may_be_long():
    server = Server(flags=["--bcrypt-cost=4"]).start()
    for words in (["add", "root:"], ["add", "root", "--interactive=false"]):
        contains(ctl(server, "user", *words, stdin="", check=False)[2], "--no-password")
    password = "hunter2" * 100
    ctl(server, "user", "add", f"root:{password[:72]}")
    contains(ctl(server, "user", "passwd", "root", "--interactive=false", stdin="\n", check=False)[2], "the password is empty")
    ctl(server, "auth", "enable")
    for flags in (["--user", f"root:{password}"], [f"--user=root:{password}"], ["--user", "root", "--password", password]):
        with subprocess.Popen([ETCDCTL, "--endpoints", server.url, *flags, "lock", "l"], stdout=subprocess.PIPE, text=True) as holder:
            line = holder.stdout.readline()
            arguments = Path(f"/proc/{holder.pid}/cmdline").read_text()
            holder.terminate()
        equal((line[:2], "hunter2" in arguments, "root" in arguments), ("l/", False, True))
    server.stop()


@test
def only_the_metrics_port_shows_names_and_no_port_shows_the_token():
    metrics = f"http://127.0.0.1:{free_port()}"
    server = Server(flags=["--listen-metrics-urls", metrics, "--initial-cluster-token", "private-token", "--enable-pprof"]).start()
    ctl(server, "quota", "set", "private-prefix/", "--max-keys=1")
    ctl(server, "put", "private-prefix/a", "1")
    equal(ctl(server, "put", "private-prefix/b", "1", check=False)[0], 1)
    with urllib.request.urlopen(metrics + "/metrics", timeout=30) as response:
        contains(response.read().decode(), "private-prefix/")
    ctl(server, "quota", "set", "private-other/", "--max-keys=0")
    equal(ctl(server, "put", "private-other/a", "1", check=False)[0], 1)
    equal(server.metric('etcdc_quota_exceeded_total{limit="max_keys",mode="enforce"}'), 2)
    for path in ("/metrics", "/debug/vars", "/debug/pprof/cmdline"):
        status, _, text = server.get(path)
        equal((status, "private-" in text), (200, False), path)
    server.stop()


def check_config(*flags):
    done = subprocess.run([ETCD, "--check-config", *flags], capture_output=True, text=True, timeout=60, check=False, cwd=scratch("check"))
    return done.returncode, done.stdout + done.stderr


@test
def certificate_authentication_needs_a_ca():
    cert, key = Authority().sign("member")
    for prefix, urls in (("", ["--listen-client-urls=https://127.0.0.1:1", "--advertise-client-urls=https://127.0.0.1:1"]),
                         ("peer-", ["--listen-peer-urls=https://127.0.0.1:2"])):
        status, text = check_config(*urls, f"--{prefix}cert-file={cert}", f"--{prefix}key-file={key}", f"--{prefix}client-cert-auth")
        equal((status != 0, f"requires --{prefix}trusted-ca-file" in text), (True, True), text)


@test
def a_file_that_would_select_another_data_directory_fails_the_check():
    path = Path(scratch("file"), "etcd.yml")
    for text, problem in (("data-dir: ~/data", "expands no"), ("wal-dir: ${HOME}/wal", "expands no"),
                          ("data-dir: own\n<<: {data-dir: merged}", "a later merge key"),
                          ("<<: {data-dir: merged}\ndata-dir: own", None), ("join-user: a\njoin-password: p$word\njoin: http://127.0.0.1:1", None)):
        path.write_text(text + "\n")
        status, output = check_config("--config-file", str(path))
        equal((status != 0, (problem or "") in output), (problem is not None, True), f"{text}: {output}")


@test
def a_new_cluster_takes_the_join_password_of_root():
    server = Server()
    with subprocess.Popen([ETCD, "--data-dir", server.data_dir, "--listen-client-urls", server.url, "--advertise-client-urls", server.url,
                           "--listen-peer-urls", server.peer_url, "--initial-advertise-peer-urls", server.peer_url, "--bcrypt-cost=4",
                           "--join", server.url, "--cluster-size=1", "--join-user=root:secret"], stderr=subprocess.DEVNULL) as member:
        try:
            wait_until(lambda: ctl(server, "--user=root:secret", "put", "k", "v", check=False)[0] == 0, "root can write")
            equal(json.loads(ctl(server, "--user=root:secret", "auth", "status", "-w", "json")[1])["enabled"], True)
        finally:
            member.terminate()


if __name__ == "__main__":
    run()
