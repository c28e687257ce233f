"""The faults of all profiles. Each is a context manager for one member, and yields a function that tells whether it took effect."""
import contextlib
import itertools
import signal
import threading
import time
from pathlib import Path

from netns import CLIENTS
from soak_checks import check_diagnosis_of_fault
from soak_journal import eventually

# The time that a cluster and its clients get to leave a failed member.
FAILOVER_SECONDS = 3
# With Prometheus, a fault of this length is sustained until its alert has been checked.
SUSTAINED_SECONDS = 6
# The member can notice these faults itself, so clients that know other members need not.
MASKABLE = {"partition", "one_way_partition", "hang_disk"}
# These faults fail the requests of the member's own clients, whatever the timing.
DISABLING = MASKABLE | {"kill", "pause", "vanish"}


def state_of(process):
    return Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()[0]


def some_member(site, choose):
    """A running member; the leader more than half of the time."""
    return choose.choice((site.leader(), choose.choice(site.running())))


def _peers(site, member):
    return [other.number for other in site.members if other is not member]


def _expect(site, alert, *members):
    site.symptoms.append({(alert, member.instance) for member in members})


@contextlib.contextmanager
def kill(site, member, choose):
    process = member.process
    member.kill()
    _expect(site, "EtcdMemberDown", member)
    yield lambda: process.returncode == -signal.SIGKILL
    member.start()


@contextlib.contextmanager
def pause(site, member, choose):
    member.process.send_signal(signal.SIGSTOP)
    _expect(site, "EtcdMemberDown", member)
    yield lambda: state_of(member.process) == "T"
    member.process.send_signal(signal.SIGCONT)


@contextlib.contextmanager
def starve(site, member, choose, periods=(0.1, 0.3), let_run=lambda: time.sleep(0.002)):
    """Lets the process run in short slices, as a CPU quota does."""
    process, period = member.process, choose.choice(periods)
    is_over, was_stopped = threading.Event(), threading.Event()

    def throttle():
        while not is_over.is_set() and process.poll() is None:
            process.send_signal(signal.SIGSTOP)
            time.sleep(period)
            if state_of(process) == "T":
                was_stopped.set()
            process.send_signal(signal.SIGCONT)
            let_run()
    thread = threading.Thread(target=throttle, daemon=True)
    thread.start()
    if period > 0.26 and member.release == "current":
        site.symptoms.append({("EtcdLoopHeldUp", member.instance), ("EtcdMemberDown", member.instance)})  # scrapes may time out
    yield was_stopped.is_set
    is_over.set()
    thread.join()


@contextlib.contextmanager
def _losing(site, links, percent=100):
    for source, target in links:
        site.network.lose(source, target, percent)
    yield lambda: any(site.network.dropped(target) for _, target in links)
    site.network.heal()


def _both_ways(member, others):
    return [link for other in others for link in ((member.number, other), (other, member.number))]


def partition(site, member, choose):
    """Clients still reach the member."""
    _expect(site, "EtcdNoLeader", member)
    return _losing(site, _both_ways(member, _peers(site, member)))


def vanish(site, member, choose):
    _expect(site, "EtcdMemberDown", member)
    return _losing(site, [(CLIENTS, member.number), *_both_ways(member, _peers(site, member))])


def one_way_partition(site, member, choose):
    _expect(site, "EtcdMemberNotReached", member)
    return _losing(site, _both_ways(member, _peers(site, member))[choose.randrange(2)::2])


def bad_link(site, member, choose):
    peer, percent = choose.choice(_peers(site, member)), choose.choice((30, 100))
    if percent == 100:
        _expect(site, "EtcdMemberNotReached", member)
    return _losing(site, _both_ways(member, [peer]), percent)


def partition_of_two(site, member, choose):
    """The two still reach each other."""
    second, *others = choose.sample([other for other in site.members if other is not member], len(site.members) - 1)
    return _losing(site, [link for one in (member, second) for link in _both_ways(one, [other.number for other in others])])


def lossy_network(site, member, choose):
    return _losing(site, list(itertools.permutations((each.number for each in site.members), 2)), choose.randrange(5, 31))


@contextlib.contextmanager
def slow_links(site, member, choose):
    """Packets between the member and its peers are late, and out of order."""
    def delayed():
        return Path(f"/proc/{member.process.pid}/net/dev").read_text().partition("tun-h")[2].split()[2]  # packets received
    before = delayed()
    for peer in _peers(site, member):
        site.network.delay(member.number, peer)
    yield lambda: delayed() != before
    site.network.heal()


@contextlib.contextmanager
def _stalling(member, delay_ms):
    before = member.stall.delayed()
    member.stall.set(delay_ms)
    yield lambda: member.stall.delayed() > before
    member.stall.set(0)


def slow_disk(site, member, choose):
    delay_ms = choose.choice((50, 200, 600))
    if delay_ms > 100:
        _expect(site, "EtcdLogSlow", member)
    return _stalling(member, delay_ms)


def hang_disk(site, member, choose):
    if member.release == "current":
        _expect(site, "EtcdDiskStalled", member)
    return _stalling(member, 3600_000)


def applicable(site, names):
    """At most one fault per member. A disk fault comes first: it has no effect once another fault has stopped all writes."""
    return tuple(sorted(names, key=lambda name: (name != "slow_disk", name != "hang_disk"))[:len(site.members)])


def inject(site, names, choose, alerts):
    """Applies each fault to a different member, and ends them together. Returns the period in which clients with all
    endpoints should not have noticed them, or None."""
    leader, seconds = site.leader(), choose.choice(site.plan.profile.fault_seconds)
    victims = choose.sample(site.running(), len(site.running()))
    if choose.random() < 0.5:
        victims.sort(key=lambda member: member is not leader)
    if names == ("kill",) and choose.random() < 0.3:
        names *= len(victims)
    site.symptoms.clear()
    with contextlib.ExitStack() as faults:
        for name, member in zip(names, victims):
            site.note(f"{name} at {member.name}{', the leader,' if member is leader else ''} for {seconds} s")
            has_effect = faults.enter_context(globals()[name](site, member, choose))
            eventually("fault", lambda: None if has_effect() else f"{name} has no effect on {member.name}")
        began = time.monotonic()
        if seconds >= FAILOVER_SECONDS and DISABLING & set(names):
            time.sleep(seconds / 3)
            check_diagnosis_of_fault(site, 2 * seconds / 3)
        if alerts and seconds >= SUSTAINED_SECONDS:
            alerts.check_fault(site.symptoms)
        time.sleep(max(0, began + seconds - time.monotonic()))
        ended = time.monotonic()
    site.note("the faults end")
    is_masked = set(names) <= MASKABLE and 2 * len(names) < len(site.voters()) and len(site.releases) == 1
    return (began + FAILOVER_SECONDS, ended) if is_masked else None
