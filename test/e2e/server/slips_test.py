"""For each setting, an ordinary slip gets a message that names it, from a start and from `--check-config`.

The settings come from the flag reference. A new one gets the slips that its name and default suggest."""
import json
import os
import re
import shutil
import subprocess
import threading
from pathlib import Path

from harness import IS_SHORT, ROOT, Server, contains, ctl, equal, free_port, run, scratch, test
from certificates import Authority

ROWS = re.findall(r"(?m)^\| `--([\w.-]+)` \| (?:`(.*?)` )?\| (.*) \|$", Path(ROOT, "docs/reference/flags.md").read_text())
# Any text is valid, or only another host can tell.
FREE_TEXT = re.compile(r"name|initial-cluster-token|host-whitelist|.*-allowed-.*|.*-(user|password)|distributed-tracing-(address|service-name|instance-id)|"
                       r"discovery(-token|-proxy|-srv|-srv-name|-endpoints)?|join|config-file|help")
UPSTREAM_WORDING = {"initial-cluster": "initial cluster", "log-rotation-config-json": "log rotation config"}
authority = Authority()
CERT, KEY = authority.sign("member", "IP:127.0.0.1")
FILES = scratch("files")
EMPTY, MISSING = f"{FILES}/empty", f"{FILES}/none/missing"
Path(EMPTY).touch()
NOBODY = f"https://127.0.0.1:{free_port()}"


def base(server):
    return {"name": "m", "data-dir": server.data_dir, "listen-client-urls": server.url, "advertise-client-urls": server.url,
            "listen-peer-urls": server.peer_url, "initial-advertise-peer-urls": server.peer_url, "unsafe-no-fsync": "true"}


def as_flags(settings):
    return [f"--{name}={value}" for name, value in settings.items()]


def as_file(server, settings):
    path = Path(server.dir, "etcd.json")
    path.write_text(json.dumps(base(server) | settings))
    return [f"--config-file={path}"]


def complains(server, name, args):
    """Returns as soon as a warning or an error names the setting."""
    pattern = UPSTREAM_WORDING.get(name, rf'(--| -|"){name}(?![\w-])')
    with subprocess.Popen([server.binary, *args], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True, cwd=server.dir) as process:
        timeout = threading.Timer(30, process.kill)
        timeout.start()
        is_named = False
        for line in process.stderr:
            if '"level":"info"' not in line and re.search(pattern, line) and not line.startswith(" "):
                is_named = True
                break
        timeout.cancel()
        process.kill()
        process.is_awaited = True  # It may have refused the value, or only warned.
        return is_named


def context(server, name):
    """Returns the settings with which a start uses the one of this name."""
    if re.fullmatch("join-(cert|key|cacert|password-file)", name):
        return {"join": NOBODY, "join-cert": CERT, "join-key": KEY, "join-cacert": authority.ca, "join-user": "root"}
    if re.fullmatch("discovery-(cert|key|cacert)", name):
        return {"discovery-endpoints": NOBODY, "discovery-token": "t", "discovery-cert": CERT, "discovery-key": KEY, "discovery-cacert": authority.ca}
    if re.search("(cert|key|ca|crl)-file", name):
        side, kind, url = ("peer-", "peer", server.peer_url) if name.startswith("peer-") else ("", "client", server.url)
        settings = {f"listen-{kind}-urls": url.replace("http:", "https:"), f"{side}cert-file": CERT, f"{side}key-file": KEY, f"{side}trusted-ca-file": authority.ca}
        if re.search("client-(cert|key)", name):
            settings |= {f"{side}client-cert-file": CERT, f"{side}client-key-file": KEY}
            settings |= {} if side else {"proxy": "on", "initial-cluster": f"other={NOBODY}"}
        return settings
    return {"enable-log-rotation": "true", "log-outputs": "stderr,log"} if name == "log-rotation-config-json" else {}


def is_duration(name, default):
    return name == "backend-batch-interval" or re.fullmatch(r"(\d+(ms|[smh]))+", default)


def slips(name, default, text):
    if name == "env-file":  # An empty one is valid.
        return [MISSING, FILES, KEY]
    if re.search("(-file|-cert|-key|-cacert|restore-from)$", name):
        return [MISSING, EMPTY, FILES, CERT if "key" in name else KEY] + ([CERT] if re.search("ca-file|cacert", name) else [])
    if name.endswith("-dir"):
        return [EMPTY]
    if name in ("audit-log", "log-outputs"):
        return [MISSING, FILES]
    if name.endswith("-urls"):
        return ["127.0.0.1:1", "http://:1" if "advertise" in name else "http://host.invalid:1"]
    if is_duration(name, default):
        return ["30"] if name.startswith("raft-") else ["30", "-1s"]
    if "-bytes" in name or ("milliseconds" in text and name != "heartbeat-interval"):
        return ["8"]
    return ["-2"] if re.fullmatch(r"-?\d+", default) else ["slip"]


