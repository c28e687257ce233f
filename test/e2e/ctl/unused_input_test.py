"""No command ignores a part of its input silently: it fails, or it warns on standard error.

The commands come from the programs' help, so a new one is covered without a change here."""
import os
import re
import select
import socket
import subprocess
import time
from typing import NamedTuple

from harness import BUILD, ETCDCTL, WAIT_SECONDS, Server, contains, ctl, equal, free_port, official, run, scratch, test

STRAY = "zzstray"
MARK = b"\xef\xbb\xbf"
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("ETCD")}

# The longest valid arguments, where a "1" for each operand of the usage line is not that.
ARGUMENTS = {
    "etcdctl backup run": ["--to=backup"],
    "etcdctl role grant-permission": ["r", "read", "a", "b"],
    "etcdctl revert": ["--rev=1", "key"],
    "etcdctl undelete": ["key"],
    "etcdctl put": ["key", "value"],
    "etcdctl limit set": ["user", "u", "--watchers=1"],
    "etcdctl limit del": ["user", "u"],
    "etcdctl quota set": ["prefix", "--max-keys=1"],
    "etcdctl watch": ["a", "b"],
    "etcdctl member add": ["m", "--peer-urls=http://127.0.0.1:1"],
    "etcdctl ui": ["--no-open"],
    "etcd gateway start": [f"--listen-addr=127.0.0.1:{free_port()}"],
    "etcd grpc-proxy start": [f"--listen-addr=127.0.0.1:{free_port()}"],
    "etcdutl force-new-cluster": ["--data-dir=missing"],
    "etcdutl recover": ["--env-file=missing"],
    "etcdutl reset-root-password": ["--data-dir=missing", "--password-file=missing"],
    "etcdutl verify": ["--data-dir=missing"],
    "benchmark range": ["a", "b"],
    "v2 user list": [],
    "v2 user grant": ["--roles=r", "u"],
    "v2 user revoke": ["--roles=r", "u"],
    "v2 role grant": ["--path=/", "--read", "r"],
    "v2 role revoke": ["--path=/", "--read", "r"],
    "v2 updatedir": ["key"],
}


class Command(NamedTuple):
    program: str  # "v2" is etcdctl with ETCDCTL_API=2
    path: tuple[str, ...]
    usage: str  # what follows its name in the usage line
    is_group: bool
    reads_input: bool = False  # according to its help

    def __str__(self):
        return " ".join([self.program, *self.path])


def invocation(program, words, directory=BUILD):
    return {"args": [os.path.join(directory, "etcdctl" if program == "v2" else program), *words],
            "env": ENVIRONMENT | {"ETCDCTL_API": "2" if program == "v2" else "3"}}


def walk(program, *path):
    text = subprocess.run(**invocation(program, [*path, "--help"]), capture_output=True, text=True, check=True).stdout
    assert len(path) < 4, f"{program} {path} is no command"
    is_group = re.search(r"^ +\S.* (\[command\]|command \[command options\].*)\n", text, re.M)
    lists = re.findall(r"^(?:Available Commands:|COMMANDS:|\w[\w -]* commands|Commands [\w ]*)\n((?: +\S.*\n)+)", text, re.M)
    children = re.findall(r"^ +([\w-]+)", "".join(lists), re.M) if is_group else []
    usage = re.search(r"^(?:Usage|USAGE):\n +(.*)", text, re.M)[1].split(" ", len(path) + 1)[len(path) + 1:]
    yield Command(program, path, "".join(usage), bool(children), not children and bool(re.search(r"standard\s+input|stdin", text)))
    for child in children:
        if child != "help":
            yield from walk(program, *path, child)


# The programs, and the commands that their help does not list.
ROOTS = ("etcdctl", "etcdutl", "benchmark", "v2", "etcd gateway", "etcd grpc-proxy", "etcd completion", "etcdctl migrate")
COMMANDS = [command for root in ROOTS for command in walk(*root.split())]


def arguments(command):
    """Returns None if the command takes any number."""
    if str(command) in ARGUMENTS:
        return ARGUMENTS[str(command)]
    if "..." in command.usage:
        return None
    operands = re.sub(r"\[(command )?options\]|\[flags\]|--[\w-]+[= ][<{].*?[>}]", "", command.usage)
    return ["1"] * len(re.findall(r"<.*?>|\[.*?\]", operands))


