"""Settings as people and tools give them: files, kubeadm's flags, logs that others rotate, and what a
lone member does about each."""
import json
import os
import re
import subprocess
import time

from harness import Server, contains, ctl, equal, free_port, run, scratch, test, wait_until, which
from cluster import Cluster


def lines_of(server, message):
    """The log lines with this message, as dictionaries."""
    found = []
    for line in server.logged().splitlines():
        try:
            entry = json.loads(line)
        except ValueError:
            continue
        if isinstance(entry, dict) and entry.get("msg") == message:
            found.append(entry)
    return found


def wait_for(server, message, count=1, seconds=60):
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        found = lines_of(server, message)
        if len(found) >= count:
            return found
        time.sleep(0.05)
    raise AssertionError(f"no {message!r} within {seconds} s:\n{server.logged()[-3000:]}")


def refused(*args, env=None):
    """The `error` of the line with which the server gives up."""
    server = Server()
    server.command = lambda: [server.binary, *args]
    done = subprocess.run(server.command(), capture_output=True, text=True, timeout=30, cwd=server.dir,
                          env=dict(os.environ, **(env or {})), check=False)
    equal(done.returncode, 1, done.stderr)
    return json.loads(done.stderr.splitlines()[-1])["error"]


# The keys of the sample that etcd's releases carry, with the values it has there.
SAMPLE = """\
name: 'default'
data-dir:
wal-dir:
snapshot-count: 10000
heartbeat-interval: 100
election-timeout: 1000
quota-backend-bytes: 0
listen-peer-urls: {peer}
listen-client-urls: {client}
max-snapshots: 5
max-wals: 5
cors:
initial-advertise-peer-urls: {peer}
advertise-client-urls: {client}
discovery:
discovery-fallback: 'proxy'
discovery-proxy:
discovery-srv:
initial-cluster:
initial-cluster-token: 'etcd-cluster'
initial-cluster-state: 'new'
strict-reconfig-check: false
enable-pprof: true
proxy: 'off'
proxy-failure-wait: 5000
proxy-refresh-interval: 30000
proxy-dial-timeout: 1000
proxy-write-timeout: 5000
proxy-read-timeout: 0
client-transport-security:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
peer-transport-security:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
self-signed-cert-validity: 1
log-level: debug
logger: zap
log-outputs: [stderr]
force-new-cluster: false
auto-compaction-mode: periodic
auto-compaction-retention: "1"
cipher-suites: [
  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
]
tls-min-version: 'TLS1.2'
tls-max-version: 'TLS1.3'
"""


@test
def the_sample_file_of_etcd_serves():
    server = Server()
    # The sample has the default ports, for which alone an empty initial-cluster fits.
    text = SAMPLE.format(peer=server.peer_url, client=server.url)
    text = text.replace("initial-cluster:\n", f"initial-cluster: default={server.peer_url}\n")
    path = os.path.join(server.dir, "etcd.conf.yml")
    with open(path, "w", encoding="utf-8") as file:
        file.write(text)
    server.command = lambda: [server.binary, "--config-file", path]
    server.start()
    ctl(server, "put", "a", "b")
    assert os.path.isdir(os.path.join(server.dir, "default.etcd", "member"))
    contains(server.get("/debug/pprof/")[2], "/debug/pprof/")
    contains(server.get("/debug/pprof/cmdline")[2], "--config-file\0" + path)
    equal(server.get("/debug/pprof/heap?debug=1")[0], 200)
    equal(lines_of(server, "ignoring an unsupported configuration setting"), [])
    server.stop()


