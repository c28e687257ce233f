"""The manual as a site (tools/make-site), and its generated references."""
import functools
import http.server
import subprocess
import sys
import threading
from pathlib import Path

from harness import BUILD, ETCD, ROOT, contains, equal, run, scratch, test, which
from browser import Browser
from docs_session import sessions

sys.path.append(f"{ROOT}/tools")
from moved_pages import MOVED


def make_site(tree, out):
    which("mkdocs")
    return subprocess.run([f"{ROOT}/tools/make-site", out], cwd=tree, capture_output=True, text=True, check=False)


class QuietHandler(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_):
        pass


@test
def the_site_builds_and_in_a_browser_redirects_keep_anchors_and_search_finds_flags():
    served = scratch("served")
    done = make_site(ROOT, f"{served}/manual")
    equal(done.returncode, 0, done.stderr)
    browser = Browser()
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(QuietHandler, directory=served)) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        site = f"http://127.0.0.1:{server.server_port}/manual"
        for old, new, anchor in (("runbooks/full-disk", "operations/runbooks/database-space-exceeded", "full-disk"),
                                 ("limits", "reference/limits", "slow-readers")):
            browser.driver.get(f"{site}/docs/{old}.html#{anchor}")
            browser.until(lambda: browser.script("return document.querySelector(':target')?.id") == anchor)
            equal(browser.driver.current_url, f"{site}/docs/{new}.html#{anchor}")
        browser.click("input[name=q]")
        browser.keys("--max-txn-ops", "ENTER")
        browser.find("#mkdocs-search-results a[href*='reference/flags.html#']")
        for query, page in (("cluster ID mismatch", "errors"), ("too many open files", "errors"), ("etcdctl member add", "etcdctl-member")):
            browser.driver.get(f"{site}/search.html?q={query}")
            contains(browser.find("#mkdocs-search-results a").get_attribute("href"), f"/{page}.html#")
        browser.driver.get(f"{site}/docs/deployment/three-member-cluster.html")
        copied = browser.script("const texts = []; navigator.clipboard.writeText = async (text) => texts.push(text);"
                                "document.querySelectorAll('.copy').forEach((button) => button.click()); return texts")
        equal(copied, ["\n".join([command, *lines]) if "<<" in command else command
                       for _, command, lines in sessions(Path(ROOT, "docs/deployment/three-member-cluster.md").read_text())])
        equal(browser.complaints(), [])
        browser.stop()
        server.shutdown()


@test
def a_dead_link_a_dead_anchor_and_a_foreign_image_fail_the_build():
    tree = Path(scratch("tree"))
    pages = {f"docs/{new}": "# Title\n" + "".join(f"## {anchor}\n" for anchor in anchors.split() if anchor != "slow-readers")
             for new, anchors in MOVED.values()}
    pages["docs/README.md"] = ("# Manual\n## Pages\n[Home](../README.md) [anchor](../README.md#two-words) [directory](../examples)\n"
                               "[a](absent) [b](../README.md#absent)\n")
    pages["README.md"] = "# Two words\n![c](https://images.example/c.png)\n"
    pages["examples/lock.sh"] = "etcdctl lock a\n"
    for name, text in pages.items():
        (tree / name).parent.mkdir(parents=True, exist_ok=True)
        (tree / name).write_text(text)
    done = make_site(tree, tree / "site")
    equal((done.returncode, done.stderr.splitlines()), (1, [
        "docs/index.html: dead link ../index.html#absent",
        "docs/index.html: dead link absent",
        "docs/limits.html: dead link reference/limits.html#slow-readers",
        "index.html: https://images.example/c.png is loaded from another host"]))
    assert not (tree / "site").exists()


@test
def the_flag_reference_is_current():
    page = Path(scratch("flags"), "page")
    subprocess.run([f"{ROOT}/tools/flag-reference", ETCD, page], check=True)
    contains(page.read_text(), "| `--heartbeat-interval` | `100` |")
    assert page.read_text() == Path(ROOT, "docs/reference/flags.md").read_text(), "the page is stale: run `make docs-flags`"


@test
def the_command_reference_is_current():
    directory = Path(scratch("commands"))
    subprocess.run([f"{ROOT}/tools/command-reference", BUILD, directory], check=True)
    new, stored = ({page.stem: page.read_text() for page in one.iterdir()} for one in (directory, Path(ROOT, "docs/reference/commands")))
    contains(new["etcdctl-member"], "| `--peer-urls string` |")
    assert new == stored, "the pages are stale: run `make docs-flags`"


run()