class Outcome(NamedTuple):
    status: int | None  # None: it was stopped, because it had connected or warned
    errors: str  # standard error, without log lines


def attempt(command, words):
    """Runs the command in an empty directory until it exits, warns, or connects to an endpoint that never responds."""
    directory = scratch("command")
    with socket.create_server(("127.0.0.1", 0)) as endpoint:
        address = f"127.0.0.1:{endpoint.getsockname()[1]}"
        line = [*command.path, *words]
        if command.program == "v2":
            line[:0] = [f"--endpoints=http://{address}", "--no-sync"]
        elif command.program != "etcdutl" and command.path != ("completion",):
            line.insert(len(command.path), f"--endpoints={address}")
        process = subprocess.Popen(**invocation(command.program, line), stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                                   stderr=subprocess.PIPE, cwd=directory, bufsize=0)
        process.expect_exit(*range(256))  # The callers judge it.
        errors, status = b"", None
        while not re.search(f"Warning: .*{STRAY}".encode(), errors):
            ready = select.select([process.stderr, endpoint], [], [], WAIT_SECONDS)[0]
            assert ready, f"{line} neither exits nor connects"
            if process.stderr not in ready:
                break
            more = process.stderr.read(65536)
            errors += more
            if not more:
                status = process.wait(WAIT_SECONDS)
                break
        process.kill()
        process.wait()
        process.stderr.close()
        return Outcome(status, re.sub(r"(?m)^(\{|\d{4}-).*\n", "", errors.decode()))


@test
def the_help_lists_the_commands():
    names = {str(command) for command in COMMANDS}
    equal(sorted({*ARGUMENTS, "etcdctl backup verify", "etcdctl grep", "etcdctl top", "v2 role grant"} - names), [])


@test
def an_unknown_subcommand_fails_unless_upstream_exits_with_0():
    upstream = official("3.7")
    for group in (command for command in COMMANDS if command.is_group):
        for words in ([STRAY], [STRAY, "file"]):
            done = subprocess.run(**invocation(group.program, [*group.path, *words]), capture_output=True, text=True, check=False)
            contains(done.stderr, STRAY, str(group))
            # Status 0 from `snapshot svae FILE` would report a backup that does not exist.
            must_fail = group.program in ("v2", "benchmark") or group.path == ("snapshot",) or subprocess.run(
                **invocation(group.program, [*group.path, *words], upstream), capture_output=True, check=False).returncode != 0
            equal(done.returncode != 0, must_fail, str(group))
        if group.path:
            for words in ([], ["help"]):
                done = subprocess.run(**invocation(group.program, [*group.path, *words]), capture_output=True, check=False)
                equal((done.returncode, done.stderr), (0, b""), f"{group} {words}")


@test
def a_surplus_argument_is_rejected_or_named_in_a_warning():
    silent = []
    for command in COMMANDS:
        words = arguments(command)
        if command.is_group or words is None:
            continue
        surplus = attempt(command, [*words, STRAY])
        if not re.search(f"Warning: .*{STRAY}", surplus.errors):
            # A failure counts only if the surplus argument causes it.
            if not surplus.status or surplus.errors == attempt(command, words).errors:
                silent.append(f"{command}: {surplus}")
    equal(silent, [])
    for words in (["help", "get"], ["watch", "-i"]):
        contains(attempt(Command("etcdctl", tuple(words), "", False), [STRAY]).errors, STRAY, str(words))


def fed(server, words, stdin):
    done = subprocess.run([ETCDCTL, "--endpoints", server.url, "--command-timeout=50s", "--dial-timeout=50s", *words], input=stdin,
                          capture_output=True, timeout=WAIT_SECONDS, env=ENVIRONMENT, check=False)
    return done.returncode, done.stderr.decode(errors="replace")


# These take all of standard input as one value or file, or read commands until it ends.
WHOLE_INPUTS = {"etcdctl put", "etcdctl watch", "etcdctl snapshot restore", "etcdutl snapshot restore"}
# For each command that parses standard input: its arguments, and a complete input.
PARSED_INPUTS = {
    "etcdctl txn": [([], b"\nput k v\n\n\n")],
    "etcdctl import": [([], text) for text in (b'{"key":"k","value":"v"}\n', b'[{"key":"k","value":"v"}]\n',
                                                      b"- key: k\n  value: v\n")],
    "etcdctl user add": [(["u", "--interactive=false"], b"secret\n")],
    "etcdctl user passwd": [(["u", "--interactive=false"], b"secret\n")],
}


