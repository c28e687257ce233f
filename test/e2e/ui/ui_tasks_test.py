"""Finding a key, seeing what changed and undoing it in the web UI. The routes behind it have tests of their own."""
import datetime
import time

from harness import Server, contains, equal, if_official, long_tier, run, test
from browser import Page
from grpc_proxy import Proxy
from ui_common import call, compact, encoded, message, put, shared, value_of


def kubernetes(kind, *fields):
    return b"k8s\0" + message((1, message((1, "v1"), (2, kind))), (2, message(*fields)))


def secret(password):
    return kubernetes("Secret", (1, message((1, "db"), (3, "shop"))), (2, message((1, "password"), (2, password))))


def titles(browser, selector):
    return browser.script("return [...document.querySelectorAll(arguments[0])].map((element) => element.title)", selector)


def deletions(browser):
    """Returns the numbers of keys and of leased keys in each row of the undo dialog's list."""
    browser.find("dialog tbody tr")
    return browser.script("return [...document.querySelectorAll('dialog tbody tr')].map(({cells}) => [cells[2].innerText, cells[3].innerText])")


@test
def names_and_values_are_searched():
    server, browser = shared()
    put(server, "find/by-Needle", "nothing")
    put(server, "find/value", "first line\nthe needle is here")
    browser.find("#search").send_keys("needle\n")
    browser.shows("1 matching key in", ".search-status")
    equal((titles(browser, ".result"), browser.text(".result mark")), (["find/value"], "needle"))
    browser.click(".search label", "Ignore case")
    browser.until(lambda: titles(browser, ".result") == ["find/by-Needle", "find/value"])
    browser.click(".result", "find/value")
    browser.shows("first line", ".value")
    put(server, "find/later", "needle")
    browser.click(".search button", "Search again")
    browser.shows("3 matching keys", ".search-status")
    browser.check()
    browser.click(".search label", "Regular expression")
    browser.find("#search").send_keys("(\n")
    browser.find(".search .error")
    browser.find("#search").send_keys(" is)\n")
    browser.until(lambda: titles(browser, ".result") == ["find/value"])


@test
@long_tier
def a_search_is_canceled_and_continued():
    server, browser = shared()
    for start in range(0, 500, 100):
        call(server, "kv/txn", success=[{"request_put": {"key": encoded(f"wide/{i}"), "value": encoded("haystack")}} for i in range(start, start + 100)])
    # The second step is held back, so that the search is in progress whatever the speed of the machine.
    browser.script("""const real = window.fetch; let steps = 0;
        window.fetch = (path, options) => path !== '/ui/search' || ++steps !== 2 ? real(path, options)
            : new Promise((_, reject) => options.signal.addEventListener('abort', () => reject(options.signal.reason)));""")
    browser.find("#search").send_keys("haystack\n")
    browser.shows("matching keys in", ".search-status")
    browser.find(".search-status progress")
    browser.click(".search button", "Cancel")
    browser.shows("Canceled: ", ".search-status")
    browser.click(".search button", "Continue")
    browser.shows("500 matching keys", ".search-status")
    equal(len(set(titles(browser, ".result"))), 500)


@test
def secrets_are_masked_until_they_are_revealed():
    server, browser = shared()
    first = put(server, "/registry/secrets/shop/db", secret("hunter2"))
    put(server, "/registry/secrets/shop/db", secret("hunter3"))
    put(server, "copy/db", '{"apiVersion":"v1","kind":"Secret","data":{"p":"hunter2"}}')

    def is_shown():
        return any(form in browser.text() for password in ("hunter2", "hunter3") for form in (password, encoded(password)))
    browser.go("#/live")
    browser.find('[aria-label="From revision"]').send_keys(f"{first}\n")
    browser.shows("3 changes")
    equal(is_shown(), False)
    browser.go("#/keys/%2Fregistry%2Fsecrets%2Fshop%2Fdb")
    for tab in ("Value", "History"):
        browser.click(".tabs button", tab)
        reveal = browser.find(".panel button", "Reveal secrets")
        equal(is_shown(), False, tab)
        reveal.click()
        browser.until(is_shown)


@test
@long_tier
def two_changed_lines_are_two_hunks_that_expand():
    server, browser = shared()
    lines = [f"line {number}" for number in range(2100)]
    put(server, "hunks", "\n".join(lines))
    put(server, "hunks", "\n".join([lines[0], "second", *lines[2:-2], "last but one", lines[-1]]))
    browser.go("#/keys/hunks")
    browser.click(".tabs button", "History")
    browser.shows("last but one", ".diff")
    equal(browser.script("return ['.added', '.removed', '.same'].map((kind) => document.querySelectorAll(kind).length)"), [2, 2, 8])
    browser.click(".diff button", "Show 2,090 unchanged lines")
    browser.click(".diff button", "Show 90 more lines")
    equal(browser.script("return document.querySelectorAll('.same').length"), 2098)


