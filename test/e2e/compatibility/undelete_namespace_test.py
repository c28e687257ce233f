"""`etcdctl undelete --namespace` under a real API server and controller manager, on etcd.c and on upstream etcd."""
import base64
import json
import os
import time

from harness import ETCD, Server, contains, ctl, equal, official, run, scratch, test, wait_until
from backups import Backup
from kubernetes_cluster import Kubernetes, programs

KINDS = "deployments,replicasets,pods,services,endpointslices,secrets,configmaps,serviceaccounts,widgets,persistentvolumeclaims"
# The namespace controller starts after 5 seconds, and the garbage collector immediately.
STAY_SECONDS = 20

DEFINITION = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": "widgets.example.com"},
              "spec": {"group": "example.com", "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"},
                       "versions": [{"name": "v1", "served": True, "storage": True,
                                     "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}}]}}


def resource(version, kind, name, namespace, metadata=None, **fields):
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name, "namespace": namespace, **(metadata or {})}, **fields}


def inventory(cluster, namespace):
    """{(kind, name): UID} of the objects that are not being deleted."""
    found = cluster.get(KINDS, "-n", namespace)["items"] + [cluster.get("namespace", namespace)]
    return {(one["kind"], one["metadata"]["name"]): one["metadata"]["uid"] for one in found if "deletionTimestamp" not in one["metadata"]}


