"""monitoring/: its rules are tested by promtool, and a Prometheus that watches two clusters under load, ours and
Go's, finds data for all that the rules and the dashboard ask for."""
import json
import os
import re
import subprocess
import time
import urllib.parse
import urllib.request

import yaml

from harness import (ETCDCTL, RECENT, ROOT, Skip, equal, free_port, long_tier, official, run, scratch, skipped_part, test,
                     wait_until, which)
from certificates import Authority, SecureServer
from cluster import Cluster, Load, id_of, must
from pbtiny import message

PLACE = os.path.join(ROOT, "monitoring")
# What the alerts and dashboards of etcd's own mixin use (contrib/mixin of etcd 3.6), with the labels they need.
MIXIN = {
    "etcd_disk_backend_commit_duration_seconds_bucket": {"le"},
    "etcd_disk_wal_fsync_duration_seconds_bucket": {"le"},
    "etcd_mvcc_db_total_size_in_bytes": set(),
    "etcd_mvcc_db_total_size_in_use_in_bytes": set(),
    "etcd_network_client_grpc_received_bytes_total": set(),
    "etcd_network_client_grpc_sent_bytes_total": set(),
    "etcd_network_peer_received_bytes_total": {"From"},
    "etcd_network_peer_round_trip_time_seconds_bucket": {"To", "le"},
    "etcd_network_peer_sent_bytes_total": {"To"},
    "etcd_network_peer_sent_failures_total": {"To"},
    "etcd_server_has_leader": set(),
    "etcd_server_leader_changes_seen_total": set(),
    "etcd_server_proposals_failed_total": set(),
    "etcd_server_quota_backend_bytes": set(),
    "grpc_server_handled_total": {"grpc_code", "grpc_method", "grpc_service", "grpc_type"},
    "grpc_server_handling_seconds_bucket": {"grpc_method", "grpc_service", "grpc_type", "le"},
    "grpc_server_started_total": {"grpc_method", "grpc_service", "grpc_type"},
    "process_resident_memory_bytes": set(),
}
SECONDS = 120
# These alerts measure the machine that runs the test.
OF_THE_MACHINE = {"EtcdLogSlow", "EtcdDatabaseSlow", "EtcdNetworkSlow", "EtcdLoopHeldUp", "EtcdQuotaSoonUsedUp"}
NEEDS_TLS = {"etcdc_tls_certificate_expiry_timestamp_seconds"}


class Prometheus:
    """Scrapes the jobs twice a second."""

    def __init__(self, jobs):
        self.url = f"http://127.0.0.1:{free_port()}"
        folder = scratch("prometheus")
        with open(f"{folder}/prometheus.yml", "w", encoding="utf-8") as file:
            json.dump({"global": {"scrape_interval": "500ms", "evaluation_interval": "1s", "scrape_timeout": "500ms"},
                       "rule_files": [f"{PLACE}/etcd.rules.yml"], "scrape_configs": jobs}, file)
        with open(f"{folder}/log", "wb") as log:
            self.process = subprocess.Popen(
                [which("prometheus"), f"--config.file={folder}/prometheus.yml", f"--storage.tsdb.path={folder}/data",
                 f"--web.listen-address={self.url.partition('//')[2]}", "--log.level=warn"], stdout=log, stderr=log)

    def ask(self, path, **fields):
        with urllib.request.urlopen(f"{self.url}/api/v1/{path}?{urllib.parse.urlencode(fields)}", timeout=10) as answer:
            return json.load(answer)["data"]

    def query(self, expression):
        return self.ask("query", query=expression)["result"]

    def stop(self):
        self.process.terminate()
        self.process.wait(30)


def dashboard(job):
    """{title: query} of each panel, with its variables filled in."""
    with open(f"{PLACE}/dashboard.json", encoding="utf-8") as file:
        panels = json.load(file)["panels"]
    filled = {"$job": job, "$instance": ".*", "$__rate_interval": "5s"}
    found = {}
    for panel in panels:
        for target in panel.get("targets", ()):
            query = target["expr"]
            for name, value in filled.items():
                query = query.replace(name, value)
            found[f"{panel['title']} {target['refId']}"] = query
    return found


def until_nothing_lacks(lacking):
    """Calls it until it returns nothing; returns what it returned last."""
    end = time.monotonic() + SECONDS
    while True:
        try:
            left = lacking()
        except OSError as error:  # Prometheus has not begun
            left = error
        if not left or time.monotonic() > end:
            return left
        time.sleep(0.25)