@test
def what_kubeadm_sets_starts_and_is_done():
    server = Server(flags=["--experimental-initial-corrupt-check=true",
                           "--experimental-watch-progress-notify-interval=5s", "--snapshot-count=10000",
                           "--corrupt-check-time=1s", "--memory-mlock", "--experimental-enable-lease-checkpoint",
                           "--feature-gates=CompactHashCheck=true", "--compact-hash-check-time=1s",
                           "--enable-distributed-tracing", "--auto-compaction-retention=8",
                           "--listen-metrics-urls", f"http://127.0.0.1:{free_port()}"])
    server.flags = [flag for flag in server.flags if not flag.startswith("--feature-gates")] + [
        "--experimental-compact-hash-check-enabled"]
    server.start()
    ctl(server, "put", "a", "b")
    equal(lines_of(server, "starting initial corruption check"), [])
    server.restart()
    wait_for(server, "initial corruption checking passed; no corruption")
    wait_for(server, "finished peer corruption check")
    wait_for(server, "finished compaction hash check")
    equal(lines_of(server, "ignoring an unsupported configuration setting"), [])
    equal(ctl(server, "get", "a", "--print-value-only")[1], "b\n")
    equal(ctl(server, "alarm", "list")[1], "")
    locked = [line for line in open(f"/proc/{server.process.pid}/status", encoding="ascii")
              if line.startswith("VmLck")]
    assert int(locked[0].split()[1]) > 0 or lines_of(
        server, "cannot lock the whole database in memory; it may be swapped out"), locked
    server.stop()


@test
def a_command_line_of_debians_etcd_3_4_starts():
    server = Server(flags=["--debug", "--log-package-levels=etcdserver=DEBUG",
                           "--experimental-backend-bbolt-freelist-type=array"]).start()
    for name in "debug", "experimental-backend-bbolt-freelist-type":
        contains(server.logged(), f'"msg":"--{name} is removed in v3.5. Use ')
    equal(lines_of(server, "ignoring an unsupported configuration setting")[0]["setting"], "--log-package-levels")
    equal(server.get("/debug/pprof/")[0], 200, "as with --log-level=debug")
    ctl(server, "put", "a", "b")
    equal(lines_of(server, "request stats")[0]["response type"], "Put")
    server.stop()


@test
def history_is_compacted_by_itself():
    server = Server(flags=["--auto-compaction-retention=1s"]).start()
    for i in range(5):
        ctl(server, "put", "key", str(i))
    wait_for(server, "completed auto periodic compaction")
    wait_until(lambda: ctl(server, "get", "key", "--rev=2", check=False)[0] != 0, "a compaction of revision 2")
    status, _, err = ctl(server, "get", "key", "--rev=2", check=False)
    equal(status, 1)
    contains(err, "required revision has been compacted")
    equal(ctl(server, "get", "key", "--print-value-only")[1], "4\n")
    server.stop()


@test
def an_address_that_cannot_be_served_is_named():
    text = refused("--listen-client-urls=https://127.0.0.1:1", "--advertise-client-urls=https://127.0.0.1:1")
    contains(text, "TLS key/cert (--cert-file, --key-file) must be provided for client url https://127.0.0.1:1 with HTTPS scheme")
    text = refused("--listen-peer-urls=https://127.0.0.1:1")
    contains(text, "cannot listen on TLS for 127.0.0.1:1: KeyFile and CertFile are not presented")


@test
def a_data_directory_that_cannot_be_read_is_named_in_the_last_line():
    equal(refused("--data-dir", __file__), f"open {__file__}: not a directory")


def written(text, encoding="utf-8"):
    """The path of a configuration file."""
    path = os.path.join(scratch("yaml"), "etcd.yml")
    with open(path, "wb") as file:
        file.write(text.encode(encoding))
    return path


@test
def a_file_that_cannot_be_read_is_refused_with_the_line():
    for text, sentence in (("name: m\npre-vote: maybe\n", "configYAML.pre-vote of type bool (line 2: \"maybe\")"),
                           ("name: [a]\n", "cannot unmarshal array"),
                           ("client-transport-security:\n\tauto-tls: false\n", "line 2: found character that cannot start"),
                           ("\ufefflog-format: x\r\n", "unknown log format: x")):
        contains(refused("--config-file", written(text)), sentence, text)


def checked(*args, status=0):
    """What `etcd --check-config` writes to standard error; it leaves its directory empty."""
    server = Server()
    done = subprocess.run([server.binary, "--check-config", *args], capture_output=True, text=True, timeout=30, cwd=server.dir,
                          check=False)
    equal(done.returncode, status, done.stderr)
    equal(done.stdout, "" if status else "The configuration is valid.\n")
    equal(os.listdir(server.dir), [])
    return done.stderr


