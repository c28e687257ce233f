"""Editing in the web UI: exact bytes, unsaved text, large values, copy, download, rename, folder delete and TTLs."""
import os
import urllib.parse

from harness import contains, equal, long_tier, run, scratch, test, wait_until
from ui_common import call, encoded, put, shared, value_of

CONTROL = "\ue009"


def show(browser, key):
    browser.script("location.hash = arguments[0]", f"#/keys/{urllib.parse.quote(key, safe='')}")
    browser.find("h2.key", key)


def edit(browser, key):
    show(browser, key)
    browser.click(".panel button", "Edit")
    return browser.find("textarea")


def insert(browser, text):
    browser.driver.execute_cdp_cmd("Input.insertText", {"text": text})


def lease_of(server, key):
    return call(server, "kv/range", key=encoded(key))["kvs"][0].get("lease")


@test
def text_is_edited_as_text_and_keeps_its_bytes():
    server, browser = shared()
    for number, (stored, typed, appended) in enumerate((
            ("a=1\r\nb=2\r\n", "c=3\n", "c=3\r\n"),
            ("mixed\r\nends\nand\ralone ␍\r", "\nx", "\nx"),
            ("\ufeff⚠️ 👩‍💻 \u3000 \u202e \x1b[0m \\n no-break\u00a0", " x", " x"))):
        key = f"exact/{number}"
        put(server, key, stored)
        edit(browser, key)
        equal(browser.text(".editor label"), "Value")
        insert(browser, typed)
        browser.click("button", "Save")
        browser.find(".value")
        equal(value_of(server, key), (stored + appended).encode())


@test
def typed_text_is_compared_and_only_discarded_on_request():
    server, browser = shared()
    put(server, "draft/a", "stored")
    put(server, "draft/b", "other")
    area = edit(browser, "draft/a")
    closes = "return window.dispatchEvent(new Event('beforeunload', {cancelable: true}))"
    equal(browser.script(closes), True, "an untouched editor does not hold the tab")
    insert(browser, " and typed")
    browser.shows("stored and typed", ".review .added")
    equal(browser.script(closes), False)
    browser.script("window.asked = 0; window.answer = false; window.confirm = () => { asked++; return answer; }")
    address = browser.driver.current_url
    for count, leave in enumerate((lambda: browser.keys("ESCAPE"), lambda: browser.click(".tree-row", "b"), lambda: browser.click("nav a", "Live"),
                                   lambda: browser.click("button", "New key"), lambda: browser.click("button", "Cancel")), 1):
        leave()
        browser.until(lambda count=count: browser.script("return asked") == count)
        equal((area.get_property("value"), browser.driver.current_url), ("stored and typed", address))
    browser.script("answer = true")
    browser.click(".tree-row", "b")
    browser.shows("other", ".value")
    equal(value_of(server, "draft/a"), b"stored")


@test
@long_tier
def a_megabyte_is_edited_in_short_fields():
    """The time per keystroke depends on the machine, so the test checks its cause, the length of the field."""
    server, browser = shared()
    text = "".join(f"line {number}\n" for number in range(60_000)) + "x" + "😀" * 100_000
    put(server, "huge", text)
    edit(browser, "huge")
    lengths = browser.script("return [...document.querySelectorAll('textarea')].map((field) => field.textLength)")
    assert max(lengths) <= 16_000, lengths
    insert(browser, "first ")
    browser.script("const field = document.querySelectorAll('textarea')[1]; field.focus(); field.setSelectionRange(0, 0)")
    browser.keys("BACKSPACE")
    insert(browser, "|")
    browser.click("button", "Save")
    browser.find(".value")
    equal(value_of(server, "huge") == ("first " + text[:lengths[0]] + "|" + text[lengths[0] + 1:]).encode(), True)
    put(server, "long", "line\n" * 14_000)
    edit(browser, "long")
    browser.keys(CONTROL + "a")
    insert(browser, "word " * 14_000)
    insert(browser, "end")
    browser.click("button", "Save")
    browser.find(".value")
    equal(value_of(server, "long") == b"word " * 14_000 + b"end", True)


@test
def a_value_is_copied_and_downloaded():
    _, browser = shared()
    directory = scratch("downloads")
    browser.driver.execute_cdp_cmd("Browser.setDownloadBehavior", {"behavior": "allow", "downloadPath": directory})
    browser.driver.execute_cdp_cmd("Browser.grantPermissions", {"permissions": ["clipboardReadWrite", "clipboardSanitizedWrite"]})
    show(browser, "config/logo")
    for label, report, copied in (("Copy key", "Copied the key.", "config/logo"), ("Copy value", "as base64", encoded(bytes(range(256))))):
        browser.click("button", label)
        browser.shows(report)
        equal(browser.script("return navigator.clipboard.readText()"), copied)
    browser.click("button", "Download")
    wait_until(lambda: os.listdir(directory) == ["logo"], "the download")
    with open(os.path.join(directory, "logo"), "rb") as file:
        equal(file.read(), bytes(range(256)))


@test
def a_new_key_gets_a_ttl_and_keeps_its_lease_when_renamed():
    server, browser = shared()
    browser.click("button", "New key")
    insert(browser, "ttl/old")
    ttl = browser.find('.editor input[inputmode="numeric"]')
    ttl.send_keys("1h")
    browser.click("button", "Create")
    browser.shows("The TTL must be a whole number", ".error")
    ttl.clear()
    ttl.send_keys("3600")
    browser.click("button", "Create")
    browser.shows(") left", ".facts")
    lease = lease_of(server, "ttl/old")
    equal(call(server, "lease/timetolive", ID=lease)["grantedTTL"], "3600")
    before = put(server, "ttl/taken", "mine")
    browser.click("button", "Rename")
    for name in ("ttl/taken", "ttl/new"):
        browser.find("dialog input").clear()
        browser.find("dialog input").send_keys(name + "\n")
        browser.shows(*(("A key with that name exists", "dialog") if name == "ttl/taken" else ("ttl/new", "h2")))
    equal((value_of(server, "ttl/old"), value_of(server, "ttl/taken"), lease_of(server, "ttl/new")), (None, b"mine", lease))
    equal(call(server, "kv/range", key=encoded("ttl/new"))["header"]["revision"], str(before + 1), "one transaction")


@test
def a_folder_is_deleted_only_with_the_keys_that_were_counted():
    server, browser = shared()
    for key in ("doomed/a", "doomed/sub/b", "doomed0"):
        put(server, key, "x")
    for is_open in ("true", "false"):
        browser.click(".tree-row", "doomed/")
        browser.find(f'.tree-row[aria-expanded="{is_open}"]', "doomed/")
        browser.shows("2 keys have this prefix", ".panel")
    browser.click("button", "Delete folder")
    browser.shows("Delete 2 keys", "dialog")
    put(server, "doomed/late", "x")
    browser.click("dialog button", "Delete")
    browser.shows("Nothing was deleted", "dialog")
    contains(browser.text("dialog"), "Delete 3 keys")
    browser.check()
    browser.click("dialog button", "Delete")
    browser.shows("Deleted 3 keys.")
    equal([value_of(server, key) for key in ("doomed/a", "doomed/late", "doomed0")], [None, None, b"x"])


@test
def the_printed_address_opens_again_and_names_the_cluster():
    server, browser = shared()
    browser.driver.get(browser.address)
    browser.find(".tree-row", "config/")
    assert "token" not in browser.driver.current_url
    endpoint = server.url.removeprefix("http://")
    equal((browser.text("header .endpoint"), browser.driver.title), (endpoint, f"Keys · {endpoint} · etcd"))


run()
