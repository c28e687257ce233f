"""`etcdctl undelete` and `revert` for prefixes and Kubernetes namespaces, past states in the commands that read, and the
same through the server of the web UI. undelete_namespace_test.py uses a real Kubernetes."""
import base64
import json
import os
import random
import shlex
import signal
import subprocess
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from harness import (BUILD, ETCD, ETCDCTL, Server, contains, ctl, equal, if_official, long_tier, memory_within, official, pick_seed, run,
                     scratch, test, wait_until)
import backup_files
from cluster import Cluster
from faster import Faster
from grpc_proxy import Proxy
from ui_session import Ui, b64
from watchlib import Stream

IS_LONG = os.environ.get("ETCDC_LONG", "0") not in ("", "0")
PARTIAL = 7
WATCHERS = "etcd_debugging_mvcc_watcher_total"


def call(server, path, **request):
    code, _, body = server.get(f"/v3/{path}", "POST", data=json.dumps(request).encode())
    equal(code, 200, body)
    return json.loads(body)


def put(server, key, value, **more):
    return int(call(server, "kv/put", key=b64(key), value=b64(value), **more)["header"]["revision"])


def put_all(server, pairs):
    pairs = list(pairs)
    for at in range(0, len(pairs), 100):
        call(server, "kv/txn", success=[{"request_put": {"key": b64(k), "value": b64(v)}} for k, v in pairs[at:at + 100]])


def span(prefix):
    return {"key": b64(prefix or "\0"), "range_end": b64(prefix[:-1] + chr(ord(prefix[-1]) + 1) if prefix else "\0")}


def delete(server, key, prefix=False):
    return int(call(server, "kv/deleterange", **(span(key) if prefix else {"key": b64(key)}))["header"]["revision"])


def rows(server, prefix="", at=0):
    return {base64.b64decode(kv["key"]).decode(): kv for kv in call(server, "kv/range", **span(prefix), revision=at).get("kvs", [])}


def state(server, prefix="", at=0):
    return {key: base64.b64decode(kv.get("value", "")).decode() for key, kv in rows(server, prefix, at).items()}


def revision(server):
    return int(call(server, "kv/range", key=b64("x"))["header"]["revision"])


def refused(server, *args):
    status, _, error = ctl(server, "--command-timeout=50s", *args, check=False)
    equal(status != 0, True, f"{args} must fail")
    return error


def outcome(server, *args):
    """Returns the exit status and the JSON outcome."""
    status, output, _ = ctl(server, "--command-timeout=50s", *args, "-w", "json", check=False)
    return status, json.loads(output)


def paste(command):
    """Runs a suggested command, which has -w json, and returns its outcome."""
    done = subprocess.run(shlex.split(command), env=os.environ | {"PATH": BUILD}, capture_output=True, text=True, check=False)
    equal(done.returncode, 0, f"{command}: {done.stderr}")
    return json.loads(done.stdout)


# ---- prefixes --------------------------------------------------------------------------------------------------------

class Model:
    """Every state of the store, and the last value of every key."""

    def __init__(self):
        self.now, self.last, self.states, self.deleted_at = {}, {}, {}, {}

    def record(self, server, new, at=0):
        at = at or revision(server)
        self.deleted_at |= dict.fromkeys(self.now.keys() - new.keys(), at)
        self.now = self.states[at] = new
        self.last.update(new)

    def deletions(self, prefix):
        """The number of missing keys by the revision of their last deletion."""
        return sorted(Counter(at for key, at in self.deleted_at.items() if key.startswith(prefix) and key not in self.now).items())

    def expect(self, command, prefix, at):
        """The state after the command, or None if it has nothing to work with."""
        old = {k: v for k, v in (self.states[at] if at else self.last).items() if k.startswith(prefix)}
        if command == "revert":
            return {k: v for k, v in self.now.items() if not k.startswith(prefix)} | old if old else None
        return old | self.now if old else None


@test
def random_reverts_and_undeletes_agree_with_a_model_within_small_server_limits():
    for binary in (ETCD, *if_official("3.7")):
        dice = random.Random(pick_seed())
        server = Server(binary=binary, flags=["--max-txn-ops=5", "--max-request-bytes=4096"]).start()
        model = Model()
        for _ in range(300 if IS_LONG else 20):
            for _ in range(dice.randrange(1, 25)):
                key = dice.choice(("a", "a/", "a/b/", "a0", "b/")) + dice.choice(("", *"0123456"))
                if dice.random() < 0.75:
                    value = dice.choice(("", "same", str(dice.random()), "x" * dice.randrange(3000)))
                    put(server, key, value)
                    new = model.now | {key: value}
                else:
                    is_prefix = dice.random() < 0.3
                    delete(server, key, is_prefix)
                    new = {k: v for k, v in model.now.items() if not (k.startswith(key) if is_prefix else k == key)}
                model.record(server, new)
            command, prefix = dice.choice(("revert", "undelete")), dice.choice(("", "a", "a/", "a/b/", "b/", "c"))
            at = dice.choice(list(model.states)) if command == "revert" or dice.random() < 0.4 else 0
            if not at and len(deletions := model.deletions(prefix)) > 1:
                status, result = outcome(server, command, prefix, "--prefix")
                equal((status, state(server)), (1, model.now), result)
                equal(sum(one["keys"] for one in result["deletions"]), sum(count for _, count in deletions))
                equal([(one["revision"], one["keys"]) for one in result["deletions"][-8:]], deletions[-8:])
                at = dice.choice(result["deletions"])["revision"] - 1
            words = (command, prefix, "--prefix", *([f"--rev={at}"] if at else []))
            wanted = model.expect(command, prefix, at)
            if wanted is None or not (at or any(key.startswith(prefix) for key in model.deleted_at)):
                contains(refused(server, *words), "prefix")
                equal(state(server), model.now, words)
                continue
            changes = {("-" if key not in wanted else "~" if key in model.now else "+", key)
                       for key in wanted.keys() | model.now.keys() if wanted.get(key) != model.now.get(key)}
            before, untouched = revision(server), rows(server)
            listed = ctl(server, *words, "--dry-run")[1].splitlines()
            equal(({tuple(line.split()[:2]) for line in listed[:-1]}, revision(server)), (changes, before), words)
            counts = [sum(sign == one for one, _ in changes) for sign in "+~-"]
            bound = [f"--max-deletes={counts[2]}"] if command == "revert" else []
            contains(ctl(server, *words, *bound)[1], "{} created, {} updated, {} deleted".format(*counts), words)
            equal(state(server), wanted, words)
            for step in range(before + 1, revision(server)):  # The command takes several transactions.
                model.record(server, state(server, at=step), step)
            after = rows(server)
            equal({key for key in after if after[key] != untouched.get(key)}, {key for sign, key in changes if sign != "-"})
            model.record(server, wanted)
        server.stop()


