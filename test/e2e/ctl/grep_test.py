"""`etcdctl grep` and POST /ui/search, with GNU grep as the oracle."""
import base64
import json
import os
import pty
import random
import signal
import subprocess
import threading
import zlib

from harness import (ETCD, ETCDCTL, Server, contains, ctl, equal, if_official, long_tier, memory_within, pick_seed, run, scratch,
                     test, wait_until, which)
from grpc_proxy import Proxy
from pbtiny import Client, field
from ui_session import Ui, b64

ROUNDS = 3000 if os.environ.get("ETCDC_LONG", "0") not in ("", "0") else 200
SLOW_PATTERN = "(a+)+$"


def filled(rows, binary=None):
    server = Server(binary=binary).start()
    client = Client(server)
    client.put_all(rows)
    client.close()
    return server


def command(server, *args):
    return [ETCDCTL, "--endpoints", server.url, "--command-timeout=50s", "grep", *args]


def grep(server, *args):
    done = subprocess.run(command(server, *args), capture_output=True, timeout=120, check=False)
    return done.returncode, done.stdout.decode(), done.stderr.decode()


def search(ui, **request):
    """Returns the responses of all steps."""
    steps = []
    while not steps or "cursor" in steps[-1]:
        status, step = ui.ask("/ui/search", {**request, "cursor": steps[-1]["cursor"]} if steps else request)
        equal(status, 200, str(step))
        steps.append(step)
    return steps


def keys_of(steps):
    return [base64.b64decode(match["key"]).decode() for step in steps for match in step["matches"]]


def random_pattern(rng, syntax, depth=0):
    if syntax == "-F":
        return "".join(rng.choices("abAé .*[\\_-", k=rng.randrange(3)))
    mark = "\\" if syntax == "-G" else ""
    atoms = ["a", "b", "A", "é", "É", " ", "_", "1", ",", ".", "\\.", "\\*", "[ab]", "[^a]", "[]a]", "[0-9]", "[a-]",
             "[[:alpha:]]", "[[:space:]1]", "\\w", "\\W", "\\s"]
    atoms += {"-G": ["+", "(", "{", "|", "[\\]"], "-E": ["\\+", "\\(", "[\\]"], "-P": ["\\d"]}[syntax]
    if syntax == "-P":  # GNU grep's -P has only ASCII in these classes before version 3.9.
        atoms = [atom for atom in atoms if atom not in ("\\w", "\\W", "[[:alpha:]]")]
    repeats = ["*", f"{mark}+", f"{mark}?", *(f"{mark}{{{count}{mark}}}" for count in ("2", "1,2", "2,"))]
    parts = []
    for _ in range(rng.randint(1, 3)):
        is_group = depth < 2 and rng.random() < 0.15
        parts.append(f"{mark}({random_pattern(rng, syntax, depth + 1)}{mark})" if is_group else rng.choice(atoms))
        parts += rng.choices(repeats, k=rng.choice([0, 0, 0, 1, 1, 1 if syntax == "-P" else 2]))
    if depth == 0:
        words = syntax != "-P"
        parts = [rng.choice(["", "", "", "^", "\\<" * words]), *parts, rng.choice(["", "", "", "$", "\\>" * words])]
    if rng.random() < 0.2:
        parts += [f"{mark}|", random_pattern(rng, syntax, depth + 1)]
    return "".join(parts)


@test
def random_searches_agree_with_gnu_grep():
    rng = random.Random(pick_seed(44))
    oracle = which("grep")
    files = {f"k{i:02}": "".join(rng.choices("aaabbAéÉ1_  ,.*+({|]\\-\n\n\n", k=rng.randrange(40))) for i in range(25)}
    directory = scratch("files")
    for name, text in files.items():
        with open(os.path.join(directory, name), "w", encoding="utf-8") as file:
            file.write(text)
    server = filled((name.encode(), text.encode()) for name, text in files.items())
    statuses = set()
    abandoned = 0
    for _ in range(ROUNDS):
        syntax = rng.choice(["-G", "-E", "-F", "-P"])
        flags = [syntax, *(flag for flag in ("-i", "-v", "-n", "-m2") if rng.random() < 0.3)]
        flags += rng.choice([[], [], [], ["-w"] * (syntax != "-P"), ["-x"]]) + rng.choice([[], [], [], ["-l"], ["-L"], ["-c"], ["-q"]])
        for _ in range(1 if syntax == "-P" else rng.choice([1, 1, 2])):
            flags += ["-e", random_pattern(rng, syntax)]
        patterns = flags[flags.index("-e"):]
        # GNU grep -w overlooks an empty match at a position where a longer one is no word.
        if "-w" in flags and subprocess.run([oracle, "-q", syntax, *patterns], input=b"\n", check=False).returncode == 0:
            continue
        want = subprocess.run([oracle, *flags, *files], cwd=directory, capture_output=True, text=True, timeout=60,
                              env={"LC_ALL": "C.UTF-8"}, check=False)
        lines = [line for line in want.stdout.splitlines(True) if not ("-c" in flags and line.endswith(":0\n"))]
        code, out, error = grep(server, "--values-only", *flags)
        if "too much backtracking" in error or "backtracking limit" in want.stderr:  # Nested repetitions are exponential.
            abandoned += 1
            continue
        equal((code, out), (want.returncode, "".join(lines)), f"{flags} {error} {sorted(set(lines) ^ set(out.splitlines(True)))[:5]}")
        statuses.add(want.returncode)
    equal(statuses, {0, 1})
    assert abandoned <= ROUNDS // 100, abandoned
    server.stop()


