"""etcdctl import changes nothing unless its whole input is valid, and never deletes a key that the input lists.
A seeded property test compares it with a model; ETCDC_ROUNDS sets the number of cases."""
import base64
import fcntl
import http.client
import json
import os
import random
import re
import signal
import subprocess
import termios
import threading
import types

from harness import ETCD, ETCDCTL, Server, binaries, contains, ctl, equal, if_official, pick_seed, run, scratch, test
from faster import Faster
from grpc_proxy import Proxy

PRUNE = ("--prune=k/", "--max-deletes=1000")


def b64(data):
    return base64.b64encode(data).decode()


def call(server, path, body):
    connection = http.client.HTTPConnection(server.url.removeprefix("http://"), timeout=60)
    connection.request("POST", f"/v3/{path}", json.dumps(body))
    response = connection.getresponse()
    reply = json.loads(response.read())
    connection.close()
    equal(response.status, 200, str(reply))
    return reply


def state(server):
    """Returns the keys and the revision, without using export."""
    reply = call(server, "kv/range", {"key": "AA==", "range_end": "AA=="})
    return ({base64.b64decode(kv["key"]): base64.b64decode(kv.get("value", "")) for kv in reply.get("kvs", [])},
            int(reply["header"]["revision"]))


def set_state(server, keys, txn_ops=128):
    """Replaces all keys, without using import."""
    call(server, "kv/deleterange", {"key": "AA==", "range_end": "AA=="})
    puts = [{"request_put": {"key": b64(key), "value": b64(value)}} for key, value in keys.items()]
    for at in range(0, len(puts), txn_ops):
        call(server, "kv/txn", {"success": puts[at:at + txn_ops]})


def command(server, *args):
    return [ETCDCTL, "--endpoints", server.url, "--command-timeout=60s", *args]


def load(server, data, *args, **options):
    done = subprocess.run(command(server, "import", *args), input=data, capture_output=True, timeout=120, check=False, **options)
    return done.returncode, done.stdout.decode(), done.stderr.decode(errors="replace")


def export(server, *args):
    return subprocess.run(command(server, "export", *args), capture_output=True, timeout=120, check=True).stdout


def json_record(key, value):
    return json.dumps({"key_base64": b64(key), "value_base64": b64(value)}).encode()


def lines_of(keys):
    return b"".join(json_record(key, value) + b"\n" for key, value in keys.items())


def numbered(prefix, count, value=b"v"):
    return {b"%s%04d" % (prefix, i): value for i in range(count)}


# ---- the property test -------------------------------------------------------------------------------------------------

PREFIXES = (b"a/", b"a/b/", b"b/", b"\xc3\xa9/", b"\xff")
VALUES = (b"", b"1", b"null", b'{"a": [1,\n 2]}', b"one\n- key: two\n", b"a\r\nb", b" x \n", b"\x00\xff", "\U0001f600é".encode(),
          b"x\n# end of etcdctl export\n", b"]\n", b"---\n", b"[" * 400 + b"]" * 400, b"x" * 3000)


def random_key(rng):
    return rng.choice(PREFIXES) + b"%d" % rng.randrange(300) + rng.choice((b"", b"", b"\x00", b"\n"))


def random_keys(rng, count):
    return {random_key(rng): rng.choice(VALUES) for _ in range(count)}


class Document:
    """An export, split into the text of each record with the key and value that it stands for."""

    def __init__(self, text, keys, is_yaml):
        self.is_yaml = is_yaml
        if is_yaml:
            self.head, *body, self.tail = text.splitlines(keepends=True)
            parts = re.split(rb"(?m)^(?=- )", b"".join(body))[1:]
        else:
            self.head, self.tail = b"[\n", b"\n]\n"
            parts = re.split(rb',\n(?={"key)', text[2:-3])
        self.records = [(part, key, keys[key]) for part, key in zip(parts, sorted(keys), strict=True)]
        equal(self.text(), text)

    def text(self):
        return self.head + (b"" if self.is_yaml else b",\n").join(record[0] for record in self.records) + self.tail

    def insert(self, rng, key, value):
        part = f"- key: !!binary {b64(key)}\n  value_base64: '{b64(value)}'\n".encode() if self.is_yaml else json_record(key, value)
        self.records.insert(rng.choice((0, rng.randint(0, len(self.records)))), (part, key, value))

    def edit(self, rng):
        if rng.random() < 0.7:
            rng.shuffle(self.records)
        if rng.random() < 0.5:
            self.records = self.records[:1] + [record for record in self.records[1:] if rng.random() < 0.8]
        for _ in range(rng.randrange(5)):
            self.insert(rng, rng.choice((random_key(rng), rng.choice(self.records)[1])), rng.choice(VALUES))

    def corrupt(self, rng):
        """Inserts an invalid record and returns the line of its defect."""
        part, offset = rng.choice(
            ((b"- key: x\n  value: caf\xe9\n", 1), (b"- key: x\n  value: 1\n  key: y\n", 2), (b"- key: x\n", 0),
             (b"- key: x\n  value_base64: '!'\n", 1)) if self.is_yaml else
            ((b'{"key":"x",\n"value":"caf\xe9"}', 1), (b'{"key":"x","value":"1",\n"key":"y"}', 1), (b'{"key":"x"}', 0),
             (b'{"key":"x",\n"value":v}', 1)))
        self.records.insert(rng.randint(0, len(self.records)), (part, None, None))
        text = self.text()
        return text[:text.index(part)].count(b"\n") + 1 + offset