@test
def several_deletions_are_listed_within_a_bound_and_each_command_undoes_from_its_row_on():
    prefix = "-it's a/"
    for binary in (ETCD, *if_official("3.7")):
        server = Server(binary=binary, flags=["--unsafe-no-fsync"]).start()
        lease = call(server, "lease/grant", TTL="600")["ID"]
        keys = {f"{prefix}{group}/{i:02}": "v" for group, count in (("revoked", 1), ("batch", 30), ("folder", 50)) for i in range(count)}
        put_all(server, keys.items())
        revoked = delete(server, f"{prefix}revoked/00")
        for _ in range(10):
            put(server, "other", "x")
        batch = min(delete(server, f"{prefix}batch/{i:02}") for i in range(30))
        folder = delete(server, prefix, True)
        for i in range(25):
            put(server, f"{prefix}lock/{i}", "", lease=lease)
            last = delete(server, f"{prefix}lock/{i}")
        for flags in (), ("--dry-run",), ("--accept-partial", "--include-leased"):
            status, output, error = ctl(server, "undelete", "--prefix", *flags, "--", prefix, check=False)
            equal((status, output, revision(server), len(error.splitlines())), (1, "", last, 22), error)
        result = json.loads(ctl(server, "undelete", "--prefix", "-w", "json", "--", prefix, check=False)[1])
        listed = {one["revision"]: one for one in result["deletions"]}
        equal((result["outcome"], "accept" in result, len(listed)), ("failed", False, 20))
        equal([sum(one[name] for one in listed.values()) for name in ("keys", "leased")], [106, 25])
        equal((listed[revoked]["keys"], listed[last]["keys"], "last_revision" in listed[last]), (1, 1, False))
        assert binary == ETCD or not any("time" in one for one in listed.values())
        for start, created in (folder, 50), (batch, 30):
            equal(paste(listed[start]["command"])["created"], created)
        equal(state(server, prefix), {key: "v" for key in keys if "revoked" not in key})
        server.stop()


@test
def a_skipped_key_counts_as_deleted_and_gets_its_lease_back_while_that_lives():
    for binary in (ETCD, *if_official("3.7")):
        server = Server(binary=binary).start()
        alive, ended, ending = (call(server, "lease/grant", ID=str(1 + 256 * i), TTL="600")["ID"] for i in range(3))
        put(server, "app/intended", "v")
        for name, lease in ("a", alive), ("b", ended), ("c", alive), ("d", ending):
            put(server, f"app/{name}", f"value {name}", lease=lease)
        intended, folder = delete(server, "app/intended"), delete(server, "app/", True)
        call(server, "lease/revoke", ID=ended)
        status, result = outcome(server, "undelete", "app/", "--prefix")
        equal((status, [(one["revision"], one["keys"], one["leased"]) for one in result["deletions"]]), (1, [(intended, 1, 0), (folder, 4, 4)]))
        equal((paste(result["deletions"][1]["command"])["skipped"], state(server)), (4, {}))
        words = ("undelete", "app/", "--prefix", f"--rev={folder - 1}", "--include-leased")
        # A key whose lease ends after the plan does not become permanent unannounced.
        with Faster(server, "value d", lambda at=server, lease=ending: call(at, "lease/revoke", ID=lease)) as way:
            status, result = outcome(way, *words)
        equal((status, result["unknown"], state(server)), (1, 0, {}), result)
        equal([note.split()[0] for note in outcome(server, *words)[1]["notes"]], ["app/b", "app/d"])
        equal({key: row.get("lease") for key, row in rows(server).items()}, {"app/a": alive, "app/b": None, "app/c": alive, "app/d": None})
        server.stop()


@test
def a_failed_revert_has_deleted_nothing():
    server = Server().start()
    put_all(server, [(f"app/z/{i:03}", f"value {i:03}") for i in range(200)])
    words = ("revert", "app/", "--prefix", f"--rev={revision(server)}", "--max-deletes=1")
    delete(server, "app/", True)
    put(server, "app/new", "v")
    with Faster(server, "value 128", lambda: put(server, "app/z/199", "theirs")) as way:
        status, result = outcome(way, *words)
    equal((status, result["created"], result["not_applied"], state(server, "app/new")), (PARTIAL, 128, 73, {"app/new": "v"}), result)
    server.stop()


