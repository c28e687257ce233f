"""The keys on the page of `etcdctl ui` in Chromium: browsed, changed, their history, changes as they happen."""
import datetime

from harness import Server, contains, equal, long_tier, run, test, wait_until
from browser import Page
from ui_common import call, compact, encoded, put, shared, value_of

HOSTILE = [b"hostile/<script>alert(1)</script>", b"hostile/<img src=x onerror=alert(2)>", b"hostile/\xff\xfe\x00raw",
           "hostile/rtl-\u202egnp.exe".encode(), b"hostile/new\nline\x1b[31m", b"hostile/back\\slash ", b"hostile/%2F?rev=1#x"]


@test
def keys_are_browsed_and_values_shown_by_their_format():
    _, browser = shared()
    browser.click(".tree-row", "config/")
    browser.click(".tree-row", "app")
    browser.shows('"name": "shop"', ".value")
    contains(browser.text(".value"), '"big": 9007199254740993')  # more than a JavaScript number holds
    browser.click(".choice button", "Bytes")
    browser.shows("000000  7b 22 70 6f 72 74", ".value")
    browser.click(".tree-row", "motd")
    browser.shows("Sunday", ".value")
    equal(browser.find(".choice [aria-pressed=true]").text, "Text")
    browser.click(".tree-row", "proxy")
    browser.find(".choice [aria-pressed=true]", "YAML")
    browser.click(".tree-row", "logo")
    browser.find(".choice [aria-pressed=true]", "Bytes")
    browser.go("#/keys/%2Fregistry%2Fpods%2Fdefault%2Fweb-1")
    browser.shows('kind: Pod', ".value")
    contains(browser.text(".value"), 'name: web-1')
    browser.find('.tree-row[aria-selected="true"]', "web-1")
    browser.check()


@test
def a_prefix_is_searched():
    _, browser = shared()
    browser.find(".tree-row", "config/")
    browser.keys("/", "/registry/pods/default/w")
    browser.find(".tree-row", "web-1")
    # The tree may still show the result of a shorter prefix.
    browser.until(lambda: [row.text for row in browser.driver.find_elements("css selector", ".tree-row")] == ["web-1", "web-2", "web-3"])
    browser.keys("ESCAPE")
    browser.find(".tree-row", "config/")


@test
def keys_are_created_edited_and_deleted():
    server, browser = shared()
    browser.click("button", "New key")
    browser.find(".field input").clear()
    browser.find(".field input").send_keys("new/one\\xff")
    browser.find("textarea").send_keys("first")
    browser.click("button", "Create")
    browser.shows("first", ".value")
    equal(value_of(server, b"new/one\xff"), b"first")
    browser.click(".panel button", "Edit")
    browser.find("textarea").send_keys(" and second")
    browser.keys("\ue009\ue007")  # Ctrl+Enter
    browser.shows("first and second", ".value")
    equal(value_of(server, b"new/one\xff"), b"first and second")
    browser.click(".panel button", "Delete")
    browser.click("dialog button", "Delete")
    browser.shows("There is no such key")
    equal(value_of(server, b"new/one\xff"), None)
    browser.click(".tabs button", "History")
    browser.click(".timeline button", "Restore")
    browser.click("dialog button", "Undelete")
    # The timeline has shown this value all along, so it does not tell when the key is back.
    wait_until(lambda: value_of(server, b"new/one\xff") == b"first and second", "the key is undeleted")
    browser.shows("first and second", ".timeline")
    browser.check()


@test
def json_on_one_line_is_edited_on_many():
    server, browser = shared()
    put(server, "edit/json", '{"a":1,"b":[9007199254740993,"x y"]}')
    browser.go("#/keys/edit%2Fjson")
    browser.click(".panel button", "Edit")
    area = browser.find("textarea")
    equal(area.get_property("value"), '{\n  "a": 1,\n  "b": [\n    9007199254740993,\n    "x y"\n  ]\n}')
    browser.script("arguments[0].value = arguments[0].value.replace('1,', '2,')", area)
    browser.click("button", "Save")
    browser.shows('"a": 2', ".value")
    equal(value_of(server, "edit/json"), b'{"a":2,"b":[9007199254740993,"x y"]}')


