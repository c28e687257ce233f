"""The web UI does what was asked and no more, and says what it has not done. Browser, UI and server all use TLS."""
import functools
import re
import signal
import time
import urllib.parse
from typing import Any

from harness import Server, binaries, contains, ctl, equal, long_tier, run, test
from browser import DESK, Browser, Page
from certificates import Authority, SecureServer
from cluster import Cluster
from ui_common import call, encoded, put, value_of


@functools.cache
def certificate() -> tuple[Authority, tuple[str, str]]:
    authority = Authority()
    return authority, authority.sign("server", "IP:127.0.0.1,DNS:localhost")


@functools.cache
def one_browser() -> Browser:
    return Browser(trusted=certificate()[1][0])


def secure_page(server: Server, *flags: str) -> Page:
    authority, (cert, key) = certificate()
    page = Page(server.url, "--cacert", authority.ca, "--listen-cert", cert, "--listen-key", key, *flags)
    assert page.address.startswith("https://"), page.address
    return page


@functools.cache
def one_site() -> tuple[SecureServer, Page]:
    server = SecureServer(*certificate()).start()
    return server, secure_page(server, "--write")


def visit(view: str) -> tuple[SecureServer, Browser]:
    """Loads the web UI only when necessary, because that is most of the time of a test."""
    browser = one_browser()
    server, page = one_site()
    if browser.address != page.address:
        browser.open(page)
    show(browser, view)
    return server, browser


def show(browser: Browser, view: str, key: str = "") -> None:
    """Returns when the view has been replaced."""
    browser.driver.execute_async_script("""
        const [hash, done] = arguments;
        window.confirm = () => true;
        document.querySelector('dialog')?.close();
        if (location.hash === hash) return done();
        addEventListener('hashchange', () => setTimeout(done), {once: true});
        location.hash = hash;""", f"#/{view}/{urllib.parse.quote(key, safe='')}".rstrip("/"))


def fill_in(browser: Browser, selector: str, text: str) -> None:
    browser.script("arguments[0].focus(); arguments[0].select()", browser.find(selector))
    browser.driver.execute_cdp_cmd("Input.insertText", {"text": text})


def enter(browser: Browser, selector: str, text: str) -> None:
    fill_in(browser, selector, text)
    browser.keys("ENTER")


def press(browser: Browser, label: str, within: str = "main") -> None:
    """Browser.click() asks for the text of each button in turn, which is slow."""
    browser.until(browser.script, "return [...document.querySelectorAll(arguments[0])].find((it) => it.textContent === arguments[1] && !it.disabled)",
                  f"{within} button", label).click()


def texts(browser: Browser, selector: str) -> Any:
    return browser.script("return [...document.querySelectorAll(arguments[0])].map((it) => it.innerText.trim())", selector)


def titles(browser: Browser, selector: str) -> Any:
    return browser.script("return [...document.querySelectorAll(arguments[0])].map((it) => it.title)", selector)


def grant(server: Server, ttl: int = 3600, **more: str) -> Any:
    return call(server, "lease/grant", TTL=str(ttl), **more)["ID"]


def stored(server: Server, prefix: str) -> Any:
    return call(server, "kv/range", key=encoded(prefix), range_end=encoded(prefix + "\x7f")).get("kvs", [])


def put_all(server: Server, leases: dict[str, str]) -> None:
    """`leases` maps each key to its lease, or to "0"."""
    puts = [{"request_put": {"key": encoded(key), "value": encoded("x"), "lease": lease}} for key, lease in leases.items()]
    for start in range(0, len(puts), 100):
        call(server, "kv/txn", success=puts[start:start + 100])


@test
def a_backslash_that_is_no_escape_writes_no_key() -> None:
    server, browser = visit("keys")
    press(browser, "New key")
    for name in (r"w/CORP\Robert", r"w/C:\Temp\New", r"w/\X41", r"w/\U{41}", r"w/\u{d800}"):
        browser.script("document.querySelector('.editor .error')?.remove()")
        enter(browser, ".editor input", name)
        browser.until(lambda: browser.text(".editor .error") or stored(server, "w/"))
        equal(stored(server, "w/"), [], name)
        contains(browser.text(".editor .error"), "A backslash starts an escape")
    enter(browser, ".editor input", r"w/\xFF\\R\u{20AC}")
    press(browser, "Rename")
    enter(browser, "dialog input", r"w/CORP\Robert")
    browser.shows("A backslash starts an escape", "dialog")
    equal([kv["key"] for kv in stored(server, "w")], [encoded(b"w/\xff\\R" + "€".encode())])


