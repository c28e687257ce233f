"""The page of `etcdctl ui` in Chromium: each kind of server, the cluster and its users, screens, keyboard, speed.

    ui_page_test.py --pictures docs/images    makes the pictures of README.md and docs/operations/web-ui.md
"""
import datetime
import http.client
import http.server
import json
import math
import os
import random
import re
import statistics
import subprocess
import sys
import threading
import time

import harness
from browser import DESK, PHONE, Browser, Page
from cluster import Cluster
from harness import Server, binaries, contains, ctl, equal, long_tier, run, test
from peer_gate import PeerGate
from ui_common import call, encoded, fill, message, put, shared, value_of

VIEWS = ("#/keys", "#/keys/config%2Fapp", "#/folder/config%2F", "#/live/config%2F", "#/cluster", "#/clients", "#/space", "#/leases",
         "#/access")
PLOTTED_SECONDS = 130  # for pictures: the plots' shortest span


@test
@long_tier
def it_works_in_front_of_each_kind_of_server():
    _, browser = shared()
    for binary in binaries():
        server = Server(binary=binary).start()
        fill(server)
        page = Page(server.url, "--write")
        browser.open(page, "#/keys/config%2Fapp")
        browser.shows('"pool": 24', ".value")
        browser.find('.tree-row[aria-selected="true"]', "app")
        browser.click(".panel button", "Edit")
        browser.find("textarea").clear()
        browser.find("textarea").send_keys("by hand")
        browser.click("button", "Save")
        browser.shows("by hand", ".value")
        equal(value_of(server, "config/app"), b"by hand")
        call(server, "kv/deleterange", key=encoded("config/app"))
        browser.shows("There is no such key")
        browser.click(".tabs button", "History")
        browser.shows("deleted", ".timeline")
        browser.shows("created", ".timeline")
        browser.shows("This is the complete history.")
        browser.click(".timeline button", "Restore")
        browser.click("dialog button", "Undelete")
        browser.until(lambda at=server: value_of(at, "config/app") == b"by hand")
        browser.go("#/live/config%2F")
        browser.shows("Waiting for changes")
        put(server, "config/motd", "closed")
        browser.shows("config/motd", ".live")
        browser.go("#/cluster")
        browser.shows("All members respond")
        browser.until(lambda: browser.script("return document.querySelectorAll('path.line[d^=M]').length >= 3"))
        browser.go("#/space")
        browser.shows("/registry/" if binary == harness.ETCD else "run etcdctl du --history", ".space")
        browser.go("#/clients")
        browser.shows("127.0.0.1" if binary == harness.ETCD else "does not report its clients", ".clients")
        browser.go("#/leases")
        contains(browser.find("tr", "election/cron").text, "host-0")
        browser.shows("services/web/10.0.0.7")
        browser.go("#/access")
        browser.shows("Authentication is disabled")
        # The page asks every server, and Go's do not know these.
        equal([why for why in browser.complaints() if not re.search("auth/status|timeline/points|space/prefixes", why)], [])
        browser.check()
        page.stop()
        server.stop()


@test
def locks_elections_and_leases_are_listed():
    _, browser = shared()
    browser.go("#/leases")
    browser.shows("locks/deploy")
    row = browser.find("tr", "election/cron").text
    contains(row, "host-0")
    assert row.index("host-0") < row.index("host-1"), row
    contains(browser.text("main"), "services/web/10.0.0.7")
    browser.check()


@test
@long_tier
def a_member_that_is_down_is_a_finding_with_its_page():
    _, browser = shared()
    cluster = Cluster().start()
    leader = cluster.leader()
    page = Page(cluster.endpoints)
    browser.open(page, "#/cluster")
    browser.shows("All members respond")
    browser.until(lambda: browser.script("return document.querySelector('.leader').closest('tr').textContent").startswith(leader.name))
    browser.until(lambda: browser.script("return document.querySelectorAll('path.line[d^=M]').length >= 3"))
    browser.shows("Failure tolerance: 1.")
    away = cluster.others(leader)[0]
    away.kill()
    browser.shows(f"{away.name}: ", '.sign[data-rule="member-down"]')
    browser.shows(f"Failure tolerance: 0. {away.name} (")
    browser.find(".light.warn", f"{away.name}: ")
    browser.check(allowed="status of 503")  # a request may have been on its way to the killed member
    browser.click('.sign[data-rule="member-down"] a')
    browser.find("h2", "Replace a failed member")
    browser.until(lambda: browser.script("return document.querySelector('.doc').scrollTop > 0"))
    page.stop()
    cluster.stop()


