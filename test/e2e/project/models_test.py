"""Checks the Promela models in src with Spin. See "Models" in test/README.md.

Each model is one test: a complete search finds no violation and reaches every situation that the model names, and each
of its planted bugs violates the expected property. ETCDC_LONG=1 selects the larger bounds.
"""
import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path

from harness import IS_LONG, ROOT, Skip, contains, equal, run, scratch, test

SOURCES = Path(ROOT, "src")
MEMORY_MIB = 1024 if IS_LONG else 512
DEPTH = 1_000_000 if IS_LONG else 100_000
HASH_BITS = 24 if IS_LONG else 20
OPTIMIZATION = "-O1" if IS_LONG else "-O0"  # For a small search, optimizing takes longer than it saves.
SECONDS = 3600 if IS_LONG else 600


class Verifier:
    """A compiled model."""

    def __init__(self, text: str) -> None:
        if not shutil.which("spin"):
            raise Skip("spin is not installed")
        self.text = text
        self.directory = Path(scratch("model"))
        (self.directory / "main.pml").write_text(text)
        compiler = self.output(f"{ROOT}/tools/compiler").split()
        includes = [f"-I{SOURCES}", f"-I{ROOT}/test"]
        preprocessor = shlex.join([*compiler, "-E", "-x", "c", *includes, *(["-DLONG"] if IS_LONG else [])])
        # Spin reports some errors only in its output.
        equal(self.output("spin", f"-P{preprocessor}", "-a", "main.pml"), "")
        # The model is one process, so a partial-order reduction would save nothing.
        self.output(*compiler, OPTIMIZATION, "-w", "-DSAFETY", "-DNOREDUCE", f"-DMEMLIM={MEMORY_MIB}", "-o", "pan", "pan.c")

    def output(self, *command: str, **choices: str) -> str:
        env = {name: value for name, value in os.environ.items() if name not in ("PLANTED", "PROPERTY")} | choices
        done = subprocess.run(command, cwd=self.directory, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                              timeout=SECONDS, check=False)
        assert done.returncode == 0, f"{' '.join(command)} exited with status {done.returncode}:\n{done.stdout[-3000:]}"
        return done.stdout

    def search(self, depth: int = DEPTH, **choices: str) -> str:
        """-b makes the depth limit an error. -E accepts states without a successor, in which a model has reached its bounds."""
        return self.output("./pan", "-b", "-E", "-n", f"-m{depth}", f"-w{HASH_BITS}", **choices)

    def check_properties(self, depth: int = DEPTH) -> int:
        """Returns the number of states."""
        report = self.search(depth)
        if "violated: " in report:
            steps = re.findall(r"^(?:\w+\(.*\)|violated: \w+)$", self.output("./pan", "-S"), re.M)
            raise AssertionError("counterexample (`violated` precedes the step that causes it):\n" + "\n".join(steps))
        is_complete = "Full statespace search" in report and "errors: 0\n" in report and "Search not completed" not in report
        assert is_complete, f"the search is incomplete:\n{report[-3000:]}"
        situations = set(re.findall(r"\bREACH\((\w+),", self.text))
        assert situations, "the model names no situation to reach"
        equal(situations - set(re.findall(r"^reached: (\w+)", report, re.M)), set(), "situations that the search never reaches")
        return int(float(re.findall(r"(\S+) states, stored", report)[0]))

    def check_bugs(self) -> int:
        """Returns the number of planted bugs."""
        bugs = re.findall(r"^FINDS\((\w+), (\w+)\)", self.text, re.M)
        assert bugs, "the model finds no planted bug"
        known = re.findall(r"^ +X\((\w+),", (SOURCES / "base/planted.h").read_text(), re.M)
        for bug, expected in bugs:
            assert bug in known, f"{bug} is not in planted.h"
            assert f"violated: {expected}\n" in self.search(PLANTED=bug, PROPERTY=expected), f"{bug} does not violate {expected}"
        return len(bugs)


def add_test(model: Path) -> None:
    def check() -> None:
        verifier = Verifier(model.read_text())
        print(f"# {model.relative_to(ROOT)}: {verifier.check_properties()} states, {verifier.check_bugs()} planted bugs")

    check.__name__ = f"the_model_of_{model.stem}_holds_and_finds_its_bugs"
    test(check)


# The other files are only included.
MODELS = [path for path in sorted(SOURCES.rglob("*.pml")) if re.search(r"^init\b", path.read_text(), re.M)]
assert MODELS
for path in MODELS:
    add_test(path)


def failure_of(check, *arguments):
    try:
        check(*arguments)
    except AssertionError as error:
        return str(error)
    return ""


COUNTER = """#include "model.pml"
FINDS(skip_sync, is_small)
byte count;
inline add() { count < 50 -> count++; CHECK(is_small, count <= %d); REACH(sixty, count == 60) }
init { do STEP(add()) od }
"""


@test
def a_wrong_incomplete_vacuous_or_blind_model_fails():
    contains(failure_of(Verifier(COUNTER % 2).check_properties), "add()\nadd()\nviolated: is_small")
    verifier = Verifier(COUNTER % 50)
    contains(failure_of(verifier.check_properties, 10), "the search is incomplete")
    contains(failure_of(verifier.check_properties), "sixty")
    contains(failure_of(verifier.check_bugs), "skip_sync does not violate is_small")
    verifier.text = verifier.text.replace("skip_sync", "renamed")
    contains(failure_of(verifier.check_bugs), "renamed is not in planted.h")


run()
