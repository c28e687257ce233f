"""Compares `etcdctl get --decode` with `kubectl get -o yaml` for everything that a real API server has stored.

These tests need ETCDC_LONG=1. With REWRITE=1, they also record some objects for test/e2e/ctl/decode_test.py."""
import base64
import json
import os
from typing import Any

import yaml

from harness import ROOT, Server, contains, ctl, equal, run, scratch, test
from kubernetes_cluster import Kubernetes

OBJECTS = f"{ROOT}/test/e2e/compatibility/kubernetes_objects.yaml"
RECORDING = f"{ROOT}/test/e2e/ctl/decode_objects.json"
RECORDED = ("configmaps/shop/settings", "secrets/shop/login", "deployments/shop/web", "leases/shop/leader",
            "controllerrevisions/shop/db-1", "services/specs/shop/web", "events/shop/web.1", "example.com/widgets/shop/one")
WIDGET_KEY = "/registry/example.com/widgets/shop/one"
WIDGET = {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "one", "namespace": "shop"},
          "spec": {"ratio": 0.25, "large": 2**53 + 1, "negative": -300, "on": True, "list": [{}, [], "1e3"]}}


def add_widget(cluster: Kubernetes) -> None:
    cluster.kubectl("wait", "--for=condition=Established", "--timeout=120s", "crd/widgets.example.com")
    cluster.apply(WIDGET)


def stored(server: Server, prefix: str) -> dict[str, bytes]:
    kvs = json.loads(ctl(server, "get", prefix, "--prefix", "-w", "json")[1])["kvs"]
    return {base64.b64decode(kv["key"]).decode(): base64.b64decode(kv["value"]) for kv in kvs}


def decoded(server: Server, key: str, *flags: str) -> str:
    return ctl(server, "get", key, "--decode", "--show-secrets", "--print-value-only", *flags)[1]


def remove_unstored(item: Any) -> None:
    """Removes the fields that the API server adds on every read."""
    if item["kind"] == "PersistentVolumeClaim":
        equal(item["status"].pop("phase"), "Pending")
    if item["kind"] == "StatefulSet":
        for claim in item["spec"]["volumeClaimTemplates"]:
            del claim["apiVersion"], claim["kind"]


def compare(server: Server, cluster: Kubernetes, prefix: str) -> dict[str, Any]:
    """Checks each object under the prefix, and returns what kubectl shows for its key."""
    lists: dict[str, dict[tuple[str | None, str], Any]] = {}
    shown = {}
    for key, value in stored(server, prefix).items():
        if value.startswith(b"k8s:enc:") or key.startswith(("/registry/ranges/", "/registry/peerserverleases/")):
            continue  # kubectl cannot show the API server's internal state.
        ours = yaml.safe_load(decoded(server, key))
        group, _, version = ours["apiVersion"].rpartition("/")
        if group == "apiextensions.k8s.io" or group == "apiregistration.k8s.io":
            continue  # These are stored in a version that is no longer served.
        resource = f"{ours['kind']}.{version}.{group}"
        if resource not in lists:
            items = yaml.safe_load(cluster.kubectl("get", resource, "-A", "-o", "yaml", "--show-managed-fields"))["items"]
            lists[resource] = {(item["metadata"].get("namespace"), item["metadata"]["name"]): item for item in items}
        theirs = lists[resource][ours["metadata"].get("namespace"), ours["metadata"]["name"]]
        # The resource version is the key's revision, and is not stored. The API server renews its own lease meanwhile.
        revision = theirs["metadata"].pop("resourceVersion")
        remove_unstored(theirs)
        equal(yaml.safe_load(decoded(server, key, f"--rev={revision}")), theirs, key)
        shown[key] = theirs
    return shown


def load_objects() -> list[Any]:
    with open(OBJECTS, encoding="utf-8") as file:
        return list(yaml.safe_load(file))


@test
def decoded_objects_agree_with_kubectl() -> None:
    config = os.path.join(scratch("encryption"), "config.json")
    with open(config, "w", encoding="ascii") as file:
        json.dump({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": [
            {"resources": ["podtemplates"],
             "providers": [{"aescbc": {"keys": [{"name": "key1", "secret": base64.b64encode(os.urandom(32)).decode()}]}}]}]}, file)
    server = Server().start()
    with Kubernetes(server, flags=["--encryption-provider-config", config]) as cluster:
        cluster.apply(*load_objects())
        add_widget(cluster)
        cluster.kubectl("rollout", "pause", "deployment/web", "-n", "shop")
        shown = compare(server, cluster, "/registry/")
        kinds = {item["kind"] for item in shown.values()}
        equal({item["kind"] for item in load_objects()} - kinds, {"CustomResourceDefinition", "PodTemplate"})
        print(f"# {len(shown)} objects of {len(kinds)} kinds agree")
        # Without long lines, which kubectl folds, the text is identical too.
        for resource, key in (("deployment/web", "deployments/shop/web"), ("lease/leader", "leases/shop/leader"),
                              ("configmap/settings", "configmaps/shop/settings"), ("pod/web", "pods/shop/web")):
            lines = cluster.kubectl("get", resource, "-n", "shop", "-o", "yaml", "--show-managed-fields").splitlines(True)
            equal(decoded(server, f"/registry/{key}"), "".join(line for line in lines if not line.startswith("  resourceVersion:")))
    contains(ctl(server, "history", "/registry/deployments/shop/web", "--diff", "--limit=1")[1], "\n+   paused: true\n")
    contains(decoded(server, "/registry/podtemplates/shop/encrypted"), "provider aescbc v1, key key1")
    if os.environ.get("REWRITE") == "1":
        values = stored(server, "/registry/")
        records = [{"key": key, "value": base64.b64encode(values[key]).decode(), "kubectl": shown[key]}
                   for key in (f"/registry/{name}" for name in RECORDED)]
        with open(RECORDING, "w", encoding="ascii") as file:
            file.write("[\n" + ",\n".join(json.dumps(record, separators=(",", ":")) for record in records) + "\n]\n")
    server.stop()


@test
def a_custom_resource_in_cbor_agrees_with_kubectl() -> None:
    server = Server().start()
    with Kubernetes(server, flags=["--feature-gates=CBORServingAndStorage=true"]) as cluster:
        cluster.apply(*(item for item in load_objects() if item["kind"] in ("Namespace", "CustomResourceDefinition")))
        add_widget(cluster)
        equal(stored(server, WIDGET_KEY)[WIDGET_KEY][:3], b"\xd9\xd9\xf7")
        equal(compare(server, cluster, WIDGET_KEY)[WIDGET_KEY]["spec"], WIDGET["spec"])
    server.stop()


run()