@test
def users_see_what_they_may_and_a_refused_login_says_so():
    _, browser = shared()
    server = Server().start()
    put(server, "team/a", "1")
    put(server, "other", "2")
    for command in ("user add root:r", "user grant-role root root", "role add team",
                    "role grant-permission team --prefix=true readwrite team/", "user add ann:a",
                    "user grant-role ann team", "auth enable"):
        ctl(server, *command.split())
    page = Page(server.url, "--user", "root:wrong")
    browser.open(page)
    browser.shows("uthentication failed", ".error")
    contains(browser.text(".error"), "--user NAME:PASSWORD")
    contains(browser.find(".light.bad").text, "Authentication failed")
    page.stop()
    page = Page(server.url, "--user", "ann:a")
    browser.open(page)
    browser.shows("The user ann has no permission to read this range")
    browser.click(".tree-message button", "team/")
    browser.click(".tree-row", "a")
    browser.shows("1", ".value")
    page.stop()
    page = Page(server.url, "--user", "root:r")
    browser.open(page, "#/access")
    browser.find("#search").send_keys("team/a")
    browser.shows("read and write")
    contains(browser.text("main"), "ann")
    browser.complaints()
    browser.check()
    page.stop()
    server.stop()


@test
def an_alarm_is_a_critical_finding_with_its_page():
    _, browser = shared()
    server = Server().start()
    page = Page(server.url)
    member = call(server, "maintenance/status")["header"]["member_id"]
    for alarm, rule, helps in (("NOSPACE", "nospace-alarm", "docs/operations/runbooks/database-space-exceeded.md"), ("CORRUPT", "data-inconsistent", "docs/reference/reliability.md")):
        call(server, "maintenance/alarm", action="ACTIVATE", memberID=member, alarm=alarm)
        browser.open(page, "#/cluster")
        browser.shows(alarm, f'.sign.bad[data-rule="{rule}"]')
        browser.find(".sign.bad code")
        browser.find(".light.bad", "default: ")
        browser.check()
        browser.click(".sign a", helps)
        browser.find(".doc h1")
        browser.check()
        call(server, "maintenance/alarm", action="DEACTIVATE", memberID=member, alarm=alarm)
    browser.go("#/cluster")
    browser.find(".light.good", "healthy")
    page.stop()
    server.stop()


@test
@long_tier
def a_database_near_its_quota_is_a_yellow_light_with_its_page():
    _, browser = shared()
    server = Server(flags=["--quota-backend-bytes=10000000"]).start()
    for number in range(84):
        put(server, f"large/{number}", "x" * 100000)
    while int(call(server, "maintenance/status")["dbSize"]) < 8200000:
        time.sleep(0.1)  # until the last of them are in the file
    page = Page(server.url)
    browser.open(page, "#/cluster")
    browser.shows("of its quota", ".sign.warn")
    browser.find(".light.warn", "default: ")
    browser.check()
    browser.click(".sign a", "docs/operations/disk-space.md")
    browser.find("h1", "Disk space")
    page.stop()
    server.stop()


@test
@long_tier
def a_member_that_is_cut_off_lags_and_has_no_leader():
    _, browser = shared()
    cluster = Cluster()
    gate = PeerGate(cluster)
    cluster.start()
    leader = cluster.leader()
    slow = cluster.others(leader)[0]
    gate.cut(slow)
    subprocess.run([os.path.join(harness.BUILD, "benchmark"), "--endpoints", leader.url.replace("http://", ""), "--clients=200",
                    "put", "--total=6000"], stdout=subprocess.DEVNULL, check=True)
    page = Page(cluster.endpoints)
    browser.open(page, "#/cluster")
    for rule in ("member-lags", "no-leader"):
        browser.shows(f"{slow.name}: ", f'[data-rule="{rule}"]')
    browser.shows(" (+", ".light")
    browser.check(allowed="the server responded with a status of 50")  # A read may have been sent to `slow`.
    page.stop()
    cluster.stop()


