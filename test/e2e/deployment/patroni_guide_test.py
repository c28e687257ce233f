"""docs/deployment/patroni.md: two Patroni nodes use three members with TLS and authentication, through the page's
procedures and through the mistakes that it warns of."""
import json
import os
import shutil
import sys
import time

from harness import Server, contains, equal, long_tier, run, scratch, test, wait_until
from alone import be_alone, need_to_be_alone
from certificates import Authority
from guides import Guide
from patroni_node import LEADER, REPLICA, Member, reason_to_skip, wait

ADDRESSES = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
ENDPOINTS = ",".join(f"https://{address}:2379" for address in ADDRESSES)
PREFIX = "/service/demo/"
TTL_SECONDS = 20  # as patroni_node.py configures it
SECONDS = 120


class Host(Server):
    def __init__(self, address, authority):
        super().__init__(name=address)
        self.url, self.peer_url = f"https://{address}:2379", f"http://{address}:2380"
        certificate, key = authority.sign(address, f"IP:{address}")
        self.flags = [f"--cert-file={certificate}", f"--key-file={key}"]


class Site(Guide):
    """The result of the section "Set up": `one` is the primary, and `two` its replica."""

    def __init__(self):
        need_to_be_alone()
        super().__init__("patroni.md")
        authority = Authority()
        directory = scratch("public")
        os.chmod(directory, 0o755)
        ca = shutil.copy(authority.ca, directory)
        self.hosts = [Host(address, authority) for address in ADDRESSES]
        self.initial_cluster = "--initial-cluster=" + ",".join(f"{host.name}={host.peer_url}" for host in self.hosts)
        for host in self.hosts:
            host.flags.append(self.initial_cluster)
        self.env.update(ETCDCTL_ENDPOINTS=ENDPOINTS, ETCDCTL_CACERT=ca, ETCDCTL_USER="root:root")
        self.one, self.two = (Member(name, self.yaml().replace("/etc/etcd/ca.pem", ca)) for name in ("one", "two"))

    def __enter__(self):
        try:
            self.set_up_etcd()
            self.start(self.one, LEADER)
            self.start(self.two, REPLICA)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *error):
        self.stop_patroni()
        for host in self.hosts:
            host.kill()

    def stop_patroni(self):
        for node in (self.one, self.two):
            if node.process is not None and node.process.poll() is None:
                node.kill()

    def start_etcd(self):
        for host in self.hosts:
            host.start(wait=False)
        wait_until(lambda: self.attempt("etcdctl endpoint health").returncode == 0, self.hosts[0].logged)

    def set_up_etcd(self):
        self.start_etcd()
        self.run("etcdctl user add root:root; etcdctl auth enable")
        self.follow("Set up")

    def start(self, node, roles):
        node.start()
        self.await_role(node, roles)

    def await_role(self, node, roles):
        started = [one for one in (self.one, self.two) if one.process]
        wait(lambda: node.is_running_as(roles), SECONDS, f"{node.name} is not {roles[-1]}", *started)

    def get(self, key):
        return self.run(f"etcdctl get {PREFIX}{key} --print-value-only").strip()

    def revision(self):
        return json.loads(self.run("etcdctl get any -w json"))["header"]["revision"]

    def fail_over(self):
        self.one.kill()
        self.await_role(self.two, LEADER)

    def restore(self, snapshot):
        for host in self.hosts:
            host.kill()
        token = time.time_ns()
        for host in self.hosts:
            shutil.rmtree(host.data_dir)
            self.run(f"etcdutl snapshot restore {snapshot} --data-dir {host.data_dir} --name {host.name} {self.initial_cluster} "
                     f"--initial-advertise-peer-urls {host.peer_url} --initial-cluster-token {token} "
                     f"--bump-revision {token // 10**6} --mark-compacted")
        self.start_etcd()


