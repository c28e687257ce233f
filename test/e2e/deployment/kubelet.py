"""A scheduler, kubelet, DNS service and volume provisioner for a control plane without nodes.

It runs each pod's one container as a process (containers.py), and reports its status, so that Helm and the real StatefulSet and
Job controllers drive the test. Every new pod gets another address, and every claim a directory. Any image stands for the
programs under test. It enforces neither NetworkPolicies nor resource limits, and a failed probe only makes a pod unready."""
import base64
import collections
import http.client
import json
import os
import re
import ssl
import threading
import time
import urllib.request
from pathlib import Path
from typing import Any

from harness import scratch
from containers import Container, Engine
from kubernetes_cluster import Kubernetes

Object = dict[str, Any]
NODE = "node"
RESTART_SECONDS = 1.0
PROBES = ("startupProbe", "livenessProbe", "readinessProbe")


class Missing(Exception):
    """The API server does not have the object, or has a newer one of that name."""


def selects(selector: dict[str, str], pod: Object) -> bool:
    return bool(selector.items() <= pod["metadata"].get("labels", {}).items())


def expand(text: str, variables: dict[str, str]) -> str:
    return re.sub(r"\$\((\w+)\)", lambda found: variables.get(found[1], found[0]), text)


class Pod:
    """What the kubelet knows about one pod."""

    def __init__(self, manifest: Object, host: int) -> None:
        self.manifest, self.host = manifest, host
        self.name, self.namespace = manifest["metadata"]["name"], manifest["metadata"]["namespace"]
        self.spec, = manifest["spec"]["containers"]
        self.path = f"namespaces/{self.namespace}/pods/{self.name}"
        self.runs: list[Container] = []
        self.started = self.next_start = 0.0
        self.is_stopping = self.is_ready = False
        self.reported: Object = {}

    def exit_status(self) -> int | None:
        return self.runs[-1].process.poll()

    def is_running(self) -> bool:
        return bool(self.runs) and self.exit_status() is None

    def logged(self) -> str:
        return "".join(run.logged() for run in self.runs)

    def passes(self, kind: str) -> bool:
        if kind not in self.spec:
            return True
        if time.monotonic() < self.started + self.spec[kind].get("initialDelaySeconds", 0):
            return False
        probe = self.spec[kind]["httpGet"]
        port, = (port["containerPort"] for port in self.spec["ports"] if port["name"] == probe["port"])
        try:
            # One thread serves all pods, so it cannot wait as long as the probe allows.
            urllib.request.urlopen(f"http://{self.runs[-1].address}:{port}{probe['path']}", timeout=3).close()
        except (OSError, http.client.HTTPException):
            return False
        return True