@test
def every_slip_is_named():
    assert len(ROWS) > 150
    silent = []
    for name, default, text in ROWS:
        if FREE_TEXT.fullmatch(name) or text.startswith("Has no effect") or name.startswith("experimental-"):
            continue
        if IS_SHORT and default in ("true", "false"):
            continue
        server = Server()
        cases = [as_flags(base(server) | context(server, name) | {name: value}) for value in slips(name, default, text)]
        if is_duration(name, default) and not name.startswith("discovery-"):
            cases.append(as_file(server, {name: 3600000, "cluster-size": 1}))
        for args in cases[-1:] if IS_SHORT else cases:
            shutil.rmtree(server.data_dir, ignore_errors=True)
            silent += [f"{name} {mode} {[arg for arg in args if arg.startswith(f'--{name}=')]}"
                       for mode in (["--check-config"], []) if not complains(server, name, args + mode)]
    assert not silent, "\n".join(silent)


def outcome(server, *args, env=None):
    done = subprocess.run([server.binary, *args], capture_output=True, text=True, cwd=server.dir, env=os.environ | (env or {}), timeout=30, check=False)
    return done.returncode, done.stderr.splitlines()[-1]


@test
def an_implausible_timeout_removes_no_member():
    for value, seconds in ((3600000, 0), (3.6e6, 0), (14 * 86400000, 0), ("5ms", 0), (3600 * 10**9, 3600)):
        server = Server()
        server.flags = as_file(server, {"dead-member-timeout": value, "cluster-size": 1})
        equal(outcome(server, "--check-config", *server.flags)[0], 0 if seconds else 1, value)
        assert re.search(rf'"dead-member-timeout".*"{seconds}s?"', server.start().get("/metrics")[2]), value
        server.stop()


@test
def a_key_as_the_ca_stops_the_start():
    for name in ("trusted-ca-file", "peer-trusted-ca-file"):
        server = Server()
        for mode in (["--check-config"], []):
            equal(outcome(server, *mode, *as_flags(base(server) | context(server, name) | {name: KEY}))[0], 1)


@test
def a_protection_that_the_file_overrides_stops_only_the_first_start():
    server = Server()
    file = as_file(server, {"scrub-interval": "1h"})
    protections = {"restore-from": EMPTY, "initial-root-password-file": EMPTY, "restore-to-revision": "5", "audit-log": "audit", "join": NOBODY,
                   "sandbox": "strict", "on-inconsistency": "resync", "join-replace": "false", "read-replica": "true"}
    for name, value in protections.items():
        variable = "ETCD_" + name.upper().replace("-", "_")
        for mode in (["--check-config"], []):
            for typed, (status, error) in ((name, outcome(server, *file, *mode, f"--{name}={value}")),
                                           (variable, outcome(server, *file, *mode, env={variable: value}))):
                equal(status, 1, typed)
                contains(error, typed)
    server.env = {"ETCD_SCRUB_INTERVAL": "60m", "ETCD_DATA_DIR": "replaced"}
    equal(outcome(server, *file, "--check-config", env=server.env)[0], 0)
    contains(outcome(server, *file, "--check-config", "--client-cert-auth")[1], "--client-cert-auth")
    server.flags = [*file, "--auto-tls"]  # upstream starts with this
    server.start().stop()
    server.flags = file + as_flags(protections)
    equal(outcome(server, *server.flags, "--check-config")[0], 0)
    ctl(server.start(), "put", "a", "1")
    server.stop()


@test
def a_misspelled_protection_stops_the_first_start():
    for key in ("restore_from", "inital-root-password-file"):
        server = Server()
        status, error = outcome(server, *as_file(server, {key: EMPTY}))
        equal(status, 1, key)
        contains(error, key)


@test
def the_check_reads_the_snapshot_and_the_database():
    server = Server().start()
    snapshot = Path(server.dir, "snapshot")
    ctl(server, "snapshot", "save", str(snapshot))
    server.stop()
    contains(outcome(server, "--check-config", f"--data-dir={server.data_dir}", "--wal-dir=other")[1], "--wal-dir")
    equal(outcome(server, "--check-config", f"--restore-from={snapshot}")[0], 0)
    snapshot.write_bytes(snapshot.read_bytes()[:-32] + bytes(32))
    equal(outcome(server, "--check-config", f"--restore-from={snapshot}")[0], 1)


run()
