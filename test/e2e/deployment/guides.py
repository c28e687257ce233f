"""The code blocks of a page in docs/deployment, so that a test runs what the reader is told to run."""
import os
import re
import subprocess
import textwrap
from pathlib import Path

from harness import BUILD, ROOT, equal, scratch

COMMANDS_SECONDS = 900


class Guide:
    """A page, and the directory and environment of its reader, who has our programs in PATH."""

    def __init__(self, page: str) -> None:
        self.text = Path(ROOT, "docs/deployment", page).read_text(encoding="utf-8")
        self.dir = scratch("reader")
        self.bin = scratch("bin")
        self.env = dict(os.environ, PATH=f"{self.bin}:{os.path.abspath(BUILD)}:{os.environ['PATH']}")

    def yaml(self) -> str:
        block, = re.findall(r"^```yaml\n(.*?)^```", self.text, re.M | re.S)
        return str(block)

    def blocks(self, heading: str) -> list[str]:
        """Returns the indented blocks between this heading and the next."""
        section, = re.findall(rf"^#+ {re.escape(heading)}\n(.*?)(?=^#+ |\Z)", self.text, re.M | re.S)
        return [textwrap.dedent(block) for block in re.findall(r"(?<=\n\n)(?:    .*\n)+", section)]

    def provide(self, program: str, script: str) -> None:
        """Puts a shell script of that name into the reader's PATH."""
        path = Path(self.bin, program)
        path.write_text(f"#!/bin/sh\n{script}\n", encoding="utf-8")
        path.chmod(0o755)

    def attempt(self, commands: str) -> "subprocess.CompletedProcess[str]":
        """Runs commands up to the first that fails."""
        return subprocess.run(["bash", "-e", "-o", "pipefail", "-c", commands], cwd=self.dir, env=self.env, text=True,
                              stdin=subprocess.DEVNULL, capture_output=True, timeout=COMMANDS_SECONDS, check=False)

    def run(self, commands: str) -> str:
        """Runs commands, which must succeed, and returns their standard output."""
        done = self.attempt(commands)
        equal(done.returncode, 0, f"{commands}\n{done.stdout}{done.stderr}")
        return done.stdout

    def follow(self, heading: str) -> str:
        """Runs all commands of a section."""
        blocks = self.blocks(heading)
        assert blocks, f"{heading} has no commands"
        return self.run("".join(blocks))
