"""The manual as a site (tools/make-site), and its generated references."""
import functools
import http.server
import json
import re
import subprocess
import threading
from pathlib import Path

from harness import BUILD, ETCD, ROOT, contains, equal, run, scratch, test, which
from browser import PHONE, Browser
from docs_session import sessions


def make_site(tree, out):
    which("mkdocs")
    which("mandoc")
    return subprocess.run([f"{ROOT}/tools/make-site", out], cwd=tree, capture_output=True, text=True, check=False)


@functools.cache
def manual():
    """The built site, in a subdirectory as on GitHub Pages."""
    site = Path(scratch("served"), "manual")
    done = make_site(ROOT, site)
    equal(done.returncode, 0, done.stderr)
    return site


class Handler(http.server.SimpleHTTPRequestHandler):
    def do_GET(self):
        # Every page indexes the whole manual when it loads, which only the page that searches needs to do.
        if self.path.endswith("search_index.json") and "/runbooks/" not in self.headers["Referer"]:
            self.path = "/empty.json"
        super().do_GET()

    def log_message(self, *_):
        pass


def search(browser, query):
    """Returns the addresses of the first three hits."""
    def enter(text, status):
        browser.script("const input = document.forms.search.query; input.focus(); input.value = arguments[0];"
                       "input.dispatchEvent(new KeyboardEvent('keyup'))", text)
        browser.until(lambda: status in browser.script("return document.querySelector('.md-search-result__meta').textContent"))

    enter("", "Type to start")  # so that the hits cannot be those of the previous query
    enter(query, "matching")
    return browser.script("return [...document.querySelectorAll('.md-search-result__item > a:first-child')].map((a) => a.href)")[:3]


@test
def the_site_has_man_pages_and_commands_in_its_navigation_and_search():
    docs = manual() / "docs"
    for page in ("commands/etcdctl-get.html", "man/etcdclient_lock.3.html"):
        contains((docs / "reference" / page).read_text(), f'href="{Path(page).name}" class="md-nav__link md-nav__link--active"')
    lock = (docs / "reference/man/etcdclient_lock.3.html").read_text()
    for part in ('<h3 id="session-loss">', '<a href="etcdclient.3.html">etcdclient(3)</a>', "#include &lt;stdio.h&gt;"):
        contains(lock, part)
    indexed = {entry["location"] for entry in json.loads((manual() / "search/search_index.json").read_text())["docs"]}
    assert "docs/reference/man/etcdclient_lock.3.html#session-loss" in indexed
    equal([address for address in indexed if re.match(r"src/|docs/internals/|CHANGELOG", address)], [])


@test
def in_a_browser_search_and_copy_buttons_work_without_another_host():
    served = manual().parent
    (served / "empty.json").write_text(json.dumps({"config": {"lang": ["en"], "separator": " ", "pipeline": []}, "docs": []}))
    browser = Browser()
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(Handler, directory=served)) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        site = f"http://127.0.0.1:{server.server_port}/manual"
        browser.driver.get(f"{site}/docs/operations/runbooks/database-space-exceeded.html#full-disk")
        browser.until(lambda: browser.script("return document.querySelector(':target')?.id") == "full-disk")
        browser.until(lambda: "Type to start" in browser.script("return document.querySelector('.md-search-result__meta').textContent"),
                      seconds=300)
        for query, page in (("--max-txn-ops", "flags"), ("accept: too many open files", "errors"),
                            ("etcdctl member add", "etcdctl-member"), ("etcd_try_lock", "etcdclient_lock.3")):
            contains(" ".join(search(browser, query)), f"/{page}.html")
        equal(search(browser, "hrottled"), [], "a part of a word is no match")
        equal(browser.script("return performance.getEntriesByType('resource').map((entry) => entry.name)"
                             ".filter((address) => !address.startsWith(arguments[0]))", site), [])

        browser.resize(PHONE)
        browser.driver.get(f"{site}/docs/deployment/three-member-cluster.html")
        equal(browser.script("return document.documentElement.scrollWidth"), PHONE[0], "the page scrolls sideways")
        buttons = "[...document.querySelectorAll('.session [data-clipboard-text]')]"
        equal(browser.script(f"return {buttons}.map((button) => button.dataset.clipboardText)"),
              ["\n".join([command, *lines]) if "<<" in command else command
               for _, command, lines in sessions(Path(ROOT, "docs/deployment/three-member-cluster.md").read_text())])
        equal(browser.script(f"return {buttons}.filter((button) => button.getBoundingClientRect().left <"
                             "button.parentElement.querySelector('code').getBoundingClientRect().right).length"), 0, "covered buttons")
        copied = browser.script("let text; document.execCommand = () => (text = document.activeElement.value);"
                                f"const [button] = {buttons}; button.click(); return [text, button.dataset.clipboardText]")
        equal(*copied)
        equal(browser.complaints(), [])
        browser.stop()
        server.shutdown()


@test
def a_dead_link_a_dead_anchor_and_a_foreign_image_fail_the_build():
    tree = Path(scratch("tree"))
    pages = {}
    pages["docs/README.md"] = ("# Manual\n## Pages\n[Home](../README.md) [anchor](../README.md#two-words) [directory](../examples)\n"
                               "[a](absent) [b](../README.md#absent)\n")
    pages["README.md"] = "# Two words\n![c](https://images.example/c.png)\n\n<!-- [d](commented-out) -->\n"
    pages["examples/lock.sh"] = "etcdctl lock a\n"
    for name, text in pages.items():
        (tree / name).parent.mkdir(parents=True, exist_ok=True)
        (tree / name).write_text(text)
    done = make_site(tree, tree / "site")
    equal((done.returncode, done.stderr.splitlines()), (1, [
        "docs/index.html: dead link ../index.html#absent",
        "docs/index.html: dead link absent",
        "index.html: https://images.example/c.png is loaded from another host"]))
    assert not (tree / "site").exists()


@test
def the_flag_reference_is_current():
    which("python3.15")
    page = Path(scratch("flags"), "page")
    subprocess.run([f"{ROOT}/tools/flag-reference", ETCD, page], check=True)
    contains(page.read_text(), "| `--heartbeat-interval` | `100` |")
    assert page.read_text() == Path(ROOT, "docs/reference/flags.md").read_text(), "the page is stale: run `make docs-flags`"


@test
def the_command_reference_is_current():
    which("python3.15")
    directory = Path(scratch("commands"))
    subprocess.run([f"{ROOT}/tools/command-reference", BUILD, directory], check=True)
    new, stored = ({page.stem: page.read_text() for page in one.iterdir()} for one in (directory, Path(ROOT, "docs/reference/commands")))
    contains(new["etcdctl-member"], "| `--peer-urls string` |")
    assert new == stored, "the pages are stale: run `make docs-flags`"


run()