@test
def a_question_applies_only_to_what_it_has_shown() -> None:
    server, browser = visit("keys")
    put_all(server, {"twin/a": "0", "twin/b": "0"})  # Both have the same revision.
    press(browser, "New key")
    fill_in(browser, ".editor input", "twin/a")
    for field, text in ((".editor input", "twin/b"), ("textarea", "mine"), (".editor input[inputmode]", "3600")):
        press(browser, "Create")
        browser.shows("This key already exists", ".conflict")
        fill_in(browser, field, text)
        equal(texts(browser, ".conflict"), [], field)
    browser.script("const real = fetch; window.fetch = (path, options) => path !== '/v3/kv/txn' ? real(path, options)"
                   ": new Promise((resolve) => window.proceed = () => resolve((window.fetch = real)(path, options)))")
    press(browser, "Create")
    browser.until(browser.script, "return !!window.proceed")
    fill_in(browser, ".editor input", "twin/a")  # The name cannot change while the request is in flight.
    browser.script("proceed()")
    press(browser, "Overwrite with my value")
    browser.shows("mine", ".value")
    equal([value_of(server, "twin/a"), value_of(server, "twin/b")], [b"x", b"mine"])


@test
def an_edit_drops_no_lease_without_asking() -> None:
    server, browser = visit("keys")
    for key, label in (("deleted", "Create with the lease"), ("detached", "Overwrite with the lease"), ("ended", "Create without a lease")):
        lease = grant(server)
        put(server, key, "old", lease=lease)
        show(browser, "keys", key)
        press(browser, "Edit")
        fill_in(browser, "textarea", "mine")
        if key == "deleted":
            call(server, "kv/deleterange", key=encoded(key))
        elif key == "detached":
            put(server, key, "theirs")
        else:
            call(server, "lease/revoke", ID=lease)
        press(browser, "Save")
        browser.find(".conflict")
        equal(texts(browser, ".conflict .actions button"), {
            "deleted": [label, "Create without a lease", "Discard my value"], "ended": [label, "Discard my value"],
            "detached": [label, "Overwrite without a lease", "Keep the current value"]}[key])
        press(browser, label)
        browser.shows("mine", ".value")
        equal(stored(server, key)[0].get("lease"), None if key == "ended" else lease)


@test
def invalid_json_gains_line_breaks_only_on_request() -> None:
    server, browser = visit("keys")
    put(server, "json", '{"a":1}')
    show(browser, "keys", "json")
    press(browser, "Edit")
    fill_in(browser, "textarea", '{\n  "a": 1,\n}')
    press(browser, "Save")
    browser.until(lambda: browser.text(".conflict") or browser.text(".value"))
    equal(value_of(server, "json"), b'{"a":1}')
    press(browser, "Save as shown")
    browser.until(lambda: value_of(server, "json") == b'{\n  "a": 1,\n}')


def delete_folder_around_leases(server: Server, browser: Browser) -> None:
    lease = grant(server)
    # The leased keys split the folder into more ranges than one transaction takes.
    put_all(server, {f"bulk/{number:03d}": lease if number % 2 else "0" for number in range(140)})
    show(browser, "folder", "bulk/")
    press(browser, "Delete folder")
    contains(browser.find("dialog").text, "Delete 70 keys")
    contains(browser.text("dialog"), "skips 70 keys with a lease")
    put(server, "bulk/138", "taken", lease=lease)
    press(browser, "Delete", "dialog")
    browser.shows("Only 64 keys could be deleted", "dialog")
    contains(browser.text("dialog"), "Delete 5 keys")
    put(server, "bulk/late", "not counted")
    press(browser, "Delete", "dialog")
    browser.shows("Deleted 69 keys. Skipped 71 keys with a lease.")
    equal([kv.get("lease") for kv in stored(server, "bulk/")], [lease] * 71 + [None])
    press(browser, "Delete folder")
    browser.click("dialog input")
    contains(browser.text("dialog"), "Delete 72 keys")
    press(browser, "Delete", "dialog")
    browser.shows("Deleted 72 keys.")
    equal(stored(server, "bulk/"), [])
    call(server, "lease/revoke", ID=lease)


