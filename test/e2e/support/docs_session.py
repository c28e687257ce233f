"""Types what a page of the docs shows, and compares what comes back.

A code block (indented or fenced) with a line that begins with `$ ` is a session: such a line is typed into
bash, and the lines below it are what comes back. All sessions of a page are typed in order, into one shell,
in a folder that holds build/ as the checkout does. Of headings and text nothing is read. What follows `m1$ ` is
typed on the machine m1 (packaged_hosts.py).

- A here-document is typed as it stands. Into a command with `-i` go the lines after each prompt (a line that
  ends with a colon), up to an empty line.
- A command that never ends (ENDLESS) gets Ctrl-C when all of its lines have come. `etcd` runs in a terminal of
  its own, until the next `etcd` or the end of the page; what ends with `&` runs as long.
- What differs from run to run is a wild card: see DIFFERS. An id or a time keeps its meaning: where the page
  shows it in a later command, the one that really came is typed. A line `...` stands for any lines.
"""
import os
import re
import select
import signal
import ssl
import subprocess
import time
import urllib.request

# Each matches what a page shows and what may come instead of it.
DIFFERS = {
    "restore arguments": r"--timeline=\S+ --to-revision=.* --restore-id=\S+",
    "restored revision": r"(?<=Restored revision )\d\d+",  # that of a small example is exact
    "timeline": r"\b\d{14}-[0-9a-f]{6}\b",
    "id": r"\b[0-9a-f]{13,20}\b",  # without leading zeros; some are decimal
    "time": r"\b\d{4}-\d\d-\d\d[T ]\d\d:[\d:.]+(?:Z|[+-]\d\d:\d\d)?",
    "hash": r"\b[0-9a-f]{7,8}(?= \|)|\b\d{8,10}\b",
    "size": r"\b\d+(?:\.\d+)? [kM]?B\b|\b\d+%",
    "seconds that remain": r"(?<=remaining\()\d+",
    "time that it took": r"(?<=took = )[\d.]+\w+",
    "width of a column": r" {2,}|-{5,}",
    "place in the source": r"\b\w+/\w+\.c:\d+",
}
TOKEN = re.compile("|".join(f"(?:{pattern})" for pattern in DIFFERS.values()))
COMMAND_SECONDS = 60
# A client with several endpoints says so when it goes on to the next; which it asks first is chance.
RETRIED = '"msg":"retrying of unary invoker failed"'
# Silence does not identify these commands: on a busy machine any other may be silent for as long.
ENDLESS = re.compile(r"\b(watch|keep-alive|elect|make-mirror|backup run)\b")
QUIET_SECONDS = 0.5


def sessions(text):
    """(machine, command, lines below it) of every session of a page."""
    found = []
    fenced = inside = False
    for line in text.splitlines():
        if line.startswith("```"):
            fenced = not fenced
            inside = False
            continue
        if not fenced and not line.startswith("    ") and line.strip():
            inside = False  # text between blocks
            continue
        line = line if fenced else line[4:]
        prompt = re.match(r"(\w*)\$ ", line)
        if prompt:
            found.append((prompt.group(1), line[prompt.end():], []))
            inside = True
        elif found and inside:
            found[-1][2].append(line)
    for _, _, lines in found:
        while lines and not lines[-1]:
            lines.pop()
    return found


