"""The Python and Go linters report findings in a made-up tree. Each test downloads its linters, so CI leaves them out."""
import os
import shutil
import subprocess
from pathlib import Path

from harness import ROOT, Skip, contains, equal, long_tier, run, scratch, test, which


def new_tree(files):
    tree = Path(scratch("tree"))
    subprocess.run(["git", "init", "-q", tree], check=True)
    write(tree, {".gitignore": "/build/\n", **files})
    return tree


def write(tree, files):
    for name, text in files.items():
        (tree / name).parent.mkdir(parents=True, exist_ok=True)
        (tree / name).write_text(text)


def lint(tree, tool):
    done = subprocess.run([which("python3.15"), f"{ROOT}/tools/{tool}", "build"], cwd=tree, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, check=False)
    if done.stdout.startswith("skipped: "):
        raise Skip(done.stdout.removeprefix("skipped: ").strip())
    return done.returncode, done.stdout


@test
@long_tier
def each_python_file_is_checked_for_its_own_version():
    syntax, library = "type Number = int\n", "import itertools\n\nprint(itertools.batched('ab', 1))\n"  # both new in 3.12
    tree = new_tree({"tools/lint-older-files.txt": "", "build/build.ninja": "", "build/compile_commands.json": "[]",
                     "tools/new": f"#!/usr/bin/env python3.15\n{library}{syntax}"})
    shutil.copy(f"{ROOT}/pyproject.toml", tree)
    status, output = lint(tree, "lint-new")
    equal(status, 0, output)
    for name, text, finding in (("test/a.py", syntax, "test/a.py:1:1: invalid-syntax"), ("bench/a.py", library, "bench/a.py:3: error"),
                                ("tools/a", "#!/usr/bin/env python3\n", "does not match Python 3.15"),
                                ("tools/sim", "#!/usr/bin/env python3.15\n", "does not match Python 3.11")):
        write(tree, {name: text})
        status, output = lint(tree, "lint-new")
        equal(status, 1, output)
        contains(output, finding)
        os.remove(tree / name)


@test
@long_tier
def a_finding_in_a_go_test_fails_after_a_cached_success():
    tree = new_tree({"a/go.mod": "module a\n\ngo 1.27\n", "a/a.go": "package a\n"})
    status, output = lint(tree, "lint-go")
    equal(status, 0, output)
    contains(lint(tree, "lint-go")[1], "staticcheck: 1 checks, 1 cached")
    for code, failure in (('import "fmt"\n\nfunc init() { fmt.Printf("%d", "a") }', "go: 1 checks, 0 cached, 1 failed"),
                          ("func unused() {}", "U1000")):
        write(tree, {"a/a_test.go": f"package a\n\n{code}\n"})
        status, output = lint(tree, "lint-go")
        equal(status, 1, output)
        contains(output, failure)


run()