@test
def trailing_input_is_rejected_or_named_in_a_warning():
    readers = {str(command) for command in COMMANDS if command.reads_input} - WHOLE_INPUTS
    equal(readers, set(PARSED_INPUTS), "commands that read standard input")
    server = Server(flags=["--bcrypt-cost=4"]).start()
    for name, cases in PARSED_INPUTS.items():
        for words, text in cases:
            for rest in (b"", b"\n \r\n\n", STRAY.encode(), b"\n\n" + STRAY.encode() + b"\n"):
                ctl(server, "del", "k")
                if name == "etcdctl user add":
                    ctl(server, "user", "delete", "u", check=False)
                status, errors = fed(server, [*name.split()[1:], *words], text + rest)
                equal(status != 0 or "Warning" in errors, bool(rest.strip()), f"{name} < {text + rest}: {errors}")
    server.stop()


@test
def a_transaction_commits_whole_or_not_at_all():
    server = Server().start()
    ctl(server, "put", "a", "1")
    true, put = 'value("a") = "1"', "\n\nput k v\n\n\n"
    refused = [f'{true} && value("b") = "2"{put}', f'{true} mod("a") = "0"{put}', f"{true} ||{put}", f'{true}2"{put}',
               f"{true}\n\n\nput k v\n\nput l v\n\n", f"{true}{put}del a", f"{true}{put}{true}{put}",
               f"{true}{put}" + "\n" * 200_000 + "  p l v\n"]
    warned = [f"{true} # note{put}", f"{true};{put}", f"{true}{put}# put l v\n", f"{true}{put}  EOF\n"]
    for text in refused + warned:
        ctl(server, "del", "k")
        status, errors = fed(server, ["txn"], text.encode())
        equal((status, "Warning" in errors, ctl(server, "get", "k")[1]), (3, False, "") if text in refused else (0, True, "k\nv\n"),
              text[:100])
    # Upstream responds while the writer still holds the pipe open.
    with subprocess.Popen([ETCDCTL, "--endpoints", server.url, "txn"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as txn:
        txn.stdin.write(f"{true}{put}".encode())
        equal((txn.wait(WAIT_SECONDS), txn.stdout.read()), (0, b"SUCCESS\n\nOK\n"))
    server.stop()


@test
def a_value_is_read_to_the_end_of_a_nonblocking_pipe():
    server = Server().start()
    reader, writer = os.pipe()
    os.set_blocking(reader, False)
    os.write(writer, b"first ")
    process = subprocess.Popen([ETCDCTL, "--endpoints", server.url, "put", "k"], stdin=reader, stdout=subprocess.DEVNULL)
    while select.select([reader], [], [], 0)[0] and process.poll() is None:
        time.sleep(0.01)
    time.sleep(0.1)  # Its next read finds the pipe empty.
    os.write(writer, b"second")
    os.close(writer)
    equal(process.wait(WAIT_SECONDS), 0)
    os.close(reader)
    equal(ctl(server, "get", "k", "--print-value-only")[1], "first second\n")
    server.stop()


@test
def a_byte_order_mark_is_no_part_of_a_password():
    server = Server(flags=["--bcrypt-cost=4"]).start()
    for words, text in ((["add", "root", "--interactive=false"], MARK + b"one\r\n"), (["add", "u"], MARK + b"two\ntwo\n")):
        status, errors = fed(server, ["user", *words], text)
        equal((status, "byte order mark" in errors), (0, True), errors)
    contains(ctl(server, "user", "add", "v:\ufeffthree")[2], "byte order mark")
    for encoding in ("utf-16", "utf-16-le", "utf-16-be"):
        for words in (["--interactive=false"], []):
            status, errors = fed(server, ["user", "passwd", "root", *words], "four\nfour\n".encode(encoding))
            equal((status, "UTF-16" in errors), (128, True), errors)
    ctl(server, "auth", "enable")
    for login in ("root:one", "u:two", "v:\ufeffthree"):
        ctl(server, "--user", login, "user", "get", login.split(":")[0])
    equal(fed(server, ["--user=root", "get", "k"], MARK + b"one\n")[0], 0)
    server.stop()


run()