@test
def a_configuration_is_judged_without_a_start():
    checked()
    checked("--log-outputs=etcd.log", "--auto-tls", "--listen-client-urls=https://127.0.0.1:1",
            "--advertise-client-urls=https://127.0.0.1:1")
    contains(checked("--name=m1", "--initial-cluster=m2=http://localhost:2380", status=1), "cannot bootstrap the cluster")
    contains(checked("--auto-compaction-retention=1d", status=1), '"msg":"cannot start: invalid configuration"')
    contains(checked("--cert-file=/none", "--key-file=/none", "--listen-client-urls=https://127.0.0.1:1",
                     "--advertise-client-urls=https://127.0.0.1:1", status=1), '"msg":"cannot load the TLS certificates"')
    contains(checked("--auth-token=jwt,pub-key=/none,sign-method=RS256", status=1), "cannot load the JWT key")
    clean = "name: m1\nauto-compaction-retention: 1\ndata-dir: d\n"
    for text, encoding in ((clean, "utf-8"), (clean, "utf-8-sig"), (clean, "utf-16"), (clean.replace("\n", "  \r\n"), "utf-8")):
        checked("--config-file", written(text, encoding))
    contains(checked("--config-file", written("data-dirr: d\n"), status=1),
             '"key":"data-dirr","line":1,"nearest":"data-dir"')


@test
def a_setting_without_effect_fails_the_check_and_is_logged_at_a_start():
    tls = "client-transport-security"
    for text, warning in (("name: a\n---\nquota-backend-bytes: 1\n", 'first YAML document of the configuration file","line":3'),
                          ("---\n---\nname: a\n", "first YAML document"),
                          ("name: a\n...\n[broken\n", "first YAML document"),
                          ("snapshot-count: 5\nname: a\nsnapshot-count: 6\n", '"key":"snapshot-count","line":1,"repeated-at-line":3'),
                          ("name: a\nName: b\n", "duplicate key"),
                          ('{"name": "a", "name": "b"}', "duplicate key"),
                          (f"{tls}: {{auto-tls: true}}\n{tls}: {{auto-tls: false}}\n", "duplicate key"),
                          (f"{tls}: {{auto-tls: true, auto-tls: false}}\n", f'"key":"{tls}.auto-tls"'),
                          (f"{tls}.client-cert-auth: true\n", "unknown key"),
                          ("x-base: &base {data-dirr: d}\n<<: *base\n", '"nearest":"data-dir"'),
                          ("auto-compaction-mode: revision\nauto-compaction-retention: 1h\n", "revision mode"),
                          ("auto-compaction-retention: -1h\n", "negative")):
        contains(checked("--config-file", written(text), status=1), warning, text)
    contains(checked("--auto-compaction-mode=revision", "--auto-compaction-retention=5m", status=1), "revision mode")
    for text in ("---\nname: a\n...\n", "name: a\n---\n# nothing\n---\n", "x-base: &base {name: a}\n<<: *base\nname: b\n",
                 "auto-compaction-mode: revision\nauto-compaction-retention: '1000'\n"):
        checked("--config-file", written(text))
    contains(checked("--config-file", written("<<: {heartbeat-interval: 0}\n<<: {name: a}\n"), status=1), "--heartbeat-interval")
    # Upstream starts with such a file, and so does this server.
    server = Server()
    server.flags = ["--config-file", written(
        f"name: other\nname: default\ndata-dir: {server.data_dir}\nlisten-client-urls: {server.url}\n"
        f"advertise-client-urls: {server.url}\nlisten-peer-urls: {server.peer_url}\ninitial-advertise-peer-urls: {server.peer_url}\n"
        f"initial-cluster: default={server.peer_url}\nauto-compaction-mode: revision\nauto-compaction-retention: 1h\n---\nname: b\n")]
    server.start()
    for warning in ("duplicate key", "first YAML document", "revision mode"):
        contains(server.logged(), warning)
    server.stop()