@test
def deleting_a_folder_skips_and_counts_leased_keys() -> None:
    delete_folder_around_leases(*visit("keys"))


@test
@long_tier
def leased_keys_are_found_on_each_kind_of_server() -> None:
    for binary in binaries():
        server = Server(binary=binary).start()
        page = Page(server.url, "--write")
        one_browser().open(page)
        delete_folder_around_leases(server, one_browser())
        page.stop()
        server.stop()


@test
def leases_are_exact_and_their_keys_are_not_taken_for_an_election() -> None:
    server, browser = visit("keys")
    for number, ttl in ((0x2a, 9000), (0x2b, 90_061), (-0x2c, 3000)):
        put(server, f"services/web/{number:x}", "10.0.0.7", lease=grant(server, ttl, ID=str(number)))
    show(browser, "leases")
    browser.shows("services/web", ".page > div")
    equal(texts(browser, '[data-title="Keys"]')[0], "3 leased keys")
    equal([word for word in ("election", "Held", "Waiting") if word in browser.text("table")], [])
    equal(sorted(texts(browser, '[data-title="Lease"]')), sorted(ctl(server, *server.credentials(), "lease", "list")[1].splitlines()[1:]))
    equal(texts(browser, '[data-title="Of"]')[:3], ["3,000 s (50 min)", "9,000 s (2 h 30 min)", "90,061 s (1 d 1 h 1 min 1 s)"])
    left = texts(browser, '[data-title="Time left"]')[1]
    assert re.fullmatch(r"[89],\d{3} s \(2 h \d+ min( \d+ s)?\)", left), left
    browser.click('[data-lease="42"]')
    browser.shows("its 1 key", "dialog")
    put(server, "services/late", "x", lease="42")
    press(browser, "Revoke", "dialog")
    browser.shows("It was not revoked", "dialog")
    contains(browser.text("dialog"), "its 2 keys")
    equal(value_of(server, "services/late"), b"x")
    put(server, "services/late", "x")
    put(server, "services/instead", "x", lease="42")
    press(browser, "Revoke", "dialog")
    browser.shows("services/instead")
    equal(value_of(server, "services/instead"), b"x")
    press(browser, "Revoke", "dialog")
    browser.until(lambda: value_of(server, "services/instead") is None)


def find_and_revoke_locks(lease_count: int) -> None:
    server, browser = Server().start(), one_browser()
    for number in range(1, lease_count + 1):
        grant(server, ID=str(number))
    for name, lease in (("deploy/<b>web", 0xa001), ("deploy", 0xa002), ("other", 0xa003)):
        put(server, f"{name}/{lease:x}", "", lease=grant(server, ID=str(lease)))
    page = Page(server.url, "--write")
    browser.open(page, "#/leases")
    browser.until(lambda: texts(browser, '[data-title="Prefix"]') == ["deploy/", "deploy/<b>web/", "other/"] and
                  "Still reading" not in browser.text("main"), seconds=60 + lease_count)
    equal(texts(browser, "td .warn"), ["As a lock, it waits for deploy/<b>web/a001."])
    press(browser, "Next")
    browser.until(lambda: texts(browser, '[data-title="Lease"]')[0] == f"{51:016x}")
    for text, leases in (("a003", [0xa003]), ("deploy", [0xa001, 0xa002])):
        fill_in(browser, "#search", text)
        browser.until(lambda leases=leases: texts(browser, '[data-title="Lease"]') == [f"{lease:016x}" for lease in leases])
    browser.resize((375, 740))
    try:
        equal(browser.script("""return [...document.querySelectorAll('td')].filter((cell) => {
            const title = getComputedStyle(cell, '::before');
            return parseFloat(title.width) > parseFloat(getComputedStyle(cell).paddingLeft) || parseFloat(title.height) > cell.offsetHeight;
        }).map((cell) => cell.dataset.title)"""), [], "titles that overlap")
        browser.check()
    finally:
        browser.resize(DESK)
    browser.click(f'ol [data-lease="{0xa001}"]')
    browser.shows("deploy/<b>web/a001", "dialog")
    press(browser, "Revoke", "dialog")
    browser.until(lambda: texts(browser, '[data-title="Prefix"]') == ["deploy/"] and not texts(browser, "td .warn"))
    page.stop()
    server.stop()


