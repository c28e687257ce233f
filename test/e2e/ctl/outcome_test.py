"""Exit status 0 of an added command means that all of it was done (docs/reference/exit-statuses.md).

Each command runs under each condition. A model of the writes says what it should print or leave behind."""
import concurrent.futures
import contextlib
import json
import os
import shlex
import signal
import subprocess

import grpc

from harness import BUILD, ETCDCTL, WAIT_SECONDS, Server, ctl, equal, run, scratch, test, wait_until
import backup_files
from datadir import must
from pbtiny import Client, message, parse

PARTIAL = 7
KEYS = 150  # more than one transaction takes
BOUND = "--max-deletes=1000"


class Site:
    """A member, and the model of its prefix app/: the state after each revision, and the keys that have a lease."""

    def __init__(self):
        self.server = Server(flags=["--bcrypt-cost=4"]).start()
        self.client = Client(self.server)
        self.url = self.server.url
        self.flags = []  # for every command
        self.root = []  # for those of the test itself
        self.source = []  # for those that read old values
        self.states = {1: {}}
        self.leased = set()
        self.folder = scratch("backup")

    def write(self, changes, lease=0):
        """Applies {key: value, or None to delete it} as one revision."""
        operations = [message(f3=message(f1=key.encode())) if value is None else message(f2=message(f1=key.encode(), f2=value.encode(), f3=lease))
                      for key, value in changes.items()]
        must(self.client.kv("Txn", b"".join(message(f2=operation) for operation in operations)))
        last = max(self.states)
        self.states[last + 1] = {key: value for key, value in (self.states[last] | changes).items() if value is not None}
        self.leased |= set(changes) if lease else set()

    def write_all(self, changes):
        items = list(changes.items())
        for at in range(0, len(items), 100):
            self.write(dict(items[at:at + 100]))

    def now(self):
        return self.states[max(self.states)]

    def stored(self):
        words = ctl(self.server, *self.root, "get", "app/", "--prefix")[1].split()
        return dict(zip(words[::2], words[1::2]))

    def with_holders(self, state):
        """Returns the state, except that the keys with a lease are as they are now."""
        return ({key: value for key, value in state.items() if key not in self.leased} |
                {key: value for key, value in self.now().items() if key in self.leased})


def prepare(site, condition):
    """Replaces the keys old/* by new/*, in two steps. Returns the revision before that."""
    backup_files.add_snapshot(site.folder, site.server)
    site.write_all({f"app/old/{number:03}": "first" for number in range(KEYS)} | {"app/kept": "first"})
    lease = dict(parse(must(site.client.call("/etcdserverpb.Lease/LeaseGrant", message(f1=600)))))[2] if condition == "leases" else 0
    if lease:
        site.write({"app/lock/1": "released"}, lease)
    before = max(site.states)
    site.write({"app/old/000": "second", "app/kept": "second"})
    site.write({"app/old/000": None, "app/old/001": None})
    site.write({"app/kept": "third"})
    middle = max(site.states)
    if condition in ("compaction", "gap"):
        if condition == "gap":
            backup_files.add_changes(site.folder, site.server, 1, before, cluster=backup_files.cluster_of(site.server))
        ctl(site.server, "compaction", "--physical", str(middle))
    if condition == "gap":
        backup_files.add_snapshot(site.folder, site.server)
    site.write_all({f"app/old/{number:03}": None for number in range(2, KEYS)} | {f"app/new/{number:03}": "third" for number in range(KEYS)})
    if lease:
        site.write({"app/lock/1": None})
        site.write({"app/lock/2": "held"}, lease)
    if condition == "gap":
        backup_files.add_changes(site.folder, site.server, middle, max(site.states), cluster=backup_files.cluster_of(site.server))
        site.source = ["--backup", site.folder]
    if condition in ("quota", "small quota"):
        ctl(site.server, "quota", "set", "app/", f"--max-keys={KEYS + 1 if condition == 'quota' else KEYS - 10}")
    if condition == "permissions":
        for words in ("user add root:pw", "user add ann:pw", "role add ann", "user grant-role ann ann", "role grant-permission ann read app/ --prefix",
                      "role grant-permission ann readwrite app/ app/old/140", "auth enable"):
            ctl(site.server, *words.split())
        site.flags, site.root = ["--user=ann:pw"], ["--user=root:pw"]
    return before


