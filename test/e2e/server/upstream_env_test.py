"""Upstream etcd runs with the output of --print-upstream-env as it ran with the original settings."""
import json
import shlex
import subprocess
from pathlib import Path

from harness import ETCD, Server, contains, equal, in_this_tier, official, run, test, which

# Many files have such keys from the sample of an older release.
INHERITED = {"discovery-fallback": "proxy", "discovery": None, "wal-dir": None, "cors": None, "proxy": "off", "enable-v2": True,
             "v2-deprecation": "not-yet", "snapshot-count": None, "pre-vote": None, "force-new-cluster": False,
             "log-outputs": ["stdout"], "quota-backend-bytes": 1 << 30, "peer-transport-security": {"cert-file": None}}


def upstreams():
    for version in in_this_tier("3.4", "3.5", "3.6", "3.7"):
        yield Server(binary=which("etcd") if version == "3.4" else official(version) + "/etcd")


def basics(server):
    return {"name": "m", "data-dir": server.data_dir, "listen-client-urls": server.url, "advertise-client-urls": server.url,
            "listen-peer-urls": server.peer_url, "initial-advertise-peer-urls": server.peer_url, "logger": "zap",
            "heartbeat-interval": 10, "election-timeout": 100}


def in_file(server, settings):
    path = Path(server.dir, "etcd.json")
    path.write_text(json.dumps(basics(server) | settings))
    return f'DAEMON_ARGS="--config-file {path}"\n'


def in_variables(server, settings):
    return "".join(f"ETCD_{key.upper().replace('-', '_')}={value}\n" for key, value in (basics(server) | settings).items())


def effective(server, text):
    """Runs the server with an environment file, and returns the settings that it logs."""
    server.env = dict(word.split("=", 1) for word in shlex.split(text, comments=True))
    server.command = lambda: [server.binary, *server.env.get("DAEMON_ARGS", "").split()]
    Path(server.log).write_text("")
    server.start()
    gateway = server.get("/v3/maintenance/status", "POST", data=b"{}")[0]
    server.kill()
    logged = json.loads(next(line for line in server.logged().splitlines() if '"starting an etcd server"' in line))
    of_first_start = ("member-initialized", "initial-cluster", "initial-cluster-token")
    return {key: value for key, value in logged.items() if key not in ("ts", *of_first_start)} | {"gateway": gateway}


def printed(server, text, status=0):
    path = Path(server.dir, "env")
    path.write_text(text)
    done = subprocess.run([ETCD, "--check-config", f"--env-file={path}", "--print-upstream-env"], capture_output=True, text=True,
                          timeout=60, check=False)
    equal(done.returncode, status, done.stderr)
    return done.stderr if status else done.stdout


def expect_same(server, before, now=None):
    wanted = effective(server, before)
    got = effective(server, printed(server, now() if now else before))
    equal({key: (got[key], value) for key, value in wanted.items() if got[key] != value}, {}, server.binary)


@test
def a_file_keeps_its_meaning():
    for server in upstreams():
        expect_same(server, in_file(server, INHERITED | {"auto-compaction-retention": "24", "scrub-interval": "1h",
                                                         "client-transport-security": {"allowed-cn": ["a, b"]}}))


@test
def a_file_that_upstream_cannot_use_is_converted():
    settings = INHERITED | {"enable-grpc-gateway": True, "auto-compaction-mode": "periodic", "auto-compaction-retention": "1",
                            "backend-batch-interval": 50_000_000}
    for server in upstreams():
        for change in ({"backend-batch-interval": "50ms"}, {"force-new-cluster": True}):
            expect_same(server, in_file(server, settings), lambda: in_file(server, settings | change))


@test
def variables_and_flags_keep_their_meaning():
    for server in upstreams():
        for settings in ({"feature-gates": "StopGRPCServiceOnDefrag=true", "experimental-initial-corrupt-check": "true"},
                         {"feature-gates": "AllAlpha=false", "cors": "http://b:1,http://a:1"}):
            expect_same(server, in_variables(server, settings) + 'DAEMON_ARGS="--snapshot-count=0 --max-snapshots 3"\n')


@test
def each_dependence_on_etcd_c_converts_the_file():
    server = Server().start()
    server.stop()
    for key, value in (("auto-compaction-retention", "1h"), ("auto-compaction-retention", 1), ("pre-vote", "yes"),
                       ("log-outputs", "stderr"), ("listen-client-urls", [server.url]), ("host-whitelist", "a, b"),
                       ("join", server.url)):
        contains(printed(server, in_file(server, {key: value})), f"because of: {key}\nETCD_NAME=m\n")
    for security in ({"client-transport-security": {"allowed-cn": ["a"]}}, {"peer-transport-security": {"allowed-cn": ["a, b"]}}):
        contains(printed(server, in_file(server, security | {"pre-vote": "yes"}), 1), "no environment variable can express")
    contains(printed(server, in_file(server, {"cors": "https://a,tauri://b"})), "ETCD_CORS=https://a:443\n")
    contains(printed(server, in_variables(server, {"log-output": "stdout"})), "ETCD_LOG_OUTPUT=stdout\n")


run()