@test
def a_lock_is_found_among_pages_of_leases_and_names_what_it_waits_for() -> None:
    find_and_revoke_locks(60)


@test
@long_tier
def a_lock_is_found_among_a_thousand_leases() -> None:
    find_and_revoke_locks(1000)


def point(browser: Browser, kind: str, selector: str = "", at: tuple[float, float] = (0, 0)) -> tuple[float, float]:
    """Sends one mouse event to an element, or to a position. Returns the position."""
    if selector:
        at = browser.script("const {x, y} = arguments[0].getBoundingClientRect(); return [x + 60, y + 10]", browser.find(selector))
    button = {} if kind == "mouseMoved" else {"button": "left", "clickCount": 1, "buttons": int(kind == "mousePressed")}
    browser.driver.execute_cdp_cmd("Input.dispatchMouseEvent", {"type": kind, "x": at[0], "y": at[1], **button})
    return at


@test
def rows_stay_under_the_pointer() -> None:
    server, browser = visit("keys")
    show(browser, "live", "aim/")
    browser.shows("Waiting for changes")
    put(server, "aim/z", "x")
    browser.find('.live-row[title="aim/z"]')
    browser.script("window.realNow = Date.now; const now = Date.now(); Date.now = () => now")  # The pointer has always just moved.
    try:
        point(browser, "mouseMoved", ".live-row")
        put(server, "aim/y", "x")
        browser.shows("2 changes")
        equal(titles(browser, ".live-row"), ["aim/z"])
    finally:
        browser.script("Date.now = realNow")
    for row, earlier in ((".live-row", "aim/b"), (".tree-row", "aim/a")):
        at = point(browser, "mousePressed", f'{row}[title="aim/y"]')
        try:
            put(server, earlier, "x")
            time.sleep(1.5)  # A view that ignores the press redraws in this time.
        finally:
            point(browser, "mouseReleased", at=at)
        browser.shows("aim/y", "h2.key")
        show(browser, "keys", "aim/z")
        browser.find(f'.tree-row[title="{earlier}"]')


@test
def live_keeps_its_list_and_its_scroll_position() -> None:
    server, browser = visit("live")
    enter(browser, "#search", "feed/")
    browser.shows("Waiting for changes")
    put_all(server, {f"feed/{number:03d}": "0" for number in range(100)})
    browser.shows("100 changes")
    browser.script("document.querySelector('.live').scrollTop = 26 * 30")

    def top_row() -> Any:
        return browser.script("const {x, y} = document.querySelector('.live').getBoundingClientRect();"
                              "return document.elementFromPoint(x + 50, y + 10).closest('.live-row')?.title")
    browser.until(lambda: top_row() == "feed/069")
    put(server, "feed/new", "x")
    browser.shows("101 changes")
    equal(browser.until(top_row), "feed/069")
    browser.click('.live-row[title="feed/060"]')
    browser.shows("feed/060", "h2")
    put(server, "feed/missed", "x")
    browser.driver.back()
    equal(browser.find(".live-page #search").get_property("value"), "feed/")
    browser.shows("102 changes")
    equal(browser.until(top_row), "feed/069")
    show(browser, "keys")
    lost = put(server, "feed/lost", "x")
    call(server, "kv/compaction", revision=str(put(server, "feed/kept", "x")), physical=True)
    show(browser, "live")
    browser.shows(f"revisions {lost} to {lost} may be missing")
    browser.shows("103 changes")


@test
def a_search_takes_escapes_and_says_what_it_could_not_read() -> None:
    server, browser = visit("keys")
    for key, value in ((b"odd/\xff.", ""), ("odd/a\nb", ""), ("odd/a", "b"), ("odd/json", r'"a\nb"'), ("odd/back\\slash", ""),
                       ("/registry/secrets/shop/db", '{"apiVersion":"v1","kind":"Secret","data":{"p":"%s"}}' % encoded("hunter2")),
                       ("/registry/secrets/shop/sealed", b"k8s:enc:aescbc:v1:key1:\x01\xfe")):
        put(server, key, value)
    for pattern, found in ((r"\xff.", [r"odd/\xff."]), (r"a\nb", [r"odd/a\nb", "odd/json"]), (r"k\\s", [r"odd/back\\slash"]), ("hunter2", [])):
        enter(browser, "#search", pattern)
        browser.shows("as of revision", ".search-status")
        equal(titles(browser, ".result"), found, pattern)
    contains(browser.text(".search-status"), "Incomplete: 0 matching keys")
    contains(browser.text(".search"), "The masked data of 1 Secret was not searched")
    browser.click(".search label", "In Secrets")
    browser.shows("1 matching key", ".search-status")
    equal(texts(browser, ".search .notice"), ["1 value could not be searched because of encryption at rest."])
    browser.find("#search").send_keys("\ue00c")  # Escape