class Interposer(grpc.GenericRpcHandler):
    """Forwards calls, and calls `act` once: after the first transaction that has changed the store, or for a reader after the first range."""

    def __init__(self, site, is_reader, act):
        self.channel = grpc.insecure_channel(f"127.0.0.1:{site.server.port}", options=[("grpc.enable_http_proxy", 0)])
        self.server = grpc.server(concurrent.futures.ThreadPoolExecutor(8), [self])
        self.url = f"http://127.0.0.1:{self.server.add_insecure_port('127.0.0.1:0')}"
        self.site, self.is_reader, self.act = site, is_reader, act
        self.server.start()

    def close(self):
        self.server.stop(None).wait()
        self.channel.close()

    def service(self, call):
        def forward(requests, context):
            responses = self.channel.stream_stream(call.method)(requests)
            context.add_callback(responses.cancel)
            try:
                for response in responses:
                    is_due = call.method.endswith("/Range") if self.is_reader else \
                        call.method.endswith("/Txn") and backup_files.revision_of(self.site.client) > max(self.site.states)
                    if is_due and (act := self.act):
                        self.act = None
                        act()
                    yield response
            except grpc.RpcError as error:
                context.abort(error.code(), error.details())
        return grpc.stream_stream_rpc_method_handler(forward)


def objects(text):
    return [json.loads(line) for line in text.splitlines()]


def results(text):
    return [one for one in objects(text) if "outcome" not in one]


def history_since(site, since):
    return {(revision, key) for revision in site.states if revision >= since
            for key in site.states[revision].keys() | site.states[revision - 1].keys()
            if site.states[revision].get(key) != site.states[revision - 1].get(key)}


def import_file(site, before):
    path = f"{scratch('input')}/keys.json"
    with open(path, "w", encoding="ascii") as file:
        json.dump([{"key": key, "value": value} for key, value in site.states[before].items() if key not in site.leased], file)
    return path


# For each command: its words, and the truth. A reader also has the function that reads the same from its output.
READERS = {
    "history": lambda site, before: (["history", "app/", "--prefix", f"--since={before + 1}", *site.source], history_since(site, before + 1),
                                     lambda out: {(one["revision"], one["key"]) for one in results(out)}),
    "grep": lambda site, before: (["grep", "-l", "first", "app/", f"--rev={before + 1}", *site.source],
                                  {key for key, value in site.states[before + 1].items() if value == "first"},
                                  lambda out: {one["key"] for one in results(out)}),
    "du": lambda site, before: (["du", "app/", f"--rev={before + 1}", *site.source], len(site.states[before + 1]), lambda out: json.loads(out)["keys"]),
    "export": lambda site, before: (["export", "app/", f"--rev={before + 1}", *site.source], site.states[before + 1].keys() - site.leased,
                                    lambda out: {one["key"] for one in json.loads(out)} - site.leased),
}
WRITERS = {
    "import": lambda site, before: (["import", import_file(site, before), "--prune=app/", BOUND], site.with_holders(site.states[before])),
    "revert": lambda site, before: (["revert", "app/", "--prefix", f"--rev={before}", BOUND, *site.source], site.with_holders(site.states[before])),
    "undelete": lambda site, before: (["undelete", "app/", "--prefix", f"--rev={before}", *site.source], site.with_holders(site.states[before] | site.now())),
}
# The commands that cannot do all of it under a condition. All others must succeed.
INCOMPLETE = {
    "nothing": "",
    "compaction": "history grep du export revert undelete",
    "gap": "history grep du export",
    "leases": "",
    "quota": "undelete",
    "small quota": "import revert undelete",
    "permissions": "import revert undelete",
    "writer": "import revert undelete",
    "interrupt": "history grep du export import revert undelete",
}


def execute(site, words, condition, is_reader):
    """Returns the finished process, and what another client has written meanwhile."""
    process, written = None, {}

    def act():
        if condition == "interrupt":
            process.send_signal(signal.SIGINT)
            return
        # Whichever changes come last, these keys are among them.
        for key in f"app/old/{KEYS - 1:03}", f"app/new/{KEYS - 1:03}":
            ctl(site.server, "put", key, "concurrent")
            written[key] = "concurrent"
    with contextlib.ExitStack() as stack:
        url = site.url
        if condition in ("writer", "interrupt"):
            url = stack.enter_context(contextlib.closing(Interposer(site, is_reader, act))).url
        process = subprocess.Popen([ETCDCTL, "--endpoints", url, f"--command-timeout={WAIT_SECONDS}s", *site.flags, *words, "-w", "json"],
                                   stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, start_new_session=True)
        process.expect_exit(-signal.SIGINT, *range(PARTIAL + 1))
        out, err = process.communicate(timeout=2 * WAIT_SECONDS)
    return subprocess.CompletedProcess(words, process.returncode, out, err), written


