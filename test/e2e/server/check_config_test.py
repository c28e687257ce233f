"""`etcd --check-config` and a start agree about whether a configuration can start."""
import json
import os
import subprocess

from harness import Server, equal, free_port, run, test


def configure(server, settings):
    path = os.path.join(server.dir, "etcd.json")
    base = {"name": "m", "listen-client-urls": server.url, "advertise-client-urls": server.url,
            "listen-peer-urls": server.peer_url, "initial-advertise-peer-urls": server.peer_url}
    with open(path, "w", encoding="utf-8") as file:
        json.dump({key: value for key, value in (base | settings).items() if value is not None}, file)
    server.command = lambda: [server.binary, "--config-file", path]


def status(server, *args):
    return subprocess.run([*server.command(), *args], capture_output=True, cwd=server.dir, timeout=60, check=False).returncode


def secure(url):
    return url.replace("http:", "https:")


@test
def what_cannot_start_fails_the_check():
    server = Server()
    unused = f"http://127.0.0.1:{free_port()}"
    missing = os.path.join(server.dir, "missing", "file")
    os.makedirs(os.path.join(server.dir, "twin\n/member/snap/db"))
    cases = [
        {"listen-client-urls": server.peer_url},
        {"listen-metrics-urls": f"http://localhost:{server.port}"},
        {"listen-metrics-urls": f"http://0.0.0.0:{server.port}"},
        {"listen-metrics-urls": "http://127.0.0.1:65536"},
        {"listen-metrics-urls": "unix://" + "s" * 108},
        {"listen-metrics-urls": "unix://s:1", "listen-client-urls": "unix://s:1"},
        {"audit-log": missing},
        {"log-outputs": ["."]},
        {"self-signed-cert-validity": 36500, "peer-transport-security": {"auto-tls": True}},
        {"data-dir": __file__},
        {"data-dir": "twin"},
        {"initial-cluster": ""},
        {"initial-cluster": f"m={server.peer_url}," + ",".join(f"m{i}={unused.replace('.1:', f'.{i}:')}" for i in range(2, 70))},
        {"initial-cluster-state": "existing"},
        {"initial-cluster-state": "existing", "discovery": unused},
        {"discovery": "%zz"},
        {"discovery-config": {"token": "t", "client": {"endpoints": [secure(unused)], "secure": {"cacert": missing}}}},
        {"join": unused, "join-cert": missing},
        {"join": secure(unused), "join-cacert": missing},
        {"join": unused, "join-user": "root", "join-password-file": __file__},
        {"listen-client-urls": secure(server.url), "client-transport-security": {"auto-tls": True, "trusted-ca-file": missing}},
        {"listen-peer-urls": secure(server.peer_url), "peer-transport-security": {"auto-tls": True, "trusted-ca-file": missing}},
        {"proxy": "on", "initial-cluster": "m=nonsense"},
        {"proxy": "on", "initial-cluster": f"m={unused}", "client-transport-security": {"trusted-ca-file": missing}},
    ]
    wrong = []
    for number, settings in enumerate(cases):
        configure(server, {"data-dir": f"data{number}", **settings})
        before = sorted(os.listdir(server.dir))
        checked = status(server, "--check-config")
        equal(sorted(os.listdir(server.dir)), before)
        if (statuses := (checked, status(server))) != (1, 1):
            wrong.append(f"{statuses}: {settings}")
    assert not wrong, "\n".join(wrong)


@test
def the_certificate_for_the_default_urls_of_join_is_checked():
    server = Server()
    for key, expected in (({"cert-file": "missing", "key-file": "missing"}, 1), ({"auto-tls": True}, 0)):
        configure(server, {"join": server.url, "listen-client-urls": None, "client-transport-security": key})
        equal(status(server, "--check-config"), expected)


@test
def what_can_start_passes_the_check():
    server = Server()
    for settings in ({"listen-client-urls": f"{server.url},{secure(server.url)}", "client-transport-security": {"auto-tls": True},
                      "listen-metrics-urls": "http://127.0.0.1:0,http://localhost:0", "audit-log": "m.etcd/audit.log"},
                     # The member has its data now.
                     {"initial-cluster-state": "existing", "listen-metrics-urls": f"http://127.0.0.2:{server.port}"},
                     {"initial-cluster": "", "listen-metrics-urls": server.peer_url, "socket-options": {"reuse-port": True}}):
        configure(server, settings)
        before = sorted(os.listdir(server.dir))
        equal(status(server, "--check-config"), 0, settings)
        equal(sorted(os.listdir(server.dir)), before)
        server.start().stop()


run()