@test
def a_revision_is_typed_and_its_error_is_shown_once() -> None:
    server, browser = visit("keys")
    revision = put(server, "typed", "then")
    put(server, "typed", "now")
    show(browser, "keys", "typed")
    field = '[aria-label="Revision number"]'
    enter(browser, field, str(revision))
    browser.shows("then", ".value")
    enter(browser, field, "12x")
    contains(browser.find(field).get_property("validationMessage"), "A revision is a number")
    enter(browser, field, str(revision + 1000))
    browser.shows("future revision", ".tree-message")
    equal(browser.text(".side").count("future revision"), 1)
    browser.click(".time a", "Now")


@test
def space_follows_the_separator() -> None:
    server, browser = one_site()[0], one_browser()
    for key in ("user:7:a/b", "user:7:c", "user:8/9:d", "user:leaf/x/y"):
        put(server, key, "x")
    page = secure_page(server, "--separator", ":")
    browser.open(page, "#/space")
    browser.find(".space table")
    equal([name for name in texts(browser, ".space td a") if name.startswith("user")], ["user:"])
    browser.click('.space td a[href="#/space/user%3A"]')
    browser.shows("user:7:", ".space table")
    equal(dict(zip(texts(browser, '[data-title="Prefix"]'), texts(browser, '[data-title="Keys"]'))),
          {"user:7:": "2", "user:8/9:": "1", "user:leaf/x/y": "1", "Total": "4"})
    page.stop()


@functools.cache
def server_with_grants() -> Server:
    server = SecureServer(*certificate(), client=certificate()[0].sign("root", use="clientAuth"), flags=["--bcrypt-cost=4"]).start()
    put_all(server, dict.fromkeys(("/app/prod/db", "one", "r/a/1", "r/a/2", "r/b", "r/c/1", "r/c/2", "x", "z/last"), "0"))
    put_all(server, {"/app/prod/lock/7": grant(server, ID="7"), "foreign/8": grant(server, ID="8")})
    for command in ("quota set /app/prod/ --max-keys=2", "quota set foreign/ --max-keys=1", "user add root:r", "user grant-role root root", "user add ann:a", "role add team", "user grant-role ann team",
                    "role grant-permission team read one", "role grant-permission team read r/a/2 r/c/2",
                    "role grant-permission team --from-key read y", "role grant-permission team --prefix readwrite /app/prod/",
                    "role grant-permission team write /app/", "role add idle", "role grant-permission idle --prefix read /", "auth enable"):
        ctl(server, *server.credentials(), *command.split())
    return server


@functools.cache
def page_of(user: str) -> Page:
    """Ann is known by her certificate alone, and root by a password."""
    cert, key = certificate()[0].sign("ann-ui", use="clientAuth", common_name="ann")
    return secure_page(server_with_grants(), "--cert", cert, "--key", key, *(["--user", "root:r"] if user == "root" else []))


@test
def every_view_serves_a_user_with_few_grants() -> None:
    server, browser = server_with_grants(), one_browser()
    browser.open(page_of("ann"), "#/folder/%2Fapp%2Fprod%2F")
    browser.shows("2 keys have this prefix")
    browser.shows("Only the current user", ".panel")
    equal(texts(browser, ".panel tbody tr"), ["ann\tread and write\tthe whole folder\tteam"])
    enter(browser, "#search", "x")
    browser.shows("7 matching keys in 7 of 7 keys", ".search-status")
    equal(titles(browser, ".result"), ["/app/prod/db", "/app/prod/lock/7", "one", "r/a/2", "r/b", "r/c/1", "z/last"])
    show(browser, "space")
    browser.find(".quotas")
    equal(dict(zip(texts(browser, '[data-title="Prefix"]'), texts(browser, 'div:not(.quotas) > table [data-title="Keys"]'))),
          {"/app/": "2", "one": "1", "r/": "3", "z/": "1", "Total": "7"})
    equal(texts(browser, '[data-title="Quota of"]'), ["/app/prod/"])
    show(browser, "leases")
    browser.shows("/app/prod/lock/", "table")
    equal(texts(browser, '[data-title="Lease"]'), [f"{7:016x}"])
    show(browser, "access")
    browser.shows("team", "table")
    equal(texts(browser, ".error"), [])
    show(browser, "live")
    press(browser, "r/a/2 up to r/c/2")
    browser.shows("Waiting for changes")
    for key in ("r/a/1", "r/b"):
        ctl(server, *server.credentials(), "put", key, "x")
    equal(browser.until(titles, browser, ".live-row"), ["r/b"])