def check_reader(site, before, name, condition):
    words, truth, read = READERS[name](site, before)
    done, _ = execute(site, words, condition, True)
    what = f"{name} with {condition}: status {done.returncode}\n{done.stderr}"
    equal(done.returncode == 0, name not in INCOMPLETE[condition].split(), what)
    if done.returncode == 0:
        equal(read(done.stdout), truth, what)
    elif done.returncode > 0:
        equal(objects(done.stdout)[-1]["outcome"], "partial" if done.returncode == PARTIAL else "failed", what)


def check_writer(site, before, name, condition):
    words, truth = WRITERS[name](site, before)
    done, written = execute(site, words, condition, False)
    stored, what = site.stored(), f"{name} with {condition}: status {done.returncode}\n{done.stderr}"
    (outcome,) = objects(done.stdout)
    equal({key: stored.get(key) for key in site.leased}, {key: site.now().get(key) for key in site.leased}, what)
    if done.returncode == 0:
        # An import or a signal may be too late to matter. What counts is that the status is true.
        assert name not in INCOMPLETE[condition].split() or condition in ("writer", "interrupt"), what
        equal(outcome["outcome"], "complete", what)
        equal({key for key in stored.keys() | truth.keys() if stored.get(key) not in (truth.get(key), written.get(key, truth.get(key)))}, set(), what)
        return
    assert name in INCOMPLETE[condition].split(), what
    has_changed = stored != site.now() | written
    equal((done.returncode == PARTIAL, outcome["outcome"]), (has_changed, "partial" if has_changed else "failed"), what)
    assert not has_changed or condition in ("writer", "interrupt", "quota", "small quota"), f"It could have known: {what}"
    if "--accept-partial" in outcome.get("accept", ""):
        accepted = subprocess.run(shlex.split(outcome["accept"]), env=os.environ | {"PATH": BUILD}, capture_output=True, text=True, check=False)
        equal((accepted.returncode, objects(accepted.stdout)[0]["outcome"]), (0, "partial"), accepted.stderr)


def check(names, condition):
    site = Site()
    before = prepare(site, condition)
    for name in names:
        (check_reader if name in READERS else check_writer)(site, before, name, condition)
    site.client.close()
    site.server.stop()


@test
def readers_succeed_only_with_all_of_the_data():
    for condition in INCOMPLETE:
        for names in [[name] for name in READERS] if condition == "writer" else [READERS]:
            check(names, condition)


@test
def writers_succeed_only_with_all_of_the_changes():
    for condition in INCOMPLETE:
        for name in WRITERS:
            check([name], condition)


ACCESS = [{"role": "app", "permissions": [{"access": "read", "prefix": "app/"}]}, {"user": "ann", "roles": ["app"]}]
# For each condition: the entries that replace or join those of ACCESS, whether the import must succeed, and what it must note.
ACCESS_CONDITIONS = {
    "nothing": ([], True, []),
    "no password": ([{"user": "ann", "roles": ["app"], "no_password": True}], True, []),
    "no password for root": ([{"user": "root", "roles": ["root"], "no_password": True}], False, []),
    "switch": ([{"role": "app", "permissions": [{"access": "read", "from_key": True}]}], False, []),
    "null list": ([{"user": "ann", "roles": None}], False, []),
    "empty quota": ([{"quota": "", "max_keys": 1}], False, []),
    "overcommitted": ([{"quota": "a/", "max_bytes": 2 ** 27}, {"quota": "b/", "max_bytes": 2 ** 27 + 1}], True, ["overcommitted"]),
    "fully committed": ([{"quota": "a/", "max_bytes": 2 ** 28}, {"quota": "b/", "max_bytes": 2 ** 40, "report_only": True}], True, []),
    "unknown user": ([{"limit": "user ann", "watchers": 1}, {"limit": "user anne", "watchers": 1}], True, ["anne does not exist"]),
    "authentication off": ([], True, ["authentication is disabled"]),
}