@test
def names_formats_and_errors():
    server = filled([(b"app/json", b"one json\njsonl"), (b"app/b", b"\0\xffjson\n"), (b"other", b"json")])
    equal(grep(server, "-n", "json", "app/"), (0, "app/b: binary value matches\napp/json\napp/json:1:one json\napp/json:2:jsonl\n", ""))
    equal(grep(server, "--keys-only", "json")[1], "app/json\n")
    equal(grep(server, "-a", "json", "app/b")[1], "app/b:\\x00\\xffjson\n")
    for words in (("-w", "one"), ("-iw", "ONE"), ("-wi", "ONE"), ("-W", "one"), ("-w", "simple", "-w", "one"), ("-e", "-w", "-e", "one")):
        equal(grep(server, *words), (0, "app/json:one json\n", ""), str(words))
    equal(grep(server, "-w", "on")[0], 1)
    for words in (("-w", "json"), ("-wjson",), ("-w=json",), ("--write-out=json",)):
        record = json.loads(grep(server, *words, "one")[1])
        equal((record["key"], record["line_number"], record["line"]), ("app/json", 1, "one json"))
    for words, message in (((), "takes a pattern"), (("a", "b", "c"), "takes a pattern"), (("--bogus", "a"), "unknown flag"),
                           (("-E", "("), "invalid pattern: unmatched ("), (("-EF", "a"), "only one of"),
                           (("-w", "table", "a"), "-W matches whole words"), (("--rev=99", "a"), "future revision"),
                           (("--keys-only", "--values-only", "a"), "only one of")):
        code, _, error = grep(server, *words)
        equal(code, 2, str(words))
        contains(error, message)
    revision = json.loads(ctl(server, "del", "other", "-w", "json")[1])["header"]["revision"]
    equal((grep(server, "json", "other")[0], grep(server, f"--rev={revision - 1}", "json", "other")[1]), (1, "other:json\n"))
    with Ui(server.url, f"--rev={revision - 1}") as ui:
        equal([keys_of(search(ui, pattern="other", revision=wanted)) for wanted in (0, str(revision))], [["other"], []])
    with open("/dev/full", "wb") as full:
        equal(subprocess.run(command(server, "json"), stdout=full, stderr=subprocess.DEVNULL, check=False).returncode, 2)
    server.stop()
    equal(grep(server, "--command-timeout=100ms", "a")[0], 2)


@test
def stored_characters_cannot_rearrange_the_output():
    dangerous = ["\x1b[2J", "\r", "\b", "\x9b", "\u202e", "\u2066", "\u2028"]
    server = filled((f"x{text}\nfake".encode(), f"x{text}y".encode()) for text in dangerous)
    for flags in ((), ("-l",), ("-c",), ("-w", "json")):
        out = grep(server, *flags, "x")[1]
        equal([text for text in dangerous if text[0] in out], [], str(flags))
        equal(out.count("\n"), len(dangerous) * (1 if flags[:1] in (("-l",), ("-c",)) else 2))
    server.stop()


def kubernetes_object(kind, body):
    return b"k8s\0" + field(1, field(1, "v1") + field(2, kind)) + field(2, field(1, field(1, "db")) + body)


@test
def kubernetes_objects_are_decoded_and_secrets_do_not_match():
    data = field(2, field(1, "password") + field(2, "hunter2"))
    server = filled([(b"/registry/configmaps/a/db", kubernetes_object("ConfigMap", data)),
                     (b"/registry/secrets/a/db", kubernetes_object("Secret", data))])
    either = "hunter2|aHVudGVy"
    equal(grep(server, "-E", either)[1], "/registry/configmaps/a/db:  password: hunter2\n")
    equal(grep(server, "--raw", "-E", either)[1], "/registry/configmaps/a/db: binary value matches\n")
    equal(grep(server, "-l", "^kind: Secret$")[1], "/registry/secrets/a/db\n")
    equal(grep(server, "-lE", "--show-secrets", either, "/registry/secrets/")[0], 0)
    equal(grep(server, "-F", "--show-secrets", "hunter2", "/registry/secrets/")[1], "/registry/secrets/a/db:password (decoded): hunter2\n")
    with Ui(server.url) as ui:
        equal([len(keys_of(search(ui, pattern="hunter2", show_secrets=shown))) for shown in (False, True)], [1, 2])
        equal([len(keys_of(search(ui, pattern=either, regex=True, show_secrets=shown))) for shown in (False, True)], [1, 2])
    server.stop()