@test
def patroni_tolerates_a_failed_member_and_follows_a_reverted_configuration():
    with Site() as site:
        site.env["REVISION"] = str(site.revision())
        site.run(f"""patronictl -c {site.one.config} edit-config --force --pg work_mem=7MB""")
        wait(lambda: site.one.sql("show work_mem") == "7MB", SECONDS, "the change has no effect", site.one)
        site.follow("Undo a configuration change")
        wait(lambda: site.one.sql("show work_mem") == "4MB", SECONDS, "the revert has no effect", site.one)

        for host in site.hosts:  # One of them is the member that Patroni uses.
            host.kill()
            time.sleep(TTL_SECONDS / 2)
            host.start(wait=False)
            wait_until(lambda: site.attempt("etcdctl endpoint health").returncode == 0, host.logged)
        assert site.one.is_running_as(LEADER), site.one.log()
        equal((site.get("leader"), site.one.state()["timeline"]), ("one", 1))


@test
def a_revert_leaves_the_leader_key_alone_unless_it_includes_leased_keys():
    with Site() as site:
        before = site.revision()
        site.fail_over()
        wait_until(lambda: site.get("history"), "the timeline history")
        site.two.kill()  # It would write the keys again before the test reads them.
        done = site.attempt(f"etcdctl revert {PREFIX} --prefix --rev {before} --max-deletes=10")
        equal(done.returncode, 0, done.stderr)
        contains(done.stderr, f"{PREFIX}leader")
        equal((site.get("leader"), site.get("history")), ("two", ""))
        site.run(f"etcdctl revert {PREFIX}leader --rev {before} --include-leased")
        equal(site.get("leader"), "one")

        wait_until(lambda: not site.get("leader"), "the expiry of the lease")
        site.run(f"etcdctl undelete {PREFIX} --prefix --rev {before}")
        equal(site.get("leader"), "")
        site.run(f"etcdctl undelete {PREFIX}leader --include-leased")
        site.start(site.two, REPLICA)
        time.sleep(1.5 * TTL_SECONDS)
        equal((site.get("leader"), site.two.is_running_as(REPLICA)), ("one", True))
        site.run(f"etcdctl del {PREFIX}leader")
        site.await_role(site.two, LEADER)


@test
def a_restore_keeps_the_primary_only_if_the_leader_key_is_deleted():
    with Site() as site:
        site.run(f"ETCDCTL_ENDPOINTS={site.hosts[0].url} etcdctl snapshot save before.db")
        site.fail_over()
        site.two.sql("create table t as select 1 as n")

        site.stop_patroni()
        site.restore("before.db")
        equal(site.get("leader"), "one")
        site.follow("Restore etcd")
        site.start(site.two, LEADER)
        site.start(site.one, REPLICA)
        equal(site.two.sql("select n from t"), "1")

        site.restore("before.db")
        site.await_role(site.one, LEADER)
        wait(lambda: not site.two.is_running_as(LEADER), SECONDS, "two is still a primary", site.two)


@test
@long_tier
def a_paused_patroni_moves_to_an_empty_cluster_without_a_failover():
    with Site() as site:
        site.run(f"patronictl -c {site.one.config} edit-config --force --pg work_mem=7MB")
        site.run(f"patronictl -c {site.one.config} pause --wait")
        started = site.one.sql("select pg_postmaster_start_time()")
        for node in (site.one, site.two):
            node.process.terminate()
            node.process.wait(SECONDS)
        for host in site.hosts:
            host.kill()
            shutil.rmtree(host.data_dir)
        site.set_up_etcd()
        site.start(site.one, LEADER)
        wait(lambda: site.get("leader") == "one", SECONDS, "one has not taken the leader key", site.one)
        site.start(site.two, REPLICA)
        site.run(f"patronictl -c {site.one.config} resume")
        contains(site.get("config"), "7MB")
        equal((site.one.sql("select pg_postmaster_start_time()"), site.one.state()["timeline"]), (started, 1))


if __name__ == "__main__":
    if why_not := reason_to_skip():
        print(f"1..0 # SKIP {why_not}")
        sys.exit(0)
    be_alone(ADDRESSES)
    run()