@test
def a_conflict_or_an_interrupt_is_reported_exactly_and_a_second_run_finishes():
    server = Server().start()
    old = {f"app/{i:03}": f"value {i:03}" for i in range(300)} | {"app/000": "the largest value, which is checked first"}
    put_all(server, old.items())
    delete(server, "app/", True)
    with Faster(server, "value 128", lambda: put(server, "app/200", "theirs")) as way:
        status, _, error = ctl(way, "undelete", "app/", "--prefix", check=False)
    equal(status, PARTIAL, error)
    for part in ("app/200 was modified concurrently", "Applied: 128 created, 0 updated, 0 deleted.", "Not applied: 172 of 300"):
        contains(error, part)
    equal(len(state(server)), 129)
    equal(ctl(server, "undelete", "app/", "--prefix")[1], "171 created, 0 updated, 0 deleted, 129 unchanged\n")
    equal(state(server), old | {"app/200": "theirs"})

    delete(server, "app/", True)
    started = threading.Event()
    with Faster(server, "value 001", lambda: started.wait() and process.send_signal(signal.SIGINT)) as way:
        process = subprocess.Popen([ETCDCTL, "--endpoints", way.url, "--command-timeout=50s", "undelete", "app/", "--prefix"],
                                   stderr=subprocess.PIPE, text=True)
        process.expect_exit(PARTIAL)
        started.set()
        error = process.communicate(timeout=60)[1]
    done = len(state(server))
    equal((process.returncode, 0 < done < 300), (PARTIAL, True), error)
    contains(error, f"Applied: {done} created, 0 updated, 0 deleted.\nNot applied: {300 - done} of 300")
    ctl(server, "undelete", "app/", "--prefix")
    equal(state(server), old | {"app/200": "theirs"})
    server.stop()


@test
def values_near_the_request_limit_are_left_out_only_on_request():
    for binary in (ETCD, *if_official("3.7")):
        server = Server(binary=binary, flags=["--max-request-bytes=8192"]).start()
        small = {f"app/{name}": "v" for name in "acz"}
        put_all(server, small.items())
        put(server, "app/b", "x" * 8160)
        put(server, "app/d", "x" * 8155)
        delete_at = delete(server, "app/", True)
        status, result = outcome(server, "undelete", "app/", "--prefix")
        equal((status, state(server)), (1, {}), result)
        contains(result["accept"], "--accept-partial")
        _, output, warnings = ctl(server, "undelete", "app/", "--prefix", "--accept-partial")
        equal((output, state(server)), ("3 created, 0 updated, 0 deleted, 0 unchanged, 2 skipped\n", small))
        for part in ("cannot write app/b", "cannot write app/d"):
            contains(warnings, part)
        contains(refused(server, "revert", "app/b", f"--rev={delete_at - 1}"), "--max-request-bytes")
        server.stop()


@test
def a_missing_permission_is_found_before_the_first_write():
    server = Server().start()
    put_all(server, [(f"app/{i:03}", "v") for i in range(200)] + [("app/z", "x")])
    delete(server, "app/", True)
    server.flags = ["--bcrypt-cost=4"]
    server.restart()
    for words in ("user add root:r", "user grant-role root root", "user add app:a", "role add app", "user grant-role app app",
                  "role grant-permission app read app/ --prefix", "role grant-permission app readwrite app/0 app/199", "auth enable"):
        ctl(server, *words.split())
    error = refused(server, "--user=app:a", "undelete", "app/", "--prefix")
    contains(error, "permission denied")
    contains(error, "Not applied: 201 of 201")
    equal(ctl(server, "--user=root:r", "get", "app/", "--prefix")[1], "")
    # A put with a lease also needs permission for the other keys of that lease.
    ctl(server, "--user=root:r", "role", "grant-permission", "app", "readwrite", "app/", "--prefix")
    ctl(server, "--user=root:r", "undelete", "app/", "--prefix")
    lease = ctl(server, "--user=root:r", "lease", "grant", "600")[1].split()[1]
    for words in (f"put app/z x --lease={lease}", f"put other x --lease={lease}", "del app/ --prefix"):
        ctl(server, "--user=root:r", *words.split())
    contains(refused(server, "--user=app:a", "undelete", "app/", "--prefix", "--include-leased"), "Not applied: 201 of 201")
    server.stop()


@test
def a_full_database_is_found_before_the_first_write():
    server = Server(flags=["--quota-backend-bytes=300000"]).start()
    put_all(server, [(f"app/{i:03}", "v") for i in range(200)])
    delete(server, "app/", True)
    contains(ctl(server, "put", "large", stdin="x" * 400_000, check=False)[2], "database space exceeded")
    wait_until(lambda: "NOSPACE" in ctl(server, "alarm", "list")[1], "the alarm")
    status, result = outcome(server, "undelete", "app/", "--prefix")
    equal((status, result["unknown"]), (1, 0), result)
    server.stop()