def compressed(plain, algorithm=1):
    packer = zlib.compressobj(wbits=-15)
    head, length = b"\0k8s" + bytes([algorithm]), field(1, plain)[1:-len(plain)]
    body, crc = length + packer.compress(plain) + packer.flush(), 0xffffffff
    for byte in head + body:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82f63b78 * (crc & 1)
    return head + (crc ^ 0xffffffff).to_bytes(4, "little") + body


@test
def compressed_objects_are_searched_or_make_the_result_partial():
    data = field(2, field(1, "password") + field(2, "hunter2"))
    server = filled([(b"a/map", compressed(kubernetes_object("ConfigMap", data))), (b"a/json", compressed(b'{"password":"hunter2"}')),
                     (b"b/secret", compressed(kubernetes_object("Secret", data))), (b"c/newer", compressed(b"hunter2", 2)),
                     (b"d/bomb", compressed(b"hunter2" * 1_000_000))])
    equal(grep(server, "hunter2", "a/"), (0, 'a/json:{"password":"hunter2"}\na/map:  password: hunter2\n', ""))
    for prefix, cause in ("b/", "--show-secrets"), ("c/", "unknown algorithm"), ("d/", "exceeds 4 MiB"):
        status, out, errors = grep(server, "hunter2", prefix)
        equal((status, out, cause in errors), (7, "", True), errors)
    server.stop()


@test
def a_search_reads_one_revision_and_reports_its_compaction():
    rows = [(b"k%04d" % i, b"match " + b"x" * 2000) for i in range(600)]
    for binary in [ETCD, *if_official("3.7")]:
        server = filled(rows, binary)
        proxy = Proxy([server], binary=binary).start()
        with Ui(proxy.url) as ui:
            # The output of the first page exceeds the pipe, so each process waits there.
            waiting = [subprocess.Popen(command(proxy, "match"), stdout=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0) for _ in range(3)]
            for process in waiting:
                equal(process.stdout.read(1), b"k")
            first = ui.ask("/ui/search", {"pattern": "match"})[1]
            revision = json.loads(ctl(server, "del", "k0599", "-w", "json")[1])["header"]["revision"]
            equal((waiting[0].communicate()[0].count(b"\n"), waiting[0].returncode), (600, 0))
            rest = search(ui, pattern="match", cursor=first["cursor"])
            equal(keys_of([first, *rest]), [key.decode() for key, _ in rows])
            equal({(step["revision"], step["total"]) for step in [first, *rest]}, {(str(revision - 1), 600)})
            equal(rest[-1]["scanned"], 600)
            ctl(server, "compaction", str(revision))
            error = waiting[1].communicate()[1].decode()
            equal(waiting[1].returncode, 2, error)
            contains(error, "compacted")
            contains(error, f"the results are incomplete: 100 of 600 keys were searched at revision {revision - 1}")
            status, refusal = ui.ask("/ui/search", {"pattern": "match", "cursor": first["cursor"]})
            equal((status, refusal["code"]), (400, 11), str(refusal))
            waiting[2].stdout.close()
            equal((waiting[2].stderr.read(), waiting[2].wait()), (b"", -signal.SIGPIPE))
        proxy.stop()
        server.stop()


@test
def a_backup_is_searched_and_a_closed_pipe_leaves_no_copy_of_it():
    server = filled((b"k%03d" % i, b"match " + b"x" * 2000) for i in range(200))
    backup, temporary = scratch("backup"), scratch("tmp")
    service = subprocess.Popen([ETCDCTL, "--endpoints", server.url, "backup", "run", "--to", backup], stderr=subprocess.DEVNULL)
    wait_until(lambda: grep(server, "--backup", backup, "-l", "match", "k199")[1] == "k199\n", "the first snapshot")
    service.terminate()
    service.wait()
    server.stop()
    process = subprocess.Popen(command(server, "--backup", backup, "match"), stdout=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0,
                               env=dict(os.environ, TMPDIR=temporary))
    equal((process.stdout.read(1), len(os.listdir(temporary))), (b"k", 1))
    process.stdout.close()
    equal((process.stderr.read(), process.wait(), os.listdir(temporary)), (b"", 128 + signal.SIGPIPE, []))


