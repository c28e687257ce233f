"""`etcdctl diagnose`: healthy clusters, limited permissions, the bundle, and its agreement with top, the alerts and the
manual. diagnose_faults_test.py injects the faults."""
import gzip
import json
import os
import re
import shutil
import signal
import subprocess
import tarfile
import threading
import time

from harness import (ETCD, RECENT, ROOT, Server, Skip, contains, ctl, equal, free_port, if_official, long_tier, run, scratch,
                     test, wait_until)
from certificates import Authority, SecureServer
from cluster import Load, same_state, status
from diagnosis import (OF_THE_MACHINE, concurrently, diagnose, first_finding, host_fault, on_sick_host, problems, rules, sick_cluster,
                       unchecked)

MARKER = "zq7marker"


def read(path):
    with open(os.path.join(ROOT, path), encoding="utf-8") as file:
        return file.read()


def fits_the_screen(text):
    lines = text.splitlines()
    assert len(lines) < 24 and max(map(len, lines)) <= 80, text


def unexplained(report):
    return [finding for finding in report["findings"] if finding["rule"] not in OF_THE_MACHINE and not finding["past"]
            and (finding["rule"], finding["severity"]) != ("member-warnings", "info")]


def critical(report):
    return [finding for finding in report["findings"] if finding["severity"] == "critical"]


@test
def every_rule_links_to_the_manual_and_follows_its_causes():
    earlier = set()
    for name, rule in rules().items():
        page, _, anchor = rule["manual"].partition("#")
        headings = re.findall(r"^#+ (.*)", read(f"docs/{page}"), re.M)
        contains(["", *(re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings)], anchor, name)
        equal(set(rule["causes"]) - earlier, set(), f"causes of {name}")
        earlier.add(name)


@test
def each_alert_belongs_to_one_rule_and_the_manual_lists_both():
    alerts = re.findall(r"alert: (\w+)", read("monitoring/etcd.rules.yml"))
    equal(sorted(alert for rule in rules().values() for alert in rule["alerts"]), sorted(alerts))
    table = read("docs/operations/troubleshooting.md").split("## Findings")[1].split("\n## ")[0]
    rows = [row.split(" | ", 1) for row in table.splitlines() if row.startswith("| `")]
    listed = {name: re.findall(r"Etcd\w+", rest) for names, rest in rows for name in re.findall(r"`(.*?)`", names)}
    equal(listed, {name: rule["alerts"] for name, rule in rules().items()})


@test
def a_new_idle_cluster_has_no_finding_and_is_not_written_to():
    def scenario(binary):
        single, cluster = on_sick_host(Server(binary=binary)).start(), sick_cluster(binary, ["--election-timeout=2000"]).start()
        for server in (single, cluster.members[0]):
            equal(unexplained(diagnose(server, "--command-timeout=30s")), [], binary)
        before = status(single)["index"]
        _, text, error = ctl(single, "diagnose", "--duration=1s", check=False)
        equal((status(single)["index"], error), (before, ""))
        contains(text, "backup: no --backup-dir was given")
        contains(text, "slow-disk on default: too few writes")
        fits_the_screen(text)
        fits_the_screen(ctl(cluster.members[0], "diagnose", "--duration=1s", check=False)[1])
        for server in (single, *cluster.members):
            server.kill()
    concurrently([ETCD, *if_official(RECENT)], scenario)