@test
@long_tier
def a_large_prefix_is_restored_in_bounded_memory():
    server = Server().start()
    count = 400 if IS_LONG else 80
    for i in range(count):
        ctl(server, "put", f"big/{i:03}", stdin=f"<{i:03}>" * 200_000)
    delete(server, "big/", True)
    peaks = []

    def measure():
        with open(f"/proc/{process.pid}/status", encoding="ascii") as status:
            peaks.extend(int(line.split()[1]) / 1024 for line in status if line.startswith("VmHWM"))
    with Faster(server, f"<{count - 1:03}>", measure) as way:
        process = subprocess.Popen([ETCDCTL, "--endpoints", way.url, "--command-timeout=50s", "undelete", "big/", "--prefix"],
                                   stdout=subprocess.PIPE, text=True)
        equal(process.communicate(timeout=600)[0], f"{count} created, 0 updated, 0 deleted, 0 unchanged\n")
    memory_within(max(peaks), 70, "MiB of undelete")
    for i in (0, count // 2, count - 1):
        equal(state(server, f"big/{i:03}") == {f"big/{i:03}": f"<{i:03}>" * 200_000}, True, i)
    server.stop()


@test
def a_lost_lease_is_announced_and_a_kept_one_is_not():
    server = Server().start()
    lease = call(server, "lease/grant", TTL="600")["ID"]
    first = put(server, "app/leader", "a", lease=lease)
    put(server, "app/leader", "b", lease=lease)
    equal(ctl(server, "revert", "app/", "--prefix", f"--rev={first}")[2], "")
    equal(rows(server)["app/leader"]["lease"], lease)
    call(server, "lease/revoke", ID=lease)
    warning = "Note: app/leader had a lease and is restored without it, so it will not expire.\n"
    equal(ctl(server, "undelete", "app/", "--prefix", "--dry-run", "--include-leased")[2], warning)
    for words in (("undelete",), ("undelete", f"--rev={first}"), ("revert", f"--rev={first}")):
        contains(refused(server, *words, "app/leader"), "--include-leased")
    equal(ctl(server, "undelete", "app/leader", "--include-leased"), (0, "OK\n", warning))
    permanent, lease = revision(server), call(server, "lease/grant", TTL="600")["ID"]
    put(server, "app/leader", "a", lease=lease)
    for words in (("app/", "--prefix", "--dry-run"), ("app/", "--prefix"), ("app/leader",)):
        contains(ctl(server, "revert", *words, "--include-leased", f"--rev={permanent}")[2], f"lease {int(lease):016x}")
    server.stop()


@test
def a_key_whose_lease_has_changed_is_left_alone():
    """There is one key for each pair of a former and a present state."""
    server = Server().start()
    leases = {"none": "0", **{name: call(server, "lease/grant", TTL="600")["ID"] for name in ("one", "two")}}
    pairs = [(then, now) for then in ("absent", *leases) for now in ("absent", *leases)]

    def write(side, value):
        delete(server, "app/", True)
        for pair in pairs:
            if pair[side] != "absent":
                put(server, "app/" + "-".join(pair), value, lease=leases[pair[side]])
        return revision(server)

    def owned():
        return {key: (state(server)[key], row.get("lease", "0")) for key, row in rows(server).items()}
    good = f"--rev={write(0, 'old')}"
    write(1, "new")
    before = owned()
    differing = [f"app/{then}-{now}" for then, now in pairs if leases.get(then, "0") != leases.get(now, "0")]
    contains(refused(server, "revert", "app/one-two", good), "--include-leased")
    with Ui(server.url) as ui:
        request = {"operation": "revert", "key": b64("app/"), "prefix": True, "revision": good[6:]}
        equal([ui.ask("/ui/undo/preview", request | {"include_leased": flag})[1]["counts"]["skipped"] for flag in (False, True)],
              [len(differing), 0])
    contains(ctl(server, "undelete", "app/", "--prefix", good)[1], "1 created, 0 updated, 0 deleted, 9 unchanged, 2 skipped")
    _, out, warnings = ctl(server, "revert", "app/", "--prefix", good, "--max-deletes=1")
    contains(out, f"{len(differing)} skipped")
    for key in differing:
        contains(warnings, f"{key} is skipped")
    equal(owned(), {key: before[key] for key in differing if key in before} | {"app/none-absent": ("old", "0")}
          | {f"app/{name}-{name}": ("old", lease) for name, lease in leases.items()})
    ctl(server, "revert", "app/", "--prefix", good, "--include-leased", "--max-deletes=2")
    equal(owned(), {f"app/{then}-{now}": ("old", leases.get(now, "0") if then == "none" else leases[then])
                    for then, now in pairs if then != "absent"})
    server.stop()


@test
def a_revert_deletes_only_within_a_bound_and_reports_json():
    server = Server().start()
    words = ("revert", "app/", "--prefix", f"--rev={put(server, 'app/a', 'old')}")
    before = {"app/a": "new", "app/b": "new", "app/c": "new"}
    put_all(server, before.items())
    for bound in ((), ("--max-deletes=1",)):
        status, result = outcome(server, *words, *bound)
        equal((status, result["outcome"], result["deleted"], state(server)), (1, "failed", 0, before), result)
        contains(result["accept"], "--max-deletes=2")
    counts = {"outcome": "complete", "revision": 2, "created": 0, "updated": 1, "deleted": 2, "unchanged": 0, "skipped": 0}
    changes = [{"action": "update", "key": "app/a", "revision": 2}, *({"action": "delete", "key": key} for key in ("app/b", "app/c"))]
    equal(outcome(server, *words, "--dry-run"), (0, counts | {"dry_run": True, "changes": changes}))
    equal(outcome(server, *words, "--max-deletes=2"), (0, counts | {"dry_run": False}))
    equal(state(server), {"app/a": "old"})
    server.stop()


@test
def a_revert_under_a_quota_succeeds_if_the_result_fits_and_changes_nothing_otherwise():
    server = Server().start()
    old = {f"q/a/{i:03}": "v" * 100 for i in range(200)} | {"q/z": "small"}
    put_all(server, old.items())
    words = ("revert", "q/", "--prefix", f"--rev={revision(server)}", "--max-deletes=200")
    delete(server, "q/", True)
    new = {f"q/b/{i:03}": "v" for i in range(200)} | {"q/z": "large" * 3000}
    put_all(server, new.items())
    for bounds, needed in ((("--max-keys=200",), "max-keys=201"), (("--max-keys=201", "--max-bytes=22000"), "max-bytes=")):
        ctl(server, "quota", "set", "q/", *bounds)
        status, result = outcome(server, *words)
        equal((status, state(server, "q/")), (1, new), result)
        contains(result["error"], f"the result needs {needed}")
    ctl(server, "quota", "set", "q/", "--max-keys=201", "--max-bytes=" + result["error"].split("=")[1].split(",")[0])
    ctl(server, *words)
    equal(state(server, "q/"), old)
    server.stop()


@test
def after_a_compaction_a_prefix_needs_a_revision_or_acceptance():
    server = Server().start()
    put_all(server, [(f"app/{name}", "v") for name in "abc"])
    delete(server, "app/a")
    ctl(server, "compaction", str(put(server, "other", "x")))
    last = delete(server, "app/", True)
    status, result = outcome(server, "undelete", "app/", "--prefix")
    equal((status, state(server, "app/")), (1, {}), result)
    contains(result["omissions"][0], f"--rev={last - 1} undoes the last deletion")
    contains(result["accept"], "--accept-partial")
    equal(outcome(server, "undelete", "app/", "--prefix", "--dry-run")[0], PARTIAL)
    with Ui(server.url, "--write") as ui:
        request = {"operation": "undelete", "key": b64("app/"), "prefix": True}
        equal(["plan" in ui.ask("/ui/undo/preview", request | {"accept_partial": flag})[1] for flag in (False, True)], [False, True])
    for words, wanted, keys in ((("app/", "--prefix", f"--rev={last - 1}"), "complete", "bc"),
                                (("app/", "--prefix", "--accept-partial"), "partial", "bc"), (("app/b",), "complete", "b")):
        status, result = outcome(server, "undelete", *words)
        equal((status, result["outcome"], list(state(server, "app/"))), (0, wanted, [f"app/{name}" for name in keys]))
        delete(server, "app/", True)
    server.stop()


@test
def bad_arguments_name_their_cause():
    server = Server().start()
    for words, part in (("revert a --prefix", "--rev or --at"), ("revert a --rev=2 --at=1s", "mutually exclusive"),
                        ("undelete a --rev=-1", "negative"), ("undelete a --rev=0", "positive"), ("undelete --prefix", "one key"),
                        ("undelete a --namespace=b", "neither a key"), ("undelete --namespace=a/b", "namespace name"),
                        ("undelete a --etcd-prefix=/x", "with --namespace"), ("undelete a --timeline=1", "requires --backup"),
                        ("undelete --namespace=a", "--etcd-prefix"), ("revert a --rev=9", "future revision"),
                        ("ui --rev=1 --write", "past state"), ("ui --rev=9", "future revision"), ("du --rev=-1", "negative")):
        contains(refused(server, *words.split()), part, words)
    server.stop()


# ---- past states and backups -----------------------------------------------------------------------------------------

@test
def after_a_compaction_every_command_points_to_the_backup_and_reads_it():
    server, folder = Server().start(), scratch("backup")
    first = backup_files.add_snapshot(folder, server)
    put(server, "app/a", "1")
    then = put(server, "app/b", "22")
    readers = (("du",), ("export",), ("history", "app/", "--prefix", "-w", "json"))

    def read(*words):
        return [{name: value for name, value in json.loads(line).items() if name != "time"} if "history" in words else line
                for line in ctl(server, *words)[1].splitlines()]
    wanted = [read(*words) for words in readers]
    put(server, "app/a", "changed")
    backup_files.add_changes(folder, server, first, delete(server, "app/a"), cluster=backup_files.cluster_of(server))
    equal([read(*words, f"--rev={then}") for words in readers], wanted)
    delete(server, "app/b")  # The backup lacks this deletion.
    ctl(server, "compaction", str(put(server, "other", "x")))
    for words in (*readers, ("ui",), ("revert", "app/", "--prefix"), ("undelete", "app/a")):
        contains(refused(server, *words, f"--rev={then}"), "--backup", words)
    for words in (("undelete", "app/a"), ("undelete", "app/", "--prefix"), ("du", "--at=2d")):
        contains(refused(server, *words), "--backup", words)
    equal([read(*words, f"--rev={then}", "--backup", folder) for words in readers], wanted)
    with Ui(server.url, "--backup", folder, f"--rev={then}") as ui:
        equal(ui.ask("/ui/info")[1]["fixed"], {"revision": str(then), "at": "", "backup": folder})
        equal([member["clientURLs"] for member in ui.ask("/v3/cluster/member/list", {})[1]["members"]], [ui.ask("/ui/info")[1]["endpoints"]],
              "the temporary member advertises no other server's address")
        equal([kv["value"] for kv in ui.ask("/v3/kv/range", span(""))[1]["kvs"]], [b64("1"), b64("22")])
    recorded, unrecorded = outcome(server, "undelete", "app/", "--prefix", "--backup", folder)[1]["deletions"]
    equal((unrecorded["after_revision"], paste(unrecorded["command"])["created"]), (recorded["revision"], 1))
    contains(ctl(server, "undelete", "app/", "--prefix", "--backup", folder, "--accept-partial")[2], "may be missing or outdated")
    equal(state(server, "app/"), {"app/a": "changed", "app/b": "22"})
    ctl(server, "revert", "", "--prefix", f"--rev={then}", "--backup", folder, "--max-deletes=1")
    equal(state(server), {"app/a": "1", "app/b": "22"})
    server.stop()


@test
def the_clusters_history_completes_a_backup_and_an_uncertain_value_is_refused():
    for has_gap in (False, True):
        server, folder = Server().start(), scratch("backup")
        backup_files.add_snapshot(folder, server)
        put(server, "app/leased", "v", lease=call(server, "lease/grant", TTL="600")["ID"])
        put_all(server, [(f"app/{name}", "old") for name in "abc"])
        recorded = delete(server, "app/", True)
        ctl(server, "put", "app/a", "outdated")
        backup_files.add_changes(folder, server, 1, recorded + 1, cluster=backup_files.cluster_of(server))
        ctl(server, "compaction", "--physical", str(recorded + 1))
        put_all(server, [("app/a", "last"), ("app/d", "last")])
        later = delete(server, "app/", True)
        if has_gap:
            backup_files.add_snapshot(folder, server)
        status, result = outcome(server, "undelete", "app/", "--prefix", "--backup", folder)
        equal((status, [(one["revision"], one["keys"]) for one in result["deletions"]]), (1, [(recorded, 3), (later, 2)]), result)
        equal("The backup lacks changes" in result["error"], has_gap)
        equal([paste(one["command"])["skipped"] for one in reversed(result["deletions"])], [0, 1])
        equal(state(server), {"app/a": "last", "app/b": "old", "app/c": "old", "app/d": "last"})

        put(server, "app/b", "unrecorded")
        delete(server, "app/b")
        ctl(server, "compaction", "--physical", str(put(server, "app/c", "last")))
        if has_gap:
            backup_files.add_snapshot(folder, server)
        delete(server, "app/c")
        for words in (("app/b",), ("app/b", "--prefix")):
            status, result = outcome(server, "undelete", *words, "--backup", folder)
            equal((status, list(state(server))), (1, ["app/a", "app/d"]), result)
            contains(result["omissions"][-1], "outdated")
        for one in outcome(server, "undelete", "app/", "--prefix", "--backup", folder, "--dry-run")[1]["deletions"]:
            paste(one["command"])
        ctl(server, "undelete", "app/c", "--backup", folder)
        equal(state(server, "app/c"), {"app/c": "last"})
        server.stop()


@test
def history_limit_selects_the_newest_changes_after_a_compaction():
    server = Server().start()
    for key in ("p/z", "p/a", "p/y", "p/b", "other"):
        last = put(server, key, "v")
    ctl(server, "compaction", str(last))
    put(server, "p/m", "v")
    lines = ctl(server, "history", "p/", "--prefix", "--limit=3", "-w", "json")[1].splitlines()
    equal([json.loads(line)["key"] for line in lines], ["p/y", "p/b", "p/m"])
    server.stop()


@test
def the_history_is_complete_behind_upstreams_proxy():
    """The proxy drops progress requests, and merges a watch that is catching up with another client's."""
    upstream = os.path.join(official("3.7"), "etcd")
    for binary in (upstream, ETCD) if IS_LONG else (upstream,):
        server = Server(binary=binary, flags=["--unsafe-no-fsync", "--bcrypt-cost=4"]).start()
        proxy = Proxy([server], binary=upstream).start()
        for i in range(1100):
            put(server, "app/key", str(i))
        delete(server, "app/key")
        put(server, "other", "x")
        other = subprocess.Popen([ETCDCTL, "--endpoints", proxy.url, "watch", "app/", "--prefix", f"--rev={revision(server) - 1}"],
                                 stdout=subprocess.PIPE, text=True)
        equal(other.stdout.readline(), "DELETE\n")
        equal(len(ctl(proxy, "history", "app/", "--prefix", "-w", "json")[1].splitlines()), 1101)
        other.kill()
        other.communicate()
        for words in ("user add root:r", "user grant-role root root", "user add app:a", "role add app", "user grant-role app app",
                      "role grant-permission app readwrite app/ --prefix", "auth enable"):
            ctl(server, *words.split())
        equal(ctl(proxy, "--user=app:a", "undelete", "app/key")[1], "OK\n")
        equal(ctl(server, "--user=app:a", "get", "app/key")[1], "app/key\n1099\n")
        # Silence could also be a slow watch.
        status, _, error = ctl(proxy, "--user=app:a", "history", "app/none/", "--prefix", check=False)
        equal((status != 0, "did not confirm" in error), (True, True))

        # The proxy now uses app's credentials for root's watches, so those of all keys are rejected unnoticed.
        ctl(server, "--user=root:r", "del", "app/key")
        ctl(server, "--user=root:r", "put", "other", "y")
        other = subprocess.Popen([ETCDCTL, "--endpoints", proxy.url, "--user=app:a", "watch", "app/", "--prefix", "--rev=1104"],
                                 stdout=subprocess.PIPE, text=True)
        equal(other.stdout.readline(), "PUT\n")
        with ThreadPoolExecutor(3) as pool:
            outputs = pool.map(lambda _: ctl(proxy, "--user=root:r", "history", "app/", "--prefix", "-w", "json")[1], range(3))
            equal([len(output.splitlines()) for output in outputs], [1103] * 3)
        other.kill()
        other.communicate()
        proxy.kill()
        server.stop()


@test
def the_history_ends_if_an_upstream_member_drops_the_progress_requests_of_a_proxy():
    """It does while another client watches from a revision that the idle cluster has not reached."""
    cluster = Cluster(2, binaries=[ETCD, os.path.join(official("3.7"), "etcd")]).start()
    server, upstream = cluster.members
    for key, value in (("a", "1"), ("a", "2"), ("z", "1")):
        put(server, key, value)
    proxy = Proxy([upstream, server]).start()

    def watch_at_upstream():
        """The proxy opens its shared stream at any member."""
        stream = Stream(proxy)
        equal(stream.create(key=b"other").created, True)
        wait_until(lambda: sum(each.metric(WATCHERS) for each in cluster.members) == 1, "the proxy watches")
        if upstream.metric(WATCHERS) == 1:
            return stream
        stream.close()
        wait_until(lambda: server.metric(WATCHERS) == 0, "the proxy cancels its watch")
        ctl(proxy, "get", "a")  # advances its rotation
        return None
    other = wait_until(watch_at_upstream, "a watch at the upstream member")
    for _ in range(3):
        equal(len(ctl(proxy, "history", "a", "-w", "json", "--command-timeout=5s")[1].splitlines()), 2)
    other.close()
    for each in (proxy, server, upstream):
        each.kill()


# ---- Kubernetes ------------------------------------------------------------------------------------------------------

def resource(kind, uid, owner=None, deleting=False, **spec):
    metadata = {"uid": uid} | ({"ownerReferences": [{"uid": owner}]} if owner else {})
    return json.dumps({"apiVersion": "v1", "kind": kind, "spec": spec,
                       "metadata": metadata | ({"deletionTimestamp": "2026-01-01T00:00:00Z"} if deleting else {})})


@test
def an_object_comes_back_as_it_was_before_its_deletion_began():
    server = Server().start()
    for intact, terminating in ((1, 1), (3, 2), (5, 40)):
        key = f"/registry/ex.io/widgets/shop/w{intact}"
        for i in range(intact + terminating):
            put(server, key, resource("Widget", "w", deleting=i >= intact, version=i))
            put(server, "other", "x")
        delete(server, key)
        contains(ctl(server, "undelete", key)[2], "deletionTimestamp")
        equal(state(server, key), {key: resource("Widget", "w", version=intact - 1)})
    put(server, "leased", resource("Widget", "w"), lease=call(server, "lease/grant", TTL="600")["ID"])
    put(server, "leased", resource("Widget", "w", deleting=True))
    delete(server, "leased")
    contains(refused(server, "undelete", "leased"), "--include-leased")
    contains(ctl(server, "undelete", "leased", "--prefix")[1], "1 skipped")
    head = b"\xd9\xd9\xf7\xa2\x44kind\x41W\x48metadata"
    values = [base64.b64encode(head + rest).decode()
              for rest in (b"\xa1\x43uid\x411", b"\xa2\x43uid\x411\x51deletionTimestamp\x542026-01-01T00:00:00Z")]
    for value in values:
        call(server, "kv/put", key=b64("cbor"), value=value)
    delete(server, "cbor")
    contains(ctl(server, "undelete", "cbor")[2], "deletionTimestamp")
    equal(rows(server)["cbor"]["value"], values[0])
    ctl(server, "compaction", str(put(server, key, resource("Widget", "w", deleting=True))))
    delete(server, key)
    contains(refused(server, "undelete", key), "--backup")
    equal(state(server, key), {})
    server.stop()


SHOP = {  # in an order that does not restore correctly
    "/k/namespaces/shop": resource("Namespace", "ns"),
    "/k/a.io/pods/shop/grandchild": resource("Pod", "c", owner="b"),
    "/k/b/shop/child": resource("ReplicaSet", "b", owner="a"),
    "/k/secrets/shop/s": "k8s:enc:aescbc:v1:key1:ciphertext",
    "/k/deployments/shop/parent": resource("Deployment", "a"),
    "/k/persistentvolumeclaims/shop/data": resource("PersistentVolumeClaim", "claim", volumeName="pv-1"),
    "/k/services/specs/shop/web": resource("Service", "web", clusterIP="10.0.0.7"),
    "/k/services/endpoints/shop/web": resource("Endpoints", "endpoints", owner="web"),
}
UNRELATED = ("/k/events/shop/e", "/k/pods/shop2/p", "/k/pods/sho/p", "/k/pods/other/shop", "/k/clusterroles/shop", "/k/health",
             "/k/a.io/things/shop", "/k2/pods/shop/p")
UNDELETE_SHOP = ("undelete", "--namespace=shop", "--etcd-prefix=k/")


def delete_shop(server, keep=()):
    put_all(server, [*SHOP.items(), *((key, resource("Other", key)) for key in UNRELATED)])
    for _ in range(2):
        put(server, "/k/namespaces/shop", resource("Namespace", "ns", deleting=True))
    for key in (*UNRELATED, *reversed(SHOP)):
        if key not in keep:
            delete(server, key)


@test
def a_terminating_namespace_comes_back_with_owners_first_and_nothing_else():
    server = Server().start()
    claim, intact = "/k/persistentvolumeclaims/shop/data", "/k/deployments/shop/parent"
    delete_shop(server, keep=("/k/namespaces/shop", claim, intact))
    put(server, claim, resource("PersistentVolumeClaim", "claim", deleting=True))
    # The namespace controller deletes one more object after the plan was made.
    with Faster(server, "volumeName", lambda: "/k/namespaces/shop" in state(server) or delete(server, intact)) as way:
        _, output, warnings = ctl(way, *UNDELETE_SHOP, "--accept-partial")
    equal(output, "Namespace shop as of revision 2: 7 created, 1 updated, 1 deleted, 1 unchanged\n")
    equal(state(server), SHOP)
    written = {key: int(kv["mod_revision"]) for key, kv in rows(server).items()}
    order = [written[key] for key in (intact, "/k/b/shop/child", "/k/a.io/pods/shop/grandchild", "/k/secrets/shop/s", "/k/namespaces/shop")]
    equal(order, sorted(set(order)))
    for part in ("still terminating", "volume contents", "next repair run", "CustomResourceDefinition pods.a.io does not exist"):
        contains(warnings, part)
    server.stop()


@test
def the_plan_of_a_recreated_namespace_keeps_new_objects_and_reports_what_is_lost():
    server = Server().start()
    delete_shop(server)
    put_all(server, [("/k/namespaces/shop", resource("Namespace", "new")), ("/k/deployments/shop/parent", resource("Deployment", "new a")),
                     ("/k/services/specs/other/db", resource("Service", "db", clusterIPs=["10.0.0.7"]))])
    status, output, warnings = ctl(server, *UNDELETE_SHOP, "--dry-run", "--command-timeout=50s", check=False)
    equal((status, output), (PARTIAL, "+ /k/persistentvolumeclaims/shop/data  (revision 2)\n+ /k/secrets/shop/s  (revision 2)\n"
                                "Namespace shop as of revision 2: 2 created, 0 updated, 0 deleted, 0 unchanged, 6 skipped "
                                "(dry run: nothing is written)\n"), warnings)
    for part in ("parent is not restored, because a new object", "grandchild is skipped", "cluster IP 10.0.0.7 is now used by the Service /k/services/specs/other/db",
                 "pv-1. The volume has been deleted"):
        contains(warnings, part)
    before = revision(server)
    equal((outcome(server, *UNDELETE_SHOP)[0], revision(server)), (1, before))
    put(server, "/k/namespaces/opaque", "k8s:enc:aescbc:v1:key1:ciphertext")
    ctl(server, "compaction", str(revision(server)))
    delete(server, "/k/namespaces/opaque")
    contains(refused(server, *UNDELETE_SHOP), "--backup")
    contains(refused(server, "undelete", "--namespace=opaque", "--etcd-prefix=/k"), "encrypted")
    server.stop()


@test
def an_object_with_several_owners_is_named_and_one_with_a_lease_is_skipped():
    server = Server().start()
    shared = json.loads(resource("Secret", "s"))
    shared["metadata"]["ownerReferences"] = [{"uid": "a"}, {"uid": "b"}]
    put_all(server, [("/k/namespaces/shop", resource("Namespace", "ns")), ("/k/secrets/shop/shared", json.dumps(shared)),
                     *((f"/k/configmaps/shop/{uid}", resource("ConfigMap", uid)) for uid in "ab")])
    put(server, "/k/locks/shop/l", resource("Lock", "l"), lease=call(server, "lease/grant", TTL="600")["ID"])
    delete(server, "/k/", True)
    for flags, counts in (((), (4, 1)), (("--include-leased",), (5, 0))):
        status, result = outcome(server, *UNDELETE_SHOP, "--dry-run", *flags)
        equal((status, result["created"], result["skipped"]), (0, *counts))
        contains(next(note for note in result["notes"] if "/k/secrets/shop/shared" in note), "restart kube-controller-manager")
    server.stop()


@test
def a_namespace_from_a_stale_backup_is_restored_only_if_its_last_state_is_known():
    server, folder = Server().start(), scratch("backup")
    backup_files.add_snapshot(folder, server)
    put(server, "/k/namespaces/shop", resource("Namespace", "first"))
    recorded = delete(server, "/k/namespaces/shop")
    backup_files.add_changes(folder, server, 1, recorded, cluster=backup_files.cluster_of(server))
    alive = put(server, "/k/namespaces/shop", resource("Namespace", "second"))
    delete(server, "/k/namespaces/shop")
    words = (*UNDELETE_SHOP, "--backup", folder, "--dry-run")
    status, result = outcome(server, *words)
    equal((status, result["outcome"], result["revision"]), (0, "complete", alive))
    backup_files.add_changes(folder, server, recorded, alive, cluster=backup_files.cluster_of(server))
    ctl(server, "compaction", "--physical", str(put(server, "other", "x")))
    status, result = outcome(server, *words)
    equal((status, result["revision"]), (PARTIAL, alive))
    contains(result["omissions"][0], f"may have changed after revision {alive}")
    backup_files.add_snapshot(folder, server)
    contains(refused(server, *words), f"--rev={alive} selects")
    server.stop()


# ---- the web UI's server ---------------------------------------------------------------------------------------------

@test
def the_web_ui_applies_only_what_it_has_previewed():
    server = Server().start()
    then = put(server, "app/a", "old")
    put(server, "app/a", "new")
    put(server, "app/b", "new")
    revert = {"operation": "revert", "key": b64("app/"), "prefix": True, "revision": str(then)}
    with Ui(server.url) as ui:
        equal(ui.ask("/ui/undo/apply", {"plan": ui.ask("/ui/undo/preview", revert)[1]["plan"]})[0], 403)
    with Ui(server.url, f"--rev={then}") as ui:
        found = ui.ask("/v3/kv/range", span(""))[1]
        equal((found["header"]["revision"], [kv["value"] for kv in found["kvs"]]), (str(then), [b64("old")]))
        contains(ui.ask("/ui/undo/preview", revert)[1]["message"], "past state")
    with Ui(server.url, "--write") as ui:
        for change, part in (({"prefx": True}, "unknown"), ({"revision": "x"}, "positive"), ({"revision": None}, "positive"),
                             ({"key": "%"}, "base64"), ({"namespace": "a"}, "namespace"), ({"operation": "x"}, "operation"),
                             ({"time_ms": 5}, "mutually exclusive"), ({"revision": None, "time_ms": 5}, "continuous backup")):
            contains(ui.ask("/ui/undo/preview", revert | change)[1]["message"], part, change)
        now = ui.ask("/ui/undo/preview", revert | {"revision": None, "time_ms": int(time.time() * 1000)})
        equal(now[0] == 200 or "continuous backup" in now[1]["message"], True, now)
        stale = ui.ask("/ui/undo/preview", revert)[1]
        equal([(one["action"], one["key"]) for one in stale["changes"]], [("update", b64("app/a")), ("delete", b64("app/b"))])
        put(server, "app/b", "newer")
        outcome = ui.ask("/ui/undo/apply", {"plan": stale["plan"]})[1]
        equal((outcome["complete"], outcome["not_applied"], state(server)), (False, 2, {"app/a": "new", "app/b": "newer"}))
        plan = {"plan": ui.ask("/ui/undo/preview", revert)[1]["plan"]}
        ctl(server, "compaction", str(put(server, "app/c", "after the preview")))
        equal(ui.ask("/ui/undo/apply", plan)[1], {"complete": True, "applied": {"create": 0, "update": 1, "delete": 1}, "unknown": 0,
                                                  "not_applied": 0, "remarks": []})
        equal((ui.ask("/ui/undo/apply", plan)[0], state(server)), (404, {"app/a": "old", "app/c": "after the preview"}))
        put_all(server, [(f"many/{i}", "") for i in range(1003)])
        delete(server, "many/", True)
        many = ui.ask("/ui/undo/preview", {"operation": "undelete", "key": b64("many/"), "prefix": True})[1]
        equal((many["counts"]["create"], len(many["changes"]), many["more"]), (1003, 1000, 3))
    server.stop()


run()
