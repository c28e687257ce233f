"""Patroni with its PostgreSQL, for long tests."""
import json
import os
import shutil
import signal
import subprocess
import time
import urllib.request
from typing import Any, Callable

from harness import LONG_ONLY, free_port, scratch

BIN = "/usr/lib/postgresql/15/bin"


def reason_to_skip() -> str | None:
    if os.environ.get("ETCDC_LONG", "0") in ("", "0"):
        return LONG_ONLY
    if os.geteuid() != 0 or not shutil.which("runuser"):
        return "PostgreSQL must not run as root, and only root can become another user"
    if not shutil.which("patroni") or not os.path.isdir(BIN):
        return "Patroni or PostgreSQL 15 is not installed"
    check = "import etcd, psycopg2, patroni.dcs.etcd3"
    if subprocess.run(["/usr/bin/python3", "-c", check], capture_output=True, check=False).returncode != 0:
        return "python3-etcd or python3-psycopg2 is not installed"
    return None


CONFIG = """
{store}
name: {name}
restapi: {{listen: '127.0.0.1:{rest}', connect_address: '127.0.0.1:{rest}'}}
bootstrap:
  dcs: {{ttl: 20, loop_wait: 2, retry_timeout: 5, maximum_lag_on_failover: 10485760}}
  initdb: [{{encoding: UTF8}}, {{locale: C}}]
postgresql:
  listen: 127.0.0.1:{pg}
  connect_address: 127.0.0.1:{pg}
  data_dir: {folder}/data
  bin_dir: {bin}
  pgpass: {folder}/pgpass
  pg_hba: ['host all all 127.0.0.1/32 md5', 'host replication all 127.0.0.1/32 md5']
  authentication:
    superuser: {{username: postgres, password: secret}}
    replication: {{username: replicator, password: secret}}
  parameters: {{unix_socket_directories: '{folder}', shared_buffers: 16MB, fsync: 'off'}}
"""


class Member:
    """One Patroni with its PostgreSQL, as user postgres. `store` is the YAML of its `scope` and `etcd3` settings."""

    def __init__(self, name: str, store: str) -> None:
        self.name, self.rest, self.pg = name, free_port(), free_port()
        self.folder = scratch(name)
        self.config = os.path.join(self.folder, "patroni.yml")
        with open(self.config, "w", encoding="utf-8") as file:
            file.write(CONFIG.format(name=name, rest=self.rest, pg=self.pg, store=store, folder=self.folder, bin=BIN))
        os.chmod(os.path.dirname(self.folder), 0o755)
        subprocess.run(["chown", "-R", "postgres", self.folder], check=True)
        self.process = None

    def start(self) -> None:
        log = open(os.path.join(self.folder, "log"), "ab")
        self.process = subprocess.Popen(["runuser", "-u", "postgres", "--", "patroni", self.config],
                                        stdout=log, stderr=log, cwd=self.folder, start_new_session=True)

    def kill(self) -> None:
        """Patroni and PostgreSQL, all at once."""
        pids = [self.process.pid]
        pidfile = os.path.join(self.folder, "data/postmaster.pid")
        if os.path.exists(pidfile):
            pids.append(int(open(pidfile, encoding="utf-8").readline()))
        os.killpg(self.process.pid, signal.SIGKILL)
        for pid in pids[1:]:
            try:
                os.kill(pid, signal.SIGKILL)
            except ProcessLookupError:
                pass
        self.process.wait(30)

    def state(self) -> dict[str, Any]:
        """What its REST interface says of it: role and state."""
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{self.rest}/patroni", timeout=5) as reply:
                return json.load(reply)
        except OSError:
            return {}
        except ValueError:
            return {}

    def is_running_as(self, roles: tuple[str, ...]) -> bool:
        state = self.state()
        return state.get("state") == "running" and state.get("role") in roles

    def sql(self, text: str) -> str:
        env = dict(os.environ, PGPASSWORD="secret")
        done = subprocess.run([f"{BIN}/psql", "-h", "127.0.0.1", "-p", str(self.pg), "-U", "postgres", "-Atc", text],
                              env=env, capture_output=True, text=True, check=True, timeout=60)
        return done.stdout.strip()

    def log(self) -> str:
        return open(os.path.join(self.folder, "log"), encoding="utf-8", errors="replace").read()[-3000:]


LEADER, REPLICA = ("master", "primary"), ("replica",)


def wait(condition: Callable[[], object], seconds: float, what: str, *members: Member) -> None:
    limit = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > limit:
            raise AssertionError(what + "".join(f"\n{m.name}:\n{m.log()}" for m in members))
        time.sleep(0.5)