@test
@long_tier
def the_kubernetes_mix_causes_no_critical_finding():
    built = subprocess.run([f"{ROOT}/tools/go-load"], capture_output=True, text=True, check=False)
    if built.returncode == 1:  # Go or its modules are missing.
        raise Skip(built.stderr.strip())
    cluster = sick_cluster(flags=["--election-timeout=3000"]).start()
    command = [built.stdout.strip(), "-endpoints", cluster.endpoints, "-timeout=60s", "-nodes=256", "-pods=300"]
    subprocess.run([*command, "k8s-create"], stdout=subprocess.DEVNULL, check=True)
    mix = ["-seconds=4", "-write-rate=200", "-list-every=0.5s", "-compact-every=1s", "-event-ttl=600s", "k8s-mix"]
    with subprocess.Popen([*command, *mix], stdout=subprocess.DEVNULL) as load:
        reports = []
        while load.poll() is None:
            reports.append(diagnose(cluster.members[0], "--command-timeout=30s"))
    equal((load.returncode, len(reports) > 0), (0, True))
    equal([finding for report in reports for finding in critical(report)], [])
    cluster.stop()


@test
@long_tier
def a_rolling_restart_causes_no_critical_finding():
    cluster = sick_cluster().start()
    load = Load(cluster.members, writers=1)
    reports = []
    is_over = threading.Event()

    def observe():
        while not is_over.is_set():
            reports.append(diagnose(cluster.members[0], "--endpoints", cluster.endpoints))
    observer = threading.Thread(target=observe)
    observer.start()
    try:
        for member in cluster.members:
            member.stop()
            wait_until(lambda member=member: any(finding["rule"] == "member-down" and finding["member"] == member.name
                                                 for report in reports for finding in report["findings"]), "the stop to be seen")
            member.start()
    finally:
        is_over.set()
        observer.join()
    load.stop()
    equal([finding for report in reports for finding in critical(report)], [])
    cluster.stop()


@test
def it_works_without_permissions_and_without_a_quorum():
    def scenario(binary):
        cluster = sick_cluster(binary, ["--bcrypt-cost=4"]).start()
        first, second, third = cluster.members
        second_id = f"{status(second)['id']:x}"
        for words in ("user add root:r", "user grant-role root root", "user add app:a", "auth enable"):
            ctl(first, *words.split())
        anonymous = diagnose(first, "--command-timeout=30s")
        equal(critical(anonymous), [], binary)
        equal(("nospace-alarm" in unchecked(anonymous), "descriptors" in unchecked(anonymous)), (False, False), str(anonymous))
        code, output, error = ctl(first, "diagnose", "--user=app:wrong", "--dial-timeout=30s", check=False)
        equal((code, output), (2, ""))
        contains(error, "authentication failed")
        second.kill()
        first_finding(first, "member-down", second.name, "--user=app:a")
        path = os.path.join(scratch("bundle"), "support.tar.gz")
        contains(unchecked(diagnose(first, "--user=app:a", f"--bundle={path}")), "member-warnings")
        equal([name for name in bundle_files(path) if name.endswith(("warnings.txt", "settings.txt"))], [])
        first_finding(first, "member-down", second_id)
        third.kill()
        wait_until(lambda: first.metric("etcd_server_has_leader") == 0, "the loss of the leader")
        finding = first_finding(first, "no-leader", "", "--user=root:r", "--dial-timeout=300ms", "--command-timeout=1s")
        equal(finding["severity"], "critical")
        first.kill()
    concurrently([ETCD, *if_official(RECENT)], scenario)


@test
def an_expired_generated_certificate_matters_only_to_a_client_that_verifies_it():
    authority = Authority()
    expired = authority.sign_until("old", time.time() - 60, names="IP:127.0.0.1")
    metrics = Server()
    server = on_sick_host(Server(flags=["--auto-tls", "--peer-auto-tls", f"--listen-metrics-urls={metrics.url}"]))
    server.url, server.peer_url = (url.replace("http:", "https:") for url in (server.url, server.peer_url))
    server.get = metrics.get
    for use in ("client", "peer"):
        os.makedirs(f"{server.data_dir}/fixtures/{use}")
        for source, name in zip(expired, ("cert.pem", "key.pem"), strict=True):
            shutil.copy(source, f"{server.data_dir}/fixtures/{use}/{name}")
    server.start(wait=False).wait_healthy()
    equal(unexplained(diagnose(server, "--insecure-skip-tls-verify", "--command-timeout=30s")), [])
    equal(re.findall(r"^etcdc_tls_\w*certificate\S*", server.get("/metrics")[2], re.M),
          [f'etcdc_tls_generated_certificate_expiry_timestamp_seconds{{use="{use}"}}' for use in ("client", "peer")])
    equal(first_finding(server, "certificate-expiry", None, f"--cacert={authority.ca}")["severity"], "critical")
    server.kill()