@test
def each_kind_of_grant_opens_its_keys() -> None:
    browser = one_browser()
    browser.open(page_of("ann"))
    browser.find(".tree-message button")
    equal(browser.text(".tree").strip(), "", "the tree repeats the error")
    press(browser, "one", ".tree-message")
    browser.shows("x", ".value")
    press(browser, "r/a/2 up to r/c/2", ".tree-message")
    for folder in ("r/a/", "r/c/"):
        browser.click(f'.tree-row[title="{folder}"]')
    browser.until(lambda: titles(browser, ".tree-row") == ["r/", "r/a/", "r/a/2", "r/b", "r/c/", "r/c/1"])
    browser.shows("may not read the whole folder", ".panel")
    press(browser, "All readable ranges")
    press(browser, "y and all keys after it", ".tree-message")
    browser.until(lambda: titles(browser, ".tree-row") == ["z/", "z/last"])


@test
def a_folder_and_a_typed_prefix_list_the_grants_on_their_parts() -> None:
    browser = one_browser()
    browser.open(page_of("root"), "#/folder/%2Fapp%2F")
    browser.shows("root", ".panel table")
    rows = texts(browser, ".panel tbody tr")
    equal([row.split("\t") for row in rows], [
        ["ann", "write", "only the key /app/", "team"], ["ann", "read and write", "a part: /app/prod/ and all keys with this prefix", "team"],
        ["root", "read and write", "the whole folder", "root"], ["no user", "read", "the whole folder", "idle"]])
    show(browser, "access")
    fill_in(browser, "#search", "/app/")
    equal(texts(browser, "[aria-live] tbody tr"),
          [*rows, "ann\twrite\tthis key\tteam", "root\tread and write\tthis key\troot", "no user\tread\tthis key\tidle"])


@test
def users_and_roles_are_read_concurrently_and_only_when_they_have_changed() -> None:
    browser = one_browser()
    browser.open(page_of("root"), "#/docs/tls.md")
    browser.find(".doc h1")
    # The first user is returned only when the second has been requested, and then a minute has passed.
    browser.script("""const real = fetch, now = Date.now, both = Promise.withResolvers();
        window.calls = {};
        window.fetch = async (path, options) => {
            calls[path] = (calls[path] ?? 0) + 1;
            if (path === '/v3/auth/user/get' && calls[path] === 2) both.resolve(Date.now = () => now() + 60000);
            if (path === '/v3/auth/user/get') await both.promise;
            return real(path, options);
        };""")
    show(browser, "access")
    browser.find('.page > div[data-state="current"] table')
    equal(browser.script("return calls['/v3/auth/user/list']"), 1)


@test
def a_full_quota_is_shown_in_space_and_named_by_its_finding() -> None:
    server, browser = Server().start(), one_browser()
    for words in (("a/<b>", "--max-keys=1"), ("a/roomy/", "--max-bytes=1MB"), ("b/", "--max-keys=0", "--report-only")):
        ctl(server, "quota", "set", *words)
    put(server, "a/<b>1", "x")
    page = Page(server.url)
    browser.open(page, "#/space")
    browser.find(".quotas")
    equal(list(zip(*(texts(browser, f'.quotas [data-title="{title}"]') for title in ("Quota of", "Keys", "Effect")))), [
        ("a/<b>", "1 of 1", "Writes of new keys fail."), ("a/roomy/", "no limit", "Writes that add more than 1.0 MB fail."),
        ("b/", "0 of 0", "Report only: no write fails.")])
    enter(browser, "#search", "a/<")
    browser.until(lambda: texts(browser, ".space td a") == ["a/<b>", "a/<b>1"])
    show(browser, "cluster")

    def rejects_and_names() -> bool:
        equal(ctl(server, "put", "a/<b>2", "x", check=False)[0], 1)
        time.sleep(0.3)
        return "a/<b> (100 %)" in browser.text('[data-rule="limit-exceeded"]')
    browser.until(rejects_and_names)
    page.stop()
    server.stop()