@test
def a_certificate_beside_http_is_warned_of_and_blanks_in_lists_belong_to_no_name():
    server = Server().start()
    server.flags = ["--cert-file=/none", "--key-file=/none", "--peer-client-cert-auth", "--log-outputs", "stderr, m.log"]
    server.restart()
    equal(lines_of(server, "scheme is http or unix while key and cert files are present; ignoring key and cert files")[0]["client-url"],
          server.url)
    equal(lines_of(server, "scheme is HTTP while --peer-client-cert-auth is enabled; ignoring client cert auth for this URL")[0]["peer-url"],
          server.peer_url)
    equal(os.path.exists(os.path.join(server.dir, "m.log")), True)
    server.stop()


@test
def what_ends_a_start_has_a_title_of_its_own():
    taken = Server().start()
    def title(*args):
        done = subprocess.run([taken.binary, "--data-dir", scratch("title"), *args], capture_output=True, text=True, timeout=30,
                              check=False)
        equal(done.returncode, 1, done.stderr)
        return json.loads(done.stderr.splitlines()[-1])["msg"]
    urls = ["--listen-client-urls", taken.url, "--advertise-client-urls", taken.url]
    peer = f"http://127.0.0.1:{free_port()}"
    peers = ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", f"default={peer}"]
    equal(title(*urls, *peers), "cannot listen on the configured address")
    secure = taken.url.replace("http:", "https:")
    equal(title("--listen-client-urls", secure, "--advertise-client-urls", secure, "--cert-file=/none", "--key-file=/none", *peers),
          "cannot load the TLS certificates")
    equal(title("--auto-compaction-retention=1d", *peers), "cannot start: invalid configuration")
    taken.stop()


@test
def at_debug_level_a_request_a_login_and_a_connection_can_be_followed():
    server = Server(flags=["--log-level=debug"]).start()
    ctl(server, "put", "a-key", "a-value")
    ctl(server, "get", "no-key")
    put = [line for line in lines_of(server, "request stats") if line["response type"] == "Put"][0]
    contains(put["request content"], 'key:"a-key"')
    contains(put["remote"], "127.0.0.1:")
    contains(put["time spent"], "s")
    for words in ("user add root:Secret-1", "user grant-role root root", "auth enable"):
        ctl(server, *words.split(" "))
    ctl(server, "--user=root:Secret-1", "get", "a-key")
    equal(lines_of(server, "password accepted; issuing a token")[0]["user"], "root")
    equal([line.get("user") for line in lines_of(server, "request stats") if line["response type"] == "Range"][-1], "root")
    ctl(server, "get", "a-key", check=False)
    contains(server.logged(), "user name is empty")
    opened = {line["remote"] for line in lines_of(server, "connection opened")}
    assert put["remote"] in opened, (put, opened)
    contains(server.logged(), "became leader at term")
    assert "a-value" not in server.logged() and "Secret-1" not in server.logged()
    server.stop()
    quiet = Server().start()
    ctl(quiet, "put", "a-key", "a-value")
    equal(lines_of(quiet, "request stats") + lines_of(quiet, "connection opened"), [])
    quiet.stop()


@test
def a_log_that_logrotate_truncates_has_no_hole():
    path = os.path.join(scratch("log"), "etcd.log")
    server = Server(flags=["--log-outputs", path]).start()
    size = os.path.getsize(path)
    os.truncate(path, 0)
    server.stop()
    with open(path, "rb") as file:
        text = file.read()
    equal(text[:1], b"{")
    assert len(text) < size, (len(text), size)


@test
def the_log_goes_into_the_pipe_that_standard_output_is():
    server = Server(flags=["--log-outputs=/dev/stdout"])
    process = subprocess.Popen(server.command(), stdout=subprocess.PIPE, stderr=subprocess.PIPE, cwd=server.dir)
    server.process = process
    try:
        for line in process.stdout:
            if b"ready to serve client requests" in line:
                break
        else:
            raise AssertionError("the line did not come")
    finally:
        process.terminate()
        rest = process.communicate(timeout=30)
    contains(rest[0].decode(), "closed etcd server")
    equal(rest[1], b"")


