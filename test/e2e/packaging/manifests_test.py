"""examples/kubernetes: the command lines in the manifests start a member, or three that find each other by the names that
Kubernetes gives them. Whether Kubernetes reads them is for kubernetes_test.py."""
import os
import re
import shutil
import socket
import subprocess
import time
import urllib.request

from harness import BUILD, ROOT, Server, Skip, equal, run, scratch, test, wait_until
import certificates
from nameserver import enter, name_hosts

try:
    import yaml
except ImportError:
    yaml = None

PLACE = os.path.join(ROOT, "examples/kubernetes")


def objects(name):
    if yaml is None:
        raise Skip("python3-yaml is not installed")
    with open(f"{PLACE}/{name}", encoding="utf-8") as file:
        return list(yaml.safe_load_all(file))


class Pod(Server):
    """The first container of a pod, run with another root for its files and the variables that it names."""

    def __init__(self, spec, files, variables=()):
        super().__init__()
        self.container = spec["containers"][0]
        self.files, self.variables = files, dict(variables)

    def command(self):
        words = [re.sub(r"\$\((\w+)\)", lambda name: self.variables[name[1]], word) for word in self.container["command"]]
        equal(words[0], "etcd")
        return [f"{BUILD}/etcd"] + [re.sub(r"(=)(/(?:var|etc)/)", rf"\1{self.files}\2", word) for word in words[1:]]

    def wait_ready(self, host):
        """As the probes ask."""
        ports = {port["name"]: port["containerPort"] for port in self.container["ports"]}
        for kind in ("startupProbe", "readinessProbe", "livenessProbe"):
            probe = self.container[kind]["httpGet"]
            url = f"http://{probe.get('host', host)}:{ports[probe['port']]}{probe['path']}"
            for _ in range(300):
                try:
                    with urllib.request.urlopen(url, timeout=15) as answer:
                        equal(answer.status, 200)
                    break
                except OSError:
                    time.sleep(0.1)
            else:
                raise AssertionError(f"{kind} of {host} fails:\n{self.logged()[-3000:]}")


def etcdctl(*args):
    return subprocess.run([f"{BUILD}/etcdctl", *args], capture_output=True, text=True, check=True, timeout=30).stdout


@test
def the_static_pod_serves_the_api_server_of_its_node():
    pod, = objects("static-pod.yaml")
    files = scratch("node")
    folder = f"{files}/etc/kubernetes/pki/etcd"
    os.makedirs(folder)
    os.makedirs(f"{files}/var/lib")
    authority = certificates.Authority()
    shutil.copy(authority.ca, f"{folder}/ca.crt")
    for name in ("server", "peer"):
        certificate, key = authority.sign(name, "IP:10.0.0.1,IP:127.0.0.1,DNS:localhost,DNS:m1")
        shutil.copy(certificate, f"{folder}/{name}.crt")
        shutil.copy(key, f"{folder}/{name}.key")
    subprocess.run(["ip", "address", "add", "10.0.0.1/32", "dev", "lo"], check=True)
    member = Pod(pod["spec"], files).start(wait=False)
    member.wait_ready("127.0.0.1")
    certificate, key = authority.sign("apiserver-etcd-client")
    equal(etcdctl("--endpoints=https://10.0.0.1:2379", f"--cacert={authority.ca}", f"--cert={certificate}", f"--key={key}",
                  "put", "/registry/a", "1"), "OK\n")
    member.stop()


@test
def the_members_of_the_stateful_set_find_each_other():
    found = {(one["kind"], one["metadata"]["name"]): one["spec"] for one in objects("statefulset.yaml")}
    members = found["StatefulSet", "etcd"]
    equal(members["serviceName"], "etcd")
    for service in ("etcd", "etcd-client"):
        equal(found["Service", service]["selector"], members["template"]["metadata"]["labels"])
    pods = []
    names = [f"etcd-{number}" for number in range(members["replicas"])]
    for number, name in enumerate(names):
        subprocess.run(["ip", "address", "add", f"10.1.0.{number + 1}/32", "dev", "lo"], check=True)
    name_hosts("127.0.0.1 localhost")  # The names of pods appear after their start.
    with open("/etc/resolv.conf", "w", encoding="utf-8") as settings:  # The search domain would resolve every name.
        settings.write("nameserver 127.0.0.1\n")
    for number, name in enumerate(names):
        files = scratch(name)
        os.makedirs(f"{files}/var/lib/etcd")
        pod = Pod(members["template"]["spec"], files, {"POD_NAME": name})
        whole = pod.command
        # Here all share one host, so that none can have 0.0.0.0 for itself.
        pod.command = lambda whole=whole, host=f"10.1.0.{number + 1}": [word.replace("0.0.0.0", host) for word in whole()]
        pods.append(pod.start(wait=False))
    for pod in pods:
        wait_until(lambda pod=pod: "has not confirmed" in pod.logged(), pod.logged)
    records = [f"10.1.0.{number + 1} {name}.etcd" for number, name in enumerate(names)]
    name_hosts("127.0.0.1 localhost", *records)
    for number, pod in enumerate(pods):
        pod.wait_ready(socket.gethostbyname(f"etcd-{number}.etcd"))
    equal(etcdctl("--endpoints=http://etcd-2.etcd:2379", "put", "a", "1"), "OK\n")
    equal(len(etcdctl("--endpoints=http://etcd-0.etcd:2379", "member", "list").splitlines()), len(names))
    # The first pod loses its volume, and its name is gone for a while.
    pods[0].kill()
    shutil.rmtree(f"{pods[0].files}/var/lib/etcd/data")
    name_hosts("127.0.0.1 localhost", *records[1:])
    pods[0].start(wait=False)
    wait_until(lambda: "resolve this member's peer URL" in pods[0].logged(), pods[0].logged)
    name_hosts("127.0.0.1 localhost", *records)
    wait_until(lambda: "joined the cluster" in pods[0].logged(), pods[0].logged, 90)
    pods[0].wait_ready("10.1.0.1")
    equal(etcdctl("--endpoints=http://etcd-0.etcd:2379", "get", "a", "--print-value-only"), "1\n")
    equal(len(etcdctl("--endpoints=http://etcd-0.etcd:2379", "member", "list").splitlines()), len(names))
    for pod in pods:
        pod.stop()


if __name__ == "__main__":
    enter()
    run()
