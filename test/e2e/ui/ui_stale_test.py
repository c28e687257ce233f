"""Every view of the web UI equals the store or is marked stale, and recovers from any interruption.

All views are open at once, each in a window of its own. `make test-long` runs more rounds, three members, and the slow interruptions.
"""
import base64
import os
import random
import re
import shutil
import signal
import time

from harness import ETCD, IS_SHORT, LONG_ONLY, Server, Skip, contains, equal, if_official, pick_seed, run, test, wait_until
from browser import Browser, Page
from cluster import Cluster
from grpc_proxy import Proxy
from ui_common import call, encoded, put

IS_LONG = os.environ.get("ETCDC_LONG", "0") not in ("", "0")
KEYS = ["t/key", "t/a", "t/b", "t/sub/x", "t/sub/y", "t/other/z", "u"]
OPEN_KEY = "t/key"
# A view may differ from the store without a mark for its interval and grace period (src/programs/ui/page/follow.js).
UNMARKED_SECONDS = 8
LIVE_ROWS = 15

HELPERS = "const all = (selector) => [...document.querySelectorAll(selector)], text = (selector) => document.querySelector(selector)?.innerText ?? '';"
# Each view has an address, the element that carries its mark, and an expression for what it shows.
VIEWS = {
    "key": ("#/keys/t%2Fkey", ".key-panel",
            "[text('.value'), all('.facts dt').find((term) => term.textContent === 'Changed at revision')?.nextElementSibling.innerText ?? '']"),
    "tree": ("#/keys/t%2Fkey", ".tree", "all('.tree-row').map((row) => [row.title, row.ariaExpanded === 'true', row.querySelector('.count')?.innerText])"),
    "history": ("#/keys/t%2Fkey?", ".history", "all('.timeline li').map((row) => [Number(row.querySelector('strong').innerText), row.className])"),
    "folder": ("#/folder/t%2F", ".sum", "parseInt(text('.sum'))"),
    "live": ("#/live/t%2F", ".live",
             "[text('.gaps'), all('.live-row').map((row) => [Number(row.querySelector('.revision').innerText), row.title, row.matches('.deleted')])]"),
    "leases": ("#/leases", ".page", "all('.page > div:last-child td:first-child').map((cell) => cell.innerText).sort()"),
    "access": ("#/access", ".page > div", "all('td[data-title=Role]').map((cell) => cell.innerText).sort()"),
    "cluster": ("#/cluster", ".light", "all('.member-state.ok').map((cell) => cell.closest('tr').querySelector('b').innerText)"),
}
_browsers = []


def browser():
    if not _browsers:
        _browsers.append(Browser())
    return _browsers[0]


