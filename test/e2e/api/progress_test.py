"""Long work tells a person at a terminal how far it is, and nobody else."""
import os
import pty
import subprocess

from harness import BUILD, ETCDCTL, Server, contains, ctl, equal, run, scratch, test


def on_a_terminal(program, *args):
    """What the program prints there."""
    pid, terminal = pty.fork()
    if pid == 0:
        os.execv(program, [program, *args])
    text = b""
    try:
        while part := os.read(terminal, 65536):
            text += part
    except OSError:  # how Linux says that the other end is closed
        pass
    os.close(terminal)
    equal(os.waitpid(pid, 0)[1], 0, text)
    return text.decode()


@test
def a_snapshot_shows_how_much_has_come():
    server = Server().start()
    ctl(server, "put", "k", "v" * 100000)
    endpoint, path = "--endpoints=" + server.url.replace("http://", ""), os.path.join(scratch("saved"), "db")
    text = on_a_terminal(ETCDCTL, endpoint, "snapshot", "save", path)
    contains(text, "%\r\x1b[K")
    contains(text.rpartition("\x1b[K")[2], "Snapshot saved at")
    done = subprocess.run([ETCDCTL, endpoint, "snapshot", "save", path], capture_output=True, text=True, check=True)
    equal("%" in done.stderr or "\r" in done.stderr, False, done.stderr)


@test
def a_restore_shows_how_much_is_copied():
    server = Server().start()
    for number in range(30):  # more than one step of copying
        ctl(server, "put", str(number), "v" * 100000)
    path, restored = os.path.join(scratch("saved"), "db"), os.path.join(scratch("restored"), "data")
    ctl(server, "snapshot", "save", path)
    text = on_a_terminal(os.path.join(BUILD, "etcdutl"), "snapshot", "restore", path, "--data-dir", restored)
    contains(text, "%\r\x1b[K")
    contains(text.rpartition("\x1b[K")[2], "restored snapshot")


@test
def work_on_a_members_files_shows_how_far_it_is():
    server = Server().start()
    for number in range(20):
        ctl(server, "put", str(number), stdin="v" * 1000000)
    server.stop()
    for command, last in (("verify", "WAL and database are consistent"), ("defrag", "finished defragmenting")):
        text = on_a_terminal(os.path.join(BUILD, "etcdutl"), command, "--data-dir", server.data_dir)
        contains(text, "%\r\x1b[K")
        contains(text.rpartition("\x1b[K")[2], last)
        done = subprocess.run([os.path.join(BUILD, "etcdutl"), command, "--data-dir", server.data_dir], capture_output=True,
                              text=True, check=True)
        equal("%" in done.stderr or "\r" in done.stderr, False, done.stderr)


run()