@test
@long_tier
def the_heaviest_client_and_the_prefix_with_most_history_come_first():
    _, browser = shared()
    server = Server().start()
    put(server, "tenants/quiet/1", "x" * 300000)
    for _ in range(20):
        put(server, "tenants/noisy/state", "x" * 50000)
    page = Page(server.url)
    browser.open(page, "#/space")
    browser.click(".space td a", "tenants/")
    browser.shows("tenants/noisy/", ".space tbody tr")
    equal(browser.text(".space tbody tr").split(), "tenants/noisy/ 1.0 MB 50 kB 951 kB 1 20".split())
    browser.go("#/clients")

    def lister_is_first():
        for _ in range(10):
            connection = http.client.HTTPConnection("127.0.0.1", server.port, source_address=("127.0.0.2", 0))
            connection.request("POST", "/v3/kv/range", json.dumps({"key": encoded("tenants/quiet/1")}))
            connection.getresponse().read()
            connection.close()
        return browser.script("return document.querySelector('.clients td')?.textContent") == "127.0.0.2"

    browser.until(lister_is_first)
    browser.check()
    page.stop()
    server.stop()


@test
def managed_fields_are_folded_and_a_change_has_its_time_and_zone():
    server, browser = shared()
    browser.driver.execute_cdp_cmd("Emulation.setTimezoneOverride", {"timezoneId": "Pacific/Marquesas"})
    meta = message((1, "managed"), (17, message((1, "kubelet"), (2, "Update"))))
    put(server, "/registry/pods/default/managed", b"k8s\0" + message((1, message((1, "v1"), (2, "Pod"))), (2, message((1, meta), (2, message((10, "node-2")))))))
    put(server, "managed.json", json.dumps({"metadata": {"managedFields": [{"manager": "kubelet"}]}, "spec": {"nodeName": "node-2"}}))
    for key, fold in (("%2Fregistry%2Fpods%2Fdefault%2Fmanaged", "  managedFields"), ("managed.json", '"managedFields"')):
        browser.go(f"#/keys/{key}")
        browser.shows(key[-7:], "h2")
        browser.shows("node-2", ".value")
        assert "kubelet" not in browser.text(".value")
        browser.click(".value summary", fold)
        browser.until(lambda: browser.script("document.querySelectorAll('.value details').forEach((one) => one.open = true); return true") and
                      "kubelet" in browser.text(".value"))
    shown = datetime.datetime.strptime(browser.find(".facts time").text, "%Y-%m-%d %H:%M:%S UTC%z")
    equal(shown.utcoffset(), -datetime.timedelta(hours=9, minutes=30))
    assert abs(shown.timestamp() - time.time()) < 300, shown
    browser.resize(PHONE)
    equal(browser.text(".endpoint"), f"127.0.0.1:{server.port}")
    browser.driver.execute_cdp_cmd("Emulation.setTimezoneOverride", {"timezoneId": ""})
    for key in ("/registry/pods/default/managed", "managed.json"):
        call(server, "kv/deleterange", key=encoded(key))


@test
def a_page_that_only_reads_has_no_buttons_for_changes():
    server, browser = shared()
    page = Page(server.url)
    browser.open(page, "#/keys/config%2Fapp")
    browser.shows('"port": 8080', ".value")
    browser.shows("read-only")
    for view in VIEWS:
        browser.go(view)
        time.sleep(0.5)
        words = browser.script("return [...document.querySelectorAll('button')].map((button) => button.textContent)")
        equal([word for word in words if word in ("New key", "New key here", "Edit", "Delete", "Restore", "Revoke",
                                                  "Rename", "Delete folder", "Undo", "Undelete", "Revert")], [])
    equal(browser.script("""return import('/ui/session.js').then((session) => fetch('/v3/kv/put',
        {method: 'POST', headers: session.SESSION_HEADERS, body: '{"key":"YQ=="}'})).then((answer) => answer.status)"""), 403)
    browser.complaints()
    page.stop()


