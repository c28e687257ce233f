"""Kubernetes on our server: its own storage tests, and its API server while etcd is killed and starts again. Both are
built from Go modules, which takes some ten minutes the first time: only with ETCDC_LONG=1."""
import http.client
import json
import os
import re
import shutil
import ssl
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from harness import ETCD, LONG_ONLY, ROOT, Server, Skip, equal, run, scratch, test, which

STORAGE, KUBERNETES = "v0.38.0", "v1.38.0"  # the release of test/go/kubernetes/go.mod
CACHE = os.path.join(os.environ.get("XDG_CACHE_HOME", os.path.expanduser("~/.cache")), "etcdc-kubernetes")
GO = dict(os.environ, GO111MODULE="on", GOFLAGS="-mod=mod -buildvcs=false")
OBJECTS = 3000
SOURCE = f"{ROOT}/test/go/kubernetes"
MANIFESTS = f"{ROOT}/examples/kubernetes"


def need_time() -> None:
    if os.environ.get("ETCDC_LONG", "0") in ("", "0"):
        raise Skip(LONG_ONLY)


def module(name: str, version: str) -> str:
    """A copy of a module that may be changed."""
    need_time()
    done = subprocess.run([which("go"), "mod", "download", "-json", f"{name}@{version}"], cwd=scratch("go"), env=GO,
                          capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise Skip(f"{name} {version} cannot be had: {done.stderr or done.stdout}")
    folder = os.path.join(scratch("module"), "source")
    shutil.copytree(json.loads(done.stdout)["Dir"], folder)
    subprocess.run(["chmod", "-R", "u+w", folder], check=True)
    return folder


@test
def kubernetes_types_have_every_field_of_the_manifests():
    need_time()
    done = subprocess.run([which("go"), "mod", "download"], cwd=SOURCE, env=GO, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise Skip(f"the modules of Kubernetes are unavailable: {done.stderr[-300:]}")
    done = subprocess.run(["go", "run", "-mod=readonly", "./manifests", *(f"{MANIFESTS}/{name}" for name in sorted(os.listdir(MANIFESTS)))],
                          cwd=SOURCE, env=GO, capture_output=True, text=True, check=False)
    equal((done.returncode, done.stdout), (0, "5 objects\n"), done.stderr)


@test
def the_storage_tests_of_kubernetes_pass():
    source = module("k8s.io/apiserver", STORAGE)
    shutil.copy(f"{SOURCE}/testserver.go", f"{source}/pkg/storage/etcd3/testserver/test_server.go")
    packages = [f"./pkg/storage/{name}" for name in ("etcd3", "cacher", "cacher/delegator", "storagebackend/factory")]
    done = subprocess.run(["go", "test", "-vet=off", "-p", "1", "-v", *packages], cwd=source, env=GO | {"ETCD_BINARY": ETCD},
                          capture_output=True, text=True, errors="replace", check=False)
    failed = re.findall(r"^--- FAIL: (\w+)", done.stdout, re.M)
    causes = "\n".join(done.stdout.partition(f"--- FAIL: {name} ")[0][-2000:] for name in failed)
    equal((done.returncode, failed), (0, []), causes or (done.stdout + done.stderr)[-4000:])
    passed = len(re.findall(r"^--- PASS", done.stdout, re.M))
    equal(passed > 200, True, f"{passed} tests")


def api_server() -> str:
    """The program, built once."""
    program = os.path.join(CACHE, KUBERNETES, "kube-apiserver")
    if not os.path.exists(program):
        source = module("k8s.io/kubernetes", KUBERNETES)
        for name in ("vendor", "go.work", "go.work.sum"):
            if os.path.exists(f"{source}/{name}"):
                (shutil.rmtree if name == "vendor" else os.remove)(f"{source}/{name}")
        with open(f"{source}/go.mod", encoding="utf-8") as file:
            text = re.sub(r"=> \./staging/src/(\S+)", rf"=> \1 {STORAGE}", file.read())  # published on their own
        with open(f"{source}/go.mod", "w", encoding="utf-8") as file:
            file.write(text)
        os.makedirs(os.path.dirname(program), exist_ok=True)
        done = subprocess.run(["go", "build", "-o", program + ".new", "./cmd/kube-apiserver"], cwd=source, env=GO,
                              capture_output=True, text=True, check=False)
        equal(done.returncode, 0, done.stderr[-4000:])
        os.rename(program + ".new", program)
    return program


class ApiServer(Server):
    """Asks for ConfigMaps as an administrator."""

    def __init__(self, etcd: Server) -> None:
        super().__init__(binary=api_server())
        self.etcd = etcd
        self.url = self.url.replace("http:", "https:")
        for args in (["genrsa", "-out", "sa.key", "2048"], ["rsa", "-in", "sa.key", "-pubout", "-out", "sa.pub"]):
            subprocess.run(["openssl", *args], cwd=self.dir, capture_output=True, check=True)
        with open(os.path.join(self.dir, "tokens"), "w", encoding="utf-8") as file:
            file.write('token,admin,1,"system:masters"\n')

    def command(self) -> list[str]:
        return [self.binary, "--etcd-servers", self.etcd.url, "--bind-address", "127.0.0.1", "--secure-port", str(self.port),
                "--advertise-address", "127.0.0.1", "--endpoint-reconciler-type", "none", "--cert-dir", "certificates",
                "--service-cluster-ip-range", "10.0.0.0/24", "--service-account-issuer", "https://kubernetes.default.svc",
                "--service-account-key-file", "sa.pub", "--service-account-signing-key-file", "sa.key",
                "--token-auth-file", "tokens"]

    def wait_healthy(self) -> None:
        end = time.monotonic() + 60
        while self.answer("GET", "/readyz")[0] != 200:
            equal(time.monotonic() < end, True, self.logged()[-4000:])
            time.sleep(0.2)

    def ask(self, method: str, path: str, body: str | None = None) -> http.client.HTTPResponse:
        # The certificate is one that the API server has made for itself.
        connection = http.client.HTTPSConnection("127.0.0.1", self.port, context=ssl._create_unverified_context(), timeout=60)
        connection.request(method, path, body, {"Authorization": "Bearer token", "Content-Type": "application/json"})
        return connection.getresponse()

    def answer(self, method: str, path: str, body: str | None = None) -> tuple[int, bytes]:
        try:
            reply = self.ask(method, path, body)
            return reply.status, reply.read()
        except (OSError, http.client.HTTPException):
            return 0, b""


MAPS = "/api/v1/namespaces/default/configmaps"


def create(api: ApiServer, name: str) -> None:
    """Until it is there: while etcd is away the API server answers 500, though it may have been written."""
    body = json.dumps({"metadata": {"name": name}, "data": {"text": "x" * 500}})
    while api.answer("POST", MAPS, body)[0] not in (201, 409):
        time.sleep(0.05)


def follow(api: ApiServer, revision: str, events: list[str]) -> None:
    """Every change since then; begins again where the stream has ended."""
    while len(events) < OBJECTS:
        try:
            reply = api.ask("GET", f"{MAPS}?watch=1&allowWatchBookmarks=true&resourceVersion={revision}")
            while line := reply.readline():
                event = json.loads(line)
                equal(event["type"] in ("ADDED", "BOOKMARK"), True, event)
                revision = event["object"]["metadata"]["resourceVersion"]
                if event["type"] == "ADDED":
                    events.append(event["object"]["metadata"]["name"])
                if len(events) == OBJECTS:
                    return
        except (OSError, http.client.HTTPException):
            time.sleep(0.05)


@test
def what_its_api_server_writes_survives_kills_of_etcd():
    etcd = Server().start()
    api = ApiServer(etcd).start()
    names = [f"map-{i}" for i in range(OBJECTS)]
    events: list[str] = []
    revision = json.loads(api.answer("GET", MAPS + "?limit=1")[1])["metadata"]["resourceVersion"]
    watching = threading.Thread(target=follow, args=(api, revision, events), daemon=True)
    watching.start()
    with ThreadPoolExecutor(16) as pool:
        done = [pool.submit(create, api, name) for name in names]
        for part in (4, 2):
            while sum(one.done() for one in done) < OBJECTS // part:
                time.sleep(0.01)
            etcd.kill()
            etcd.start()
        for one in done:
            one.result()
    listed = json.loads(api.answer("GET", MAPS)[1])["items"]
    equal(sorted({one["metadata"]["name"] for one in listed} & set(names)), sorted(names))
    watching.join(60)
    equal(sorted(events), sorted(names), "each change comes once")
    equal('grpc_method="RangeStream"' in etcd.get("/metrics")[2], True)
    api.kill()
    etcd.stop()


run()