def restyle(rng, text, is_yaml):
    """Returns the text as another editor or shell would save it."""
    if is_yaml and rng.random() < 0.3:
        text = re.sub(rb"(?m)^(?=.)", b"  ", text)
    if is_yaml and rng.random() < 0.3:
        text = text.replace(b"\n", b"\r\n")
    encoding = rng.choice(("utf-8", "utf-8", "utf-8-sig", "utf-16", "utf-16-be"))
    return text.decode().encode(encoding)


def check_one_case(server, txn_ops, rng):
    exported = random_keys(rng, rng.choice((1, 5, 40, 300)))
    set_state(server, exported, txn_ops)
    flags = rng.choice(((), ("--values-as-json",), ("--details",), ("--yaml",), ("--yaml",), ("--yaml", "--details")))
    document = Document(export(server, *flags), exported, "--yaml" in flags)
    document.edit(rng)
    listed = {key: value for _, key, value in document.records}
    stored = {**{key: value for key, value in exported.items() if rng.random() < 0.7}, **random_keys(rng, rng.choice((0, 3, 200)))}
    set_state(server, stored, txn_ops)
    before = state(server)
    prefix = rng.choice((None, b"", b"a/", b"a/b/", b"b/1", b"\xff"))
    args = [] if prefix is None else [b"--prune=" + prefix if prefix else b"--prune-all"]
    doomed = {key for key in stored if prefix is not None and key.startswith(prefix) and key not in listed}

    def rejected(data, status, *more):
        result = load(server, data, *args, *more)
        equal((result[0], result[1], state(server) == before), (status, "", True), result[2])
        return result[2]

    text = document.text()
    whole = len(text.rstrip())
    boundary = rng.choice([match.end() for match in re.finditer(b"\n", text[:whole])])
    for length in (boundary, rng.randrange(whole), whole - 1):
        rejected(text[:length], 3)
    line = document.corrupt(rng)
    contains(rejected(document.text(), 3), f"stdin:{line}: ")
    if document.is_yaml and rng.random() < 0.3:  # Earlier versions wrote neither header nor trailer.
        text = text[len(document.head):-len(document.tail)]
    args.append("--encoding=text")  # After the edits, a few records could be base64 by chance.
    text = restyle(rng, text, document.is_yaml)
    if doomed:
        contains(rejected(text, 1, f"--max-deletes={len(doomed) - 1}"), f"would delete {len(doomed)} keys")
        contains(rejected(text, 1), f"--max-deletes={len(doomed)}")
    if doomed or rng.random() < 0.5:
        args.append(f"--max-deletes={len(doomed)}")
    created = len(listed.keys() - stored.keys())
    unchanged = sum(stored.get(key) == value for key, value in listed.items())
    summary = f"{created} created, {len(listed) - created - unchanged} updated, {len(doomed)} deleted, {unchanged} unchanged"
    contains(load(server, text, *args, "--dry-run")[1], summary + " (dry run")
    equal(state(server) == before, True)
    status, output, error = load(server, text, *args)
    equal((status, output), (0, summary + "\n"), error)
    equal(state(server)[0], {key: value for key, value in {**stored, **listed}.items() if key not in doomed})


