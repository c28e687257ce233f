"""Input and output errors under a running server, one call at a time (test/badfs.c, preloaded): a failed
sync or write ends it with a sentence that names the file and no acknowledgement, a refused allocation does
not, transfers cut short and interrupted calls are nothing at all; after every end it starts again with
everything that it acknowledged."""
import fcntl
import glob
import os
import signal
import subprocess
import time

from harness import Server, contains, equal, run, test
from acked import CrashLoad, hash_kv
from badfs import shim
from datadir import check_db, db_path, note
from pbtiny import Client, put_request, range_request

EIO, EINVAL, ENOSPC = 5, 22, 28
FLAGS = ["--snapshot-count", "60", "--snapshot-catchup-entries", "20", "--backend-batch-interval", "20ms",
         "--log-level", "warn"]


def founded():
    """A member with some history, stopped."""
    server = Server(flags=FLAGS).start()
    load = CrashLoad(server, writers=2).start()
    time.sleep(0.2)
    load.stop()
    equal(server.stop(), -signal.SIGTERM)
    return server, load


def whole_again(server, load, what):
    server.env = None
    server.start()
    client = Client(server)
    try:
        load.check(server)
    except AssertionError as why:
        raise AssertionError(f"{what}: {why}") from why
    before = hash_kv(client)
    client.close()
    server.restart()
    client = Client(server)
    equal(hash_kv(client)[0], before[0], what)
    client.close()
    equal(server.stop(), -signal.SIGTERM)
    check_db(db_path(server), go=False)


def ends(call, part, nth, error, words):
    """Under load; the sentence names the file."""
    what = f"{call} of {part}, number {nth}, error {error}"
    server, load = founded()
    server.env = {"LD_PRELOAD": shim(), "BADFS": f"{call}:{part}:{nth}:{error}"}
    server.start(wait=False)
    try:
        server.wait_healthy()
        load.start()
    except AssertionError:
        pass  # so soon; its status and last words are looked at below
    try:
        status = server.process.wait(60)
    except subprocess.TimeoutExpired as late:
        raise AssertionError(f"{what}: it goes on: {server.logged()[-1000:]}") from late
    load.stop()
    contains(server.logged(), "badfs: " + call, what)
    equal(status, 1, f"{what}: {server.logged()[-1500:]}")
    last = server.fatal_line()
    for word in words:
        contains(last, word, what)
    server.stop()
    whole_again(server, load, what)
    note(f"{what}: {last[-170:]}")


@test
def a_failed_sync_ends_it_and_is_never_tried_again():
    ends("fdatasync", ".wal", 30, EIO, ["fdatasync", ".wal", "repair the disk"])
    ends("fdatasync", "snap/db", 3, EIO, ["fdatasync", "snap/db", "repair the disk"])
    ends("fdatasync", "snap/db", 4, EIO, ["fdatasync", "snap/db", "repair the disk"])
    ends("fsync", ".snap", 1, EIO, ["fsync", ".snap", "repair the disk"])


@test
def a_sync_that_finds_no_space_is_a_failed_sync():
    ends("fdatasync", ".wal", 20, ENOSPC, ["fdatasync", ".wal", "no space left on device"])
    ends("fdatasync", "snap/db", 3, ENOSPC, ["fdatasync", "snap/db", "no space left on device"])


@test
def a_failed_write_ends_it():
    ends("pwrite", ".wal", 30, EIO, ["write", ".wal", "repair the disk"])
    ends("pwrite", ".wal", 10, EIO, ["write", ".wal", "repair the disk"])
    ends("pwrite", ".wal", 1, EIO, ["write", ".wal", "repair the disk"])
    ends("pwrite", "snap/db", 3, EIO, ["write", "snap/db", "repair the disk"])
    ends("pwrite", ".wal", 30, ENOSPC, ["write", ".wal", "no space left on device"])
    ends("rename", ".snap", 1, EIO, ["rename", ".snap"])


@test
def what_fails_while_it_starts_is_refused_by_name():
    # The database is opened once before, to see whether another process has it locked.
    for call, part, nth, error in [("open", "snap/db", 2, EIO), ("open", ".wal", 1, EIO), ("fsync", ".wal", 1, EIO),
                                   ("fsync", "snap/db", 1, EIO), ("fsync", "member/wal", 1, EIO)]:
        what = f"{call} of {part}, error {error}"
        server, load = founded()
        server.env = {"LD_PRELOAD": shim(), "BADFS": f"{call}:{part}:{nth}:{error}"}
        server.start(wait=False)
        equal(server.process.wait(60), 1, f"{what}: {server.logged()[-1500:]}")
        contains(server.logged(), "badfs: " + call, what)
        contains(server.logged().strip().splitlines()[-1], "input/output error", what)
        contains(server.logged().strip().splitlines()[-1], os.path.join(server.data_dir, "member"), what)
        server.stop()
        whole_again(server, load, what)


@test
def an_allocation_that_is_refused_once_is_asked_for_again():
    """The next segment of the log and the growth of the database: nothing was written, nothing is lost."""
    server, load = founded()
    server.env = {"LD_PRELOAD": shim(), "BADFS": f"fallocate:snap/db:1:{ENOSPC}"}
    server.start()
    load.start()
    time.sleep(1.5)
    load.stop()
    equal(server.process.poll(), None, server.logged()[-1000:])
    equal(server.stop(), -signal.SIGTERM)
    whole_again(server, load, "a refused allocation")


@test
def a_part_of_the_mapped_database_that_cannot_be_read_ends_it_with_a_sentence():
    """Cut short under the server, the file gives the signal that a disk's error gives."""
    for method, request in (("KV/Range", range_request(key=b"k/3")), ("KV/Range", range_request(key=b"k/", end=b"k0")), ("Maintenance/HashKV", b"")):
        server = Server().start()
        client = Client(server)
        for number in range(60):
            client.kv("Put", put_request(b"k/%d" % number, os.urandom(50000)))
        client.close()
        server.restart()  # nothing is left in memory
        client = Client(server)
        os.truncate(db_path(server), 65536)
        equal(client.call(f"/etcdserverpb.{method}", request)[0], "UNAVAILABLE")
        client.close()
        equal(server.process.wait(60), 1)
        contains(server.logged().splitlines()[-1], f'"msg":"cannot read {db_path(server)}: the disk returned an error')
        server.stop()


@test
def where_the_system_knows_no_locks_of_file_descriptions_the_log_has_another():
    server, load = founded()
    server.env = {"LD_PRELOAD": shim(), "BADFS": f"lock:.wal:0:{EINVAL}"}
    server.start()
    contains(server.logged(), "badfs: lock")
    segment = glob.glob(os.path.join(server.data_dir, "member/wal/*.wal"))[0]
    with open(segment, "rb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            raise AssertionError(f"{segment} is not locked")
        except BlockingIOError:
            pass
    load.start()
    time.sleep(0.3)
    load.stop()
    equal(server.stop(), -signal.SIGTERM)
    whole_again(server, load, "another lock")


@test
def interrupted_calls_and_short_transfers_are_nothing():
    server, load = founded()
    server.env = {"LD_PRELOAD": shim(), "BADFS": "short"}
    server.start()
    load.start()
    time.sleep(1)
    load.wait_for_writes()
    load.stop()
    equal(load.failures(), [])
    server.kill()
    server.start()
    load.check(server)
    equal(server.stop(), -signal.SIGTERM)
    whole_again(server, load, "short transfers")


run()