def check_access(condition):
    changes, succeeds, notes = ACCESS_CONDITIONS[condition]
    entries = list({next(iter(entry.items())): entry for entry in ACCESS + changes}.values())
    site = Site()
    site.flags = ["--user=root:pw"] * (condition != "authentication off")
    for words in ["user add root:pw", "user add ann:pw", "role add old", "user grant-role ann old"] + ["auth enable"] * len(site.flags):
        ctl(site.server, *words.split())

    def state():
        return json.loads(ctl(site.server, *site.flags, "export", "--access", "--with-secrets", "-w", "json")[1])

    def load(*flags):
        status, out, err = ctl(site.server, *site.flags, "import", "--access", BOUND, *flags, "-w", "json", stdin=json.dumps(entries), check=False)
        said = json.loads(out).get("notes", [])
        equal((len(said), [note for note in notes if note not in str(said)]), (len(notes), []), f"{condition}: {err}")
        return status
    before = state()
    assert load("--dry-run", "--exit-code") != 0, condition
    status = load()
    equal(status == 0, succeeds, condition)
    if status != 0:
        equal((status == PARTIAL, state()), (False, before), condition)
    else:
        after = state()
        equal([entry for entry in entries if not any(entry.items() <= one.items() for one in after)], [], condition)
        has_password = not any(entry.get("no_password") for entry in entries)
        equal(ctl(site.server, "--user=ann:pw", "get", "app/a", check=False)[0] == 0, has_password, condition)
        equal(load("--dry-run", "--exit-code"), 0, condition)
        equal(site.server.metric("etcdc_quota_overcommitted"), "overcommitted" in notes, condition)
    site.client.close()
    site.server.stop()


@test
def an_access_file_succeeds_only_if_the_cluster_then_does_what_it_says():
    for condition in ACCESS_CONDITIONS:
        check_access(condition)


def check_mirror(missed, is_compacted, flags):
    """A mirror has no final status, so running on counts as success."""
    source, target = Site(), Site()
    command = [ETCDCTL, "--endpoints", source.url, "make-mirror", "--prefix=app/", "--checkpoint=mirror", "--dest-user=ann:secret", target.url]
    what = f"{missed}, compacted: {is_compacted}, {flags}"

    def follow(words):
        """Returns the error, or None once the mirror has the source's last revision."""
        with subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as mirror:
            mirror.expect_exit(1)
            wait_until(lambda: mirror.poll() is not None or
                       f'"revision":{max(source.states)},"prefix":"YXBwLw==","dest_prefix":"YXBwLw=="}}' in ctl(target.server, "get", "mirror")[1], what)
            has_stopped = mirror.poll() is not None
            mirror.terminate()
            error = mirror.communicate()[1]
        return error if has_stopped else None
    source.write({"app/a": "1", "app/b": "1"})
    before = source.now()
    equal(follow(command), None, what)
    for changes in missed, {"app/c": "2"}, {"app/c": "3"}:
        source.write(changes)
    if is_compacted:
        ctl(source.server, "compaction", "--physical", str(max(source.states)))
    error = follow(command + flags)
    if error is None:
        equal(target.stored(), source.now(), what)
    else:
        equal((is_compacted, None in missed.values(), flags, target.stored(), "secret" in error), (True, True, [], before, False), error)
        assert "app/b; --prune" in error and error.endswith(" --accept-partial\n"), error
        equal((follow([*command, "--accept-partial"]), target.stored()), (None, before | source.now()), what)
    for site in source, target:
        site.client.close()
        site.server.stop()


@test
def a_mirror_continues_only_with_all_of_the_changes():
    for case in (({"app/b": None}, False, []), ({"app/b": "2"}, True, []), ({"app/b": None}, True, ["--prune"]), ({"app/b": None}, True, [])):
        check_mirror(*case)


