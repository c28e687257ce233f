"""`get --decode`, `history --diff`, /ui/decode and /ui/diff, and the safety of our commands' terminal output.

decode_objects.json holds values that a real API server stored, and what kubectl showed for them.
test/e2e/compatibility/kubernetes_decode_test.py records it."""
import base64
import json
import random
import re
import subprocess
import unicodedata
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import yaml

from harness import ETCDCTL, ROOT, Server, contains, ctl, equal, if_official, pick_seed, run, test, wait_until
from ui_session import Ui, b64

with open(f"{ROOT}/test/e2e/ctl/decode_objects.json", encoding="ascii") as file:
    RECORDS = {record["key"]: record for record in json.load(file)}
SECRET = "/registry/secrets/shop/login"
PASSWORDS = (b"correct-horse", b"battery-horse")


def address(server: Server) -> str:
    return server.url.replace("http://", "")


def raw_ctl(server: Server, *args: str, stdin: bytes | None = None, status: int = 0) -> bytes:
    """Returns both outputs without the newline translation of ctl()."""
    done = subprocess.run([ETCDCTL, "--endpoints", address(server), "--command-timeout=60s", *args], input=stdin,
                          capture_output=True, timeout=120, check=False)
    equal(done.returncode, status, f"{args}: {done.stderr!r}")
    return done.stdout + done.stderr


def put(server: Server, key: str, value: bytes) -> None:
    raw_ctl(server, "put", key, stdin=value)


def value_of(key: str) -> bytes:
    return base64.b64decode(RECORDS[key]["value"])


def has_password(text: str) -> bool:
    return any(password.decode() in text or b64(password) in text for password in PASSWORDS)


@test
def stored_objects_agree_with_kubectl_and_secrets_are_masked() -> None:
    for binary in (None, *if_official("3.7")):
        server = Server(binary=binary).start()
        for key in RECORDS:
            put(server, key, value_of(key))
        text = ctl(server, "get", "/registry/", "--prefix", "--decode", "--show-secrets", "--print-value-only")[1]
        equal(list(yaml.safe_load_all(text)), [RECORDS[key]["kubectl"] for key in sorted(RECORDS)])
        equal(has_password(text), True)

        _, text, notice = ctl(server, "get", SECRET, "--decode")
        contains(text, f"{SECRET}\napiVersion: v1\ndata:\n  empty: <masked>\n  password: <masked>\n")
        contains(notice, "--show-secrets")
        equal(has_password(text), False, text)

        put(server, SECRET, value_of(SECRET).replace(*PASSWORDS))
        text = ctl(server, "history", SECRET, "--diff", "-U0")[1]
        contains(text, " @@ data\n-   password: <masked, before>\n+   password: <masked, after>\n")
        equal((has_password(text), text.count("empty: <masked")), (False, 1), text)
        contains(ctl(server, "history", SECRET, "--diff", "--show-secrets")[1], f"+   password: {b64(PASSWORDS[1])}\n")

        ctl(server, "compaction", "--physical", str(len(RECORDS) + 2))
        contains(ctl(server, "history", SECRET, "--diff")[1], "\n\\ The previous value is no longer in the history.\n")
        server.stop()


@test
def contradictory_flags_are_rejected() -> None:
    server = Server().start()
    for args, message in ((("get", "a", "--show-secrets"), "requires --decode"), (("get", "a", "--decode", "-w", "json"), "only for"),
                          (("get", "a", "--decode", "--hex"), "without --hex"), (("history", "a", "-U", "1"), "require --diff"),
                          (("history", "a", "--diff", "--unified=-1"), "negative")):
        status, _, error = ctl(server, *args, check=False)
        equal(status, 128, str(args))
        contains(error, message)
    server.stop()


def random_json(rng: random.Random, depth: int) -> Any:
    parts = [*" \n\n\t\r-?:,[]{}#&*!|>'\"%@`\\~=<._+eExbo0189aé\x00\x1b\x7f\x85\xa0\u2028\u202e\ufeff\uffff😀", "null", "No", "true", ".inf",
             "2026-01-02", "T03:04:05Z", "12:30", "---", "...", "0x", ": ", " #", "k" * 300]

    def text() -> str:
        return "".join(rng.choices(parts, k=rng.choice((0, 1, 1, 2, 2, 3, 4, 8))))

    choice = rng.randrange(8 if depth > 0 else 5)
    if choice < 5:
        return text() if choice < 4 else rng.choice((None, True, False, 0, -2**63, 1.5))
    items = [random_json(rng, depth - 1) for _ in range(rng.randrange(4))]
    return items if choice == 5 else {text(): item for item in items}


@test
def a_yaml_parser_reads_back_random_custom_resources() -> None:
    rng = random.Random(pick_seed())
    server = Server().start()
    with Ui(address(server)) as ui:
        for _ in range(30):
            resource = {"apiVersion": "a/v1", "kind": "K", "spec": [random_json(rng, 4) for _ in range(100)]}
            status, response = ui.ask("/ui/decode", {"value": b64(json.dumps(resource))})
            equal((status, response["kind"]), (200, "kubernetes"))
            for got, wanted in zip(yaml.safe_load(response["text"])["spec"], resource["spec"], strict=True):
                equal(got, wanted)
    server.stop()


def apply_hunks(old: list[str], diff: list[str]) -> list[str]:
    new: list[str] = []
    at = 0
    for line in diff:
        if header := re.fullmatch(r"@@ -(\d+),(\d+) \+(\d+),(\d+) @@", line):
            old_start, old_count, new_start, new_count = map(int, header.groups())
            new += old[at:old_start - (old_count > 0)]
            at = old_start - (old_count > 0)
            equal(len(new), new_start - (new_count > 0), line)
            continue
        if line[0] != "+":
            equal(old[at], line[2:])
            at += 1
        if line[0] != "-":
            new.append(line[2:])
    return new + old[at:]


