"""A backup under load, while its service, the members and the leader are killed: any revision that is restored has the
hash that the cluster had there. Some seconds and revisions; with ETCDC_LONG=1 ten minutes and fifty."""
import os
import random
import shutil
import signal
import subprocess
import threading
import time

from harness import BUILD, Server, equal, long_tier, pick_seed, run, test
from acked import hash_kv
from backups import Backup, read_status
from cluster import Cluster, Load
from datadir import long_form
from pbtiny import Client, message

SECONDS, SAMPLES = (600, 50) if long_form() else (10, 5)
PUTS = 2000  # a second
BEHIND = 5000  # revisions that a compaction leaves
random.seed(pick_seed())


class Samples(threading.Thread):
    """Asks a member for the hash of its newest revision now and then, and has the cluster compacted."""

    def __init__(self, cluster, backup):
        super().__init__()
        self.cluster = cluster
        self.backup = backup
        self.oldest = backup.last()
        self.is_over = False
        self.found = {}  # revision: (hash, compacted revision)

    def run(self):
        while not self.is_over:
            time.sleep(SECONDS / SAMPLES / 2)
            client = Client(random.choice(self.cluster.members))
            try:
                value, compacted, revision = hash_kv(client)
                if revision >= self.oldest:  # the member may lag
                    self.found[revision] = (value, compacted)
                # A compaction that overtakes a slow service would leave a gap.
                target = min(revision - BEHIND, read_status(self.backup.folder)["covered"]["revision"] - BEHIND)
                if len(self.found) % 4 == 0 and target > 0:
                    client.kv("Compact", message(f1=target))
            except AssertionError:
                pass  # it has just been killed
            finally:
                client.close()


def restored_hash(folder, revision, compacted):
    """The hash of a cluster that is restored from the backup, as of the same compaction."""
    server = Server()
    subprocess.run([os.path.join(BUILD, "etcdutl"), "snapshot", "restore", "--from", folder, "--to-revision", str(revision),
                    "--bump-revision=0", "--data-dir", server.data_dir, "--initial-cluster", f"default={server.peer_url}",
                    "--initial-advertise-peer-urls", server.peer_url], capture_output=True, check=True)
    server.start()
    client = Client(server)
    if hash_kv(client)[1] != compacted:
        client.kv("Compact", message(f1=compacted))
    got = hash_kv(client, revision)
    client.close()
    server.stop()
    shutil.rmtree(server.data_dir)
    return got


@test
def what_is_restored_has_the_hash_of_the_cluster_whatever_was_killed():
    cluster = Cluster().start()
    load = Load(cluster.members, 3)
    puts = subprocess.Popen([os.path.join(BUILD, "benchmark"), "put", "--endpoints", cluster.endpoints, f"--rate={PUTS}",
                             f"--total={PUTS * SECONDS}", "--clients=20", "--conns=4", "--key-space-size=10000", "--val-size=100"],
                            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    puts.expect_exit(1)  # if it finishes, it reports the puts that failed when a member was killed
    backup = Backup(cluster.endpoints, f"--snapshot-interval={SECONDS // 5}s")
    backup.start()
    backup.wait_current()  # the samples must not be older than the first snapshot
    samples = Samples(cluster, backup)
    samples.start()
    end = time.monotonic() + SECONDS
    step = 0
    while time.monotonic() < end:
        time.sleep(2 + 3 * random.random())
        step += 1
        if step % 3 == 0:
            backup.stop(signal.SIGKILL)
            backup.start()
        else:
            member = cluster.leader() if step % 3 == 1 else random.choice(cluster.members)
            member.restart(signal.SIGKILL)
    samples.is_over = True
    samples.join()
    puts.terminate()
    puts.wait()
    load.stop()
    client = Client(cluster.members[0])
    value, compacted, last = hash_kv(client)
    client.close()
    samples.found[last] = (value, compacted)
    backup.wait(lambda: backup.wait_current()["covered"]["revision"] >= last)
    backup.stop()
    print(f"# {last} revisions, {len(samples.found)} hashes")
    chosen = random.sample(sorted(samples.found), min(SAMPLES, len(samples.found)) - 1) + [last]
    for revision in chosen:
        value, compacted = samples.found[revision]
        equal(restored_hash(backup.folder, revision, compacted), (value, compacted, revision))
    cluster.stop()


run(long_tier)  # CI covers the subject with the soak test and backup_model.