@test
@long_tier
def live_shows_when_a_replayed_change_happened_and_filters_whole_values():
    _, browser = shared()
    for binary in (None, *if_official("3.7")):
        server = Server(binary=binary).start()
        began = time.time()
        put(server, "long", "0" * 5000 + "needle é")
        put(server, "short", "other")
        ended = time.time()
        page = Page(server.url)
        browser.open(page, "#/live")
        # A browser clock that is an hour ahead makes the arrival time recognizable.
        browser.script("const Real = Date; Date = class extends Real { constructor(...given) { super(...given.length ? given : [Real.now() + 3.6e6]); } }")
        browser.find('[aria-label="From revision"]').send_keys("1\n")
        browser.shows("2 changes")
        browser.find('input[placeholder^="Filter"]').send_keys("needle é")
        browser.until(lambda: titles(browser, ".live-row") == ["long"] and browser.text(".when") != "…")
        if binary:
            equal(browser.text(".when"), "unknown")
        else:
            possible = [f"{datetime.datetime.fromtimestamp(second):%H:%M:%S}" for second in range(int(began) - 1, int(ended) + 7)]
            contains(possible, browser.text(".when")[-8:])
        page.stop()
        server.stop()


@test
def a_prefix_is_undeleted_and_reverted_after_a_preview():
    server, browser = shared()
    lease = call(server, "lease/grant", TTL="3600")["ID"]
    put(server, "undo/leased", "one", lease=lease)
    good = put(server, "undo/plain", "two")
    call(server, "lease/revoke", ID=lease)
    call(server, "kv/deleterange", key=encoded("undo/plain"))
    browser.go("#/folder/undo%2F")
    browser.click(".panel button", "Undelete")
    browser.click("dialog tbody tr:first-child button", "Undo from here")
    browser.shows("1 skipped", "dialog")
    browser.find('dialog [type="checkbox"]').click()
    browser.click("dialog button", "Preview")
    browser.shows("2 to create", "dialog")
    contains(browser.find("dialog details", "create undo/leased").text, "without its lease")
    contains(browser.text("dialog .notice"), "lease")
    equal(value_of(server, "undo/plain"), None, "a preview writes nothing")
    browser.check()
    browser.click("dialog button", "Undelete")
    browser.shows("2 created", "dialog")
    browser.click("dialog button", "Close")
    put(server, "undo/plain", "bad")
    put(server, "undo/extra", "bad")
    browser.click(".panel button", "Revert")
    browser.find('dialog [name="moment"]').send_keys(f"{good}\n")
    browser.shows("1 to update, 1 to delete", "dialog")
    browser.click("dialog summary", "update")
    browser.shows("two", "dialog .added")
    put(server, "undo/plain", "worse")
    browser.click("dialog button", "Revert and delete 1 key")
    browser.find("dialog .error")
    browser.click("dialog button", "Preview")
    browser.click("dialog button", "Revert")
    browser.shows("1 updated", "dialog")
    equal([value_of(server, f"undo/{name}") for name in ("leased", "plain", "extra")], [b"one", b"two", None])


