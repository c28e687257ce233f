"""What each release has stored opens in this one. test/old-data has the files, and what their own release read from them."""
import json
import re
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

from harness import BUILD, Server, contains, ctl, equal, quick_tier, run, test
from backups import Clock, backup_ctl
from old_data import ARCHIVES, LOGIN, contents, members_in, start, unpack

RELEASES = sorted(path.name.removesuffix(".tar.xz") for path in ARCHIVES.glob("*.tar.xz"))


def expected_in(directory):
    return json.loads((directory / "expected.json").read_text())


def clock_of(directory):
    """Returns the environment for a clock that is a minute past the recording, because times are thinned out as they age."""
    clock = Clock()
    clock.set(int((directory / "expected.json").stat().st_mtime + 60 - time.time()))
    return clock.env


def changes_of(server, *options):
    command = LOGIN, "--command-timeout=50s", "--dial-timeout=50s", "history", "app/a", "-w", "json", *options
    lines = map(json.loads, ctl(server, *command, env=server.env)[1].splitlines())
    return [line for line in lines if "change" in line]


def check_history(changes, directory):
    recorded = expected_in(directory)["history"]
    for field in "revision", "value", "time":
        equal([change[field] for change in changes], [change[field] for change in recorded], field)


def check_rules(server):
    contains(ctl(server, LOGIN, "put", "full/b", "1", check=False)[2], "quota")
    equal(re.findall(r"user app +\| +(\d+)", ctl(server, LOGIN, "limit", "list")[1]), ["100"])


def values_in(keys):
    return {entry["key"]: entry.get("value") for entry in keys}


def restored(directory, *source):
    server = Server(flags=["--heartbeat-interval=20", "--election-timeout=200"])
    subprocess.run([f"{BUILD}/etcdutl", "snapshot", "restore", *source, "--bump-revision=0", "--data-dir", server.data_dir,
                    "--initial-cluster", f"default={server.peer_url}", "--initial-advertise-peer-urls", server.peer_url],
                   cwd=directory, capture_output=True, check=True)
    return server.start()


def check_members(release):
    """m1 and m2 were killed with their last writes in the WAL alone. m3 was stopped before those writes."""
    directory = unpack(release)
    for name in "m1", "m2", "m3":
        assert b"app/last" not in (directory / name / "member/snap/db").read_bytes(), name
    members, env = members_in(directory), clock_of(directory)
    for member in members:
        member.env = env
    for member in start(members):
        equal(contents(member), expected_in(directory)["killed"], member.name)
    changes = changes_of(members[0], "--audit-log", f"{directory}/m1.audit")
    check_history(changes, directory)
    contains(json.dumps(changes[-1]), '"root"', "the user, from the audit log")
    if release != "0.1":
        check_rules(members[0])
    for name in "export.json", "export.yaml":
        ctl(members[0], LOGIN, "del", "app/", "--prefix")
        ctl(members[0], LOGIN, "import", "--include-leased", f"{directory}/{name}")
        saved = expected_in(directory)["saved"]["keys"]
        exported = [entry for entry in saved[max(saved, key=int)] if entry["key"].startswith("YXBw")]  # "app" in base64
        imported = json.loads(ctl(members[0], LOGIN, "get", "app/", "--prefix", "-w", "json")[1])["kvs"]
        equal(values_in(imported), values_in(exported), name)
    for member in members:
        member.kill()


def check_backups(release):
    directory = unpack(release)
    backup_ctl("verify", directory / "backup")
    for source in ["snapshot.db"], ["--from=backup"]:
        server = restored(directory, *source)
        equal(contents(server), expected_in(directory)["saved"], source[0])
        if release != "0.1":
            check_rules(server)
        if release not in RELEASES[:5]:
            ctl(server, LOGIN, "import", "--access", "--dry-run", "--exit-code", f"{directory}/access.json")
        server.stop()


def for_each_release(check):
    equal(RELEASES[:6], ["0.1", "0.2", "0.3", "0.4", "0.5", "0.6"])
    with ThreadPoolExecutor(len(RELEASES)) as pool:
        results = {release: pool.submit(check, release) for release in RELEASES}
    for release, result in results.items():
        if result.exception() is not None:
            raise AssertionError(f"the data of {release}") from result.exception()


@test
def a_cluster_has_its_keys_history_users_rules_and_times_and_imports_its_exports():
    for_each_release(check_members)


@test
def a_snapshot_and_a_continuous_backup_restore_the_saved_state():
    for_each_release(check_backups)


run(quick_tier)
