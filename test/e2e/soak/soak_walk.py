"""Operations for the profiles walk and five_members: legitimate steps of an operator, who may leave members stopped and change
their release at any restart. They take the same arguments as those of soak_operations.py."""
import contextlib
import copy
import os
import shutil
import signal
import subprocess
import time
from pathlib import Path

import soak_faults
from acked import header_revision
from cluster import etcdutl, id_of, must, status
from harness import BUILD, STOP_SECONDS, equal, scratch
from pbtiny import delete_request, message
from soak_journal import eventually
from soak_member import program
from soak_operations import add_member, remove_member, start_newcomer

SIZE_MAX = 5
# Upstream etcd can hang without a quorum, and systemd then kills it.
UPSTREAM_STOP_SECONDS = 20


def is_possible(run, name):
    size, spare, stopped = len(run.site.members), len(run.site.running()) - 1, run.site.stopped()
    return {"stop_one": spare > size // 2, "start_one": stopped, "grow": size < SIZE_MAX, "move": not stopped,
            "shrink": size > 3 and spare > (size - 1) // 2, "revert": run.image}.get(name, True)


def _variant(site, choose, *options):
    site.note(f"variant: {(option := choose.choice(options))}")
    return option


def _shuffled(site, choose):
    return choose.sample(site.running(), len(site.running()))


def _some_release(site, choose):
    return choose.choice([site.usual_release] * 9 + ["current", "current", "upstream"])


def _upstream_tools(site):
    return os.path.dirname(program("upstream", site.plan.profile.upstream))


def _copy_tree(source, target):
    subprocess.run(["cp", "-a", "--sparse=always", source, target], check=True)


def launch(site, member, release=None, *flags):
    member.release = release or member.release
    site.configure(state="new")
    member.start(*flags)


def halt(site, members, signum=signal.SIGTERM):
    """Stops the members concurrently."""
    site.check_running()
    for member in members:
        site.note(f"{signum.name} to {member.name}")
        member.process.send_signal(signum)
    for member in members:
        if member.release == "current":
            assert member.process.wait(STOP_SECONDS) in (0, -signum), member.exit_reason()
        with contextlib.suppress(subprocess.TimeoutExpired):
            member.process.wait(UPSTREAM_STOP_SECONDS)
        member.accept_exit()


def _some_signal(choose):
    return choose.choice((signal.SIGTERM, signal.SIGTERM, signal.SIGKILL))


def _lose(members):
    for member in members:
        member.kill()
    for member in members:
        member.erase()


def _dismiss(site, member):
    """Removes a member that site.members does not list. If it runs, it must exit."""
    remove_member(site, member)
    if member.process is not None:
        equal(member.process.wait(STOP_SECONDS), 0, f"the exit status of the removed member {member.name}")
    member.accept_exit()
    member.erase()


def _remove(run, site, member):
    site.members.remove(member)
    _dismiss(site, member)
    run.settle()


def _add(run, site, member):
    add_member(site, member)
    run.settle()


def grow_to_three(run, site):
    run.settle()
    while len(site.members) < 3:
        _add(run, site, site.new_member(site.usual_release))


def _restart_as(site, member, release):
    halt(site, [member])
    launch(site, member, release)


def stop_one(run, site, choose):
    halt(site, [choose.choice(site.running())], _some_signal(choose))


def start_one(run, site, choose):
    launch(site, choose.choice(site.stopped()), choose.choice((None, site.usual_release)))


def restart_one(run, site, choose):
    _restart_as(site, choose.choice(site.running()), choose.choice(("current", "current", "upstream")))


def switch_release(run, site, choose):
    member = soak_faults.some_member(site, choose)
    _restart_as(site, member, "upstream" if member.release == "current" else "current")


def roll(run, site, choose):
    site.usual_release = "upstream" if site.usual_release == "current" else "current"
    for member in _shuffled(site, choose):
        _restart_as(site, member, site.usual_release)
        run.settle()


def restart_all(run, site, choose):
    members, release = _shuffled(site, choose), choose.choice((None, None, "current", "current", "upstream"))
    site.usual_release = release or site.usual_release
    halt(site, members, signal.SIGTERM if release else _some_signal(choose))
    for member in members:
        launch(site, member, release)
        time.sleep(choose.choice((0, 0, 0.8)))


def elect(run, site, choose):
    """The largest count takes a stopped member's last term out of the history that the others keep."""
    members = _shuffled(site, choose)
    for number in range(_variant(site, choose, 2, 2, 3, 4, 6, 135 if site.stopped() else 2)):
        run.cluster.lead(members[number % len(members)])


def burst(run, site, choose):
    """With a short Raft log, a member that misses these writes needs a snapshot."""
    pause, run.writer.pause = run.writer.pause, 0
    run.load.wait_for_writes(110, 300)
    run.writer.pause = pause


def compact(run, site, choose):
    revision = header_revision(must(site.running(), "KV/DeleteRange", delete_request(b"settled")))
    must(site.running(), "KV/Compact", message(f1=revision), done_if="compacted")


def grow(run, site, choose):
    _add(run, site, site.new_member(_some_release(site, choose)))


def shrink(run, site, choose):
    _remove(run, site, choose.choice(site.running()))


def replace(run, site, choose):
    """The new member has the old one's address, or joins before the old one leaves."""
    old = choose.choice([site.leader(), *site.members])
    if site.stopped() in ([], [old]) and choose.random() < 0.5:
        _remove(run, site, old)
        old.release = _some_release(site, choose)
        _add(run, site, old)
    else:
        grow(run, site, choose)
        _remove(run, site, old)


def add_and_remove_learner(run, site, choose):
    start_newcomer(site, learner := site.new_member())
    eventually("progress", lambda: None if status(learner).get("applied") else f"{learner.name} has applied nothing")
    _dismiss(site, learner)


def move(run, site, choose):
    old = choose.choice(site.members)
    new, number = site.new_member(old.release), id_of(old)
    halt(site, [old])
    must(site.running(), "Cluster/MemberUpdate", message(f1=number, f2=new.peer_url))
    os.rename(old.data_dir, new.data_dir)
    site.members[site.members.index(old)] = new
    launch(site, new)


def _recover(run, site, choose, members, programs, is_raw=False):
    """Saves a snapshot, or copies a database file; loses all data; and restores these members."""
    source, path = choose.choice(site.running()), Path(scratch("backup"), "db")
    if is_raw:
        halt(site, [source])
        shutil.copy(f"{source.data_dir}/member/snap/db", path)
    else:
        path.touch()  # Only a current snapshot replaces a file.
        site.ctl("snapshot", "save", path, at=source.url, repeats_on=".")
    _lose(site.members)
    site.members[:] = members
    site.cluster_token += choose.choice(("", "+"))
    bump = _variant(site, choose, (), (), ("--bump-revision=100000", "--mark-compacted"))
    site.note(f"restore from {source.name} with {programs} and the token {site.cluster_token}")
    run.cluster.restore(path, f"--initial-cluster-token={site.cluster_token}", *bump, *["--skip-hash-check"] * is_raw, programs=programs)


def restore_all(run, site, choose):
    """The first three machines have the addresses of the bootstrap, and so with its token the same member IDs."""
    with run.without_writes():
        _recover(run, site, choose, site.machines[:3], choose.choice((BUILD, _upstream_tools(site))))
        release = site.members[2].release = _some_release(site, choose)
        for member in site.members[:choose.choice((2, 3, 3))]:
            launch(site, member, release)


def restore_one(run, site, choose):
    """Installers of Kubernetes restore one member with upstream's library, may run it once, and then add the others."""
    member, release = choose.choice(site.running()), _some_release(site, choose)
    variant = _variant(site, choose, "plain", "plain", "raw", "forced", "forced", "embedded")
    with run.without_writes():
        _recover(run, site, choose, [member], _upstream_tools(site), is_raw=variant == "raw")
        launch(site, member, "upstream" if variant == "embedded" else release, *["--force-new-cluster"] * (variant == "forced"))
    if variant == "embedded":
        burst(run, site, choose)
        compact(run, site, choose)
    if variant in ("forced", "embedded"):
        run.settle()
        _restart_as(site, member, release)
    grow_to_three(run, site)


def force(run, site, choose):
    member, variant = choose.choice(site.running()), _variant(site, choose, "flag", "flag once", "etcdutl")
    with run.without_writes():
        run.settle()  # Forcing drops the entries beyond the stored commit index, which only a later entry updates.
        _lose(run.cluster.others(member))
        halt(site, [member], _some_signal(choose))
        site.members[:] = [member]
        if variant == "etcdutl":
            etcdutl("force-new-cluster", f"--data-dir={member.data_dir}", f"--copy-dir={scratch('force')}/copy")
        launch(site, member, _some_release(site, choose), *["--force-new-cluster"] * (variant != "etcdutl"))
    if variant == "flag once":
        run.settle()
        _restart_as(site, member, member.release)
    grow_to_three(run, site)


def take_image(run, site, choose):
    """Snapshots of all volumes at one moment."""
    with run.without_writes():
        running, directory = site.running(), scratch("image")
        halt(site, running if _variant(site, choose, "stopped", "frozen") == "stopped" else [])
        for member in site.running():
            member.pause()
        for member in site.members:
            _copy_tree(member.data_dir, f"{directory}/{member.name}")
        releases = {member: member.release for member in site.members}
        run.image = directory, releases, running, list(map(copy.copy, run.writer.writes)), site.cluster_token, run.has_auth
        for member in running:
            if member.is_running():
                member.process.send_signal(signal.SIGCONT)
            else:
                launch(site, member)


def revert(run, site, choose):
    with run.without_writes():
        _lose(site.members)
        directory, releases, running, writes, site.cluster_token, run.has_auth = run.image
        run.writer.writes = list(map(copy.copy, writes))
        site.members[:] = releases
        for member, release in releases.items():
            member.release = release
            _copy_tree(f"{directory}/{member.name}", member.data_dir)
        for member in running:
            launch(site, member)


def strip(run, site, choose):
    """Keeps only member/snap and member/wal, as a script that was written for upstream does."""
    halt(site, members := _shuffled(site, choose)[:choose.choice((1, 1, None))])
    for member in members:
        for path in filter(Path.is_file, Path(member.data_dir, "member").iterdir()):
            path.unlink()
        launch(site, member)


def inspect(run, site, choose):
    halt(site, [member := choose.choice(site.running())])
    database = f"{member.data_dir}/member/snap/db"
    etcdutl(*_variant(site, choose, ("defrag", f"--data-dir={member.data_dir}"), ("hashkv", database), ("snapshot", "status", database)),
            programs=_upstream_tools(site))
    launch(site, member)


def toggle_auth(run, site, choose):
    run.has_auth = not run.has_auth
    must(_shuffled(site, choose), "Auth/AuthEnable" if run.has_auth else "Auth/AuthDisable")


def isolate(run, site, choose):
    """A partition, during which a remaining quorum must accept writes."""
    site.note(f"partition at {(member := soak_faults.some_member(site, choose)).name}")
    with soak_faults.partition(site, member, choose):
        time.sleep(choose.choice(site.plan.profile.fault_seconds))
        if is_possible(run, "stop_one"):
            run.load.wait_for_writes(5)