@test
@long_tier
def all_is_reached_by_keyboard():
    _, browser = shared()
    browser.find(".tree-row", "config/")
    browser.keys("/")
    equal(browser.script("return document.activeElement.id"), "search")
    browser.keys("ARROW_DOWN", "HOME", "ARROW_DOWN")
    active = browser.find(".tree-row.active")
    equal(active.text.split()[0], "config/")
    equal(browser.find(".tree").get_attribute("aria-activedescendant"), active.get_attribute("id"))
    browser.keys("ARROW_RIGHT")
    browser.find('.tree-row[aria-expanded="true"]', "config/")
    browser.keys("ARROW_RIGHT", "ENTER")
    browser.shows("config/app", "h2")
    browser.keys("ARROW_LEFT")
    browser.find(".tree-row.active", "config/")
    browser.keys("ARROW_LEFT")
    browser.find('.tree-row[aria-expanded="false"]', "config/")
    browser.keys("ESCAPE")
    browser.shows("Choose a key")
    outline = browser.script("return getComputedStyle(document.activeElement).outlineStyle")
    assert outline != "none", "the focus cannot be seen"


@test
@long_tier
def it_fits_a_phone_and_is_readable_in_the_dark():
    _, browser = shared()
    for size, is_dark in ((PHONE, False), (PHONE, True), (DESK, False), (DESK, True)):
        browser.resize(size)
        browser.dark(is_dark)
        for view in VIEWS:
            browser.go(view)
            browser.until(lambda: "…" not in browser.text("main p"))
            time.sleep(0.3)
            browser.check()
    browser.resize(PHONE)
    browser.go("#/keys")
    browser.click(".tree-row", "config/")
    browser.click(".tree-row", "app")
    browser.shows('"port"', ".value")
    browser.click("a", "‹ All keys")
    browser.find(".tree-row", "app")


class EmptyPage(http.server.BaseHTTPRequestHandler):
    """What a browser takes for any page."""

    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write(b"<!doctype html><title>empty</title><p>text")

    def log_message(self, *_):
        pass


@test
@long_tier
def it_appears_at_once():
    """The time is printed, beside that of an empty page: it depends on what else the machine does. What is checked is the
    cause, that little has to be fetched."""
    _, browser = shared()
    paint = "return performance.getEntriesByName('first-contentful-paint')[0]?.startTime"
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), EmptyPage)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    browser.driver.execute_cdp_cmd("Performance.enable", {"timeDomain": "threadTicks"})
    times, empty, worked = [], [], []
    for i in range(10):
        browser.driver.get(f"http://127.0.0.1:{server.server_port}/?{i}")
        empty.append(browser.until(browser.script, paint))
        browser.go("#/keys")
        browser.find(".tree-row", "config/")
        times.append(browser.until(browser.script, paint))
        metrics = browser.driver.execute_cdp_cmd("Performance.getMetrics", {})["metrics"]
        worked += [1000 * metric["value"] for metric in metrics if metric["name"] == "TaskDuration"]
    browser.driver.execute_cdp_cmd("Performance.disable", {})
    server.shutdown()
    server.server_close()
    own = statistics.median(times) - statistics.median(empty)
    print(f"# first paint after {statistics.median(times):.0f} ms, {own:.0f} ms later than an empty page; "
          f"{min(worked):.0f} ms of work until all is there")
    files = browser.script("return performance.getEntriesByType('resource').filter((it) => /[.](js|css)$/.test(it.name))"
                           ".map((it) => it.decodedBodySize)")
    assert 0 < len(files) < 50 and sum(files) < 300_000, files


@test
def the_binary_has_all_files_of_the_page():
    folder = os.path.join(harness.ROOT, "src/programs/ui/page")
    with open(os.path.join(folder, "../files.c"), encoding="utf-8") as file:
        entries = re.findall(r'\{"([\w.-]+)", .*\n *#embed "([\w./-]+)"', file.read())
    named = [name for name, _ in entries]
    equal([os.path.basename(path) for _, path in entries], named)
    pages = sorted(os.path.basename(name) for name in named if name.endswith(".md"))
    equal(sorted(name for name in named if not name.endswith(".md")),
          sorted(name for name in os.listdir(folder) if name.endswith((".js", ".css", ".html"))))
    leading = ""
    for name in os.listdir(folder):
        if name.endswith(".js"):
            with open(os.path.join(folder, name), encoding="utf-8") as file:
                leading += file.read()
    equal(sorted(set(re.findall(r"'([\w-]+\.md)'", leading))), pages)
    for name in set(re.findall(r"docs/[\w/-]+\.md", leading)):
        contains(pages, os.path.basename(name))
        assert os.path.exists(os.path.join(harness.ROOT, name)), name


