"""A real Kubernetes control plane on one of the harness's servers, for long tests.

    with Kubernetes(Server().start(), controllers=True) as cluster:
        cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}})
        cluster.get("namespace", "shop")["metadata"]["uid"]

There is no scheduler and no node, so Pods stay pending. The programs come from conda-forge: micromamba installs them
once into the user's cache. Without ETCDC_LONG=1, or without the programs, the test is skipped."""
import fcntl
import json
import os
import subprocess
from typing import Any, Sequence

from harness import LONG_ONLY, Server, Skip, equal, wait_until, which

VERSION = "1.34.3"
PROGRAMS = ("kube-apiserver", "kube-controller-manager", "kubectl")
CACHE = os.path.join(os.environ.get("XDG_CACHE_HOME", os.path.expanduser("~/.cache")), "etcdc-kubernetes")
START_SECONDS = 300


def conda_programs(environment: str, packages: Sequence[str], names: Sequence[str]) -> str:
    """Returns the directory of the programs `names`. If necessary, it installs `packages` into that environment in the cache."""
    if os.environ.get("ETCDC_LONG", "0") in ("", "0"):
        raise Skip(LONG_ONLY)
    root = os.path.join(CACHE, environment)
    directory = os.path.join(root, "bin")
    os.makedirs(CACHE, exist_ok=True)
    with open(os.path.join(CACHE, "conda.lock"), "w", encoding="ascii") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # Concurrent tests install the programs only once.
        if not all(os.access(os.path.join(directory, name), os.X_OK) for name in names):
            done = subprocess.run([which("micromamba"), "create", "-y", "-p", root, "--override-channels", "-c", "conda-forge", *packages],
                                  capture_output=True, text=True, check=False)
            if done.returncode != 0:
                raise Skip(f"{' '.join(packages)} cannot be installed from conda-forge: {done.stderr[-300:]}")
    return directory


def programs() -> str:
    """Returns the directory of PROGRAMS, and installs them if necessary."""
    return conda_programs("conda", [f"kubernetes-server={VERSION}", f"kubernetes-client={VERSION}"], PROGRAMS)


class Component(Server):
    """A Kubernetes program, which the harness stops like its other servers."""

    def command(self) -> list[str]:
        return [self.binary, *self.flags]


class Kubernetes:
    """An API server on `etcd`, with additional `flags`, and with `controllers` also a controller manager."""

    def __init__(self, etcd: Server, controllers: bool = False, flags: Sequence[str] = ()) -> None:
        self.bin = programs()
        self.api = Component(os.path.join(self.bin, "kube-apiserver"))
        self.manager = Component(os.path.join(self.bin, "kube-controller-manager")) if controllers else None
        self.config = os.path.join(self.api.dir, "kubeconfig")
        key, tokens = (os.path.join(self.api.dir, name) for name in ("sa.key", "tokens"))
        subprocess.run([which("openssl"), "genrsa", "-out", key, "2048"], capture_output=True, check=True)
        with open(tokens, "w", encoding="ascii") as file:
            file.write('token,admin,1,"system:masters"\n')
        with open(self.config, "w", encoding="ascii") as file:
            # The API server signs its own certificate.
            json.dump({"apiVersion": "v1", "kind": "Config", "current-context": "test",
                       "clusters": [{"name": "test", "cluster": {"server": f"https://127.0.0.1:{self.api.port}",
                                                                 "insecure-skip-tls-verify": True}}],
                       "users": [{"name": "admin", "user": {"token": "token"}}],
                       "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}]}, file)
        self.api.flags = ["--etcd-servers", etcd.url, "--bind-address", "127.0.0.1", "--secure-port", str(self.api.port),
                          "--advertise-address", "127.0.0.1", "--endpoint-reconciler-type", "none", "--cert-dir", "certificates",
                          "--service-cluster-ip-range", "10.0.0.0/24", "--service-account-issuer", "https://kubernetes.default.svc",
                          "--service-account-key-file", key, "--service-account-signing-key-file", key,
                          "--token-auth-file", tokens, *flags]
        if self.manager:
            self.manager.flags = ["--kubeconfig", self.config, "--secure-port", "0", "--leader-elect=false",
                                  "--service-account-private-key-file", key, "--flex-volume-plugin-dir", self.manager.dir,
                                  "--kube-api-qps", "200", "--kube-api-burst", "400"]

    def __enter__(self) -> "Kubernetes":
        try:
            self.api.start(wait=False)
            self._await(self.api, "get", "--raw", "/readyz")
            self._await(self.api, "get", "namespace", "default")
            if self.manager:
                self.manager.start(wait=False)
                self._await(self.manager, "get", "serviceaccount", "default")
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *error: object) -> None:
        if self.manager:
            self.manager.kill()
        self.api.kill()

    def _await(self, component: Component, *args: str) -> None:
        """Waits until kubectl succeeds with `args`."""
        def is_ready() -> bool:
            equal(component.process.poll(), None, component.logged()[-4000:])
            return self.run(*args).returncode == 0
        wait_until(is_ready, lambda: component.logged()[-4000:], START_SECONDS)

    def run(self, *args: str, stdin: str | None = None) -> "subprocess.CompletedProcess[str]":
        """Runs kubectl, which may fail."""
        return subprocess.run([os.path.join(self.bin, "kubectl"), "--kubeconfig", self.config, "--cache-dir",
                               os.path.join(self.api.dir, "cache"), *args],
                              input=stdin, capture_output=True, text=True, timeout=START_SECONDS, check=False)

    def kubectl(self, *args: str, stdin: str | None = None) -> str:
        """Runs kubectl, which must succeed, and returns its output."""
        done = self.run(*args, stdin=stdin)
        equal(done.returncode, 0, f"kubectl {' '.join(args)}: {done.stderr}")
        return done.stdout

    def apply(self, *objects: dict[str, Any]) -> None:
        self.kubectl("apply", "-f", "-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))

    def get(self, *args: str) -> Any:
        """Returns the parsed output of `kubectl get ARGS -o json`."""
        return json.loads(self.kubectl("get", *args, "-o", "json"))
