"""What the programs write for shells and readers: completions, typed in real shells, and manual pages."""
import os
import pty
import re
import select
import subprocess
import time

from harness import BUILD, contains, equal, run, scratch, test, which

PROGRAMS = ("etcd", "etcdctl", "etcdutl", "benchmark")
# A line as it is typed, and the candidates for its last word.
LINES = {
    "etcdctl mem": ["member"],
    "etcdctl endpoint ": ["compare", "hashkv", "health", "status"],
    "etcdctl get --write-out=j": ["--write-out=json", "--write-out=json-hex"],
    "etcdctl get -w tab": ["table"],
    "etcdutl snapshot re": ["restore"],
    "benchmark txn-m": ["txn-mixed"],
    "etcd --log-lev": ["--log-level"],
    "etcd gate": ["gateway"],
    "etcd gateway start --listen": ["--listen-addr"],
    "etcd grpc-proxy start --advertise": ["--advertise-client-url"],
    "etcd --log-level ": ["debug", "error", "fatal", "info", "panic", "warn"],
    "etcd --initial-cluster-s": ["--initial-cluster-state"],
    "etcd --check": ["--check-config"],
    "etcd --initial-cluster-state=e": ["--initial-cluster-state=existing"],
    "etcd --pre-vote=f": ["--pre-vote=false"],
    "etcd --data-dir /et": ["/etc/"],
    "etcd --data-dir=/et": ["--data-dir=/etc/"],
}
PATH = f"{BUILD}:/usr/bin:/bin"


@test
def bash_completes():
    script = "".join(f"source <({name} completion bash)\n" for name in PROGRAMS) + r"""
        while IFS= read -r line; do
            read -r -a COMP_WORDS <<<"$line"
            [[ $line == *" " ]] && COMP_WORDS+=("")
            COMP_LINE=$line COMP_POINT=${#line} COMP_CWORD=$((${#COMP_WORDS[@]} - 1)) COMPREPLY=()
            "_${COMP_WORDS[0]}_complete"
            echo "${COMPREPLY[*]}"
        done"""
    done = subprocess.run(["bash", "--norc", "-c", script], input="".join(line + "\n" for line in LINES), text=True,
                          capture_output=True, env={"PATH": PATH}, check=True)
    # To bash a word ends at "=", and readline adds the slash of a folder.
    equal({line: sorted(answer.split()) for line, answer in zip(LINES, done.stdout.splitlines())},
          {line: [word.rpartition("=")[2].rstrip("/") for word in words] for line, words in LINES.items()})


@test
def fish_completes():
    which("fish")
    script = "".join(f"{name} completion fish | source\n" for name in PROGRAMS)
    script += "".join(f"complete -C '{line}'; echo .\n" for line in LINES)
    done = subprocess.run(["fish", "--no-config", "-c", script], text=True, capture_output=True, check=True,
                          env={"PATH": PATH, "HOME": scratch("fish")})
    answers = [re.findall(r"^([^\t\n]+)", answer, re.M) for answer in done.stdout.split("\n.\n")]
    equal(dict(zip(LINES, map(sorted, answers))), LINES, done.stderr)


class Typist:
    """A shell on a terminal."""

    def __init__(self, command, env):
        self.pid, self.terminal = pty.fork()
        if self.pid == 0:
            os.execvpe(command[0], command, env)
        self.seen = ""

    def type(self, text, until):
        """Returns what comes up to `until`, a regular expression."""
        os.write(self.terminal, text.encode())
        end = time.monotonic() + 60
        while not (found := re.search(until, self.seen)):
            if not select.select([self.terminal], [], [], max(0, end - time.monotonic()))[0]:
                raise AssertionError(f"{until!r} does not come: {self.seen!r}")
            self.seen += os.read(self.terminal, 4096).decode(errors="replace")
        self.seen = self.seen[found.end():]
        return found

    def close(self):
        os.close(self.terminal)
        os.waitpid(self.pid, 0)


@test
def zsh_completes():
    which("zsh")
    functions = scratch("zsh")
    for name in PROGRAMS:
        with open(f"{functions}/_{name}", "wb") as file:
            subprocess.run([f"{BUILD}/{name}", "completion", "zsh"], stdout=file, check=True)
    shell = Typist(["zsh", "-f", "-i"], {"PATH": PATH, "TERM": "dumb", "HOME": functions})
    shell.type(f"stty cols 300; unset zle_bracketed_paste; fpath=({functions} $fpath); autoload -U compinit; compinit -u -D; "
               "setopt no_auto_remove_slash; print '<ready>'\n", r"\n<ready>\r?\n")
    try:
        for line, words in LINES.items():
            if len(words) == 1:
                # The line is completed, and printed in the place of being run.
                shown = shell.type(f"{line}\t\x01print -r -- '<\x05>'\n", r"\n<(.*)>\r?\n").group(1)
                equal(shown.rstrip(), line.rpartition(" ")[0] + " " + words[0])
    finally:
        shell.close()


@test
def manual_pages_have_every_flag_and_no_fault():
    for name in PROGRAMS:
        page = f"{BUILD}/docs/{name}.1"
        assert os.path.exists(page), f"{page} is not built"
        # As lintian asks.
        done = subprocess.run([which("man"), "--warnings", "-E", "UTF-8", "-l", "-Tutf8", page], capture_output=True, text=True,
                              check=False, env={"PATH": PATH, "LC_ALL": "C.UTF-8", "MANROFFSEQ": "", "MANWIDTH": "100"})
        equal((done.returncode, done.stderr), (0, ""), name)
        text = re.sub(r".\x08", "", done.stdout)
        for title in ("NAME", "SYNOPSIS", "OPTIONS", "EXAMPLES", "SEE ALSO"):
            contains(text, f"\n{title}\n")
        helped = subprocess.run([f"{BUILD}/{name}", "options" if name == "etcdctl" else "--help"], capture_output=True, text=True, check=True)
        flags = set(re.findall(r"^ +(?:-\w, )?--([a-z][\w.-]+)", helped.stdout, re.M)) - {"help", "version", "config-file"}
        equal([flag for flag in flags if f"--{flag}" not in text], [], name)
        equal(len(flags) > 0, True)


run()
