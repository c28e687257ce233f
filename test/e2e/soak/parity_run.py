"""Runs one plan of `make parity` on one binary, in namespaces of its own, and writes what the programs saw."""
import asyncio
import bisect
import collections
import concurrent.futures
import itertools
import json
import random
import re
import sys
import time
import urllib.error
import urllib.request
from pathlib import Path

import harness  # noqa: F401 (sets the module search path)
from parity_clients import Driver
from parity_compare import CRASH, REFUSAL, Observations, kind_of, kind_of_event, kind_of_repeat
from parity_plan import Plan, Session
from parity_site import PlainSite
from soak_journal import PATIENCE_SECONDS, Journal, eventually

CALL_SECONDS = 0.125  # between two calls of a session
COMPACTION_SECONDS = 3
LEASE_SECONDS = 10
LEASES = 3  # per session
STALE_SECONDS = 2  # A serializable read is old if it lacks a write of this age.
RECOVERY_SECONDS = 3  # of load after the fault
CATCH_UP_SECONDS = 12
FLOOD_CALLS = 32  # in flight, per session
OPERATOR = Session("clientv3-3.7", "bystander", [], 0)


class Run:
    def __init__(self, site, commands):
        self.site, self.plan, self.seen = site, site.plan, Observations()
        self.drivers = {name: Driver([*commands[name], str(self.plan.deadline)], f"{site.logs}/{name}.log") for name in self.plan.clients}
        self.calls, self.watchers = set(), []  # tasks
        self.issued = collections.Counter()  # by verb
        self.writers, self.acknowledged = {}, set()  # of the keys that are put once
        self.intervals = {}  # by key: when its put began and ended
        self.ticks = []  # the times at which puts of the key "busy" were acknowledged
        self.positions = {}  # by the queue of an open watch: its session, key and last version
        self.metrics = {}  # by process ID
        self.compact_next = 0

    def see(self, session, what, detail=""):
        self.site.note(f"{session.client} via {session.route}: {what} {detail}")
        self.seen.add(session.client, session.route, what)

    def spawn(self, coroutine):
        task = asyncio.create_task(coroutine)
        self.calls.add(task)
        task.add_done_callback(lambda _: task.cancelled() or task.exception() or self.calls.remove(task))

    def send(self, session, verb, *words):
        self.issued[verb] += 1
        return self.drivers[session.client].send(verb, session.route, *words)

    async def insist(self, session, *words):
        """For the set-up, which is not compared."""
        async with asyncio.timeout(PATIENCE_SECONDS):
            while (reply := await self.send(session, *words).get())[0] != "ok":
                self.site.note(f"{session}: {words}: {reply}")
                await asyncio.sleep(0.3)
        return int(reply[1])

    async def call(self, session, *words, is_counted=True):
        """Returns None after an error."""
        try:
            kind, text = await asyncio.wait_for(self.send(session, *words).get(), self.plan.deadline + 2)
        except TimeoutError:
            kind, text = "error", "the library has ignored the deadline"
        if kind == "ok":
            return int(text)
        # The round robin can use up a few attempts. Only the number of these failures is compared.
        if not (session.route == "all" and session.attempts and kind_of(text) == REFUSAL):
            self.see(session, f"error: {kind_of(text)}", f"({words[0]}: {text})")
        self.seen.counts[f"{session.client} via {session.route}: failed calls"] += is_counted
        return None

    async def put(self, session, size=10, is_counted=True):
        key, began = f"once/{len(self.writers)}", time.monotonic()
        self.writers[key] = session
        try:
            if await self.call(session, "put", key, size, is_counted=is_counted) is not None:
                self.acknowledged.add(key)
        finally:  # A flood may be canceled.
            self.intervals[key] = began, time.monotonic()

    async def get(self, session, consistency):
        expected = bisect.bisect(self.ticks, time.monotonic() - (STALE_SECONDS if consistency == "serializable" else 0))
        version = await self.call(session, "get", "busy", consistency)
        if version is not None and version <= expected:  # The set-up has written version 1.
            self.see(session, f"old {consistency} read")

    async def watch(self, session, key, start, style, version, created):
        """`version` is that of the key before the watch, or None."""
        replies, is_first = self.send(session, "watch", key, start, style), True
        while True:
            self.positions[replies] = session, key, version
            kind, text = await replies.get()
            created.set()
            if kind == "event":
                if version is not None and int(text) != version + 1:
                    what = kind_of_event(session.client, f"{key} {style} watch", start != 0, is_first, int(text), version)
                    self.see(session, what, f"({key} {text} after {version})")
                version, is_first = int(text), False
            elif kind == "empty":
                self.see(session, "empty watch response")
            elif kind == "warning":
                self.see(session, f"watch interrupted: {kind_of(text)}", f"({key}: {text})")
            elif kind == "error":
                self.see(session, f"{key} {style} watch ended", f"({text})")
                del self.positions[replies]
                return

    async def create_watch(self, *arguments, what, seconds):
        created = asyncio.Event()
        self.watchers.append(asyncio.create_task(self.watch(*arguments, created)))
        try:
            await asyncio.wait_for(created.wait(), seconds)
        except TimeoutError:
            self.see(arguments[0], what)

    async def watch_during_fault(self, session):
        await asyncio.sleep(min(2.5, self.plan.seconds / 2))
        await self.create_watch(session, "busy", 0, "plain", None, what="a new watch blocks", seconds=2)

    async def open(self, session):
        await self.insist(session, "open", self.site.endpoints_of(session.route), "secret" if self.site.passwords else "-", session.attempts)

    async def prepare(self, session, revision):
        await self.open(session)
        for _ in self.site.members:
            await self.insist(session, "get", "busy", "linearizable")
        for key, has_start, style in session.watches:
            await self.create_watch(session, key, revision + 1 if has_start else 0, style, 1, what="a watch blocks before the fault", seconds=20)

    async def grant_leases(self, session):
        """A lease survives a fault or not by the time since its last renewal. So they are spread over that period, differently in each round."""
        async def grant(number):
            await asyncio.sleep((number + random.random()) / LEASES * LEASE_SECONDS / 3)
            return await self.insist(session, "lease", LEASE_SECONDS)
        return await asyncio.gather(*map(grant, range(LEASES)))

    async def load(self, session):
        """Calls begin on schedule, so both servers get the same number."""
        choose, began = self.plan.generator(session), time.monotonic()
        for number in itertools.count():
            await asyncio.sleep(began + (number + choose.random()) * CALL_SECONDS - time.monotonic())
            what = choose.choice(("put", "put", "linearizable", "serializable"))
            self.spawn(self.put(session) if what == "put" else self.get(session, what))

    async def flood(self, session):
        async def put_in_turn():
            while self.site.flood_bytes:
                await self.put(session, self.site.flood_bytes, is_counted=False)
        while True:
            await asyncio.sleep(0.1)
            if self.site.flood_bytes:
                await asyncio.gather(*(put_in_turn() for _ in range(FLOOD_CALLS)))

    async def tick(self):
        if await self.call(OPERATOR, "put", "busy", 10) is not None:
            self.ticks.append(time.monotonic())

    async def every(self, seconds, function, *arguments):
        while True:
            await asyncio.sleep(seconds)
            self.spawn(function(*arguments))

    def compact(self):
        if not self.plan.compacts:
            return
        at = self.site.members[-1].url
        output, error = self.site.try_ctl("get", "busy", "-w", "json", "--command-timeout=1s", at=at)
        if not error:
            previous, self.compact_next = self.compact_next, json.loads(output)["header"]["revision"]
            revision = self.compact_next if self.plan.compacts == "to the present" else previous
            self.site.note("".join(self.site.try_ctl("compact", revision, "--command-timeout=1s", at=at)).strip())

    def probe(self, member):
        """With kubeadm's timeout. A member that is down fails with either server."""
        try:
            urllib.request.urlopen(f"http://{member.address}:2381/livez", timeout=15).close()
        except (urllib.error.HTTPError, TimeoutError):
            self.seen.add("kubelet", "one", "failed liveness probe")
        except OSError:
            pass

    def scrape(self):
        for member in self.site.members:
            self.metrics[member.process.pid] = member.series()

    def suffer(self, on_effect):
        self.scrape()
        self.site.note(f"{self.plan.fault} at {self.site.members[0].name}")
        with self.site.fault() as has_effect:
            eventually("fault", lambda: None if has_effect() else "the fault has no effect")
            on_effect()
            time.sleep(self.plan.seconds)
        self.site.note("the fault ends")

    async def check_watches(self):
        final = {}
        for key in ("idle", "busy"):
            await self.insist(OPERATOR, "put", key, 10)
            final[key] = await self.insist(OPERATOR, "get", key, "linearizable")
        end = time.monotonic() + CATCH_UP_SECONDS
        while (late := [session for session, key, version in self.positions.values() if (version or 0) < final[key]]) and time.monotonic() < end:
            await self.tick()  # A watch may have been created only now.
            await asyncio.sleep(0.1)
        for session in late:
            self.see(session, "silent watch")

    def check_store(self, leases):
        listed = self.site.ctl("get", "once/", "--prefix", "--keys-only", "-w", "fields")
        versions = dict(zip(re.findall(r'"Key" : "(.*)"', listed), map(int, re.findall(r'"Version" : (\d+)', listed)), strict=True))
        assert self.acknowledged, "no put has succeeded"
        for key, session in self.writers.items():
            if versions.get(key, 0) > 1:
                self.see(session, kind_of_repeat(session.client, self.intervals[key], self.site.kills), key)
            elif key in self.acknowledged and key not in versions:
                self.see(session, "lost write", key)
        alive = self.site.ctl("lease", "list")
        for session, granted in zip(self.plan.sessions, leases):
            if any(f"{lease:016x}" not in alive or lease in self.drivers[session.client].abandoned for lease in granted):
                self.see(session, "lost lease")

    def check_metrics(self):
        def total(pattern):
            return sum(value for series in self.metrics.values() for name, value in series.items() if re.match(pattern, name))
        self.scrape()
        self.issued["lease"] /= LEASES  # Most libraries renew them on one stream.
        for verb, method in (("put", "Put"), ("get", "Range"), ("watch", "Watch"), ("lease", "LeaseKeepAlive"), ("open", "Authenticate")):
            self.seen.attempts[method] = total(f'grpc_server_started_total.*grpc_method="{method}"') / self.issued[verb]
        # A frozen or restarted member has not seen the failures.
        failed = sum(session.route == "one" and key not in self.acknowledged for key, session in self.writers.items())
        if self.site.members[0].process.pid == next(iter(self.metrics)) and self.plan.fault != "pause":
            if failed > 10 + 2 * total("etcd_server_proposals_failed_total"):
                self.seen.add("prometheus", "one", "most failed writes are not counted")

    async def follow_plan(self):
        loop, sessions = asyncio.get_running_loop(), self.plan.sessions
        loop.set_default_executor(concurrent.futures.ThreadPoolExecutor(100))
        await self.open(OPERATOR)
        self.site.ctl("put", "busy", "v")
        self.compact_next = self.site.json("put", "idle", "v")["header"]["revision"]
        await asyncio.gather(*(self.prepare(session, self.compact_next) for session in sessions))
        loops = [*map(self.load, sessions), self.every(0.2, self.tick),
                 *(self.flood(session) for session in sessions[6:] if session.route == "all"),
                 *(self.every(0.7, asyncio.to_thread, self.probe, member) for member in self.site.members)]
        tasks = list(map(asyncio.create_task, loops))
        compactions = asyncio.create_task(self.every(COMPACTION_SECONDS, asyncio.to_thread, self.compact))
        warm_up = COMPACTION_SECONDS * (2 * bool(self.plan.compacts) + 0.2 + self.plan.generator("phase").random())
        _, *leases = await asyncio.gather(asyncio.sleep(warm_up), *map(self.grant_leases, sessions))
        await asyncio.to_thread(self.suffer, lambda: [loop.call_soon_threadsafe(self.spawn, self.watch_during_fault(each)) for each in sessions])
        compactions.cancel()  # Otherwise only the server that recovers sooner would have another.
        await asyncio.sleep(RECOVERY_SECONDS)
        for task in tasks:
            assert task.cancel(), task.exception()
        await asyncio.gather(*self.calls, asyncio.to_thread(self.site.wait_healthy))
        await self.check_watches()
        self.check_store(leases)
        self.check_metrics()
        for task in filter(asyncio.Task.done, self.watchers):
            task.result()
        for name, driver in self.drivers.items():
            if driver.process.poll() is not None:
                driver.process.expect_exit(driver.process.returncode)
                self.seen.add(name, "all", CRASH)
            driver.process.kill()


async def main(seed, binary, commands, directory):
    site = PlainSite(Plan(int(seed)), Journal(), directory, binary)
    try:
        site.start()
        run = Run(site, json.loads(commands))
        await run.follow_plan()
        Path(directory, "result.json").write_text(json.dumps(vars(run.seen), indent=1, sort_keys=True))
    finally:
        site.close()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