@test
def clients_are_paged_and_filtered_and_old_load_is_not_shown() -> None:
    _, browser = visit("docs")
    browser.driver.execute_async_script("""import('/ui/clients.js').then(({ClientsView}) => {
        const clients = Array.from({length: 60}, (_, i) => ({host: btoa(`10.0.0.${i}`), requests: '9'}));
        const member = (name, seconds) => ({id: name, name, load: {seconds, loopSeconds: 0, clients, others: {}}});
        new ClientsView(document.querySelector('main')).onCluster({members: [member('recent', 3), member('old', 600)]}, null);
    }).then(arguments[0])""")
    equal(texts(browser, "section")[1].split(), ["old", "Measuring", "…"])
    press(browser, "Next")
    equal(texts(browser, '[data-title="Client"]'), [f"10.0.0.{number}" for number in range(50, 60)])
    fill_in(browser, "#search", "0.7")
    equal(texts(browser, '[data-title="Client"]'), ["10.0.0.7"])


@test
def a_member_that_starts_without_a_quorum_has_no_leader() -> None:
    cluster, browser = Cluster(2, flags=["--bcrypt-cost=4"]).start(), one_browser()
    first, second = cluster.members
    for command in ("user add root:r", "user grant-role root root", "auth enable"):
        ctl(first, *command.split())
    page = Page(cluster.endpoints, "--user", "root:r")
    browser.open(page, "#/cluster")
    browser.until(lambda: texts(browser, ".member-state") == ["ok", "ok"])
    cluster.kill()
    first.start(wait=False)
    browser.until(lambda: texts(browser, ".member-state") == ["no leader", "down"] and
                  browser.text('[data-rule="quorum-lost"]') and "no member is available" not in browser.text().lower())
    equal(texts(browser, '[data-title="Member"] b'), [first.name, second.name])
    page.stop()
    first.kill()


@test
def an_outage_is_a_finding_and_leaves_writes_in_doubt() -> None:
    server, browser = SecureServer(*certificate()).start(), one_browser()
    put(server, "doubt", "old")
    page = secure_page(server, "--write", "--command-timeout", "2s")
    browser.open(page, "#/keys/doubt")
    press(browser, "Edit")
    fill_in(browser, "textarea", "mine")
    server.pause()
    try:
        press(browser, "Save")
        contains(browser.find(".editor .error").text, "The change may have been applied")
    finally:
        server.kill()
    show(browser, "cluster")
    browser.shows("no member responds", '.sign[data-rule="cluster-unreachable"]')
    browser.click(".sign a", "docs/operations/errors.md")
    browser.find("h2", "Connections and TLS")
    page.stop()


@test
@long_tier
def every_kind_of_write_says_when_its_outcome_is_unknown() -> None:
    server, browser = SecureServer(*certificate()).start(), one_browser()
    page = secure_page(server, "--write", "--command-timeout", "3s")
    browser.open(page)
    for number, (view, label, verb) in enumerate((("keys", "Rename", "Rename"), ("keys", "Delete", "Delete"), ("folder", "Delete folder", "Delete"),
                                                  ("leases", "Revoke", "Revoke"))):
        put(server, f"{number}/key", "x", lease=grant(server) if view == "leases" else "0")
        show(browser, view, {"keys": f"{number}/key", "folder": f"{number}/", "leases": ""}[view])
        press(browser, label)
        browser.find("dialog")
        if label == "Rename":
            fill_in(browser, "dialog input", "renamed")
        server.pause()
        try:
            press(browser, verb, "dialog")
            # A revocation begins with a read, whose failure is conclusive.
            contains(browser.find("dialog .error").text, "The lease was not revoked" if view == "leases" else "The change may have been applied")
        finally:
            server.process.send_signal(signal.SIGCONT)
    page.stop()
    server.stop()


run()