class Scene:
    """A cluster, a model of its changes, and a window for each view."""

    def __init__(self, binary, size=1, proxy_binary=None, names=tuple(VIEWS)):
        self.cluster = Cluster(size, binaries=[binary] * size, flags=["--heartbeat-interval=50", "--election-timeout=500"]).start()
        self.proxy = proxy_binary and Proxy(self.cluster.members, binary=proxy_binary).start()
        self.events = []  # (revision, key, is_deletion), oldest first
        self.compacted = 0
        self.put(OPEN_KEY, "first")
        self.put("u", "outside")
        self.live_from = self.events[-1][0] + 1
        self.endpoints = self.proxy.url if self.proxy else self.cluster.endpoints
        self.page = Page(self.endpoints)
        self.browser = browser()
        self.names = names
        self.windows = {}
        self.home = self.browser.driver.current_window_handle
        for name in names:
            self.open(name)

    def open(self, name):
        address, marked, _ = VIEWS[name]
        if address not in self.windows:
            self.browser.driver.switch_to.new_window("window")
            self.windows[address] = self.browser.driver.current_window_handle
            self.browser.open(self.page, address)
        if name == "history":
            self.browser.click(".tabs button", "History")
        self.browser.find(f'{marked}[data-state="current"]')

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for window in self.windows.values():
            self.browser.driver.switch_to.window(window)
            self.browser.driver.close()
        self.browser.driver.switch_to.window(self.home)
        self.page.stop()
        for server in filter(None, [self.proxy, *self.cluster.members]):
            server.kill()

    def running(self):
        return [member for member in self.cluster.members if member.process.poll() is None]

    def call(self, path, **request):
        return call(self.running()[0], path, **request)

    def put(self, key, value):
        self.events.append((put(self.running()[0], key, value), key, False))

    def delete(self, key):
        response = self.call("kv/deleterange", key=encoded(key))
        if response.get("deleted"):
            self.events.append((int(response["header"]["revision"]), key, True))

    def compact(self):
        # Upstream etcd may drop a deletion at the compaction revision itself, so that revision is a put.
        self.put("u", "compacted here")
        self.compacted = self.events[-1][0]
        self.call("kv/compaction", revision=str(self.compacted), physical=True)

    def stored(self):
        kvs = self.call("kv/range", key=encoded("\0"), range_end=encoded("\0")).get("kvs", [])
        return {base64.b64decode(kv["key"]).decode(): [base64.b64decode(kv["value"]).decode(), kv["mod_revision"]] for kv in kvs}

    def expected(self, name, shown):
        """What the view must show. Which folders are open and which gaps are reported is taken from `shown`."""
        stored = self.stored()
        if name == "key":
            return stored.get(OPEN_KEY, ["", ""])
        if name == "folder":
            return sum(key.startswith("t/") for key in stored)
        if name == "tree":
            return tree_rows(sorted(stored), "", {title for title, is_open, _ in shown if is_open})
        if name == "history":
            own = [[revision, "deleted" if is_deletion else ""] for revision, key, is_deletion in self.events if key == OPEN_KEY]
            surviving = [event for event in own if event[0] <= self.compacted][-1:]
            return ([event for event in surviving if event[1] == ""] + [event for event in own if event[0] > self.compacted])[::-1][:20]
        if name == "live":
            gaps = [range(int(low), int(high) + 1) for low, high in re.findall(r"(\d+) to (\d+)", shown[0])]
            assert all(gap.stop <= self.compacted for gap in gaps), f"a gap without a compaction: {shown[0]}"
            del shown[1][LIVE_ROWS:]
            return [shown[0], [list(event) for event in reversed(self.events) if event[1].startswith("t/") and event[0] >= self.live_from and
                               (list(event) in shown[1] or not any(event[0] in gap for gap in gaps))][:LIVE_ROWS]]
        if name == "leases":
            return sorted(f"{int(lease['ID']):016x}" for lease in self.call("lease/leases").get("leases", []))
        if name == "access":
            return sorted(self.call("auth/role/list").get("roles", []))
        return [member.name for member in self.running()]

    def look(self, name):
        """Returns the view's mark and contents. The delay lets a timer that is due update the mark first."""
        address, marked, contents = VIEWS[name]
        self.browser.driver.switch_to.window(self.windows[address])
        return self.browser.driver.execute_async_script(
            f"{HELPERS} setTimeout(() => arguments[0]([document.querySelector('{marked}').dataset.state, {contents}]), 20)")

    def check(self):
        """Waits until every view is current and equals the store, and fails if one differs for too long without a mark."""
        changed_at = time.monotonic()
        for name in self.names:
            last = []

            def has_recovered(name=name, last=last):
                is_late = time.monotonic() - changed_at > UNMARKED_SECONDS
                state, shown = self.look(name)
                wanted = self.expected(name, shown)
                is_wrong = is_late and state == "current" and shown != wanted
                # A watch and a member's failure are detected in a second step, so the difference must persist.
                since = (last[3] if last and last[3] else time.monotonic()) if is_wrong else None
                last[:] = state, shown, wanted, since
                assert since is None or time.monotonic() - since < UNMARKED_SECONDS, f"{name} is wrong and unmarked:\n{shown}\n{wanted}"
                return state == "current" and shown == wanted
            wait_until(has_recovered, lambda name=name, last=last: f"{name} recovers: {last}\n{self.browser.text('#stale')}")

    def check_stale(self):
        for name in self.names:
            wait_until(lambda name=name: self.look(name)[0] == "stale", f"{name} is marked stale")
            contains(self.browser.text("#stale"), "Stale: ")
            equal(self.browser.script("return getComputedStyle(document.querySelector('.light.good') ?? document.body).fontSize !== '0px' && "
                                      "document.querySelector('.light').textContent === 'healthy'"), False, "the light reads healthy")

    def change(self, rng):
        kind = rng.choices(["put", "delete", "lease", "role"], [6, 4, 1, 1])[0]
        key = rng.choice(KEYS + [OPEN_KEY] * 2)
        if kind == "put":
            self.put(key, f"value {rng.randrange(1000)}")
        elif kind == "delete":
            self.delete(key)
        elif kind == "lease":
            leases = self.call("lease/leases").get("leases", [])
            if leases and rng.random() < 0.5:
                self.call("lease/revoke", ID=min(lease["ID"] for lease in leases))
            else:
                self.call("lease/grant", TTL="3600")
        else:
            role = f"role{rng.randrange(3)}"
            if role in self.call("auth/role/list").get("roles", []):
                self.call("auth/role/delete", role=role)
            else:
                self.call("auth/role/add", name=role)

    def changes(self, rng):
        for _ in range(rng.randint(3, 8)):
            self.change(rng)
        self.put("t/a", "keeps the folder open")

    def restart(self, rng):
        member = rng.choice(self.cluster.members)
        member.stop(rng.choice([signal.SIGKILL, signal.SIGTERM]) if len(self.cluster.members) > 1 else signal.SIGKILL)
        if len(self.cluster.members) == 1:
            self.check_stale()
        else:
            for other in self.running():
                other.wait_healthy()
            self.cluster.leader()
            self.check()
        member.start()

    def miss_changes(self, rng):
        """Changes and compacts the store while `etcdctl ui` is frozen, and breaks its connections."""
        self.page.process.send_signal(signal.SIGSTOP)
        try:
            for member in self.cluster.members:
                member.kill()
            self.cluster.start()
            self.changes(rng)
            self.compact()
        finally:
            self.page.process.send_signal(signal.SIGCONT)


