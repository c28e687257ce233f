"""tools/test-long leaves no test out, continues after a failure, and counts a result only for the tree that it tested."""
import contextlib
import os
import re
import runpy
import shutil
import subprocess
import sys
from pathlib import Path

from harness import ROOT, contains, equal, run, scratch, test

TOOL = runpy.run_path(f"{ROOT}/tools/test-long")
COMMIT = "git add . && git -c user.name=test -c user.email=test@example.org commit -qm test"


def new_checkout():
    tree = Path(scratch("tree"))
    (tree / "tools").mkdir()
    for name in "test-long", "run-tests":
        shutil.copy(f"{ROOT}/tools/{name}", tree / "tools")
    (tree / "test").symlink_to(f"{ROOT}/test")
    (tree / ".gitignore").write_text("/build/\n")
    subprocess.run(f"git init -q && {COMMIT}", shell=True, cwd=tree, check=True)
    return tree


def outcome(tree, *arguments, b="true", **env):
    """Runs the tool with the jobs a, b and c. Returns its status, the jobs that it ran, and those that have not passed."""
    script = (f"import runpy, sys; tool = runpy.run_path('tools/test-long'); tool['JOBS'].clear();"
              f"tool['JOBS'].update(a='true', b={b!r}, c='true'); sys.exit(tool['main']())")
    done = subprocess.run([sys.executable, "-c", script, *arguments], cwd=tree, capture_output=True, text=True, check=False,
                          env=os.environ | env)
    return done.returncode, " ".join(re.findall(r"^== job (\w)", done.stdout, re.M)), done.stdout.partition("; not: ")[2].strip()


@test
def every_end_to_end_test_is_in_one_job():
    choices = [choice.split(":") for job in TOOL["LONG_FORMS"] for choice in TOOL["programs"](TOOL["LONG_FORMS"], job).split()]
    equal({choice[0] for choice in choices}, set(TOOL["PATHS"]))
    for name, path in TOOL["PATHS"].items():
        parts = [part for choice in choices if choice[0] == name for part in choice[1:] or [""]]
        for title in re.findall(r"^@test\n(?:@.*\n)*def (\w+)", Path(ROOT, path).read_text(), re.M):
            equal(sum(part in title for part in parts), 1, f"{name}: {title}")


@test
def a_table_with_an_unknown_name_stops_every_run():
    tree = new_checkout()
    tool = tree / "tools/test-long"
    tool.write_text(tool.read_text().replace('LONG_FORMS = {', 'LONG_FORMS = {"old": "gone/ renamed:part",'))
    done = subprocess.run([sys.executable, tool, "--list"], capture_output=True, text=True, check=False)
    equal((done.returncode, done.stderr), (1, "tools/test-long: its tables name what does not exist: gone/ renamed\n"))


@test
def the_list_of_parsers_names_existing_code():
    """Otherwise only the job `fuzz` would notice a parser that was moved or removed."""
    tool = runpy.run_path(f"{ROOT}/tools/fuzz-cover")
    with contextlib.chdir(ROOT):
        listed = tool["read_list"]()
    equal([str(path) for path in listed if not path.is_file()], [])
    for path, functions in listed.items():
        for function in functions:
            assert tool["function_lines"](path, function)


@test
def a_failure_stops_no_other_job_and_the_next_run_resumes():
    tree = new_checkout()
    equal(outcome(tree, b="echo the cause >&2; false"), (1, "a b c", "b"))
    contains((tree / "build/test-long/b.log").read_text(), "the cause")
    equal(outcome(tree, "--summary"), (1, "", "b"))
    equal(outcome(tree, "c"), (0, "c", "b"))
    equal(outcome(tree), (0, "b", ""))
    equal(outcome(tree, "b", b="kill -INT $PPID"), (130, "b", "b"))
    equal(outcome(tree, "a", "d"), (2, "", ""))


@test
def a_job_is_strict_whatever_it_inherits_and_has_the_checkout_to_itself():
    tree = new_checkout()
    (tree / "Makefile").write_text("LTO := true\nall:\n\t@echo '$(STRICT) $(LTO) <$(T)$(ETCDC_SHORT)>'; false\n")
    equal(outcome(tree, "b", b="make", MAKEFLAGS="i -- T=x", T="x", ETCDC_SHORT="1", LTO="false")[0], 1)
    contains((tree / "build/test-long/b.log").read_text(), "true false <>")
    equal(outcome(tree, "b", b=f"{sys.executable} tools/test-long quick")[0], 1)
    contains((tree / "build/test-long/b.log").read_text(), "another job is running")


@test
def a_result_counts_only_for_its_tree():
    tree = new_checkout()
    for change in "touch new", "echo 1 >new", COMMIT, "echo 2 >new":
        equal(outcome(tree, "b"), (0, "b", "a c"))
        subprocess.run(change, shell=True, cwd=tree, check=True)
        equal(outcome(tree, "--summary"), (1, "", "a b c"), change)
    equal(outcome(tree, b="echo 3 >new"), (1, "a b c", "a b"))


run()
