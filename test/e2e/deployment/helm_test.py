"""docs/deployment/helm.md: Helm installs the chart into a real control plane, whose pods run as processes (kubelet.py).
The tests run the page's commands, mostly under load, and check that no acknowledged write is lost."""
import base64
import http.client
import json
import os
import shlex
import ssl
import sys
import threading
import time
import urllib.request
from pathlib import Path

from harness import ROOT, Server, Skip, contains, equal, run, test, wait_until
from certificates import Authority
from chart import HELM_3, HELM_4, helm
from containers import Engine
from guides import Guide
from kubelet import Kubelet
from kubernetes_cluster import Kubernetes, programs

INSTALL = "helm install etcd deploy/helm/etcd-c -f my-values.yaml --wait"
UPGRADE = INSTALL.replace("install", "upgrade")
# The node controllers would evict the pods of a node that does not exist.
CONTROLLERS = "statefulset,job,garbagecollector,serviceaccount,persistentvolumeclaim-protection-controller"
SECONDS = 180


def encode(text):
    return base64.b64encode(text.encode()).decode()


class Release(Guide):
    """A reader of the guide, with a namespace that admits only pods of the restricted Pod Security Standard."""

    def __init__(self, namespace, version=HELM_4):
        super().__init__("helm.md")
        self.namespace = namespace
        cluster.apply({"apiVersion": "v1", "kind": "Namespace",
                       "metadata": {"name": namespace, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
        os.symlink(f"{ROOT}/deploy", f"{self.dir}/deploy")
        Path(self.dir, "my-values.yaml").write_text(self.yaml())
        self.env.update(HOME=self.dir, KUBECONFIG=cluster.config, HELM_NAMESPACE=namespace)
        self.provide("helm", f'exec {helm(version)} "$@"')
        self.provide("kubectl", f'''case $1 in
            exec) pod=$2; shift 3; exec sh {kubelet.dir}/{namespace}/$pod.exec "$@" ;;
            logs) exec cat {kubelet.dir}/{namespace}/${{2#job/}}.log ;;
            esac
            exec {cluster.bin}/kubectl --namespace {namespace} "$@"''')

    def __enter__(self):
        return self

    def __exit__(self, kind, *error):
        if kind:
            for pod in [pod for pod in kubelet.history if pod.namespace == self.namespace][-8:]:
                print("".join(f"# {pod.name}: {line[:400]}\n" for line in pod.logged().splitlines()[-12:]), end="")
        self.attempt("kubectl delete statefulset,job --all")

    def refuses(self, command, reason):
        done = self.attempt(command)
        equal(done.returncode, 1, command)
        contains(done.stderr, reason, command)

    def pod(self, name):
        return kubelet.find(self.namespace, name)

    def ctl(self, arguments, pod="etcd-0"):
        return self.run(f"kubectl exec {pod} -- etcdctl --command-timeout=30s --dial-timeout=30s {arguments}")

    def secret(self, name):
        return {key: base64.b64decode(value).decode() for key, value in cluster.get("-n", self.namespace, "secret", name)["data"].items()}

    def members(self):
        """Returns the cluster ID, and the member IDs by name."""
        listed = json.loads(self.ctl("member list -w json"))
        return listed["header"]["cluster_id"], {member["name"]: member["ID"] for member in listed["members"]}

    def await_voters(self, count):
        def is_complete():
            said = self.attempt("kubectl exec etcd-0 -- etcdctl member list --status").stdout
            return (said.count(" behind") == count and f"failure tolerance: {(count - 1) // 2}\n" in said and "learner" not in said and
                    all(self.pod(f"etcd-{ordinal}").is_ready for ordinal in range(count)))
        wait_until(is_complete, f"{count} voters", SECONDS)

    def lose_volumes(self, *pods):
        """All of them fail at the same time, without a graceful shutdown."""
        self.run("kubectl delete --wait=false pvc " + " ".join(f"data-{pod}" for pod in pods))
        old = [self.pod(pod) for pod in pods]
        for pod in old:
            pod.runs[-1].pause()
        self.run("kubectl delete --force pod " + " ".join(pods))
        wait_until(lambda: all(self.pod(pod.name) is not pod and self.pod(pod.name).runs for pod in old), "new pods", SECONDS)

    def stay_unready(self, *pods):
        """The empty members keep waiting, long after they could have bootstrapped."""
        wait_until(lambda: all(self.pod(pod).logged().count("waiting for the cluster to accept") >= 4 for pod in pods), "waiting", SECONDS)
        equal([pod for pod in pods if self.pod(pod).is_ready], [])


class Client:
    """An application: it uses the client Service with the CA certificate and the password from the Secrets."""

    def __init__(self, release, tls="etcd-tls", root="etcd-root", certificate=None):
        self.url = f"https://etcd-client.{release.namespace}.svc.cluster.local:2379/v3/"
        self.context = ssl.create_default_context(cadata=release.secret(tls)["ca.crt"])
        if certificate:
            self.context.load_cert_chain(*certificate)
        self.password = release.secret(root)["password"]

    def call(self, path, body, token=""):
        request = urllib.request.Request(self.url + path, json.dumps(body).encode(), {"Authorization": token} if token else {})
        with urllib.request.urlopen(request, timeout=10, context=self.context) as response:
            return json.load(response)

    def log_in(self):
        return self.call("auth/authenticate", {"name": "root", "password": self.password})["token"]


class Writer(threading.Thread):
    """Creates keys until the end of its `with` block, and remembers those that were acknowledged."""

    def __init__(self, release):
        super().__init__(daemon=True)
        self.release, self.client = release, Client(release)
        self.acknowledged = []
        self.is_over = False

    def __enter__(self):
        self.start()
        self.check(1)
        return self

    def __exit__(self, *error):
        self.is_over = True
        self.join()

    def run(self):
        token, number = "", 0
        while not self.is_over:
            number += 1
            try:
                token = token or self.client.log_in()
                self.client.call("kv/put", {"key": encode(f"load/{number}"), "value": encode("x")}, token)
                self.acknowledged.append(f"load/{number}")
            except (OSError, http.client.HTTPException):
                token = ""
            time.sleep(0.05)

    def check(self, count):
        """Writes succeed, and each of the first `count` members has all that were acknowledged."""
        before = len(self.acknowledged)
        wait_until(lambda: self.is_over or len(self.acknowledged) >= before + 10, "acknowledged writes", SECONDS)
        wanted = set(self.acknowledged)
        for ordinal in range(count):
            stored = self.release.ctl("get load/ --prefix --keys-only", f"etcd-{ordinal}").split()
            equal(wanted - set(stored), set(), f"writes that etcd-{ordinal} has lost")


def is_rejected(call):
    try:
        call()
    except OSError:
        return True
    return False


@test
def no_write_is_lost_through_scaling_a_lost_volume_and_an_upgrade():
    with Release("life") as release:
        contains(release.follow("Install"), "etcd-2")
        release.await_voters(3)
        cluster_id, first_ids = release.members()
        secrets = [release.secret(name) for name in ("etcd-root", "etcd-tls")]
        client = Client(release)
        assert is_rejected(lambda: client.call("kv/put", {"key": encode("anonymous")}))
        with Writer(release) as writer:
            old = release.pod("etcd-0")
            release.follow("Replace a lost volume")
            wait_until(lambda: release.pod("etcd-0") is not old and release.pod("etcd-0").is_ready, "a new pod", SECONDS)
            release.await_voters(3)
            writer.check(3)
            ids = release.members()[1]
            equal([name for name in sorted(ids) if ids[name] != first_ids[name]], ["etcd-0"])

            release.follow("Upgrade or scale up")
            release.await_voters(5)
            writer.check(5)

            release.refuses(UPGRADE, "would stop etcd-3, which still votes")
            release.follow("Scale down")
            release.await_voters(3)
            writer.check(3)

            release.run(f"{UPGRADE} --set image.tag=next")
            release.await_voters(3)
            equal({release.pod(f"etcd-{ordinal}").spec["image"] for ordinal in range(3)}, {"registry.example.com/etcd.c:next"})
            writer.check(3)
        equal(release.members(), (cluster_id, ids))
        equal([release.secret(name) for name in ("etcd-root", "etcd-tls")], secrets)
        for setting in ("tls.enabled=false", "auth.enabled=false", "clusterDomain=other.example"):
            release.refuses(f"{UPGRADE} --set {setting}", "which cannot change")
        await_backup(release, writer.acknowledged[-1])
        release.ctl("backup verify --cluster /backup/etcd", "etcd-backup-0")
        print(f"# {len(writer.acknowledged)} acknowledged writes")


def await_backup(release, key):
    command = f"kubectl exec etcd-backup-0 -- etcdctl get {key} --backup /backup/etcd"
    wait_until(lambda: key in release.attempt(command).stdout, f"{key} in the backup", SECONDS)


@test
def a_reinstallation_resumes_the_cluster_until_everything_is_deleted():
    with Release("again", HELM_3) as release:
        release.follow("Install")
        release.ctl("put a 1")
        members, password = release.members(), release.secret("etcd-root")["password"]
        release.run("helm uninstall etcd; kubectl wait --for=delete pod/etcd-0 pod/etcd-1 pod/etcd-2 --timeout=2m")
        release.refuses(f"{INSTALL} --set replicaCount=1", "data-etcd-2 may belong to a voter")
        release.refuses(f"{INSTALL} --set restore.enabled=true", "a restore needs empty members")
        release.run(INSTALL)
        equal((release.members(), release.ctl("get a")), (members, "a\n1\n"))
        equal(release.secret("etcd-root")["password"], password)

        release.run("kubectl delete secret etcd-root")
        release.refuses(UPGRADE, "a new password would not match the existing data")

        release.follow("Uninstall")
        equal(release.run("kubectl get pvc,secret,configmap,job -o name"), "")
        # An installation that times out runs no hooks, and an upgrade makes up for them.
        release.refuses(f"{INSTALL} --timeout=1ms", "INSTALLATION FAILED")
        equal(release.run("kubectl get configmap -o name"), "")
        release.run(UPGRADE)
        equal(release.run("kubectl get configmap -o name"), "configmap/etcd-bootstrapped\n")
        contains(release.ctl("auth status"), "Status: true")
        equal(release.ctl("get a"), "")
        assert release.members()[0] != members[0]


@test
def members_that_have_all_lost_their_volumes_wait_for_a_restore():
    with Release("restore") as release:
        release.follow("Install")
        with Writer(release) as writer:
            pass
        await_backup(release, writer.acknowledged[-1])
        release.lose_volumes("etcd-0", "etcd-1", "etcd-2")
        release.stay_unready("etcd-0", "etcd-1", "etcd-2")
        check, restore = release.blocks("Restore the backup")
        release.run(check)
        # A failed restore starts no member, and the same commands can be repeated.
        release.refuses(restore.replace("--wait", "--wait --set 'restore.extraArgs={--to-revision=999999}'"), "etcd-restore")
        equal(release.run("kubectl get statefulset -o name"), "")
        contains(release.run(restore), "Restored revision")
        release.await_voters(3)
        writer.check(3)
        contains(release.ctl("auth status"), "Status: true")
        # The value stays in the release, and must not restore again.
        release.ctl("put after restore")
        release.run("helm upgrade etcd deploy/helm/etcd-c --reuse-values --wait")
        equal(release.ctl("get after"), "after\nrestore\n")
        await_backup(release, "after")


@test
def a_survivor_recovers_from_quorum_loss():
    with Release("quorum", HELM_3) as release:
        release.follow("Install")
        with Writer(release) as writer:
            pass
        writer.check(3)
        release.lose_volumes("etcd-0", "etcd-2")
        release.stay_unready("etcd-0", "etcd-2")
        release.refuses(f"{UPGRADE} --set forceNewCluster=1", "an upgrade cannot set or clear forceNewCluster")
        uninstall, delete, force, *rest = release.blocks("Recover from quorum loss")[0].splitlines()
        release.run(uninstall)
        release.refuses(force, "to be the only claim of a member")
        release.run(f"{delete}\n{force}")
        release.refuses(UPGRADE + " --reset-values", "an upgrade cannot set or clear forceNewCluster")
        release.run("\n".join(rest))
        release.await_voters(3)
        writer.check(3)


@test
def a_single_member_grows_and_never_starts_empty():
    with Release("single") as release:
        plain = " --set tls.enabled=false,auth.enabled=false,backup.enabled=false"
        release.run(f"{INSTALL}{plain},replicaCount=1")
        release.lose_volumes("etcd-0")
        release.stay_unready("etcd-0")
        release.run("helm uninstall etcd; kubectl delete pvc --all")
        release.refuses(f"{INSTALL}{plain},replicaCount=1", "the volumes of an earlier cluster are gone")
        release.refuses(f"{INSTALL}{plain},restore.enabled=true", "there is nothing to restore")
        release.run(f"kubectl delete configmap etcd-bootstrapped; {INSTALL}{plain},replicaCount=1")
        release.ctl("put a 1")
        release.run(UPGRADE + plain)
        release.await_voters(3)
        equal(release.ctl("get a", "etcd-2"), "a\n1\n")


@test
def own_secrets_give_mutual_tls_and_keep_clients_off_the_peer_port():
    with Release("own") as release:
        authority = Authority()
        member = authority.sign("member", "DNS:*.etcd.own.svc.cluster.local,DNS:etcd-client.own.svc.cluster.local")
        application = authority.sign("application", "DNS:application.own.svc.cluster.local")
        password = shlex.quote("two words: $(POD_NAME)")
        release.run(f"kubectl create secret generic pki --from-file=ca.crt={authority.ca},tls.crt={member[0]},tls.key={member[1]}\n"
                    f"kubectl create secret generic login --from-literal=password={password}")
        own = " --set tls.existingSecret=pki,tls.clientCertAuth=true,auth.existingSecret=login"
        release.run(INSTALL + own)
        client = Client(release, "pki", "login", application)
        client.call("kv/put", {"key": encode("greeting")}, client.log_in())
        await_backup(release, "greeting")
        assert is_rejected(Client(release, "pki", "login").log_in)
        peer_url = "https://etcd-0.etcd.own.svc.cluster.local:2380/members"
        assert is_rejected(lambda: urllib.request.urlopen(peer_url, timeout=10, context=client.context))
        urllib.request.urlopen(peer_url, timeout=10, context=Client(release, "pki", "login", member).context).close()

        release.lose_volumes("etcd-0")
        release.await_voters(3)
        contains(release.ctl("get greeting"), "greeting")
        release.run("kubectl delete pod etcd-backup-0")  # This time, it starts with authentication enabled.
        release.ctl("put later 1")
        await_backup(release, "later")

        # A password that the cluster does not have would keep a new member out, so the upgrade must not succeed.
        release.run("kubectl create secret generic wrong --from-literal=password=wrong")
        release.refuses(f"{UPGRADE}{own},auth.existingSecret=wrong --timeout=30s --wait=hookOnly", "etcd-enable-auth")
        contains(release.run("kubectl logs job/etcd-enable-auth"), "authentication failed")


if __name__ == "__main__":
    try:
        helm(HELM_3), helm(HELM_4), programs()  # They need the network, which the engine leaves.
        engine = Engine(24)
    except Skip as why:
        print(f"1..0 # SKIP {why}")
        sys.exit(0)
    cluster = Kubernetes(Server().start(), controllers=True)
    cluster.manager.flags.append(f"--controllers={CONTROLLERS}")
    with cluster, Kubelet(cluster, engine) as kubelet:
        run()