class Shell:
    """One bash after the other, each with the variables and the folder that the last one left."""
    command_seconds = COMMAND_SECONDS

    def __init__(self, folder):
        self.folder = folder
        self.state = os.path.join(folder, ".state")
        self.ids = {}
        self.server = None
        self.background = []
        with open(self.state, "w", encoding="utf-8"):
            pass

    def start(self, command, stdout):
        # The state is replaced atomically, because a background command may still be reading it.
        script = (f'. "{self.state}"; set -a\n{command}\n{{ export -p; echo "cd \'$PWD\'"; }} >"{self.state}.$$"\n'
                  f'mv "{self.state}.$$" "{self.state}"')
        return subprocess.Popen(["bash", "-c", script], cwd=self.folder, stdin=subprocess.PIPE, stdout=stdout,
                                stderr=subprocess.STDOUT, start_new_session=True)

    def serve(self, command):
        """Starts a server in a terminal of its own, in the place of the one before; waits until it is healthy."""
        self.stop()
        with open(os.path.join(self.folder, "server.log"), "ab") as log:
            self.server = self.start(command, log)
        end = time.monotonic() + COMMAND_SECONDS
        url = f"http{'s' if 'https://127.0.0.1:2379' in command else ''}://127.0.0.1:2379/health"
        while time.monotonic() < end:
            try:
                with urllib.request.urlopen(url, timeout=5) as answer:
                    if b"true" in answer.read():
                        return
            except OSError as why:
                if isinstance(getattr(why, "reason", why), ssl.SSLError):
                    return  # it shows a certificate, which it does when it serves
                time.sleep(0.05)
        raise AssertionError(f"{command}: not healthy after {COMMAND_SECONDS} s")

    def stop(self):
        if self.server:
            interrupt(self.server)
            self.server = None
        while self.background:
            interrupt(self.background.pop())

    def type(self, command, lines):
        """Runs a command; an AssertionError if something else than `lines` comes back."""
        for shown, real in self.ids.items():
            command = command.replace(shown, real)
        here = re.search(r"<<'?(\w+)'?", command)
        if here:  # a here-document is part of the command
            end = lines.index(here.group(1)) + 1
            command = "\n".join([command] + lines[:end])
            lines = lines[end:]
        if command.endswith(" &"):
            # It exits without saving its state, which is outdated by then.
            self.background.append(self.start(command[:-2] + "; exit", subprocess.DEVNULL))
            return
        if re.match(r"(\S*/)?etcd( (?!--version)|$)|make run$", command):
            self.serve(command)
            return
        if command == "make cluster":
            self.serve("tools/cluster")
            return
        process = self.start(command, subprocess.PIPE)
        got = self.converse(process, lines, re.search(r" (-i|--interactive)\b", command), ENDLESS.search(command))
        interrupt(process)
        if not self.matches(lines, got):
            raise AssertionError("\n".join([f"$ {command}", "the page shows:", *lines, "what came:", *got]))

    def converse(self, process, lines, is_interactive, is_endless):
        """What came back until the process ended, or an endless one had printed all lines; with what was typed
        into it at its place, as a terminal shows it."""
        out = process.stdout.fileno()
        got = b""
        end = time.monotonic() + self.command_seconds
        while time.monotonic() < end:
            if select.select([out], [], [], QUIET_SECONDS)[0]:
                more = os.read(out, 65536)
                if not more:
                    break
                got += more
                continue
            count = got.count(b"\n")
            if is_endless and self.matches(lines, got.decode(errors="replace").splitlines()):
                break
            if is_interactive and count < len(lines) and is_input(lines, count):
                answer = (lines[count] + "\n").encode()
                process.stdin.write(answer)
                process.stdin.flush()
                got += answer
        return got.decode(errors="replace").splitlines()

    def matches(self, lines, got):
        """Whether what a page shows can be this; learns what its ids and times are here."""
        pattern = "\n".join(r"(?:.*\n)*?.*" if line == "..." else expression(line) for line in lines)
        match = re.fullmatch(pattern, "\n".join(got).rstrip("\n"))
        if match is None:
            got = [line for line in got if RETRIED not in line]
            match = re.fullmatch(pattern, "\n".join(got).rstrip("\n"))
        if match:
            for kind in ("restore arguments", "id", "time"):
                shown = re.findall(DIFFERS[kind], "\n".join(lines))
                real = re.findall(DIFFERS[kind], "\n".join(got))
                if len(shown) == len(real):
                    self.ids.update(zip(shown, real))
        return bool(match)


def is_input(lines, number):
    """Whether this line of an interactive session is typed: no empty line lies between it and the last prompt."""
    before = [line for line in lines[:number] if not line or line.endswith(":")]
    return bool(before and before[-1])


def expression(line):
    """The regular expression of a line, with every part that differs from run to run as a wild card."""
    parts, at = [], 0
    for token in TOKEN.finditer(line):
        kind = next(p for p in DIFFERS.values() if re.compile(p).match(line, token.start()))
        parts += [re.escape(line[at:token.start()]), f" *(?:{kind})"]  # a short id is padded
        at = token.end()
    return "".join(parts) + re.escape(line[at:])


def interrupt(process):
    """Ctrl-C, to all that the command started."""
    try:
        os.killpg(process.pid, signal.SIGINT)
    except ProcessLookupError:
        pass
    try:
        process.wait(COMMAND_SECONDS)
    except subprocess.TimeoutExpired:
        os.killpg(process.pid, signal.SIGKILL)
        raise
    process.stdin.close()
    if process.stdout:
        process.stdout.close()
