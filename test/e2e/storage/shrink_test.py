"""The database file becomes smaller by itself: under load, through kills, and readable by Go's bbolt at
each of them; and with a low-water mark the NOSPACE alarm goes by itself, on one member and on three."""
import os
import re
import time

from harness import Server, alarm_comes, contains, ctl, equal, long_tier, run, test, wait_until
from acked import Load, overwriting
from cluster import Cluster
from datadir import check_db, db_path, first, hash_kv, must, note, revision, serving
from pbtiny import Client, delete_request, message, put_request, range_request

MIB = 1 << 20
VALUE = 20000
KEYS = 6000
KEPT = 40  # of them one in so many


def value_of(client, key):
    reply = must(client.kv("Range", range_request(key=key)))
    return first(first(reply, 2, b""), 5, b"")


def fill(server):
    client = Client(server)
    client.put_all((b"k/%05d" % number, b"%05d" % number * (VALUE // 5)) for number in range(KEYS))
    client.close()


def thin(server):
    """Deletes most keys and compacts: what is left lies scattered over the whole file."""
    client = Client(server)
    for number in range(0, KEYS, KEPT):
        must(client.kv("DeleteRange", delete_request(b"k/%05d" % (number + 1), b"k/%05d" % (number + KEPT))))
    must(client.kv("Compact", message(f1=revision(client), f2=True)))
    client.close()


def holds(server, load):
    client = Client(server)
    counted = must(client.kv("Range", range_request(key=b"k/", end=b"k0", count_only=True)))
    equal(first(counted, 4), KEYS // KEPT)
    for number in range(0, KEYS, KEPT):
        equal(value_of(client, b"k/%05d" % number), b"%05d" % number * (VALUE // 5), f"key {number}")
    load.check(server)
    hashed = hash_kv(client)
    client.close()
    return hashed


def size_of(server):
    return os.path.getsize(db_path(server))


def smaller(server, size, seconds=60):
    wait_until(lambda: size_of(server) <= size, lambda: f"the file has {size_of(server)} bytes after {seconds} s", seconds)


@test
@long_tier
def the_file_shrinks_under_load_without_a_defragmentation():
    server = Server(flags=["--backend-shrink-delay=1s"]).start()
    fill(server)
    full = size_of(server)
    load = Load([server], 1, workload=overwriting(50))
    thin(server)
    began = time.monotonic()
    smaller(server, full // 2)
    smaller(server, 60 * MIB)  # what is left, the reserve, and room to grow
    took = time.monotonic() - began
    load.stop()
    note(f"{full} bytes became {size_of(server)} in {took:.1f} s; the slowest put took {load.writers[0].longest:.3f} s")
    before = holds(server, load)
    equal("defragment" in server.logged(), False)
    server.stop()
    check_db(db_path(server))
    server.start()
    equal(holds(server, load), before)
    server.stop()


@test
def a_kill_at_any_moment_of_it_loses_nothing_and_leaves_a_file_that_go_reads():
    server = Server(flags=["--backend-shrink-delay=300ms"]).start()
    fill(server)
    thin(server)
    looks = 0
    for turn in range(5):
        load = Load([server], 1, workload=overwriting(50))
        time.sleep(0.4 + 0.33 * turn)
        server.kill()
        load.stop()
        looks += check_db(db_path(server))
        server.start()
        holds(server, load)
    note(f"{looks} checks of the file, last with {size_of(server)} bytes")
    smaller(server, 60 * MIB)
    server.stop()
    check_db(db_path(server))


# ---- the low-water mark --------------------------------------------------------------------------

QUOTA = 24 * MIB
MARKED = [f"--quota-backend-bytes={QUOTA}", "--nospace-disarm-threshold-percent=50"]


def fill_quota(server):
    client = Client(server)
    for number in range(1000):
        code, _, _ = client.kv("Put", put_request(b"big/%d" % number, b"x" * 200000))
        if code != "OK":
            client.close()
            return
        time.sleep(0.005)
    raise AssertionError("the quota never came")


def make_room(server):
    client = Client(server)
    must(client.kv("DeleteRange", delete_request(b"big/", b"big0")))
    must(client.kv("Compact", message(f1=revision(client), f2=True)))
    client.close()


def takes_writes(server, seconds=30):
    client = Client(server)
    wait_until(lambda: client.kv("Put", put_request(b"small", b"1"))[0] == "OK",
               lambda: f"still refused after {seconds} s:\n{server.logged()[-3000:]}", seconds)
    client.close()


SAID = "disarming the NOSPACE"


@test
def the_alarm_of_a_lone_member_goes_when_there_is_room():
    server = Server(flags=MARKED).start()
    fill_quota(server)
    alarm_comes(server)
    time.sleep(1)
    contains(ctl(server, "alarm", "list")[1], "alarm:NOSPACE", "nothing was deleted yet")
    make_room(server)
    takes_writes(server)
    equal(ctl(server, "alarm", "list")[1], "")
    equal(server.logged().count(SAID), 1)
    fill_quota(server)  # again, and through a restart under the alarm
    alarm_comes(server)
    server.kill()
    serving(server.start(wait=False))
    make_room(server)
    takes_writes(server)
    server.stop()
    check_db(db_path(server))


@test
def without_the_mark_the_alarm_stays():
    server = Server(flags=MARKED[:1]).start()
    fill_quota(server)
    alarm_comes(server)
    make_room(server)
    time.sleep(3)
    contains(ctl(server, "alarm", "list")[1], "alarm:NOSPACE")
    server.stop()


@test
def three_members_disarm_their_own_alarms_one_after_the_other():
    cluster = Cluster(flags=MARKED).start()
    fill_quota(cluster.members[0])
    for member in cluster.members:
        alarm_comes(member)
    # One alarm is enough to stop all; an operator's tool may have raised the others.
    ids = re.findall(r"^(\w+), started", cluster.ctl("member", "list")[1], re.M)
    client = Client(cluster.members[0])
    for member in ids:
        must(client.maintenance("Alarm", message(f1=1, f2=int(member, 16), f3=1)))
    client.close()
    equal(cluster.ctl("alarm", "list")[1].count("NOSPACE"), 3)
    make_room(cluster.members[0])
    takes_writes(cluster.members[1])
    equal(cluster.ctl("alarm", "list")[1], "")
    equal([member.logged().count(SAID) for member in cluster.members], [1, 1, 1])
    cluster.stop()


run()
