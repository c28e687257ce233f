"""Runs `etcdctl diagnose`, and makes clusters on hosts with faults on demand (test/badfs.c)."""
import contextlib
import json
import os
import re
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from harness import ETCD, ROOT, Server, ctl, equal, wait_until
from badfs import shim
from deployment import ROOT_LOGIN, Deployment, enable_authentication, is_secure

EXIT_STATUS = {"healthy": 0, "warning": 1, "critical": 2}
# A busy machine really has these problems.
OF_THE_MACHINE = {"overloaded", "peer-link-slow", "member-lags", "failure-tolerance", "writes-stalled", "frequent-elections",
                  "cpu-starved", "not-serving", "probe-fails", "unexplained-warnings"}
# If a busy machine causes one of these, the finding stays for minutes.
LASTING = {"frequent-elections", "peer-link-slow", "cpu-starved"}


def rules() -> dict[str, dict[str, Any]]:
    """The rows of rules.def by name, in their order."""
    with open(f"{ROOT}/src/programs/diagnosis/rules.def", encoding="utf-8") as file:
        text = file.read()
    rows = re.findall(r'^RULE\(\w+,\s+"(.*?)",\s+\w+,\s+"(.*?)",\s+"(.*?)",\s+"(.*?)"\)', text, re.M)
    equal(len(rows), text.count("\nRULE("))
    return {name: {"manual": manual, "causes": causes.replace("=", "").split(), "alerts": alerts.split()}
            for name, manual, causes, alerts in rows}


def diagnose(server: Server, *flags: str) -> Any:
    status, output, error = ctl(server, "diagnose", "--duration=1s", "-w", "json", *flags, check=False)
    assert output, error
    report = json.loads(output)
    equal(status, EXIT_STATUS[report["status"]], output + error)
    return report


def problems(report: Any) -> list[Any]:
    """The present ones: an earlier fault of the same test stays for 15 minutes."""
    return [finding for finding in report["findings"] if finding["severity"] != "info" and not finding["past"]]


def unchecked(report: Any) -> set[str]:
    return {rule for group in report["unchecked"] for rule in group["rules"]}


def first_finding(server: Server, rule: str, member: str | None, *flags: str) -> Any:
    """Waits until the first finding has this rule and member, since a fault takes time to show. None is any member."""
    seen = [None]

    def is_first() -> Any:
        seen[0] = diagnose(server, *flags)
        first = next((one for one in problems(seen[0]) if one["rule"] not in LASTING - {rule}), {})
        return first if first.get("rule") == rule and member in (None, first["member"]) else None

    return wait_until(is_first, lambda: f"{rule} of {member} first in {json.dumps(seen[0], indent=1)}", 90)


def on_sick_host(server: Server) -> Server:
    """Go programs ignore a preloaded library, so upstream etcd is only told not to sync."""
    if server.binary == ETCD:
        server.env = {"LD_PRELOAD": shim(), "BADFS_HOST": server.dir}
    else:
        server.flags.append("--unsafe-no-fsync")
    return server


def sick_cluster(binary: str = ETCD, flags: Sequence[str] = (), members: list[Server] | None = None,
                 has_peer_tls: bool = True) -> Deployment:
    """A cluster that has not been started."""
    cluster = Deployment(members or [Server(name=f"m{i}", binary=binary) for i in (1, 2, 3)], flags, has_peer_tls)
    for member in cluster.members:
        on_sick_host(member)
    return cluster


def add_user(server: Server, user: str) -> None:
    """Adds NAME:PASSWORD with the role root. A plain cluster gets authentication too."""
    if not is_secure():
        enable_authentication(server)
    ctl(server, ROOT_LOGIN, "user", "add", user)
    ctl(server, ROOT_LOGIN, "user", "grant-role", user.partition(":")[0], "root")


@contextlib.contextmanager
def host_fault(server: Server, name: str) -> Iterator[None]:
    path = os.path.join(server.dir, name)
    with open(path, "w", encoding="ascii"):
        pass
    try:
        yield
    finally:
        os.unlink(path)


def concurrently(binaries: Sequence[str], *scenarios: Callable[[str], None]) -> None:
    """Runs each scenario with each kind of server. They mostly wait."""
    shim()
    with ThreadPoolExecutor(5) as pool:
        running = [pool.submit(scenario, binary) for binary in binaries for scenario in scenarios]
    failures = [error for one in running if (error := one.exception())]
    if failures:
        raise BaseExceptionGroup("failed scenarios", failures)