@test
def shuffled_truncated_and_edited_exports_match_the_model():
    rng = random.Random(pick_seed())
    for txn_ops in (128, 7):
        server = Server(flags=["--max-txn-ops", str(txn_ops), "--unsafe-no-fsync"]).start()
        for _ in range(int(os.environ.get("ETCDC_ROUNDS", "24")) // 2):
            check_one_case(server, txn_ops, rng)
        server.stop()


# ---- limits and failures -----------------------------------------------------------------------------------------------

@test
def low_server_limits_are_met_and_an_oversized_value_changes_nothing():
    for binary in binaries():
        server = Server(binary=binary, flags=["--max-txn-ops", "5", "--max-request-bytes", "8000"]).start()
        set_state(server, numbered(b"k/old", 12), 5)
        keys = {**numbered(b"k/", 20), **numbered(b"k/large", 9, b"x" * 3000)}
        before = state(server)
        status, _, error = load(server, lines_of({**keys, b"k/z": b"x" * 9000}), *PRUNE)
        equal((status, state(server)), (1, before), binary)
        contains(error, "stdin:30: cannot write key k/z")
        equal(load(server, lines_of(keys), *PRUNE), (0, "29 created, 0 updated, 12 deleted, 0 unchanged\n", ""), binary)
        equal(state(server)[0], keys)
        server.stop()


@test
def the_check_of_the_largest_put_accepts_what_can_be_written():
    server = Server(flags=["--max-request-bytes=4000"]).start()

    def fits(size):
        txn = {"compare": [{"key": b64(b"k/0"), "target": "MOD", "mod_revision": 0}],
               "success": [{"request_put": {"key": b64(b"k/0"), "value": b64(b"x" * size)}}]}
        return server.get("/v3/kv/txn", "POST", data=json.dumps(txn).encode())[0] == 200
    keys = {b"k/1": b"x" * next(size for size in range(4000, 3900, -1) if fits(size)), b"k/2": b"v"}
    equal(load(server, lines_of(keys)), (0, "2 created, 0 updated, 0 deleted, 0 unchanged\n", ""))
    server.stop()


@test
def errors_keep_their_meaning_behind_a_proxy():
    server = Server(flags=["--max-txn-ops=5", "--max-request-bytes=8000"]).start()
    ctl(server, "quota", "set", "k/", "--max-keys=30")
    for binary in (ETCD, *if_official("3.7")):
        proxy = Proxy([server], binary=binary).start()
        for name in b"k/a", b"k/b":
            equal(load(proxy, lines_of(numbered(name, 30, b"x" * 3000)), *PRUNE)[0], 0, binary)
        before = state(server)
        for keys in {b"k/more": b"v"}, {b"large": b"x" * 9000}:
            status, report = outcome(proxy, lines_of(keys))
            equal((status, report.get("unknown", 0), state(server)), (1, 0, before), report)
        proxy.kill()
    server.stop()


@test
def a_failed_import_reports_what_it_applied_and_has_deleted_nothing():
    server = Server().start()
    old = numbered(b"k/0/old", 5)
    set_state(server, old)
    keys = {**numbered(b"k/1/", 300), b"k/1/0200": b"marked value"}
    with Faster(server, "marked value", lambda: ctl(server, "put", "k/1/0210", "other")) as way:
        status, output, error = load(way, lines_of(keys), *PRUNE)
    equal((status, output), (7, ""))
    equal(error, "Error: key k/1/0210 was modified concurrently during the import\n"
                 "Applied: 128 created, 0 updated, 0 deleted.\nNot applied: 177 of 305 changes.\n"
                 "The import stopped at the put of key k/1/0128. Run the command again to apply the rest.\n")
    equal(state(server)[0], {**old, **numbered(b"k/1/", 128), b"k/1/0210": b"other"})
    # A key that disappears before its deletion, as with an expired lease, is no conflict.
    with Faster(server, "marked value", lambda: ctl(server, "del", "k/0/old0002")) as way:
        equal(load(way, lines_of(keys), *PRUNE), (0, "171 created, 1 updated, 4 deleted, 128 unchanged\n", ""))
    equal(state(server)[0], keys)
    server.stop()


@test
def an_interrupted_or_disconnected_import_reports_what_it_applied():
    server = Server().start()
    path = os.path.join(scratch("interrupt"), "keys.json")
    with open(path, "wb") as file:
        # The largest put is probed before the first write, so it must not be the marked one.
        file.write(lines_of({**numbered(b"k/", 600), b"k/0200": b"marked value", b"k/0599": b"x" * 100}))
    started = threading.Event()
    process = None

    def interrupt():
        started.wait()
        process.send_signal(signal.SIGINT)

    with Faster(server, "marked value", interrupt) as way:
        process = subprocess.Popen(command(way, "import", path), stderr=subprocess.PIPE, text=True)
        process.expect_exit(7)
        started.set()
        error = process.communicate(timeout=120)[1]
    count = len(state(server)[0])
    equal((process.returncode, 256 <= count < 600), (7, True), error)
    contains(error, f"Applied: {count} created, 0 updated, 0 deleted.\nNot applied: {600 - count} of 600")
    set_state(server, {})
    with Faster(server, "marked value", server.kill) as way:
        status, _, error = load(way, b"", path)
    equal(status, 7)
    contains(error, "Applied: 128 created, 0 updated, 0 deleted.\nOutcome unknown: 128 of 600 changes")


@test
def the_output_of_a_failed_export_changes_nothing():
    server = Server().start()
    for flags in ((), ("--yaml",)):
        set_state(server, numbered(b"k/", 300))

        def compact():
            ctl(server, "put", "other", "x")
            ctl(server, "compaction", str(state(server)[1]))

        # The request for the second page starts after the hundredth key.
        with Faster(server, "k/0099", compact) as way:
            done = subprocess.run(command(way, "export", "k/", *flags), capture_output=True, timeout=120, check=False)
        equal((done.returncode, done.stdout.count(b'"k/')), (1, 100))
        before = state(server)
        status, _, error = load(server, done.stdout, "--prune=k/")
        equal((status, state(server)), (3, before))
        contains(error, "is truncated")
    with open("/dev/full", "wb") as full:
        done = subprocess.run(command(server, "export"), stdout=full, stderr=subprocess.PIPE, text=True, timeout=120, check=False)
    equal((done.returncode, done.stderr), (1, "Error: cannot write standard output: the export is incomplete\n"))
    server.stop()


@test
def large_input_is_sorted_in_a_private_unlinked_file():
    server = Server().start()
    directory = scratch("spill")
    keys = {**numbered(b"k/", 40, b"x" * 300_000), b"k/yaml": b"y" * 1_200_000}
    text = lines_of(dict(reversed(keys.items())))
    status, _, error = load(server, text, env={**os.environ, "TMPDIR": directory + "/missing"})
    equal((status, state(server)[0]), (6, {}))
    contains(error, "Set TMPDIR")
    process = subprocess.Popen(command(server, "import", "-"), stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                               env={**os.environ, "TMPDIR": directory})
    process.stdin.write(text)  # This returns once import has read all but a pipe's buffer of it.
    process.stdin.flush()
    descriptors = [f"/proc/{process.pid}/fd/{name}" for name in os.listdir(f"/proc/{process.pid}/fd")]
    modes = [os.stat(path).st_mode & 0o777 for path in descriptors if os.readlink(path).startswith(os.path.realpath(directory))]
    equal((modes, os.listdir(directory)), ([0o600], []))
    equal(process.communicate(timeout=120)[0], b"41 created, 0 updated, 0 deleted, 0 unchanged\n")
    equal(state(server)[0] == keys, True)
    equal(load(server, export(server, "k/yaml", "--yaml"))[1], "0 created, 0 updated, 0 deleted, 1 unchanged\n")
    server.stop()


# ---- arguments and confirmation ----------------------------------------------------------------------------------------

@test
def input_comes_from_pipes_and_a_read_error_is_not_its_end():
    server = Server().start()
    consul = b'[{"key":"a","flags":42,"value":"aGk="}]'
    equal(load(server, consul, "/dev/stdin"), (0, "1 created, 0 updated, 0 deleted, 0 unchanged\n",
                                               "Note: etcd cannot store Consul's flags; keys affected: 1\n"))
    equal(state(server)[0], {b"a": b"hi"})
    status, _, error = load(server, b"", scratch("directory"))
    equal((status, "is a directory" in error.lower()), (1, True), error)
    for args in (("--prune=a", "--max-deletes=-1"), ("--prune=a", "--max-deletes=")):
        equal(load(server, b"[]", *args)[0] != 0, True, str(args))
    equal(state(server)[0], {b"a": b"hi"})
    # A prefix from the environment limits the deletion like one from the command line.
    equal(load(server, lines_of({b"b/1": b""}), env={**os.environ, "ETCDCTL_PRUNE": "b/"})[1],
          "1 created, 0 updated, 0 deleted, 0 unchanged\n")
    equal(load(server, b"[]", "--prune=a", "--max-deletes=1")[1], "0 created, 0 updated, 1 deleted, 0 unchanged\n")
    server.stop()


def load_on_terminal(server, path, args, typed, is_redirected):
    """Returns the exit status and what the terminal showed."""
    master, slave = os.openpty()
    os.write(master, typed)
    with open(path, "rb") as file:
        process = subprocess.Popen(command(server, "import", *args, *([] if is_redirected else [path])),
                                   stdin=file if is_redirected else slave, stdout=slave, stderr=slave, start_new_session=True,
                                   preexec_fn=lambda: fcntl.ioctl(2, termios.TIOCSCTTY, 0))
    os.close(slave)
    shown = b""
    try:
        while data := os.read(master, 4096):
            shown += data
    except OSError:
        pass  # Linux reports the closed terminal as EIO.
    status = process.wait(timeout=120)
    os.close(master)
    return types.SimpleNamespace(status=status, shown=shown.decode())


@test
def prune_needs_a_confirmation_or_a_bound_and_a_prefix():
    server = Server().start()
    stored, listed = {b"a/1": b"1", b"a/2": b"1"}, {b"a/1": b"2"}
    path = os.path.join(scratch("confirm"), "keys.json")
    with open(path, "wb") as file:
        file.write(lines_of(listed))
    for prune, is_redirected in (("--prune-all", False), ("--prune=a/", True)):
        for typed, is_confirmed in ((b"\n", False), (b"no\n", False), (b"y\n", True)):
            set_state(server, stored)
            result = load_on_terminal(server, path, [prune], typed, is_redirected)
            contains(result.shown, "Delete 1 key? [y/N]")
            equal((result.status, state(server)[0]), (0, listed) if is_confirmed else (1, stored), result.shown)
        set_state(server, stored)
        equal((load_on_terminal(server, path, [prune, "--max-deletes=1"], b"n\n", False).status, state(server)[0]), (0, listed))
    set_state(server, stored)
    for args, advice in ((["--prune=a/"], "--max-deletes=1"), (["--prune=", "--max-deletes=9"], "--prune-all")):
        status, _, error = load(server, lines_of(listed), *args)
        equal((status != 0, state(server)[0]), (True, stored))
        contains(error, advice)
    server.stop()


# ---- leases, dumps, quotas and permissions -----------------------------------------------------------------------------

def outcome(server, data, *args):
    """Returns the exit status and the JSON outcome."""
    status, output, _ = load(server, data, *args, env={**os.environ, "ETCDCTL_WRITE_OUT": "json"})
    return status, json.loads(output)


def counts(created=0, updated=0, deleted=0, unchanged=0, skipped_leased=0):
    return {"created": created, "updated": updated, "deleted": deleted, "unchanged": unchanged, "skipped_leased": skipped_leased}


def counted(server, data, *args):
    status, report = outcome(server, data, *args)
    equal((status, report["outcome"]), (0, "complete"), str(report))
    return {name: report[name] for name in counts()}


@test
def keys_with_a_lease_are_skipped_unless_they_are_included():
    for binary in binaries():
        server = Server(binary=binary).start()
        lease = "--lease=" + ctl(server, "lease", "grant", "1000")[1].split()[1]
        ctl(server, "put", "k/plain", "1")
        ctl(server, "put", "k/released", "1", lease)
        exports = [export(server), export(server, "--yaml"), ctl(server, "get", "k/", "--prefix", "-w", "json")[1].encode()]
        ctl(server, "del", "k/released")
        ctl(server, "put", "k/plain", "2", lease)
        ctl(server, "put", "k/held", "1", lease)
        before = state(server)
        for text in exports:
            equal((counted(server, text, "--prune=k/"), state(server)), (counts(skipped_leased=3), before), binary)
        equal(counted(server, exports[0], *PRUNE, "--include-leased"), counts(created=1, updated=1, deleted=1))
        equal([(record["key"], "lease" in record) for record in json.loads(export(server))], [("k/plain", True), ("k/released", False)])
        with Faster(server, "marked value", lambda at=server, flag=lease: ctl(at, "put", "k/released", "held", flag)) as way:
            equal(counted(way, lines_of({b"k/new": b"marked value"}), *PRUNE), counts(created=1, skipped_leased=2))
        equal(state(server)[0], {b"k/new": b"marked value", b"k/plain": b"1", b"k/released": b"held"})
        server.stop()


@test
def a_dump_is_imported_whole_or_changes_nothing():
    server = Server().start()
    keys = {b"k/a": b"one", b"k/empty": b"", b"k/\xff": b"\x00\xff"}
    set_state(server, keys)

    def get(*flags):
        return json.loads(ctl(server, "get", "k/", "--prefix", "-w", "json", *flags)[1])

    def gateway(**fields):
        return call(server, "kv/range", {"key": b64(b"k/"), "range_end": b64(b"k0"), **fields})

    whole = [(get(), []), (gateway(), []), (get()["kvs"], ["--encoding=base64"])]
    refused = [(get()["kvs"], "--encoding=base64"), (get()["kvs"][0], "--encoding=base64"), (get("--limit=1"), "--limit"),
               (get("--keys-only"), "--keys-only"), (gateway(limit=1), "--limit"), (gateway(count_only=True), "--count-only"),
               (json.loads(ctl(server, "get", "k/a", "-w", "json-hex")[1]), "stdin:1: ")]
    before = state(server)
    for dump, cause in refused:
        status, _, error = load(server, json.dumps(dump).encode(), *PRUNE)
        equal((status in (1, 3), state(server)), (True, before), error)
        contains(error, cause)
    status, report = outcome(server, json.dumps(get("--limit=1")).encode(), "--prune=k/", "--dry-run", "--accept-partial")
    equal((status, report["outcome"], report["changes"]),
          (0, "partial", [{"action": "delete", "key": "k/empty"}, {"action": "delete", "key_base64": b64(b"k/\xff")}]))
    for dump, flags in whole:
        set_state(server, {b"k/other": b"1"})
        equal((counted(server, json.dumps(dump, indent=2).encode(), *PRUNE, *flags), state(server)[0]), (counts(created=3, deleted=1), keys))
    server.stop()


@test
def under_a_quota_an_import_completes_or_changes_nothing():
    server = Server(flags=["--unsafe-no-fsync"]).start()
    large = b"x" * 1500
    for quota, old, new in (("--max-keys=400", numbered(b"k/old", 300), numbered(b"k/new", 400)),
                            ("--max-bytes=240000", {**numbered(b"k/a", 150), **numbered(b"k/b", 150, large)},
                             {**numbered(b"k/a", 150, large), **numbered(b"k/b", 150)})):
        ctl(server, "del", "k/", "--prefix")
        ctl(server, "quota", "set", "k/", quota)
        counted(server, lines_of(old))
        before = state(server)
        status, report = outcome(server, lines_of({**new, b"k/z": large * 10}), *PRUNE)
        equal((status, report["outcome"], state(server)), (1, "failed", before))
        contains(report["error"], f"allows {quota.split('=')[1]};")
        counted(server, lines_of(new), *PRUNE)
        equal({key: value for key, value in state(server)[0].items() if key.startswith(b"k/")}, new)
    server.stop()


@test
def a_prefix_that_would_stay_over_its_quota_loses_no_key_to_a_split_plan():
    server = Server(flags=["--max-txn-ops=16"]).start()
    counted(server, lines_of(numbered(b"k/old", 60)))
    ctl(server, "quota", "set", "k/", "--max-keys=20")
    before = state(server)
    for flags in (("--dry-run",), ()):
        status, report = outcome(server, lines_of(numbered(b"k/new", 50)), *PRUNE, *flags)
        equal((status, state(server)), (1, before), report)
    server.stop()


@test
def a_user_changes_nothing_without_every_permission_and_meets_an_unseen_quota():
    server = Server(flags=["--bcrypt-cost=4", "--unsafe-no-fsync"]).start()
    set_state(server, numbered(b"k/old", 200))
    for words in ("quota set k/ --max-keys=200", "user add root:r", "user grant-role root root", "user add app:a", "role add app",
                  "user grant-role app app", "role grant-permission app readwrite k/ --prefix",
                  "role grant-permission app read z/ --prefix", "auth enable"):
        ctl(server, *words.split())
    new = numbered(b"k/new", 200)
    before = export(server, "k/", "--details", "--user=app:a")
    status, report = outcome(server, lines_of({**new, b"z/1": b"1"}), *PRUNE, "--user=app:a")
    equal((status, export(server, "k/", "--details", "--user=app:a")), (1, before))
    contains(report["error"], "permission denied")
    equal(counted(server, lines_of(new), *PRUNE, "--user=app:a"), counts(created=200, deleted=200))
    # Only root can read a quota, so this excess shows during the import.
    status, report = outcome(server, lines_of(numbered(b"k/more", 300)), *PRUNE, "--user=app:a")
    equal((status, report["outcome"], report["unknown"]), (7, "partial", 0))
    equal(len(json.loads(export(server, "k/", "--user=app:a"))), 200 + report["created"] - report["deleted"])
    server.stop()


run()
