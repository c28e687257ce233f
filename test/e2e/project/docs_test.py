"""What the docs show is what comes: every command of README.md and the other pages is typed. And the
tables of failures name tests; each of them is there, so that none is lost by a renaming."""
import contextlib
import glob
import os
import re
import shutil
import subprocess
import sys

from harness import BUILD, ROOT, Server, Skip, ctl, run, scratch, test
from alone import ALONE, be_alone, need_to_be_alone
from docs_session import Shell, sessions


def table():
    with open(os.path.join(ROOT, "test/README.md"), encoding="utf-8") as page:
        return page.read()


def read(path):
    with open(path, encoding="utf-8") as file:
        return file.read()


@test
def every_unit_test_that_the_failures_name_is_there():
    found = set()
    for path in glob.glob(os.path.join(ROOT, "src/**/*_test.c"), recursive=True) + glob.glob(os.path.join(ROOT, "sim/**/*_test.c"), recursive=True):
        found |= set(re.findall(r"^(?:FULL_|LONG_)?TEST\((\w+),\s*(\w+)\)", read(path), re.M))
    named = re.findall(r"`(\w+): (\w{8,})`", table())
    missing = [f"{module}: {name}" for module, name in named if (module, name) not in found]
    if missing or len(named) < 10:
        raise AssertionError(f"{len(named)} named, not there: {missing}")


@test
def every_program_and_part_of_it_that_the_failures_name_is_there():
    named = re.findall(r"`(\w+_test\.py)(?: (\w+))?`", table())
    for program, part in named:
        path = next(glob.iglob(os.path.join(ROOT, "test/e2e/*", program)), None)
        if path is None:
            raise AssertionError(f"{program} is not there")
        # Tests of failpoints are made from the list of points.
        text = read(path) + read(os.path.join(ROOT, "test/e2e/support/failpoints.py"))
        if part and part not in text:
            raise AssertionError(f"{program} has no test of {part}")
    for transcript in re.findall(r"`(\w+\.txt)`", table()):
        if not os.path.exists(os.path.join(ROOT, "test/raft", transcript)):
            raise AssertionError(f"{transcript} is not there")


KUBERNETES = "examples/api-server.md"


def kubernetes():
    """The folder with the programs of KUBERNETES: the machine's own, or conda-forge's, put into a cache once."""
    own = shutil.which("kube-apiserver")
    if own:
        return os.path.dirname(own)
    folder = os.path.join(os.environ.get("XDG_CACHE_HOME", os.path.expanduser("~/.cache")), "etcdc-kubernetes/conda")
    if not os.path.exists(f"{folder}/bin/kube-apiserver"):
        if not shutil.which("micromamba"):
            raise Skip("neither kube-apiserver nor micromamba is installed")
        done = subprocess.run(["micromamba", "create", "-y", "-p", folder, "-c", "conda-forge", "kubernetes-server=1.34",
                               "kubernetes-client=1.34"], capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise Skip(f"kube-apiserver cannot be had: {done.stderr[-500:]}")
    return f"{folder}/bin"


def typed(page):
    """Types all sessions of a page against a new server; gives all differences at once."""
    need_to_be_alone()
    path = "$PWD/build/release:" + (kubernetes() + ":" if page == KUBERNETES else "")
    folder = scratch("docs")
    os.makedirs(os.path.join(folder, "build"))
    os.symlink(BUILD, os.path.join(folder, "build/release"))
    for name in ("Procfile", "tools"):
        os.symlink(os.path.join(ROOT, name), os.path.join(folder, name))
    shell = Shell(folder)
    if page == KUBERNETES:
        shell.command_seconds = 120  # its API server starts slowly on a busy machine
    old = Server(data_dir=os.path.join(folder, "old.etcd")).start()  # of which README tries a copy
    for key, value in (("a", "1"), ("a", "2"), ("b", "1")):
        ctl(old, "put", key, value)
    old.stop()
    wrong = []
    shell.serve("build/release/etcd")  # `make run`
    shell.type(f"export PATH={path}$PATH", [])
    for machine, command, lines in sessions(read(os.path.join(ROOT, page))):
        if machine:  # one of several, for a test of its own
            continue
        try:
            shell.type(command, lines)
        except AssertionError as difference:
            wrong.append(str(difference))
    shell.stop()
    if wrong:
        raise AssertionError(f"{page}:\n" + "\n\n".join(wrong))


def test_pages():
    """One test for every page with a session on one machine."""
    pages = ["README.md", KUBERNETES] + sorted(glob.glob("docs/**/*.md", root_dir=ROOT, recursive=True))
    pages.remove("docs/operations/off-site-backups.md")  # offsite_test.py runs it
    for page in pages:
        if any(machine == "" for machine, _, _ in sessions(read(os.path.join(ROOT, page)))):
            def types(page=page):
                typed(page)
            types.__name__ = "what_" + re.sub(r"\W", "_", page) + "_shows_is_what_comes"
            test(types)


if __name__ == "__main__":
    if ALONE not in os.environ and (len(sys.argv) == 1 or "api_server" in sys.argv[1]):
        with contextlib.suppress(Skip):
            kubernetes()  # which needs the network, while that is there
    be_alone([])
    test_pages()
    run()