def tree_rows(keys, folder, open_folders):
    rows = []
    for child in sorted({folder + "".join(key[len(folder):].partition("/")[:2]) for key in keys if key.startswith(folder)}):
        is_open = child in open_folders
        rows.append([child, is_open, str(sum(key.startswith(child) for key in keys)) if is_open else None])
        rows += tree_rows(keys, child, open_folders) if is_open else []
    return rows


def random_rounds(scene, repeats):
    """Injects each fault `repeats` times; with 0, only the one that combines a restart and a compaction."""
    rng = random.Random(pick_seed())
    faults = [lambda _: scene.compact(), scene.restart, scene.miss_changes] * repeats or [scene.miss_changes]
    rng.shuffle(faults)
    for fault in faults:
        scene.changes(rng)
        fault(rng)
        scene.changes(rng)
        scene.check()


def servers():
    return [ETCD] if IS_SHORT else [ETCD, *if_official("3.7")]


@test
def views_follow_random_changes_compactions_and_restarts():
    for binary in servers():
        with Scene(binary) as scene:
            random_rounds(scene, 4 if IS_LONG else 1 if binary == ETCD and not IS_SHORT else 0)


@test
def views_follow_a_cluster_of_three():
    if not IS_LONG:
        raise Skip(LONG_ONLY)
    for binary in servers():
        with Scene(binary, size=3) as scene:
            random_rounds(scene, 4)


@test
def views_recover_behind_a_grpc_proxy():
    if not IS_LONG:
        raise Skip(LONG_ONLY)
    for binary in servers():
        with Scene(binary, proxy_binary=binary, names=[name for name in VIEWS if name != "cluster"]) as scene:
            random_rounds(scene, 2)
            scene.proxy.kill()
            scene.check_stale()
            scene.changes(random.Random(pick_seed()))
            scene.compact()
            scene.proxy.start()
            scene.check()


@test
def views_are_stale_while_a_connection_is_silent():
    if not IS_LONG:
        raise Skip(LONG_ONLY)
    rng = random.Random(pick_seed())
    with Scene(ETCD) as scene:
        for process in (scene.cluster.members[0].process, scene.page.process):
            process.send_signal(signal.SIGSTOP)
            try:
                scene.check_stale()
            finally:
                process.send_signal(signal.SIGCONT)
            scene.changes(rng)
            scene.check()


@test
def a_watch_that_falls_silent_is_replaced():
    if not IS_LONG:
        raise Skip(LONG_ONLY)
    # The script mutes the sockets that exist, as a proxy does that has lost a watch without reporting it.
    mute = "window.sockets.forEach((socket) => { socket.onmessage = null; })"
    record = ("window.sockets = []; const send = WebSocket.prototype.send;"
              "WebSocket.prototype.send = function (data) { sockets.push(this); send.call(this, data); }")
    with Scene(ETCD, names=("history", "live")) as scene:
        for window in scene.windows.values():
            scene.browser.driver.switch_to.window(window)
            scene.browser.script(record)
        scene.cluster.members[0].restart()
        for change, names in ((lambda: scene.put(OPEN_KEY, "unheard"), ["live"]), (lambda: scene.delete(OPEN_KEY), ["live", "history"])):
            scene.check()
            for name in names:
                scene.look(name)
                scene.browser.until(scene.browser.script, "return sockets.some((socket) => socket.onmessage && socket.readyState === 1)")
                scene.browser.script(mute)
            change()
        scene.check()