@test
def each_diff_applied_to_the_old_value_gives_the_new_one() -> None:
    rng = random.Random(pick_seed())
    server = Server().start()
    versions = [[], [f"line {rng.randrange(20)}" for _ in range(200)]]
    for _ in range(25):
        lines = list(versions[-1])
        for _ in range(rng.randrange(6)):
            at = rng.choice((0, len(lines), rng.randrange(len(lines))))
            lines[at:at + rng.randrange(3)] = [rng.choice(("", "line 1", "new")) for _ in range(rng.randrange(3))]
        versions.append(lines)
    values = ["".join(f"{line}\n" for line in lines).encode() for lines in versions]
    for value in values[1:]:
        put(server, "text", value)
    for context in (0, 1, 3, 1000):
        diffs = re.split(r"^ +\d+ .*(?:create|update).*\n", ctl(server, "history", "text", "--diff", f"-U{context}")[1], flags=re.M)[1:]
        equal([apply_hunks(old, diff.splitlines()) for old, diff in zip(versions, diffs)], versions[1:])
    with Ui(address(server)) as ui:
        for i in range(len(values) - 1):
            runs = ui.ask("/ui/diff", {"old": b64(values[i]), "new": b64(values[i + 1])})[1]["runs"]
            equal([[line for one in runs if one["op"] != op for line in one["lines"]] for op in ("added", "removed")], versions[i:i + 2])
    server.stop()


@test
def the_routes_mask_secrets_and_reject_malformed_requests() -> None:
    server = Server().start()
    old = value_of(SECRET)
    change = {"key": b64(SECRET), "old": b64(old), "new": b64(old.replace(*PASSWORDS))}
    with Ui(address(server)) as ui:
        for path, request in (("/ui/decode", {"value": b64(old)}), ("/ui/diff", change)):
            for show in (False, True):
                status, response = ui.ask(path, request | {"show_secrets": show})
                equal((status, response["kind"], response["masked"], has_password(str(response))), (200, "kubernetes", not show, show))
            equal(ui.raw("POST", path, {}, "{}")[0], 401)
            for body, message in (("", "JSON"), ("[]", "JSON"), ('{"key":1}', "string"), ('{"key":"?"}', "base64"), ('{"x":1}', "unknown")):
                status, _, text = ui.raw("POST", path, ui.session, body)
                equal(status, 400, body)
                contains(text, message)
        equal(ui.ask("/ui/diff", change | {"decode": False})[1]["kind"], "binary")
        equal(ui.ask("/ui/diff", {"old": b64("a"), "new": b64("a\n")})[1]["note"], "A final newline was added.")
        largest = 1536 * 1024 - 100
        runs = ui.ask("/ui/diff", {"key": b64("k"), "old": b64("a" * largest), "new": b64("b" * largest)})[1]["runs"]
        equal([(one["op"], len(one["lines"][0])) for one in runs], [("removed", largest), ("added", largest)])
        # The UI must exit cleanly even if browsers have left while their diffs are in progress.
        slow = json.dumps({"old": b64("a\nb\nc\n" * 10000), "new": b64("c\nb\na\n" * 10000)})
        for _ in range(3):
            connection = ui.connect()
            connection.request("POST", "/ui/diff", slow, ui.session)
            connection.close()
        equal(ui.stop()[0], 0)
    server.stop()


def check_safe(output: bytes, what: str) -> None:
    shown = output.decode()
    contains(shown, "\\u202e", what)
    equal({c for c in shown if unicodedata.category(c) in ("Cc", "Cf", "Zl", "Zp")}, {"\n"}, what)


@test
def no_stored_character_rearranges_the_output_of_our_commands() -> None:
    server = Server().start()
    for i, character in enumerate("\r\b\x1b\x7f\x85\x9b\u061c\u200f\u2028\u2029\u202e\u2067"):
        text = f"a{character}b"
        for j, value in enumerate((text, json.dumps({"kind": "K", "apiVersion": "v1", text: f"{text}\n"}, ensure_ascii=False),
                                   json.dumps([text], ensure_ascii=False))):
            put(server, f"/registry/{text}/{j}", b"first")
            put(server, f"/registry/{text}/{j}", value.encode())
    equal(raw_ctl(server, "get", "/registry/a\rb/0"), b"/registry/a\rb/0\na\rb\n", "upstream's commands print the exact bytes")
    everything = ("/registry/", "--prefix")
    for args in (("get", *everything, "--decode"), ("get", *everything, "--text", "-w", "json"), ("history", *everything),
                 ("history", *everything, "--diff"), ("history", *everything, "-w", "json"), ("du", "/registry/"),
                 ("du", "/registry/", "-w", "json"), ("export", "/registry/"), ("grep", "b"), ("grep", "-l", "b"), ("grep", "-w", "json", "b")):
        check_safe(raw_ctl(server, *args), str(args))

    key = "/registry/a\r\x1b\x9b\u2028\u202eb/"
    with ThreadPoolExecutor() as pool:
        for flags in ((), ("-w", "json")):
            def shows_key() -> bool:
                top = pool.submit(raw_ctl, server, "top", "--once", "--interval=200ms", "--depth=3", *flags)
                while not top.done():
                    put(server, f"{key}k", b"v")
                    put(server, "/registry/a\u202eb/k", b"v")
                if b"\\u202e" not in top.result():
                    return False
                check_safe(top.result(), "top")
                return True
            wait_until(shows_key, "the escaped key in the output of top")
    check_safe(raw_ctl(server, "undelete", f"{key}k", status=1), "the error of undelete")
    server.stop()


run()