class Kubelet(threading.Thread):
    """For `kubectl exec` and `kubectl logs`, `dir` has the script NAMESPACE/POD.exec and the link NAMESPACE/JOB.log."""

    def __init__(self, cluster: Kubernetes, engine: Engine) -> None:
        super().__init__(daemon=True)
        self.engine = engine
        self.dir = Path(scratch("kubelet"))
        self.api = http.client.HTTPSConnection("127.0.0.1", cluster.api.port, context=ssl._create_unverified_context())
        self.free_hosts = collections.deque(engine.network.hosts)
        self.pods: dict[str, Pod] = {}  # by UID
        self.history: list[Pod] = []
        self.unschedulable: set[tuple[str, str]] = set()  # New pods with these namespaces and names stay Pending.
        self.stale_records: dict[str, str] = {}  # These names keep resolving to these addresses, as in a DNS cache.
        self.images: dict[str, str] = {}  # directories with other programs than those under test, by image
        self.is_over = False

    def __enter__(self) -> "Kubelet":
        self.start()
        return self

    def __exit__(self, *error: object) -> None:
        self.is_over = True
        self.join()
        for pod in self.pods.values():
            if pod.runs:
                pod.runs[-1].kill()

    def find(self, namespace: str, name: str) -> Pod:
        """Returns the newest pod of that name."""
        return next(pod for pod in reversed(self.history) if (pod.namespace, pod.name) == (namespace, name))

    def _call(self, method: str, path: str, body: Object | None = None) -> Any:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        self.api.request(method, f"/api/v1/{path}", body and json.dumps(body), {"Authorization": "Bearer token", "Content-Type": kind})
        response = self.api.getresponse()
        text = response.read()
        # A patch for a pod that was replaced since the listing would change the UID.
        if response.status in (404, 409) or response.status == 422 and b'"metadata.uid"' in text:
            raise Missing(path)
        assert response.status < 300, f"{method} {path}: {text!r}"
        return json.loads(text)

    def _variables(self, pod: Pod) -> dict[str, str]:
        variables: dict[str, str] = {}
        for variable in pod.spec.get("env", []):
            name, source = variable["name"], variable.get("valueFrom", {})
            if "fieldRef" in source:
                variables[name] = pod.manifest["metadata"][source["fieldRef"]["fieldPath"].removeprefix("metadata.")]
            elif reference := source.get("secretKeyRef"):
                data = self._call("GET", f"namespaces/{pod.namespace}/secrets/{reference['name']}")["data"]
                variables[name] = base64.b64decode(data[reference["key"]]).decode()
            elif reference := source.get("configMapKeyRef"):
                try:
                    variables[name] = self._call("GET", f"namespaces/{pod.namespace}/configmaps/{reference['name']}")["data"][reference["key"]]
                except Missing:
                    if not reference.get("optional"):
                        raise
            else:
                variables[name] = expand(variable["value"], variables)
        return variables

    def _claim(self, namespace: str, volume: Object) -> Object:
        return self._call("GET", f"namespaces/{namespace}/persistentvolumeclaims/{volume['persistentVolumeClaim']['claimName']}")["metadata"]

    def _volume(self, pod: Pod, volume: Object) -> str:
        group = pod.manifest["spec"]["securityContext"]["fsGroup"]
        path = self.dir / (self._claim(pod.namespace, volume)["uid"] if "persistentVolumeClaim" in volume else
                           f"{pod.manifest['metadata']['uid']}-{volume['name']}")
        path.mkdir(exist_ok=True)
        os.chown(path, 0, group)
        path.chmod(0o2770)
        if secret := volume.get("secret"):
            data = self._call("GET", f"namespaces/{pod.namespace}/secrets/{secret['secretName']}")["data"]
            for item in secret.get("items") or [{"key": key, "path": key} for key in data]:
                (path / item["path"]).write_bytes(base64.b64decode(data[item["key"]]))
                (path / item["path"]).chmod(secret["defaultMode"])
        return str(path)

    def _start(self, pod: Pod) -> None:
        variables = self._variables(pod)
        volumes = {volume["name"]: self._volume(pod, volume) for volume in pod.manifest["spec"].get("volumes", [])}
        mounts = {mount["mountPath"]: (volumes[mount["name"]], mount.get("readOnly", False)) for mount in pod.spec.get("volumeMounts", [])}
        if programs := self.images.get(pod.spec["image"]):
            mounts["/usr/local/bin"] = (programs, True)
        user = "{runAsUser}:{runAsGroup}".format(**pod.manifest["spec"]["securityContext"])
        run = Container(self.engine, pod.host, [expand(word, variables) for word in pod.spec["command"]], variables, mounts, user)
        pod.runs.append(run.start(wait=False))
        directory = self.dir / pod.namespace
        directory.mkdir(exist_ok=True)
        (directory / f"{pod.name}.exec").write_text(run.exec_script(), encoding="utf-8")
        if job := pod.manifest["metadata"]["labels"].get("job-name"):
            (directory / f"{job}.log").unlink(missing_ok=True)
            (directory / f"{job}.log").symlink_to(run.log)

    def _schedule(self, manifest: Object) -> None:
        metadata = manifest["metadata"]
        if (metadata["namespace"], metadata["name"]) in self.unschedulable:
            return
        claims = [self._claim(metadata["namespace"], volume) for volume in manifest["spec"].get("volumes", []) if "persistentVolumeClaim" in volume]
        if not any("deletionTimestamp" in one for one in (metadata, *claims)):
            self._call("POST", f"namespaces/{metadata['namespace']}/pods/{metadata['name']}/binding",
                       {"metadata": {"name": metadata["name"], "uid": metadata["uid"]}, "target": {"name": NODE}})

    def _report(self, pod: Pod, phase: str) -> None:
        status = {"phase": phase, "conditions": [{"type": "Ready", "status": str(pod.is_ready)}]}
        if status != pod.reported:
            now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
            self._call("PATCH", f"{pod.path}/status", {"metadata": {"uid": pod.manifest["metadata"]["uid"]}, "status": {
                "phase": phase, "conditions": [dict(status["conditions"][0], lastTransitionTime=now)]}})
            pod.reported = status

    def _terminate(self, pod: Pod) -> None:
        pod.is_ready = False
        if not pod.is_running():
            if pod.reported.get("phase") not in ("Succeeded", "Failed"):
                self._report(pod, "Succeeded" if pod.runs and pod.exit_status() == 0 else "Failed")
            self._call("DELETE", pod.path, {"gracePeriodSeconds": 0, "preconditions": {"uid": pod.manifest["metadata"]["uid"]}})
        elif not pod.is_stopping:
            pod.runs[-1].process.terminate()
        pod.is_stopping = True

    def _sync(self, pod: Pod) -> None:
        if pod.is_running():
            pod.is_ready = all(pod.passes(kind) for kind in PROBES)
            pod.next_start = time.monotonic() + RESTART_SECONDS
            self._report(pod, "Running")
        elif pod.runs and pod.manifest["spec"]["restartPolicy"] == "Never":
            pod.is_ready = False
            self._report(pod, "Succeeded" if pod.exit_status() == 0 else "Failed")
        else:
            pod.is_ready = False
            self._report(pod, "Running" if pod.runs else "Pending")
            if time.monotonic() >= pod.next_start:
                pod.started = time.monotonic()
                pod.next_start = pod.started + RESTART_SECONDS
                self._start(pod)

    def _publish_names(self) -> None:
        """A Service's name resolves to its pods directly, which stands in for its cluster IP."""
        records = []
        for service in self._call("GET", "services")["items"]:
            spec, namespace = service["spec"], service["metadata"]["namespace"]
            domain = f"{service['metadata']['name']}.{namespace}.svc.cluster.local"
            for pod in self.pods.values():
                if (pod.namespace == namespace and "selector" in spec and selects(spec["selector"], pod.manifest) and
                        (pod.is_ready or spec.get("publishNotReadyAddresses"))):
                    is_named = spec["clusterIP"] == "None" and pod.manifest["spec"].get("subdomain") == service["metadata"]["name"]
                    records.append((self.engine.network.address(pod.host), f"{pod.name}.{domain}" if is_named else domain))
        self.engine.publish([(self.stale_records.get(name, address), name) for address, name in records])

    def _visit(self, manifest: Object) -> None:
        uid = manifest["metadata"]["uid"]
        if "nodeName" not in manifest["spec"]:
            self._schedule(manifest)
            return
        if uid not in self.pods:
            self.pods[uid] = Pod(manifest, self.free_hosts.popleft())
            self.history.append(self.pods[uid])
        (self._terminate if "deletionTimestamp" in manifest["metadata"] else self._sync)(self.pods[uid])

    def run(self) -> None:
        while not self.is_over:
            manifests = self._call("GET", "pods")["items"]
            for uid in self.pods.keys() - {manifest["metadata"]["uid"] for manifest in manifests}:
                pod = self.pods.pop(uid)
                if pod.runs:
                    pod.runs[-1].kill()
                self.free_hosts.append(pod.host)
            for manifest in manifests:
                try:
                    self._visit(manifest)
                except Missing:
                    pass  # The next round sees the change.
            self._publish_names()
            time.sleep(0.3)