@test
@long_tier
def large_values_take_bounded_memory():
    server = filled([(b"a%03d" % i, b"small") for i in range(150)] + [(b"b%03d" % i, "é".encode() * 749_990 + b"needle") for i in range(80)])
    report = os.path.join(scratch("time"), "peak")
    done = subprocess.run([which("time"), "-f%M", "-o", report, *command(server, "-c", "needle")], capture_output=True, check=True)
    equal(done.stdout.count(b":1\n"), 80)
    with open(report, encoding="ascii") as file:
        memory_within(int(file.read()) / 1024, 100, "MiB for 120 MB of values")
    with Ui(server.url) as ui:
        matches = [match for step in search(ui, pattern="NEEDLE", ignore_case=True) for match in step["matches"]]
        equal((len(matches), matches[0]["match"], matches[0]["line"]), (80, "needle", "…" + "é" * 30 + "needle"))
    server.stop()


@test
@long_tier
def a_slow_pattern_is_reported_and_blocks_nothing():
    server = filled([(b"a", b"a" * 60 + b"!"), (b"b", b"a")])
    code, out, error = grep(server, "--values-only", "-E", SLOW_PATTERN)
    equal((code, out), (7, "b:a\n"))
    contains(error, "cannot search all of a: the regular expression needs too much backtracking")
    with Ui(server.url) as ui:
        steps = []
        slow = threading.Thread(target=lambda: steps.extend(search(ui, pattern=SLOW_PATTERN, regex=True, keys=False)))
        slow.start()
        while slow.is_alive():
            equal(ui.ask("/ui/info")[0], 200)
            slow.join(0.05)
        equal(([key for step in steps for key in step["skipped"]], keys_of(steps)), ([b64("a")], ["b"]))
        with open(f"/proc/{ui.process.pid}/task/{ui.process.pid}/stat", encoding="ascii") as loop, \
                open(f"/proc/{ui.process.pid}/stat", encoding="ascii") as process:
            loop_ticks, all_ticks = (int(file.read().split()[13]) for file in (loop, process))
        assert 2 * loop_ticks < all_ticks, f"the event loop used {loop_ticks} of {all_ticks} CPU ticks"
        for request, message in (({}, '"pattern" must be a string'), ({"pattern": "(", "regex": True}, "invalid pattern"),
                                 ({"pattern": "a", "regex": "yes"}, '"regex" must be a boolean'),
                                 ({"pattern": "a", "prefix": "!"}, "invalid base64"), ({"pattern": "a", "cursor": "AAAA"}, "does not belong"),
                                 ({"pattern": "a", "revision": -1}, "non-negative"), ({"pattern": "a" * 5000}, "longer than")):
            status, refusal = ui.ask("/ui/search", request)
            equal(status, 400, str(request))
            contains(refusal["message"], message)
        equal(ui.raw("POST", "/ui/search", {}, '{"pattern":"a"}')[0], 401)
    server.stop()


@test
def a_terminal_shows_progress_and_ctrl_c_cancels():
    server = filled((b"k%02d" % i, b"a" * 22 + b"!") for i in range(99))
    terminal, shown = pty.openpty()
    process = subprocess.Popen(command(server, "-E", SLOW_PATTERN), stdout=subprocess.DEVNULL, stderr=shown)
    seen = bytearray()
    wait_until(lambda: seen.extend(os.read(terminal, 4096)) or b" of 99 keys" in seen, "the progress line")
    process.send_signal(signal.SIGINT)
    equal(process.wait(60), -signal.SIGINT)
    os.close(terminal)
    os.close(shown)
    server.stop()


@test
def a_restricted_user_learns_which_prefixes_to_search():
    for binary in [ETCD, *if_official("3.7")]:
        server = filled([(b"app/a", b"x"), (b"other", b"x")], binary)
        for words in (("user", "add", "root:r"), ("user", "grant-role", "root", "root"), ("user", "add", "app:a"), ("role", "add", "app"),
                      ("role", "grant-permission", "app", "read", "app/", "--prefix"), ("user", "grant-role", "app", "app"), ("auth", "enable")):
            ctl(server, *words)
        user = ("--user=app:a", "--dial-timeout=50s")
        code, out, error = grep(server, *user, "x")
        equal((code, out, error.endswith("such as:\n  app/\n")), (2, "", True), error)
        equal(grep(server, *user, "x", "app/"), (0, "app/a:x\n", ""))
        with Ui(server.url, *user) as ui:
            equal(ui.ask("/ui/search", {"pattern": "x"})[1]["code"], 7)
            equal(keys_of(search(ui, pattern="x", prefix=b64("app/"))), ["app/a"])
        server.stop()


if __name__ == "__main__":
    run()
