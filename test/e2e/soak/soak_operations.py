"""What the operator of the soak does: the runbooks of docs/operations, and routine work. Clients keep running.

Each operation takes the running workload (soak_workloads.py), its site, and a generator."""
import os
import signal
import socket
import ssl
import subprocess
import time

from harness import ETCDCTL, scratch
from backups import read_status
from mounts import fill
from soak_checks import check_members, compare_contents, contents, run_restore, wait_for_backup
from soak_faults import some_member
from soak_journal import Abort, eventually
from soak_member import SMALL_QUOTA_BYTES

NOT_YET = "unhealthy cluster|not enough started members|in sync with leader|not supported for learner|limit exceeded"


def _restart(site, member):
    member.stop()
    member.start()
    site.wait_healthy(member)


def rolling_restart(run, site, choose):
    for member in choose.sample(site.members, len(site.members)):
        _restart(site, member)


def upgrade(run, site, choose):
    """Upgrades all members, and rolls one back."""
    for member in site.voters():
        if member.release != "current":
            member.release = "current"
            _restart(site, member)
    check_members(site)
    member = choose.choice(site.voters())
    member.release = choose.choice(site.releases[1:])
    _restart(site, member)


def restart_services(run, site, choose):
    site.restart_services(choose.choice((signal.SIGTERM, signal.SIGKILL)))


def move_leader(run, site, choose):
    leader = site.leader()
    site.ctl("move-leader", site.id_of(choose.choice([member for member in site.voters() if member is not leader])),
             repeats_on="not leader|limit exceeded")


def compact_and_defragment(run, site, choose):
    site.ctl("compaction", "--physical", site.json("get", "marker")["header"]["revision"], done_on="has been compacted")
    for member in site.members:
        site.ctl("get", "marker", at=member.url)  # it has applied the compaction
        site.ctl("defrag", at=member.url)


