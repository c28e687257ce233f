"""`etcdutl verify`: a member's files that fit say so, and each way in which they do not is a sentence."""
import os
import shutil
import subprocess

from harness import BUILD, RECENT, Server, contains, ctl, equal, official, run, test
from datadir import copy_directory, must
from pbtiny import Client, delete_request, message, put_request


def verify(data_dir, *flags):
    done = subprocess.run([f"{BUILD}/etcdutl", "verify", "--data-dir", data_dir, *flags], text=True,
                          capture_output=True, timeout=60, check=False)
    return done.returncode, done.stdout, done.stderr


def fits(data_dir):
    status, out, err = verify(data_dir)
    equal((status, err), (0, ""), out)
    contains(out, "WAL and database are consistent: ")


def wrong(data_dir, sentence):
    status, out, _ = verify(data_dir)
    equal(status, 1, out)
    contains(out, sentence)
    equal("fit:" in out, False)


def written(server, number):
    """Puts, deletes, a transaction, a lease and a compaction."""
    client = Client(server)
    for i in range(50):
        must(client.kv("Put", put_request(b"k/%d" % (i % 20), b"%d %d" % (number, i))))
    must(client.kv("DeleteRange", delete_request(b"k/3")))
    must(client.call("/etcdserverpb.Lease/LeaseGrant", message(f1=600, f2=7 + number)))
    must(client.kv("Put", message(f1=b"leased", f2=b"v", f3=7 + number)))
    must(client.call("/etcdserverpb.Lease/LeaseRevoke", message(f1=7 + number)))
    for i in range(10, 15):
        must(client.kv("Put", put_request(b"last/%d" % i, b"%d" % number)))
    client.close()
    ctl(server, "txn", stdin='value("last/10") = "0"\n\nput last/10 x\n\nput last/11 y\n\n')


@test
def a_restored_directory_fits():
    server = Server().start()
    written(server, 1)
    saved, restored = (os.path.join(server.data_dir, name) for name in ("saved.db", "restored"))
    ctl(server, "snapshot", "save", saved)
    subprocess.run([f"{BUILD}/etcdutl", "snapshot", "restore", saved, "--data-dir", restored], capture_output=True, check=True)
    status, out, err = verify(restored)
    equal((status, err), (0, ""), out)
    contains(out, "WAL and database are consistent: no entries since the snapshot at 1, applied up to 1\n")
    server.stop()


@test
def files_that_fit():
    server = Server(flags=["--snapshot-count=40"]).start()
    for number in range(3):
        written(server, number)
    status, _, err = verify(server.data_dir, "--timeout", "100ms")
    equal(status, 1)
    contains(err, "is in use")
    server.stop()
    fits(server.data_dir)
    server.start()
    written(server, 4)
    server.kill()
    fits(server.data_dir)


@test
def files_of_go_etcd_fit():
    server = Server(binary=os.path.join(official(RECENT), "etcd"), flags=["--snapshot-count=40"]).start()
    written(server, 0)
    server.stop()
    fits(server.data_dir)


@test
def each_misfit_is_told():
    server = Server().start()
    written(server, 0)
    server.stop()
    old = copy_directory(server.data_dir, "old")
    server.start()
    written(server, 1)
    server.stop()
    database, log = "member/snap/db", "member/wal"

    mixed = copy_directory(server.data_dir, "mixed")  # the log of yesterday
    shutil.rmtree(os.path.join(mixed, log))
    shutil.copytree(os.path.join(old, log), os.path.join(mixed, log))
    wrong(mixed, "WAL ends")

    other = Server().start()  # the database of another member
    client = Client(other)
    for i in range(30):
        must(client.kv("Put", put_request(b"other/%d" % i, b"v")))
    client.close()
    other.stop()
    mixed = copy_directory(server.data_dir, "other")
    shutil.copy(os.path.join(other.data_dir, database), os.path.join(mixed, database))
    wrong(mixed, "has put the key \"k/")

    for path, sentence in ((database, "the database is corrupt: "), (log, "the WAL cannot be read: ")):
        broken = copy_directory(server.data_dir, "broken")
        path = os.path.join(broken, path)
        path = os.path.join(path, os.listdir(path)[0]) if os.path.isdir(path) else path
        with open(path, "rb") as file:
            data = file.read()
        with open(path, "wb") as file:
            file.write(data.replace(b"last/12", b"last/13"))
        wrong(broken, sentence)

    status, _, err = verify("/nowhere")
    equal(status, 1)
    contains(err, "/nowhere/member/snap/db")


run()
