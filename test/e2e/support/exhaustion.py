"""Attacks on a cluster of three, beside clients that keep their pace.

A test is a function of one member, which it attacks in whatever way. Meanwhile a client of that member and one of
another write and read what they wrote. In the end no answer was wrong, nobody was elected, and no member has
grown by more than it may. The clients' times are printed beside those of the idle cluster, and not judged: a busy
machine makes them long."""
import json
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Sequence
from types import SimpleNamespace

from cluster import Cluster
from harness import Server, equal, memory_within, test
from hostile import memory_mib, peak_reset
from pbtiny import Client, parse, put_request, range_request

PACE_SECONDS = 0.01
ROUNDS_LEAST = 5
# A member that gets no processor for a second is not dead: only what the attack does counts.
PATIENT = ["--heartbeat-interval=100", "--election-timeout=4000"]

Metadata = Sequence[tuple[str, str]]


class Pacer(threading.Thread):
    """Writes and reads at one member, a round every PACE_SECONDS."""

    def __init__(self, url: str, writes: bool, metadata: Metadata) -> None:
        super().__init__(daemon=True)
        self.writes, self.metadata = writes, metadata
        self.key = b"control/" + url.encode()
        self.times: list[float] = []
        self.wrong: list[str] = []
        self.client = Client(SimpleNamespace(url=url))

    def ask(self, method: str, request: bytes) -> bytes | None:
        began = time.monotonic()
        code, details, reply = self.client.call("/etcdserverpb.KV/" + method, request, metadata=self.metadata)
        self.times.append(time.monotonic() - began)
        if code != "OK":
            self.wrong.append(f"{method}: {code} {details}")
        return reply

    def run(self) -> None:
        count, value = 0, b""
        while True:
            if self.writes:
                count += 1
                value = b"%d" % count
                self.ask("Put", put_request(self.key, value))
            reply = self.ask("Range", range_request(self.key))
            rows = [dict(parse(row)).get(5) for number, row in parse(reply or b"") if number == 2]
            if self.writes and reply is not None and rows != [value]:
                self.wrong.append(f"{value!r} was written and {rows} read")
            time.sleep(PACE_SECONDS)


class Control:
    """A pacer in a process of its own, which the attack's work does not hold up."""

    def __init__(self, member: Server, writes: bool, metadata: Metadata) -> None:
        self.process = subprocess.Popen([sys.executable, __file__, member.url, json.dumps([writes, list(metadata)])],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.report()

    def report(self) -> tuple[list[float], list[str]]:
        """The times of all calls since the last report, at least ROUNDS_LEAST, and what went wrong."""
        assert self.process.stdin and self.process.stdout
        self.process.stdin.write("\n")
        self.process.stdin.flush()
        return tuple(json.loads(self.process.stdout.readline()))

    def end(self) -> None:
        assert self.process.stdin and self.process.stdout
        self.process.stdin.close()
        self.process.wait()
        self.process.stdout.close()


def pace(url: str, settings: str) -> None:
    """The process: a report for each line of its input."""
    pacer = Pacer(url, *json.loads(settings))
    pacer.start()
    for _ in sys.stdin:
        while len(pacer.times) < ROUNDS_LEAST and not pacer.wrong:
            time.sleep(PACE_SECONDS)
        times, pacer.times = pacer.times, []
        print(json.dumps([times, pacer.wrong]), flush=True)


class Beside:
    """A cluster under attack."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.metadata: Metadata = ()
        self.idle_ms = 0.0
        self.controls: dict[tuple[str, bool], Control] = {}

    def control(self, member: Server, writes: bool) -> Control:
        if (member.name, writes) not in self.controls:
            self.controls[member.name, writes] = Control(member, writes, self.metadata)
        return self.controls[member.name, writes]

    def stop(self) -> set[int | None]:
        """Of all members; their exit statuses."""
        for control in self.controls.values():
            control.end()
        return set(self.cluster.stop())

    def terms(self) -> set[int]:
        """Of the members: another one when somebody was elected."""
        terms = set()
        for member in self.cluster.members:
            client = Client(member)
            code, details, reply = client.call("/etcdserverpb.Maintenance/Status", metadata=self.metadata)
            equal((code, details), ("OK", ""))
            terms.add(dict(parse(reply))[6])
            client.close()
        return terms

    def watched(self, seconds: float, attack: Callable[[], object], writes: bool = True, mib: int = 64,
                at: Server | None = None) -> str:
        """Runs the attack; what is to be printed."""
        members = self.cluster.members
        target = at or members[0]
        # In this order, memory that a member returns between the two steps does not count as growth.
        before = {member.name: memory_mib(member, "VmRSS") for member in members}
        for member in members:
            peak_reset(member)
        terms = self.terms()
        controls = [self.control(member, writes) for member in (target, self.cluster.others(target)[0])]
        for control in controls:
            control.report()
        end = time.monotonic() + seconds
        attack()
        time.sleep(max(0.0, end - time.monotonic()))
        reports = [control.report() for control in controls]
        equal([wrong for _, wrong in reports], [[], []])
        equal([member.process.poll() for member in members], [None] * len(members), "all are up")
        equal(self.terms(), terms, "nobody was elected")
        grown = {member.name: memory_mib(member, "VmHWM") - before[member.name] for member in members}
        p99 = max(sorted(times)[len(times) * 99 // 100] for times, _ in reports) * 1000
        self.idle_ms = self.idle_ms or p99
        for name, size in grown.items():
            memory_within(size, mib, f"MiB that {name} grew by")
        return (f"{sum(len(times) for times, _ in reports)} calls beside it, p99 {p99:.1f} ms "
                f"({p99 / self.idle_ms:.1f} of idle), grown by {max(grown.values()):.0f} of {mib} MiB")

    def attack(self, mib: int = 64, at: int = 0, writes: bool = True) -> Callable[[Callable[[Server], object]], Callable[[Server], object]]:
        """Makes a test of a function of the member number `at`."""
        def register(function: Callable[[Server], object]) -> Callable[[Server], object]:
            def wrapped() -> None:
                member = self.cluster.members[at]
                print(f"# {function.__name__}: " + self.watched(0, lambda: function(member), writes, mib, member))
            wrapped.__name__ = function.__name__
            test(wrapped)
            return function
        return register


if __name__ == "__main__":
    pace(*sys.argv[1:])