@test
def the_rules_pass_their_tests():
    done = subprocess.run([which("promtool"), "check", "rules", "etcd.rules.yml"], cwd=PLACE, capture_output=True, text=True,
                          check=False)
    equal(done.returncode, 0, done.stdout + done.stderr)
    done = subprocess.run(["promtool", "test", "rules", "etcd.rules.test.yml", "etcd.rules.days.test.yml"], cwd=PLACE,
                          capture_output=True, text=True, check=False)
    equal(done.returncode, 0, done.stdout + done.stderr)
    done = subprocess.run(["promtool", "check", "config", "prometheus.yml"], cwd=PLACE, capture_output=True, text=True,
                          check=False)
    equal(done.returncode, 0, done.stdout + done.stderr)


@test
def the_configuration_scrapes_a_member_with_tls_and_passwords():
    authority = Authority()
    server = SecureServer(authority, authority.sign("member", "IP:127.0.0.1")).start()
    for command in ("user add root:secret", "auth enable"):
        subprocess.run([ETCDCTL, f"--endpoints={server.url}", "--command-timeout=60s", "--dial-timeout=60s", *server.credentials(),
                        *command.split()], capture_output=True, check=True)
    with open(f"{PLACE}/prometheus.yml", encoding="utf-8") as file:
        text = file.read().replace("/etc/etcd/ca.pem", authority.ca)
    job = dict(yaml.safe_load(text)["scrape_configs"][0], static_configs=[{"targets": [f"127.0.0.1:{server.port}"]}])
    prometheus = Prometheus([job])
    try:
        # EtcdDatabaseSlow relies on an idle member having nothing pending.
        equal(until_nothing_lacks(lambda: not prometheus.query('etcdc_backend_pending_bytes{job="etcd"} == 0')), False)
    finally:
        prometheus.stop()


@test
@long_tier
def prometheus_finds_all_that_rules_and_dashboards_ask_for():
    which("prometheus")
    clusters = {"etcd-c": Cluster(flags=["--metrics=extensive"])}
    try:
        theirs = official(RECENT) + "/etcd"
        clusters["etcd-go"] = Cluster(flags=["--metrics=extensive"], binaries=[theirs] * 3)
    except Skip as why:
        skipped_part("an upstream cluster", why)
    loads = [Load(cluster.start().members, writers=2) for cluster in clusters.values()]
    watches = [subprocess.Popen([ETCDCTL, "--endpoints", cluster.endpoints, "watch", "writer/", "--prefix"],
                                stdout=subprocess.DEVNULL) for cluster in clusters.values()]
    prometheus = Prometheus([{"job_name": name, "static_configs": [{"targets": cluster.endpoints.split(",")}]}
                             for name, cluster in clusters.items()])
    try:
        for job in clusters:
            def empty(job=job):
                clusters[job].ctl("get", "x", "--rev=1000000000", check=False)  # for the panel of failures
                return [title for title, query in dashboard(job).items()
                        if not prometheus.query(query) and (job == "etcd-c" or "etcdc_" not in query)]
            equal(until_nothing_lacks(empty), [], f"{job}: panels without data")

            def lacking(job=job):
                labels = {name: [set(one["metric"]) - {"__name__", "instance", "job"}
                                 for one in prometheus.query(f'{name}{{job="{job}"}}')] for name in MIXIN}
                if job == "etcd-go":  # where there is no series of failures before the first one
                    labels["etcd_network_peer_sent_failures_total"].append({"To"})
                return [(name, found[:1]) for name, found in labels.items() if MIXIN[name] not in found]
            equal(until_nothing_lacks(lacking), [], f"{job}: what etcd's mixin uses")
            query = f'sum(last_over_time(etcd_server_has_leader{{job="{job}"}}[1m])) == 3'
            wait_until(lambda: prometheus.query(query), query)

        def all_rules():
            return [rule for group in prometheus.ask("rules")["groups"] for rule in group["rules"]]

        # A rule may not have been evaluated yet, and a scrape that timed out makes an alert pending until the next one.
        equal(until_nothing_lacks(lambda: [rule for rule in all_rules() if rule["health"] != "ok" or
                                           (rule["alerts"] and rule["name"] not in OF_THE_MACHINE)]),
              [], "failed rules, and alerts of healthy clusters")
        # As with upstream, the metric of alarms has no series before the first one.
        ours = clusters["etcd-c"]
        must(ours.members, "Maintenance/Alarm", message(f1=1, f2=id_of(ours.members[0]), f3=1))  # activates NOSPACE
        names = set(re.findall(r"\b((?:etcdc?|grpc|process)_\w+|up)\{", " ".join(rule["query"] for rule in all_rules()))) - NEEDS_TLS
        equal(until_nothing_lacks(lambda: [name for name in names if not prometheus.query(f'last_over_time({name}{{job="etcd-c"}}[1m])')]),
              [], "what the rules use")
        ours.ctl("alarm", "disarm")
    finally:
        prometheus.stop()
        for watch in watches:
            watch.kill()
            watch.wait()
    for load in loads:
        load.stop()
    for cluster in clusters.values():
        cluster.stop()


run()