@test
def views_recover_from_a_restore():
    if not IS_LONG:
        raise Skip(LONG_ONLY)
    rng = random.Random(pick_seed())
    for binary in servers():
        # The revision is lower after the first restore, and the same but with other contents after the second.
        for rewrites in (0, 5):
            with Scene(binary) as scene:
                member = scene.cluster.members[0]
                member.stop()
                shutil.copytree(member.data_dir, member.data_dir + ".old")
                member.start()
                kept = list(scene.events)
                for number in range(5):
                    scene.put(OPEN_KEY, f"lost {number}")
                scene.check()
                scene.page.process.send_signal(signal.SIGSTOP)
                try:
                    member.kill()
                    member.data_dir += ".old"
                    member.start()
                    scene.events = kept
                    for number in range(rewrites):
                        scene.put(OPEN_KEY, f"rewritten {number}")
                finally:
                    scene.page.process.send_signal(signal.SIGCONT)
                scene.live_from = scene.events[-1][0] + 1
                scene.check()
                scene.look("live")
                scene.browser.shows("The store was restored")
                scene.changes(rng)
                scene.check()


@test
def tabs_continue_after_etcdctl_ui_is_restarted_with_the_same_settings():
    if not IS_LONG:
        raise Skip(LONG_ONLY)
    with Scene(ETCD, names=("key", "live")) as scene:
        for flags in ((), ("--write",)):
            scene.page.stop()
            scene.check_stale()
            scene.put(OPEN_KEY, f"while it was down {flags}")
            scene.page = Page(scene.endpoints, *flags, port=scene.page.port)
            scene.browser.driver.switch_to.window(scene.home)
            scene.browser.open(scene.page)
            if flags:
                scene.look("key")
                scene.browser.shows("restarted with other settings", "#stale")
            else:
                scene.check()


@test
def more_live_windows_than_connections_all_follow():
    if not IS_LONG:
        raise Skip(LONG_ONLY)
    server = Server().start()
    page = Page(server.url)
    driver = browser().driver
    home = driver.current_window_handle
    for _ in range(8):
        driver.switch_to.new_window("window")
        driver.get(f"{page.address}#/live")
        browser().shows("Waiting for changes")
    put(server, "seen/everywhere", "1")
    for window in set(driver.window_handles) - {home}:
        driver.switch_to.window(window)
        browser().shows("seen/everywhere", ".live")
        driver.close()
    driver.switch_to.window(home)
    page.stop()
    server.stop()


@test
def rows_that_scroll_into_view_are_current_and_an_emptied_folder_comes_back_open():
    server = Server().start()
    for start in range(0, 1000, 100):
        call(server, "kv/txn", success=[{"request_put": {"key": encoded(f"k{i:03d}")}} for i in range(start, start + 100)])
    page = Page(server.url)
    view = browser()
    view.open(page, "#/keys")
    view.until(view.script, "return document.querySelector('.list-space')?.offsetHeight === 26000")
    call(server, "kv/deleterange", key=encoded("k505"), range_end=encoded("k510"))
    put(server, "k504-new", "")
    put(server, "k000-new", "")
    view.find(".tree-row", "k000-new")
    shown = view.driver.execute_async_script("""
        const tree = document.querySelector('.tree');
        tree.addEventListener('scroll', () => {
            const look = () => tree.dataset.state === 'current' ? arguments[0](tree.innerText.split('\\n')) : setTimeout(look, 5);
            look();
        }, {once: true});
        tree.scrollTop = 26 * 500;""")
    equal(shown[shown.index("k504"):][:3], ["k504", "k504-new", "k510"])
    put(server, "z/gone", "")
    view.go("#/folder/z%2F")
    view.find(".tree-row", "gone")
    call(server, "kv/deleterange", key=encoded("z/gone"))
    view.until(lambda: "z/" not in view.text(".tree"))
    put(server, "z/fresh", "")
    view.until(view.script, "document.querySelector('.tree').scrollTop = 1e6; return document.querySelector('[title=\"z/fresh\"]')")
    page.stop()
    server.stop()


run()