@test
def the_log_has_the_lines_that_tools_wait_for():
    server = Server(flags=["--snapshot-count=10"]).start()
    for i in range(30):
        ctl(server, "put", "key", str(i))
    wait_for(server, "saved snapshot to disk")
    ctl(server, "compaction", "10")
    equal(wait_for(server, "finished scheduled compaction")[0]["compact-revision"], 10)
    copy = os.path.join(server.dir, "copy.db")
    ctl(server, "snapshot", "save", copy)
    server.stop()
    os.truncate(server.log, 0)
    server.start()
    wait_for(server, "ready to serve client requests")
    equal(lines_of(server, "enabled capabilities for version")[0]["cluster-version"], "3.4")
    equal(lines_of(server, "set cluster version from store")[0]["cluster-version"], "3.4")
    equal(lines_of(server, "recovered/added member from store")[0]["recovered-remote-peer-urls"], [server.peer_url])
    equal(lines_of(server, "kvstore restored")[0]["current-rev"], 31)
    server.stop()
    done = subprocess.run([os.path.join(os.path.dirname(server.binary), "etcdutl"), "snapshot", "restore", copy,
                           "--data-dir", os.path.join(server.dir, "restored")], capture_output=True, text=True,
                          check=True)
    added = [json.loads(line.split("\t")[-1]) for line in done.stderr.splitlines() if "\tadded member\t" in line]
    equal(added[0]["added-peer-peer-urls"], ["http://localhost:2380"])


@test
def a_member_of_three_becomes_a_cluster_of_its_own():
    """The directory of one member of a Go cluster, with the command line it had there."""
    stock = which("etcd")
    servers = Cluster(binaries=[stock] * 3, flags=["--logger=zap", "--snapshot-count=20"]).start().members
    first = servers[0]
    for i in range(30):  # beyond a snapshot, whose configuration has three voters
        ctl(first, "put", f"key{i}", str(i))
    ctl(first, "put", "next", "1")  # the commit index of an entry reaches the disk with the next one
    for server in servers:
        server.kill()
    command = first.command()
    ours = Server(name=first.name, data_dir=first.data_dir)
    command[0] = ours.binary
    ours.port, ours.url, ours.dir, ours.log = first.port, first.url, first.dir, first.log + ".ours"
    ours.command = lambda: command + ["--force-new-cluster"]
    ours.start()
    wait_for(ours, "forcing restart member")
    equal(ctl(ours, "get", "key29", "--print-value-only")[1], "29\n")
    members = json.loads(ctl(ours, "member", "list", "-w=json")[1])["members"]
    equal([member["name"] for member in members], ["m1"])
    equal(members[0]["peerURLs"], [first.peer_url])
    ctl(ours, "put", "after", "alone")
    ours.command = lambda: command  # the flag is for one start
    ours.restart()
    equal(ctl(ours, "get", "after", "--print-value-only")[1], "alone\n")
    ours.command = lambda: command + ["--force-new-cluster"]  # and does no harm in another
    ours.restart()
    ours.stop()
    first.start()  # Go's etcd sees the same
    equal(ctl(first, "get", "after", "--print-value-only")[1], "alone\n")
    equal(len(json.loads(ctl(first, "member", "list", "-w=json")[1])["members"]), 1)
    first.stop()


@test
def sizes_take_units_in_flags_variables_and_files():
    extensions = subprocess.check_output([Server().binary, "--help"], text=True, stderr=subprocess.DEVNULL)
    names = re.findall(r"^  --(\S*bytes\S*)", extensions.split("\nExtensions")[1].split("\n\n")[0], re.M)
    assert names
    checked(*(f"--{name}=100MB" for name in names))
    checked("--config-file", written("".join(f"{name}: 1Gi\n" for name in names)))
    contains(refused("--max-memory-bytes=1MB"), "(set to 1000000)")
    contains(refused(env={"ETCD_MAX_MEMORY_BYTES": "1MiB"}), "(set to 1048576)")
    contains(refused("--config-file", written("max-memory-bytes: 1Mi")), "(set to 1048576)")


run()