def exceed_space(run, site, choose):
    # Automatic compaction would free the versions of a single key as fast as a busy machine writes them.
    for number in range(2 * SMALL_QUOTA_BYTES // 10**6):
        if not site.ctl("put", f"filler/{number}", stdin="x" * 10**6, done_on="database space exceeded"):
            break
    eventually("fault", lambda: None if "NOSPACE" in site.ctl("alarm", "list") else "there is no NOSPACE alarm")
    if run.alerts:
        run.alerts.check_fault([{("EtcdAlarm", ""), ("EtcdWritesFail", "")}])
    site.ctl("del", "filler/", "--prefix")
    _reclaim_space(site)


def _reclaim_space(site):
    def obstacle():
        compact_and_defragment(None, site, None)
        site.ctl("alarm", "disarm")
        time.sleep(2)
        return site.ctl("alarm", "list")
    eventually("progress", obstacle)


def full_disk(run, site, choose):
    """Needs the feature own-disk, and the workload Recorders, whose history includes the large puts."""
    member = some_member(site, choose)
    site.note(f"fill the disk of {member.name}")
    filler, prober, end = fill(member.disk, leave=64 << 10), run.prober(member), time.monotonic() + 4
    while time.monotonic() < end and prober.put(1, padding=10**6):
        pass
    time.sleep(choose.choice(site.plan.profile.fault_seconds))
    os.unlink(filler)
    if member.release == "upstream" and not member.is_running():  # It exits on a full disk.
        member.accept_exit()
        member.start()

    def obstacle():
        """The member raises the alarm again until it has noticed the free space."""
        site.try_ctl("alarm", "disarm")
        return None if prober.put(1) else f"{member.name} still refuses writes"
    eventually("progress", obstacle)


def rotate_password(run, site, choose):
    user, password = choose.choice(sorted(site.passwords)), f"{choose.getrandbits(64):x}"
    run.clients.stop([user])
    site.ctl("user", "passwd", user, "--interactive=false", stdin=password + "\n")
    for member in site.members:
        site.ctl("get", "marker", at=member.url)  # it has applied the change
        if site.ctl(f"--user={user}:{site.passwords[user]}", "get", "app/", "-w", "json", at=member.url, done_on="authentication failed"):
            site.journal.report("rotation", f"{member.name} accepts the old password")
    site.passwords[user] = password
    run.clients.start()


def rotate_certificates(run, site, choose):
    context = ssl.create_default_context(cafile=site.authority.ca)
    context.load_cert_chain(*site.client_certificate)

    def presented(member, port):
        with context.wrap_socket(socket.create_connection((member.address, port), 30), server_hostname=member.address) as connection:
            return connection.getpeercert(binary_form=True)
    for member in site.members:
        issued = ssl.PEM_cert_to_DER_cert(member.issue_certificate())
        for port in (2379, 2380):
            eventually("rotation", lambda: presented(member, port) != issued and f"{member.name} has its old certificate on port {port}")


def change_owner(run, site, choose):
    """As the CIS benchmark for Kubernetes prescribes. The members run as root."""
    for member in site.members:
        subprocess.run(["chown", "-Rf", "12345:12345", member.disk], check=False)  # it fails for a file that has just been purged
        assert os.stat(member.data_dir).st_uid == 12345


def _joins(site, member):
    return site.has("join") and member.release != "upstream"


def remove_member(site, member):
    site.ctl("member", "remove", site.id_of(member), repeats_on=NOT_YET, done_on="member not found")


def start_newcomer(site, member):
    """Makes a learner of a machine without data."""
    site.journal.facts.add("learner")
    member.release = site.plan.profile.joining_release or member.release
    site.configure(member)
    if not _joins(site, member):
        site.ctl("member", "add", member.name, "--learner", f"--peer-urls={member.peer_url}", repeats_on=NOT_YET, done_on="already exists")
        for other in site.running():
            site.ctl("get", "marker", at=other.url)  # the new member takes the member list of any peer
    member.start()


def add_member(site, member):
    """Makes a voter of a machine without data."""
    start_newcomer(site, member)

    def obstacle():
        if not member.is_running():
            raise Abort("stopped", member.exit_reason())
        entry = site.listed(member)
        if entry and entry.get("isLearner") and (site.has("upstream") or not _joins(site, member)):
            return site.try_ctl("member", "promote", f"{entry['ID']:x}", at=site.leader().url)[1] or "it was just promoted"
        is_healthy = member.is_healthy(despite="NOSPACE" if "exceed_space" in site.journal.facts else "")
        is_voter = is_healthy and member.metrics().get("etcd_server_is_learner") == 0 and entry and not entry.get("isLearner")
        return None if is_voter else f"{member.name} ({member.release}) is not a voter"
    site.retired.append(member)  # so that it is stopped after a failure
    eventually("progress", obstacle)
    site.retired.remove(member)
    site.members.insert(len(site.voters()), member)
    # The quota is smaller than the retained Raft log, so the new member has applied the filler too, as upstream does.
    if "exceed_space" in site.journal.facts:
        _reclaim_space(site)


def _grow(site, size, choose):
    while len(site.voters()) < size:
        add_member(site, site.new_member(choose.choice(site.releases)))


def _publish_endpoints(run, site):
    """Restarts the services and the clients, which have the endpoints in their settings."""
    run.clients.stop()
    site.restart_services()
    run.clients.start()


def _retire(site, members):
    for member in members:
        member.kill()
        site.members.remove(member)
        site.retired.append(member)


def _switch_on(site, machines, choose):
    """Retired machines may return with their old data and settings, and stay. They may exit."""
    if machines and choose.random() < 0.7:
        site.journal.facts.add("old-machines")
        for machine in machines:
            machine.start()
        time.sleep(3)


def replace_disk(run, site, choose):
    member = choose.choice(site.voters())
    member.kill()
    member.erase()
    site.members.remove(member)
    if not _joins(site, member):
        remove_member(site, member)
    add_member(site, member)


def replace_machine(run, site, choose):
    member = choose.choice(site.voters())
    if site.single_endpoint() == member.url:
        run.clients.stop(["one"])
    site.members.remove(member)
    site.retired.append(member)
    if choose.random() < 0.5:
        member.kill()
    remove_member(site, member)
    _grow(site, len(site.voters()) + 1, choose)
    member.accept_exit()
    _switch_on(site, [member], choose)
    _publish_endpoints(run, site)


def expand(run, site, choose):
    _grow(site, 3, choose)
    _publish_endpoints(run, site)
    run.measure_baseline()


def _permanent(keys):
    return {key: pair for key, pair in keys.items() if "lease" not in pair}


def _resume_alone(run, site, size, lost, choose):
    """The end of a recovery that begins with one member."""
    site.restart_services()
    run.begin_history()
    _switch_on(site, lost, choose)
    check_members(site)
    _restart(site, site.members[0])
    _grow(site, size, choose)
    site.add_replica()
    _publish_endpoints(run, site)


def lose_quorum(run, site, choose):
    run.end_history()
    wanted, size, survivor = _permanent(contents(site)[1]), len(site.voters()), choose.choice(site.voters())
    site.ctl("get", "marker", at=survivor.url)  # it has applied those contents
    lost = [member for member in site.members if member is not survivor]
    _retire(site, lost)
    survivor.stop()
    site.recoveries += 1
    site.configure()
    survivor.start("--force-new-cluster")
    site.wait_healthy()
    compare_contents(_permanent(contents(site)[1]), wanted, "the forced cluster")
    _resume_alone(run, site, size, lost, choose)


def _restore_member(site, member, source, keeps_wal=False):
    """Returns the source for the other members."""
    member.stop()
    member.erase(keeps_wal)
    wal = [f"--wal-dir={member.wal_dir}"] if member.wal_dir and not keeps_wal else []
    output = run_restore(*source, *site.initial_cluster(site.members), f"--name={member.name}", f"--data-dir={member.data_dir}", *wal,
                         f"--initial-advertise-peer-urls={member.peer_url}")
    return source[:1] + output.splitlines()[-1].split() if "--restore-id" in output else source


def _restore_one_early(site, source):
    """One restored member starts while the old cluster still runs. Returns the members that need no second restore."""
    leader = site.leader()
    early = next(member for member in site.members if member is not leader)
    _restore_member(site, early, source)
    early.start()
    time.sleep(3)
    if early.release == "current":
        return [early]  # it must wait, and keep the restored data
    has_refused = not early.is_running()
    early.accept_exit()
    return [early] if has_refused else []  # otherwise it may have received the old data


def _restore_with_old_wal(site, source, wanted):
    """A mistake: the old --wal-dir stays in place. The members must refuse to start, or serve the restored data."""
    for member in site.members:
        source = _restore_member(site, member, source, keeps_wal=True)
    for member in site.members:
        member.start()
    end = time.monotonic() + 10
    while time.monotonic() < end and all(member.is_running() for member in site.members):
        if all(member.is_healthy() for member in site.members):
            compare_contents(_permanent(contents(site)[1]), wanted, "the cluster that was restored beside its old WAL")
            break
        time.sleep(0.2)
    for member in site.members:
        member.accept_exit()


def restore(run, site, choose):
    """Undoes a bad delete, from a snapshot or from the continuous backup."""
    uses_backup, bumps, has_new_token, begins_alone, errs = (choose.random() < share for share in (0.7, 0.5, 0.5, 0.3, 0.6))
    run.end_history()
    size, (revision, wanted) = len(site.voters()), contents(site)
    if uses_backup and site.has("backup"):
        wait_for_backup(site, revision)
        source = [f"--from={site.backup_dir}", f"--to-revision={revision}", f"--timeline={read_status(site.backup_dir)['timeline']}"]
        source += [] if bumps else ["--bump-revision=0"]
    else:
        source = [scratch("snapshot") + "/db"]
        site.ctl("get", "marker", at=site.members[0].url)  # it has applied those contents
        site.ctl("snapshot", "save", source[0], at=site.members[0].url)
        source += ["--bump-revision=1000000", "--mark-compacted"] * bumps
    # One client is not restarted after the restore.
    forgotten = subprocess.Popen([ETCDCTL, *site.access(site.single_endpoint(), "one"), "watch", "app/", "--prefix"],
                                 stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    forgotten.expect_exit(*range(6))
    site.cleanup.callback(forgotten.kill)
    run.begin_history()
    site.ctl("del", "data/", "--prefix")
    run.check_history()

    site.recoveries += 1
    if has_new_token:
        site.cluster_token = f"restored-{site.recoveries}"
    site.note(f"restore {' '.join(source)} with the token {site.cluster_token}")
    if site.has("backup"):
        site.services["backup"].stop()
    lost = site.members[1 if begins_alone else size:]
    _retire(site, lost)
    site.configure()
    restored, errs = [], errs and len(site.releases) == 1
    if errs and not site.has("wal-dir") and len(site.members) > 1:
        site.journal.facts.add("early-restore")
        restored = _restore_one_early(site, source)
    for member in site.members:
        member.kill()
    if errs and site.has("wal-dir"):
        _restore_with_old_wal(site, source, _permanent(wanted))
    for member in site.members:
        if member not in restored:
            source = _restore_member(site, member, source)
    for member in site.members:
        member.start()
    site.wait_healthy()
    compare_contents(_permanent(contents(site)[1]), _permanent(wanted), "the restored cluster")
    if begins_alone:
        _resume_alone(run, site, size, lost, choose)
        return
    site.add_replica()
    if site.has("backup"):
        site.services["backup"].start()
    run.begin_history()