@test
def a_change_made_meanwhile_is_not_lost():
    server, browser = shared()
    put(server, "edit/both", "base")
    browser.go("#/keys/edit%2Fboth")
    browser.click(".panel button", "Edit")
    browser.find("textarea").clear()
    browser.find("textarea").send_keys("mine")
    put(server, "edit/both", "theirs")
    browser.shows("since you began editing")
    browser.click("button", "Save")
    browser.shows("Another client has changed this key, at revision")
    contains(browser.text(".diff .removed"), "theirs")
    contains(browser.text(".diff .added"), "mine")
    equal(value_of(server, "edit/both"), b"theirs")
    browser.check()
    browser.click("button", "Overwrite with my value")
    browser.shows("mine", ".value")
    equal(value_of(server, "edit/both"), b"mine")


@test
def history_shows_differences_and_deletions():
    server, browser = shared()
    put(server, "past/app", '{"port":80}')
    changed = put(server, "past/app", '{"port":81}')
    call(server, "kv/deleterange", key=encoded("past/app"))
    put(server, "past/app", '{"port":82}')
    browser.go("#/keys/past%2Fapp")
    browser.click(".tabs button", "History")
    browser.find(".timeline li", f"{changed}\nchanged, version 2")
    contains(browser.text(".timeline"), "deleted")
    browser.until(lambda: browser.text(".diff .added").split() == ["+", '"port":', "81"])
    browser.until(lambda: browser.text(".timeline time").startswith(f"{datetime.date.today().year}-"))
    put(server, "past/app", '{"port":83}')  # comes by itself
    browser.shows("83", ".timeline")
    browser.click(".timeline li:nth-child(4) button", "Open")
    browser.shows(f"As of revision {changed}")
    browser.shows('"port": 81', ".value")
    browser.click("button", "Restore this value")
    browser.click("dialog button", "Revert")
    browser.until(lambda: value_of(server, "past/app") == b'{"port":81}')
    browser.check()


@test
def the_slider_shows_the_store_as_it_was():
    server, browser = shared()
    revision = put(server, "gone/key", "was here")
    call(server, "kv/deleterange", key=encoded("gone/key"))
    browser.go("#/keys")
    browser.find(".tree-row", "config/")
    slider = browser.find(".time input")
    browser.until(lambda: int(slider.get_attribute("max")) > revision)
    browser.script("arguments[0].value = arguments[1]; arguments[0].dispatchEvent(new Event('input'))", slider, str(revision))
    browser.click(".tree-row", "gone/")
    browser.click(".tree-row", "key")
    browser.shows("was here", ".value")
    browser.click(".time a", "Now")
    browser.until(lambda: "gone/" not in browser.text(".tree"))


@test
def a_compacted_history_says_where_it_begins():
    server = Server().start()
    put(server, "a", "1")
    put(server, "a", "2")
    first = put(server, "a", "3")
    call(server, "kv/compaction", revision=str(first))
    put(server, "a", "4")
    page = Page(server.url)
    _, browser = shared()
    browser.open(page, "#/keys/a")
    browser.click(".tabs button", "History")
    browser.shows(f"History before revision {first} has been compacted.")
    equal(browser.text(".timeline").count("changed"), 2)
    browser.until(lambda: browser.find(".time input").get_attribute("min") == str(first))
    page.stop()
    server.stop()


@test
def changes_are_followed_paused_and_filtered():
    server, browser = shared()
    browser.go("#/live/live%2F")
    browser.shows("Waiting for changes")
    put(server, "live/a", "one")
    put(server, "elsewhere", "no")
    browser.shows("live/a", ".live")
    browser.click("button", "Pause")
    put(server, "live/b", "two")
    browser.shows("Paused; 1 change since")
    assert "live/b" not in browser.text(".live")
    browser.click("button", "Resume")
    browser.shows("live/b", ".live")
    call(server, "kv/deleterange", key=encoded("live/a"))
    browser.shows("deleted", ".live")
    browser.find('input[placeholder^="Filter"]').send_keys("two")
    browser.until(lambda: browser.text(".live").count("live/") == 1)
    assert "elsewhere" not in browser.text(".live")
    browser.check()


