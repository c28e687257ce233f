"""The processes of test/go/soak: clientv3 and libetcdclient, each with all endpoints and with one."""
import itertools
import json
import os
import signal
import subprocess
import time

from harness import BUILD, IS_SANITIZED, ROOT, Skip, which
from soak_history import Record
from soak_journal import PATIENCE_SECONDS, Abort, eventually

# A Go program cannot load a sanitized library.
LIBRARY = os.path.join(os.path.join(ROOT, "build/release") if IS_SANITIZED else BUILD, "src/etcdclient")
LIBRARY_ENV = dict(os.environ, LD_LIBRARY_PATH=LIBRARY)


def build_client(directory):
    """Returns the path of the program. Call it outside the network namespace of a seed."""
    options = {"cwd": f"{ROOT}/test/go/soak", "env": dict(os.environ, CGO_ENABLED="1", GO111MODULE="on", GOFLAGS="-mod=readonly",
                                                          CPATH=f"{ROOT}/src/etcdclient:{LIBRARY}", LIBRARY_PATH=LIBRARY)}
    done = subprocess.run([which("go"), "mod", "download"], capture_output=True, text=True, check=False, **options)
    if done.returncode != 0:
        raise Skip(f"the modules of clientv3 are unavailable: {done.stderr[-200:]}")
    subprocess.run(["go", "build", "-buildvcs=false", "-trimpath", "-ldflags=-s", "-o", f"{directory}/soak", "."], check=True, **options)
    return f"{directory}/soak"


class Client:
    def __init__(self, site, program, kind, user, number):
        self.name, self.user = f"{kind}-{user}-{number}", user
        self.path = f"{site.logs}/{self.name}"
        self.records = []
        self._offset = 0
        access = site.access(site.endpoints() if user == "all" else site.single_endpoint(), user)
        with open(self.path + ".jsonl", "wb") as history, open(self.path + ".log", "wb") as log:
            self.process = subprocess.Popen(
                [program, "run", f"--name={self.name}", f"--library={kind == 'library'}", f"--seed={site.plan.seed * 1000 + number}", *access],
                stdin=subprocess.PIPE, stdout=history, stderr=log, env=dict(LIBRARY_ENV, GOMAXPROCS="1"))

    def read(self):
        with open(self.path + ".jsonl", "rb") as history:
            history.seek(self._offset)
            lines = history.read().split(b"\n")[:-1]
        self._offset += sum(len(line) + 1 for line in lines)
        self.records += [Record(self.name, **json.loads(line)) for line in lines]
        return self.records

    def exit_reason(self):
        with open(self.path + ".log", encoding="utf-8", errors="replace") as log:
            return f"{self.name} exited with {self.process.returncode}: {log.read(600)}"

    def stuck_worker(self, since, revision):
        """Describes a worker that has completed no round since that time, or has seen no event after that revision."""
        if self.process.poll() is not None:
            raise Abort("stopped", self.exit_reason())
        waiting = {record.worker for record in self.read()[:1000] if record.op == "start"} or {"main"}
        recent = list(itertools.takewhile(lambda record: record.done > since, reversed(self.records)))
        waiting -= {record.worker for record in recent if record.op == "round" and record.call > since or
                    record.op == "events" and record.pairs and record.pairs[-1]["revision"] > revision}
        for worker in sorted(waiting):
            errors = [record.error for record in recent if record.worker == worker and record.error]
            return f"{self.name} {worker} makes no progress: {errors[0] if errors else 'no error'}"
        return None


class Clients:
    def __init__(self, site, program):
        self.site, self.program = site, program
        self.running, self._stopped = [], []
        self._count = 0

    def start(self):
        """Starts those that do not run."""
        for user in sorted({"all", "one"} - {client.user for client in self.running}):
            for kind in ("clientv3", "library"):
                self._count += 1
                self.running.append(Client(self.site, self.program, kind, user, self._count))
        self.site.note("clients: " + " ".join(client.name for client in self.running))

    def stop(self, users=("all", "one"), signum=None):
        """Without a signal, each client must finish its calls and exit."""
        leaving = [client for client in self.running if client.user in users]
        for client in leaving:
            client.process.stdin.close()
        for client in leaving:
            try:
                if client.process.wait(0 if signum else PATIENCE_SECONDS) != 0:
                    self.site.journal.report("stopped", client.exit_reason())
            except subprocess.TimeoutExpired:
                client.process.send_signal(signum or signal.SIGQUIT)  # for which Go prints its stacks
                client.process.wait()
                if not signum:
                    self.site.journal.report("progress", f"{client.name} does not exit")
            self.running.remove(client)
            self._stopped.append(client)

    def take_stopped(self):
        stopped, self._stopped = self._stopped, []
        return stopped

    def wait_for_progress(self):
        since, revision = time.monotonic(), self.site.json("get", "marker")["header"]["revision"]

        def obstacle():
            self.site.check_running()
            return "; ".join(filter(None, (client.stuck_worker(since, revision) for client in self.running)))
        eventually("progress", obstacle)