def populate(cluster, namespace, finalizers=()):
    labels = {"app": "web"}
    cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}},
                  resource("apps/v1", "Deployment", "web", namespace, spec={
                      "replicas": 3, "selector": {"matchLabels": labels},
                      "template": {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "web", "image": "web"}]}}}),
                  resource("v1", "Service", "web", namespace, spec={"type": "NodePort", "selector": labels, "ports": [{"port": 80}]}),
                  resource("v1", "Secret", "password", namespace, stringData={"password": "hunter2"}),
                  resource("v1", "PersistentVolumeClaim", "data", namespace, spec={
                      "volumeName": "gone", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}),
                  {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": namespace},
                   "spec": {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/unused"}}},
                  resource("v1", "PersistentVolumeClaim", "retained", namespace, spec={
                      "volumeName": namespace, "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}),
                  resource("example.com/v1", "Widget", "w", namespace, {"finalizers": list(finalizers)}, spec={"size": 7}))
    found = inventory(cluster, namespace)
    cluster.apply(*(resource("v1", "ConfigMap", f"of-{name}", namespace,
                             {"ownerReferences": [{"apiVersion": version, "kind": kind, "name": name, "uid": found[kind, name]}]})
                    for version, kind, name in (("example.com/v1", "Widget", "w"), ("v1", "Namespace", namespace))))

    def is_complete():
        kinds = [kind for kind, _ in inventory(cluster, namespace)]
        return kinds.count("Pod") == 3 and {"EndpointSlice", "ServiceAccount"} <= set(kinds) and kinds.count("ConfigMap") == 3
    wait_until(lambda: cluster.get("pvc", "retained", "-n", namespace)["status"]["phase"] == "Bound", "the claim to be bound")
    wait_until(is_complete, "the controllers' objects")
    return inventory(cluster, namespace)


def check_recovery(cluster, namespace, before):
    time.sleep(STAY_SECONDS)
    equal(inventory(cluster, namespace), before)
    equal(cluster.get("namespace", namespace)["status"]["phase"], "Active")
    equal(base64.b64decode(cluster.get("secret", "password", "-n", namespace)["data"]["password"]), b"hunter2")
    equal(cluster.get("widget", "w", "-n", namespace)["spec"], {"size": 7})
    wait_until(lambda: cluster.get("pv", namespace)["status"]["phase"] == "Bound", "the retained volume to be bound again")
    address = cluster.get("service", "web", "-n", namespace)["spec"]["clusterIP"]
    wait_until(lambda: cluster.run("get", "ipaddress", address).returncode == 0, "the cluster IP to be reserved again", 240)
    cluster.kubectl("scale", "deployment", "web", "-n", namespace, "--replicas=4")
    wait_until(lambda: len(cluster.get("pods", "-n", namespace)["items"]) == 4, "the controllers to manage the Deployment again")


def encryption_flag():
    path = os.path.join(scratch("encryption"), "config.json")
    with open(path, "w", encoding="ascii") as file:
        json.dump({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": [
            {"resources": ["secrets"], "providers": [{"aesgcm": {"keys": [{"name": "one", "secret": base64.b64encode(bytes(32)).decode()}]}}]}]},
                  file)
    return f"--encryption-provider-config={path}"


def recover_namespaces(binary, prefix, *flags):
    programs()
    etcd = Server(binary=binary).start()

    def undelete(namespace, *more, **options):
        return ctl(etcd, "undelete", "--namespace", namespace, "--etcd-prefix", prefix, *more, **options)
    with Backup(etcd.url) as backup, Kubernetes(etcd, controllers=True, flags=["--etcd-prefix", prefix, *flags]) as cluster:
        cluster.apply(DEFINITION)
        cluster.kubectl("wait", "--for=condition=established", "crd/widgets.example.com")
        shop, stuck = populate(cluster, "shop"), populate(cluster, "stuck", ["example.com/never"])
        populate(cluster, "again")
        taken = cluster.get("service", "web", "-n", "again")["spec"]["clusterIP"]
        cluster.kubectl("delete", "namespace", "stuck", "--wait=false")
        cluster.kubectl("delete", "namespace", "shop", "again")

        wait_until(lambda: not cluster.get("deployments", "-n", "stuck")["items"], "the deletion to get stuck")
        contains(undelete("stuck", "--accept-partial")[2], "still terminating")
        check_recovery(cluster, "stuck", stuck)

        backup.wait_current()
        ctl(etcd, "compaction", str(json.loads(ctl(etcd, "put", "other", "x", "-w", "json")[1])["header"]["revision"]))
        backup.wait_current()
        contains(undelete("shop", check=False)[2], "--backup")
        warnings = undelete("shop", "--backup", backup.folder, "--accept-partial")[2]
        contains(warnings, "PersistentVolume gone. The volume has been deleted")
        check_recovery(cluster, "shop", shop)
        contains(undelete("shop", "--backup", backup.folder)[1], "0 created, 0 updated, 0 deleted")

        cluster.kubectl("create", "namespace", "again")
        cluster.apply(resource("v1", "Service", "thief", "default", spec={"clusterIP": taken, "ports": [{"port": 80}]}))
        wait_until(lambda: ("ServiceAccount", "default") in inventory(cluster, "again"), "the new ServiceAccount")
        new = inventory(cluster, "again")
        status, _, warnings = undelete("again", "--backup", backup.folder, check=False)
        equal(status, 1, warnings)
        # The namespace is active, so a controller can recreate the ReplicaSet first. The restored Pods then lack their owner.
        status, _, notes = undelete("again", "--backup", backup.folder, "--accept-partial", check=False)
        equal(status, 7 if "has already deleted it again" in notes else 0, notes)
        contains(warnings, f"cluster IP {taken} is now used by the Service {prefix}/services/specs/default/thief")
        found = inventory(cluster, "again")
        equal({name: found.get(name) for name in new}, new)
        equal([(kind, name) in found for kind, name in (("Deployment", "web"), ("Secret", "password"), ("Service", "web"))],
              [True, True, False])
    etcd.stop()


@test
def namespaces_come_back_and_stay_on_etcdc_with_encrypted_secrets_and_another_prefix():
    recover_namespaces(ETCD, "/clusters/one", encryption_flag())


@test
def namespaces_come_back_and_stay_on_upstream():
    programs()
    recover_namespaces(os.path.join(official("3.7"), "etcd"), "/registry")


run()