@test
def the_session_survives_a_reload_and_reaches_a_second_tab():
    server, browser = shared()
    page = Page(server.url)
    origin = f"http://127.0.0.1:{page.port}"
    browser.driver.get(f"{origin}/")
    browser.shows("This browser has no session here")
    browser.driver.get(f"{page.address}#/keys/config%2Fapp")
    browser.address = page.address
    browser.shows('"pool": 24', ".value")
    equal(browser.driver.current_url, f"{origin}/#/keys/config%2Fapp")
    browser.driver.refresh()
    browser.shows('"pool": 24', ".value")
    first = browser.driver.current_window_handle
    browser.driver.switch_to.new_window("tab")
    try:
        browser.go("#/live/second-tab")
        browser.shows("Waiting for changes")
        put(server, "second-tab/key", "1")
        browser.shows("second-tab/key", ".live")
    finally:
        browser.driver.close()
        browser.driver.switch_to.window(first)
        call(server, "kv/deleterange", key=encoded("second-tab/key"))
    page.stop()


@test
def another_local_port_learns_nothing_of_the_session():
    received = []

    class Recorder(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            received.append(self.headers)
            self.send_response(200)
            self.send_header("Content-Type", "text/html")
            self.end_headers()
            self.wfile.write(b"<p>another port")

        def log_message(self, *_):
            pass

    _, browser = shared()
    browser.find(".tree-row", "config/")
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Recorder) as other:
        threading.Thread(target=other.serve_forever, daemon=True).start()
        try:
            browser.script("location.href = arguments[0]", f"http://127.0.0.1:{other.server_port}/")
            browser.shows("another port")
        finally:
            other.shutdown()
    equal([received[0][name] for name in ("Cookie", "Referer", "X-Etcdctl-Session")], [None, None, None])
    equal(browser.script("return [document.cookie, document.referrer, name, localStorage.length, sessionStorage.length]"), ["", "", "", 0, 0])


@test
def a_page_whose_etcdctl_has_ended_says_so():
    server, browser = shared()
    page = Page(server.url)
    browser.open(page, "#/keys")
    browser.find(".tree-row", "config/")
    page.stop()
    browser.click(".tree-row", "config/")
    browser.shows("etcdctl ui does not respond")


def keep_busy(server, end):
    """Puts and reads in waves, until a time."""
    while time.monotonic() < end:
        put(server, f"sessions/{random.randrange(40):02d}", "x" * random.randrange(20, 400))
        value_of(server, "config/app")
        time.sleep(0.01 + 0.01 * (1 + math.sin(time.monotonic() / 9)))


def pictures(folder):
    """Pictures for the docs: the history of a key by day, the cluster at night."""
    os.makedirs(folder, exist_ok=True)
    browser = Browser()
    cluster = Cluster().start()
    fill(cluster.leader())
    page = Page(cluster.endpoints, "--write")
    browser.resize((960, 620), scale=2)
    browser.open(page, "#/cluster")
    end = time.monotonic() + PLOTTED_SECONDS
    busy = [threading.Thread(target=keep_busy, args=(member, end)) for member in cluster.members]
    for thread in busy:
        thread.start()
    browser.dark(True)
    time.sleep(PLOTTED_SECONDS - 2)
    browser.picture(f"{folder}/ui-cluster.png")
    for thread in busy:
        thread.join()
    browser.dark(False)
    browser.go("#/keys/config%2Fapp")
    browser.click(".tabs button", "History")
    browser.shows("created", ".timeline")
    browser.find('.tree-row[aria-selected="true"]', "app")
    browser.picture(f"{folder}/ui-history.png")
    page.stop()
    cluster.stop()


if sys.argv[1:2] == ["--pictures"]:
    pictures(sys.argv[2])
else:
    run()