@test
def undoing_the_deletion_of_a_folder_restores_only_what_it_has_deleted():
    browser, server = shared()[1], Server().start()
    page = Page(server.url, "--write")
    for name in ("earlier", "one", "two"):
        put(server, f"regret/{name}", "v")
    call(server, "kv/deleterange", key=encoded("regret/earlier"))
    browser.open(page, "#/folder/regret%2F")
    browser.click(".panel button", "Undelete")
    browser.find('dialog [name="name"]').send_keys("none/\n")
    browser.shows("no deleted key", "dialog .error")
    equal("That revision" in browser.text("dialog"), False, "advice follows the type of an error, not its words")
    browser.click("dialog button", "Close")
    browser.click(".panel button", "Delete folder")
    browser.click("dialog button", "Delete")
    browser.shows("Deleted 2 keys")
    browser.click(".side button", "Undo")
    equal(deletions(browser), [["1", "0"], ["2", "0"]])
    browser.check(allowed="status of 400")
    browser.click("dialog tbody tr:last-child button", "Undo from here")
    browser.shows("2 to create", "dialog")
    browser.click("dialog button", "Undelete")
    browser.shows("2 created", "dialog")
    equal([value_of(server, f"regret/{name}") for name in ("earlier", "one", "two")], [None, b"v", b"v"])

    call(server, "kv/compaction", revision=str(put(server, "regret/two", "w")))
    call(server, "kv/deleterange", key=encoded("regret/one"))
    browser.find('dialog [name="moment"]').clear()
    browser.click("dialog button", "Preview")
    browser.shows("is compacted", "dialog .error")
    equal(("--" in browser.text("dialog"), "Undelete" in browser.text("dialog .actions")), (False, False), browser.text("dialog"))
    equal(deletions(browser), [["1", "0"]])
    browser.find('dialog [name="partial"]').click()
    browser.click("dialog button", "Preview")
    browser.click("dialog button", "Undelete")
    browser.shows("1 created", "dialog")

    # Leased keys split this deletion into several transactions, and the undo starts after a reload.
    call(server, "lease/grant", ID="7", TTL="600")
    for i in range(140):
        call(server, "kv/put", key=encoded(f"split/{i:03}"), lease=str(7 * (i % 2)))
    browser.click("dialog button", "Close")
    browser.driver.execute_script("location.hash = '#/folder/split%2F'")
    browser.shows("140 keys")
    browser.click(".panel button", "Delete folder")
    browser.click("dialog button", "Delete")
    browser.shows("Deleted 70 keys")
    browser.driver.refresh()
    browser.click(".panel button", "Undelete")
    equal(sum(int(keys) for keys, _ in deletions(browser)), 70)
    browser.click("dialog tbody tr:first-child button", "Undo from here")
    browser.shows("70 to create", "dialog")
    browser.click("dialog button", "Close")

    # Keys with a lease count as deleted although they are skipped, and one that expired earlier stays deleted.
    call(server, "lease/grant", ID="8", TTL="600")
    for name, lease in ("intended", "0"), ("expired", "8"), ("one", "7"), ("two", "7"):
        put(server, f"owned/{name}", "v", lease=lease)
    call(server, "kv/deleterange", key=encoded("owned/intended"))
    call(server, "lease/revoke", ID="8")
    call(server, "kv/deleterange", key=encoded("owned/"), range_end=encoded("owned0"))
    browser.go("#/folder/owned%2F")
    browser.click(".panel button", "Undelete")
    equal(deletions(browser), [["1", "0"], ["1", "1"], ["2", "2"]])
    browser.click("dialog tbody tr:last-child button", "Undo from here")
    browser.shows("2 skipped", "dialog")
    browser.find('dialog [type="checkbox"]').click()
    browser.click("dialog button", "Preview")
    browser.click("dialog button", "Undelete")
    browser.shows("2 created", "dialog")
    equal([(kv["key"], kv["lease"]) for kv in call(server, "kv/range", key=encoded("owned/"), range_end=encoded("owned0"))["kvs"]],
          [(encoded("owned/one"), "7"), (encoded("owned/two"), "7")])
    page.stop()
    server.stop()


@test
@long_tier
def a_kubernetes_namespace_is_undeleted():
    server, browser = shared()
    metadata = {"name": "lost", "uid": "1"}
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}
    config = compact({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "app", "namespace": "lost"}})
    put(server, "/registry/namespaces/lost", compact(namespace))
    put(server, "/registry/configmaps/lost/app", config)
    put(server, "/registry/namespaces/lost", compact({**namespace, "metadata": {**metadata, "deletionTimestamp": "2026-01-01T00:00:00Z"}}))
    for key in ("/registry/configmaps/lost/app", "/registry/namespaces/lost"):
        call(server, "kv/deleterange", key=encoded(key))
    browser.click(".side button", "Undo")
    browser.click("dialog option", "A Kubernetes namespace")
    browser.find('dialog [name="name"]').send_keys("lost\n")
    browser.shows("2 to create", "dialog")
    browser.click("dialog button", "Undelete")
    browser.shows("2 created", "dialog")
    equal([value_of(server, f"/registry/{key}").decode() for key in ("namespaces/lost", "configmaps/lost/app")], [compact(namespace), config])


@test
def a_past_revision_has_a_banner():
    server, browser = shared()
    revision = put(server, "fixed", "then")
    put(server, "fixed", "now")
    page = Page(server.url, "--rev", str(revision))
    browser.open(page, "#/keys/fixed")
    browser.shows("then", ".value")
    contains(browser.text("#fixed"), f"This is not the current state. It is the store at revision {revision}")
    equal(browser.text("nav").split(), ["Keys", "Cluster"])
    browser.click(".tabs button", "History")
    browser.shows("This is the complete history.")
    assert "now" not in browser.text(".timeline")
    browser.check()
    page.stop()


@test
@long_tier
def a_cluster_behind_a_proxy_is_healthy():
    server, browser = shared()
    proxy = Proxy([server]).start()
    page = Page(proxy.url)
    browser.open(page, "#/cluster")
    browser.find(".sign.good")
    browser.find(".light.good", "healthy")
    page.stop()
    proxy.stop()


run()