@test
def metrics_urls_replace_a_grpc_port_without_http():
    def scenario(binary):
        url = f"http://127.0.0.1:{free_port()}"
        server = on_sick_host(Server(binary=binary, flags=[f"--listen-client-http-urls={url}"]))
        server.start(wait=False)
        if binary == ETCD:
            wait_until(lambda: "descriptors" not in unchecked(diagnose(server)), "the metrics in a Report")
        else:
            first_finding(server, "no-metrics", "")
        path = os.path.join(scratch("bundle"), "support.tar.gz")
        report = diagnose(server, f"--metrics-urls=http://127.0.0.1:{free_port()},{url}", "--command-timeout=30s", f"--bundle={path}")
        equal([line for line in bundle_files(path)["etcd-bundle/missing.txt"].splitlines() if b"--enable-pprof" not in line], [])
        equal((unexplained(report), "descriptors" in unchecked(report)), ([], False), binary)
        server.kill()
    concurrently([ETCD, *if_official(RECENT)], scenario)


@test
def top_and_member_list_show_the_same_cluster():
    cluster = sick_cluster().start()
    leader = cluster.leader()
    slow, down = cluster.others(leader)
    same_state(cluster.members)
    down.kill()
    load = Load([leader], writers=1)
    with host_fault(slow, "slow-disk"):
        seen = {}

        def top_finds_both():
            seen.update(json.loads(ctl(leader, "top", "--interval=1500ms", "-w", "json")[1]))
            found = {(finding["rule"], finding["member"]) for finding in problems(seen["diagnosis"])}
            return {("slow-disk", slow.name), ("member-down", down.name)} <= found
        wait_until(top_finds_both, lambda: str(seen))
        equal(seen["state"], "degraded")
        assert next(member for member in seen["members"] if member["name"] == slow.name)["fsync_seconds"] >= 0.2, seen
        fits_the_screen(ctl(leader, "diagnose", "--duration=1s", check=False)[1])
        text = ctl(leader, "top", "--once")[1]
    load.stop()
    assert max(map(len, text.splitlines())) <= 80, text
    contains(text, f"\nWARNING {down.name}: the member is down [member-down]\n")
    listed = json.loads(ctl(leader, "member", "list", "--status", "-w", "json")[1])
    by_name = {member["name"]: member for member in listed["members"]}
    equal([(by_name[one.name]["state"], "lag" in by_name[one.name], by_name[one.name]["client_urls"]) for one in (leader, down)],
          [("ok", True, [leader.url]), ("down", False, [down.url])])
    equal((listed["failure_tolerance"], listed["failure_tolerance_max"]), (0, 1))
    table = ctl(leader, "member", "list", "--status", "-w", "table")[1]
    assert re.search(rf"\| +{by_name[down.name]['id']} \| +{down.name} \| +{down.url} \| +no answer \| +\|\n", table), table
    contains(table, "\nfailure tolerance: 0")
    cluster.stop()


def bundle_files(path):
    """The contents by name; profiles are decompressed."""
    with tarfile.open(path) as archive:
        files = {entry.name: archive.extractfile(entry).read() for entry in archive}
    return {name: gzip.decompress(data) if data[:2] == b"\x1f\x8b" else data for name, data in files.items()}