@test
def a_script_deletes_nothing_without_a_bound():
    for name in "import", "revert":
        site = Site()
        before = prepare(site, "nothing")
        words, truth = WRITERS[name](site, before)
        for bound in [], [f"--max-deletes={KEYS - 1}"]:
            done, _ = execute(site, [word for word in words if word != BOUND] + bound, "nothing", False)
            equal((done.returncode, site.stored()), (1, site.now()), done.stderr)
        offer = shlex.split(objects(done.stdout)[0]["accept"])
        equal(offer[-1], f"--max-deletes={KEYS}")
        subprocess.run(offer, env=os.environ | {"PATH": BUILD}, capture_output=True, check=True)
        equal(site.stored(), truth)
        site.client.close()
        site.server.stop()


@test
def a_backup_is_not_complete_for_a_cluster_with_another_history_or_beyond_its_end():
    site = Site()
    prepare(site, "gap")
    site.client.close()
    site.server.stop()
    empty = Server().start()
    undelete = ["undelete", "app/new/", "--prefix", "--other-cluster", *site.source]
    status, _, error = ctl(empty, *undelete, check=False)
    equal((status, "The backup lacks changes" in error, ctl(empty, "get", "app/", "--prefix")[1]), (1, True, ""), error)
    for since, wanted in (max(site.states), 0), (max(site.states) + 1, PARTIAL):
        equal(ctl(empty, "history", "app/", "--prefix", f"--since={since}", *site.source, check=False)[0], wanted)
    # Status 1 would say that nothing was changed.
    with open("/dev/full", "wb") as full:
        done = subprocess.run([ETCDCTL, "--endpoints", empty.url, *undelete, "--accept-partial"], stdout=full, stderr=subprocess.PIPE, text=True, check=False)
    equal((done.returncode, "all changes were applied" in done.stderr), (PARTIAL, True), done.stderr)
    empty.stop()


@test
def commands_with_prose_report_it_as_json():
    site = Site()
    prepare(site, "gap")
    site.client.close()
    site.server.stop()
    directory = ["--data-dir", site.server.data_dir]
    for words, status in ((["etcdctl", "backup", "verify", site.folder], 1), (["etcdutl", "verify", *directory], 0),
                          (["etcdutl", "snapshot", "restore", "--from", site.folder, "--data-dir", f"{scratch('new')}/data"], 0),
                          (["etcdutl", "snapshot", "restore", "--from", site.folder, "--to-revision=5"], 1),
                          (["etcdutl", "reset-root-password", *directory, "--password-file=/dev/stdin"], 0),
                          (["etcdutl", "force-new-cluster", *directory], 0)):
        done = subprocess.run([*words, "-w", "json"], input="password\n", env=os.environ | {"PATH": BUILD}, cwd=scratch("cwd"), capture_output=True,
                              text=True, check=False)
        (outcome,) = objects(done.stdout)
        equal((done.returncode, outcome["outcome"], bool(outcome["report"] or outcome["accept"])), (status, ["complete", "failed"][status], True), words)


@test
def names_stay_text_in_messages_and_suggested_commands():
    name, odd = "m\x1b[2J\nforged", "it's  $(echo a) \x1b\u202e"
    server = Server(name=name).start()
    backup = os.path.join(scratch("backup"), odd)
    os.mkdir(backup)
    outputs = [ctl(server, *words, stdin='{"key": "a", "value": "x", "\\u001b": 1}', check=False) for words in (
        ["diagnose", "--duration=1s", "--backup-dir", backup], ["import", f"--prune={odd}"], ["member", "list", "--status"],
        ["member", "list", "--status", "-w", "table"], ["endpoint", "compare"], ["backup", "status", backup], ["backup", "list", backup],
        ["backup", "verify", backup], ["import", f"{backup}/absent"], ["limit", "set", "user", odd, "--watchers=1"], ["limit", "list"])]
    server.stop()
    texts = [out + err for _, out, err in outputs]
    texts.append(subprocess.run([f"{BUILD}/etcdutl", "force-new-cluster", "--data-dir", server.data_dir, f"--copy-dir={backup}/old"],
                                capture_output=True, text=True, check=True).stdout)
    equal([text for text in texts if any(raw in text for raw in ("\x1b", "\u202e", "\nforged"))], [])
    for text, start, wanted in (texts[0], "Run: etcdctl backup status ", backup), (texts[1], "run: etcdctl ", f"--prune={odd}"):
        words = text.split(start)[1].splitlines()[0]
        assert wanted in subprocess.run(["bash", "-c", f"printf '%s\\n' {words}"], capture_output=True, text=True, check=True).stdout.split("\n"), text


run()