@test
def keys_and_values_are_text_whatever_they_hold():
    server, browser = shared()
    for key in HOSTILE:
        put(server, key, key)
    browser.go("#/folder/hostile%2F")
    browser.find(".tree-row", "\\xff\\xfe\\x00raw")
    shown = browser.text(".tree")
    for text in ("<img src=x onerror=alert(2)>", "rtl-\\u{202e}gnp.exe", "new\\nline\\x1b[31m", "back\\\\slash\\x20"):
        contains(shown, text)
    assert "\u202e" not in shown and "\x1b" not in shown
    for row in ("\\xff\\xfe\\x00raw", "back\\\\slash\\x20", "new\\nline", "%2F?rev=1#x"):
        browser.click(".tree-row", row)
        browser.shows(row, "h2")
        browser.find(".facts")  # the key was found under the very same bytes
    for view in ("#/live/hostile%2F", "#/leases", "#/keys/hostile%2F%3Cscript%3Ealert(1)%3C%2Fscript%3E"):
        browser.go(view)
        if "live" in view:
            browser.shows("Waiting for changes")
        put(server, HOSTILE[0], "<script>alert(3)</script>")
        browser.shows("<script>" if "leases" not in view else "Leases")
    equal(browser.script("return document.querySelectorAll('main script, main img').length"), 0)
    browser.check()


@test
@long_tier
def a_value_of_a_megabyte_is_shown_in_part_and_edited():
    server, browser = shared()
    put(server, "large/text", "<b>line</b>\n" * 90_000)
    put(server, "large/json", compact([{"number": i, "name": "x" * 20} for i in range(25_000)]))
    put(server, "large/bytes", b"\xff\x00" * 500_000)
    browser.go("#/keys/large%2Ftext")
    browser.shows("<b>line</b>", ".value")
    browser.click(".value button", "Show all 1.1 MB")
    browser.until(lambda: browser.script("return document.querySelector('.value pre').textContent.length") == 1_080_000)
    browser.go("#/keys/large%2Fbytes")
    browser.shows("ff 00 ff 00", ".value")
    browser.go("#/keys/large%2Fjson")
    browser.shows("24,500 more", ".value")
    browser.click(".panel button", "Edit")
    browser.script("const area = document.querySelector('textarea'); area.value = area.value.replace('\"number\": 0', '\"number\": -1')")
    browser.click("button", "Save")
    browser.until(lambda: value_of(server, "large/json").startswith(b'[{"number":-1,"name":'))
    browser.check()


@test
@long_tier
def the_tree_follows_a_separator_of_ones_own():
    server, browser = shared()
    put(server, "user:7:name", "ada")
    page = Page(server.url, "--separator", ":")
    browser.open(page)
    browser.click(".tree-row", "user:")
    browser.click(".tree-row", "7:")
    browser.click(".tree-row", "name")
    browser.shows("ada", ".value")
    page.stop()


@test
@long_tier
def a_folder_of_100000_keys_scrolls():
    server, browser = shared()
    for start in range(0, 100_000, 100):
        call(server, "kv/txn", success=[{"request_put": {"key": encoded(f"many/{i:06d}"), "value": encoded("x")}} for i in range(start, start + 100)])
    browser.go("#/keys")
    browser.find(".tree-row", "many/")
    browser.driver.set_script_timeout(180)
    first, whole = browser.driver.execute_async_script("""
        const done = arguments[0], began = performance.now();
        const rows = () => document.querySelector('.list-space').offsetHeight / 26;
        const before = rows();
        let first = 0;
        [...document.querySelectorAll('.tree-row')].find((row) => row.textContent.startsWith('many/')).click();
        const look = () => {
            first ||= rows() > before + 20 ? performance.now() - began : 0;
            rows() > 100000 ? done([first, performance.now() - began]) : setTimeout(look, 5);
        };
        look();""")
    browser.script("document.querySelector('.tree').scrollTop = 26 * 50000")
    browser.click(".tree-row", "05001")
    browser.shows("many/05001", "h2")  # the first click leaves the tree where it was scrolled to
    rows = browser.script("return document.querySelectorAll('.tree-row').length")
    assert rows < 100, f"{rows} rows have elements"
    print(f"# first rows after {first:.0f} ms, all after {whole:.0f} ms")
    assert first < 5000, first  # some 100 ms when nothing else runs


run()
