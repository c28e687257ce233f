"""The cache of tools/lint_cache.py never hides a finding: tools/lint-new runs on a made-up tree with one source."""
import os
import re
import shutil
import subprocess
from pathlib import Path

from harness import ROOT, equal, run, scratch, test, which

FILES = {
    "a.c": '#include "a.h"\ndouble half(void) { return 1.0 * (ONE / 2); }\n',
    "a.h": "#ifndef ONE\n#define ONE 1.0\n#endif\n",
    ".clang-tidy": "Checks: -*,bugprone-integer-division\n",
    "tools/lint-older-files.txt": "",
    "build/build.ninja": "rule cc\n  command = cc -MD -MF $out.d -o $out -c $in\n  depfile = $out.d\n  deps = gcc\nbuild a.o: cc ../a.c\n",
}
PASSED, CACHED, FAILED = (0, "0 cached, 0 failed"), (0, "1 cached, 0 failed"), (1, "0 cached, 1 failed")
CACHE = scratch("cache")


def lint(changed: str = "", old: str = "", new: str = "", **env: str) -> tuple[int, str]:
    """Lints a new checkout with one replacement in one file. Returns the exit status and the counts of clang-tidy."""
    which("clang-tidy-22")
    tree = Path(scratch("tree"))
    for name, text in FILES.items():
        (tree / name).parent.mkdir(exist_ok=True)
        (tree / name).write_text(text.replace(old, new) if name == changed else text)
    subprocess.run("git init -q && cd build && ninja && ninja -t compdb cc >compile_commands.json", shell=True, cwd=tree,
                   capture_output=True, check=True)
    done = subprocess.run([which("python3.15"), f"{ROOT}/tools/lint-new", "build"], cwd=tree, stdout=subprocess.PIPE, text=True,
                          env=dict(os.environ, XDG_CACHE_HOME=CACHE, **env), check=False)
    return done.returncode, re.findall(r"^clang-tidy-22: 1 checks, (.*)", done.stdout, re.M)[0]


@test
def checkouts_share_a_success_and_never_a_failure() -> None:
    equal([lint("a.c", "half", "shared") for _ in range(2)], [PASSED, CACHED])
    equal([lint("a.c", "ONE", "1") for _ in range(2)], [FAILED, FAILED])


@test
def a_changed_header_flag_configuration_or_linter_is_checked_again() -> None:
    equal(lint(), PASSED)
    equal(lint("a.h", "1.0", "1"), FAILED)
    equal(lint("build/build.ninja", "-MD", "-MD -DONE=1"), FAILED)
    equal(lint(".clang-tidy", "integer-division", "*"), PASSED)
    newer = Path(scratch("bin"), "clang-tidy-22")
    newer.write_text(f'#!/bin/sh\necho newer\nexec {shutil.which("clang-tidy-22")} "$@"\n')
    newer.chmod(0o755)
    equal(lint(PATH=f"{newer.parent}:{os.environ['PATH']}"), PASSED)


run()