@test
def no_value_and_no_secret_is_in_a_bundle():
    authority = Authority(days=365)
    shown = authority.sign("server", "IP:127.0.0.1")
    signing_key = os.path.join(scratch("jwt"), "key")
    with open(signing_key, "w", encoding="ascii") as key:
        key.write(f"{MARKER}-jwt-key")

    def scenario(binary):
        secrets = [f"--initial-cluster-token={MARKER}", "--discovery-password", f"--{MARKER}", f"-discovery-user={MARKER}",
                   f"--cors=http://u:{MARKER}@localhost:1", f"--auth-token=jwt,sign-method=HS256,priv-key={signing_key}"]
        server = SecureServer(authority, shown, binary=binary, name="../m 1",
                              flags=["--enable-pprof", "--bcrypt-cost=4", "--snapshot-count", "12345", *secrets])
        server.env = {"SECRET": MARKER}
        server.start()
        flags = ["--endpoints", server.url, *server.credentials()]
        for words in (f"put key {MARKER}", f"user add root:{MARKER}", "user grant-role root root", "auth enable"):
            ctl(server, *flags, *words.split())
        ctl(server, *flags, f"--user=root:wrong-{MARKER}", "--dial-timeout=30s", "get", "key", check=False)
        path = os.path.join(scratch("bundle"), "support.tar.gz")
        flags += [f"--user=root:{MARKER}", "--command-timeout=30s", f"--bundle={path}"]
        report = diagnose(server, *flags)
        files = bundle_files(path)
        equal(os.stat(path).st_mode & 0o777, 0o600)
        with open(shown[1], "rb") as key:
            needles = [MARKER.encode(), MARKER.encode().hex().encode(), key.read().splitlines()[1], b"$2a$", b"$2b$", b"eyJhbGci"]
        equal([(name, needle) for name, data in files.items() for needle in needles if needle in data], [], binary)
        equal(json.loads(files["etcd-bundle/diagnosis.json"]), report)
        equal(files["etcd-bundle/missing.txt"], b"")
        own = {name.rsplit("/", 1)[1]: data for name, data in files.items() if re.match(r"etcd-bundle/___m_1-\w+/[\w.-]+$", name)}
        wanted = {"status.json", "metrics-start.txt", "metrics-end.txt", "command-line.txt", "stacks.txt", "heap.pprof", "cpu.pprof"}
        equal(wanted - {name for name, data in own.items() if data}, set(), binary)
        contains(own["command-line.txt"], b"\n--snapshot-count\n12345\n--initial-cluster-token=(hidden)\n")
        if binary == ETCD:
            contains([(one["user"], one["host"]) for one in json.loads(own["clients.json"])["clients"]], ("root", "127.0.0.1"))
            contains(own["warnings.txt"], b"invalid authentication was requested")
            equal({b"--snapshot-count=12345", b"--max-txn-ops=128"} - set(own["settings.txt"].splitlines()), set())
        code, output, error = ctl(server, "diagnose", *flags, check=False)
        equal((code, output, bundle_files(path)), (6, "", files), error)
        server.stop()
    concurrently([ETCD, *if_official(RECENT)], scenario)


@test
def a_bundle_of_a_cluster_that_hangs_is_written_in_bounded_time():
    server = on_sick_host(Server()).start()
    path = os.path.join(scratch("bundle"), "support.tar.gz")
    server.pause()
    try:
        report = diagnose(server, "--command-timeout=300ms", f"--bundle={path}")  # ctl() fails if it does not return.
    finally:
        server.process.send_signal(signal.SIGCONT)
    equal(report["findings"][0]["rule"], "cluster-unreachable")
    contains(bundle_files(path)["etcd-bundle/missing.txt"], b"metrics-start.txt: context deadline exceeded")
    for wrong in (["--duration=10ms"], ["--duration=1h"], ["-w", "table"]):
        code, output, _ = ctl(server, "diagnose", *wrong, check=False)
        equal((code != 0, output), (True, ""), str(wrong))
    server.stop()


run()
