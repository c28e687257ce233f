"""etcdctl with ETCDCTL_API=2: each session is typed with Debian's etcdctl 3.4 at its etcd, and with ours at both servers,
all fresh and on the same ports, and outputs and exit codes are compared."""
import os
import re
import signal
import subprocess
import time

from harness import ETCD, ETCDCTL, Server, contains, equal, free_port, long_tier, run, scratch, test, wait_until, which
from certificates import Authority, SecureServer
from cluster import Cluster

ENVIRONMENT = {k: v for k, v in os.environ.items() if not k.startswith("ETCDCTL_")} | {"ETCDCTL_API": "2"}


def stock():
    return which("etcdctl")


def normal(text):
    """Without what differs by right: versions, times, where a connection comes from."""
    text = re.sub(r"\b3\.(4\.\d+|7\.\d+)\b", "VERSION", text)
    text = re.sub(r'("expiration":")[^"]+', r"\1TIME", text)
    text = re.sub(r'(TTL: |"ttl":)(\d+)', lambda m: f"{m[1]}{round(int(m[2]), -2)}", text)
    text = re.sub(r"(with ID |^)[0-9a-f]+( to cluster|\[unstarted)", r"\1ID\2", text, flags=re.M)  # made of the time
    text = re.sub(r'(CLUSTER=")([^"]+)', lambda m: m[1] + ",".join(sorted(m[2].split(","))), text)  # stands by id
    text = re.sub(r"read tcp [0-9.:]+->", "read tcp ", text)
    return re.sub(r"Warning: ignoring the unexpected argument .*\n", "", text)  # upstream ignores it silently


def call(binary, words, stdin=None, env=None):
    done = subprocess.run([binary] + words, input=stdin or "", capture_output=True, text=True, timeout=60,
                          env=ENVIRONMENT | (env or {}), check=False)
    return done.returncode, normal(done.stdout), normal(done.stderr)


def split(line):
    """Words parted by blanks, or by '|' where one is in the line."""
    return line.split("|") if "|" in line else line.split()


class Trio:
    """One server after the other on the same ports, each with its client."""

    def __init__(self):
        self.server = Server()

    def each(self, rounds=3):
        for server, client in ((which("etcd"), stock()), (which("etcd"), ETCDCTL), (ETCD, ETCDCTL))[:rounds]:
            self.server.binary = server
            self.server.flags = ["--enable-v2"] + ([] if server == ETCD else ["--logger=zap", "--log-outputs=stderr"])
            self.server.data_dir = os.path.join(scratch("v2"), "data")
            self.server.start()
            yield client
            self.server.kill()


def compare(session, rounds=3):
    """Runs all lines with each and compares; a line is words, or (words, standard input)."""
    trio = Trio()
    answers = []
    for client in trio.each(rounds):
        got = []
        for line in session:
            line, stdin = (line, None) if isinstance(line, str) else line
            words = split(line.replace("SERVER", trio.server.url).replace("PEER", trio.server.peer_url))
            got.append((line, *call(client, ["--endpoints", trio.server.url] + words, stdin)))
        answers.append(got)
    wrong = 0
    for theirs, *ours in zip(*answers):
        for which_one, answer in zip(("our client", "our server"), ours):
            if answer != theirs:
                wrong += 1
                print(f"# {theirs[0]}\n#   theirs:     {theirs[1:]}\n#   {which_one}: {answer[1:]}")
    equal(wrong, 0, "lines that differ")
    return answers[0]


@test
def keys_are_written_read_and_deleted_in_the_same_words():
    answers = compare([
        "set foo bar", "set /foo bar2", "get foo", "-o extended get foo", "-o json get foo", "--output=x get foo",
        "set foo bar3 --swap-with-value bar2", "set foo bar4 --swap-with-value bar2", "set --swap-with-index 6 foo x",
        "-o json set foo x --swap-with-value nope", "set foo y --ttl 1000", "-o json get foo", "-o extended get foo",
        ("set stdin", "from stdin\n"), "get stdin", ("set nothing", ""), "set", "set -- minus -1", "get minus",
        "set minus -1", "set|a b|c d", "get|a b", "set|umlaut/ä%2F|ö&=<>+", "-o json get|umlaut/ä%2F",
        "get", "get missing", "-o json get missing", "get --quorum foo", "get -q --sort foo", "get foo --nosuch",
        "mk foo x", "mk new x", "mk new2 x --ttl 1000", "mk --in-order queue job1", "mk --in-order --ttl 2000 queue job2",
        "-o json mk --in-order queue job3", "mk", ("mk only", ""), "mk new/below x",
        "mkdir dir", "mkdir dir", "-o json mkdir dir2", "mkdir dir3 --ttl 1000", "-o extended mkdir dir4", "mkdir",
        "setdir dir", "setdir dir5", "setdir new", "get new", "ls new", "-o json setdir dir5 --ttl 1000", "setdir",
        "update foo z", "update missing z", "-o json update foo zz --ttl 1000", ("update foo", "in"), "update",
        "updatedir dir --ttl 2000", "updatedir missing", "updatedir foo", "updatedir",
        "set dir/a/b/c 1", "set dir/b 2", "set _hidden 1", "set dir/_hidden/x 1",
        "ls --sort", "ls --sort /", "ls --sort dir", "ls --sort --recursive", "ls --sort -r -p", "ls -p --sort dir/",
        "ls foo", "ls missing", "-o json ls --sort dir --recursive", "-o extended ls dir", "ls --sort --quorum dir",
        "get dir", "set dir x", "rm dir", "rm dir --dir", "rm missing", "rm", "-o json rm missing",
        "rm foo --with-value nope", "rm foo --with-index 3", "rm foo --with-value in", "set foo 1", "-o extended rm foo",
        "set foo 1", "-o json rm foo", "rmdir dir", "rmdir dir5", "rmdir missing", "rmdir", "set foo 1", "rmdir foo",
        "-o json rm dir --recursive", "rm -r dir2", "rm -r /", "ls --sort",
    ])
    equal(answers[0][1:], (0, "bar\n", ""))


@test
@long_tier
def command_lines_and_help_have_urfaves_rules():
    groups = ["member", "user", "role", "auth"]
    compare(["", "--help", "-h", "help", "h", "--version", "-v", "nosuch", "help nosuch", "--nosuch", "--nosuch get foo",
             "--timeout x get foo", "--output", "-o json --output json get foo", "get --help foo", "set -h",
             "ls -r --recursive", "set foo --ttl", "set foo --ttl x", "set foo bar --ttl=0x10", "set foo bar --ttl -1",
             "get|foo|-x", "get|--|foo", "get|-|foo", "--no-sync get foo", "get foo bar", "help help", "help -h",
             "cluster-health --help", "exec-watch", "exec-watch foo", "watch"] +
            [f"help {name}" for name in ("mk mkdir rm rmdir get ls set setdir update updatedir watch exec-watch "
                                         "cluster-health").split() + groups] +
            [form.replace("G", name) for name in groups for form in
             ("G", "G --help", "G help", "G nosuch", "G --nosuch", "G help add", "G add --help", "G list -h", "G list x",
              "G enable -h", "G grant -h", "G help nosuch")], rounds=2)  # of the server there is little in it


@test
def endpoints_come_from_flags_and_environment():
    trio = Trio()
    closed = f"http://127.0.0.1:{free_port()}"
    answers = []
    for binary in trio.each():
        url = trio.server.url
        call(binary, ["--endpoints", url, "set", "foo", "bar"])
        answers.append([call(binary, words, env=env) for words, env in (
            (["get", "foo"], {"ETCDCTL_ENDPOINTS": url}),
            (["get", "foo"], {"ETCDCTL_ENDPOINT": url}),
            (["get", "foo"], {"ETCDCTL_PEERS": url, "ETCDCTL_ENDPOINTS": ""}),
            (["--endpoints", url, "get", "foo"], {"ETCDCTL_ENDPOINTS": closed}),
            (["--endpoint", url, "get", "foo"], {}),
            (["--peers", url, "get", "foo"], {}),
            (["-C", url.replace("http://", "//"), "get", "foo"], {}),
            (["--endpoints", url.replace("http://", ""), "get", "foo"], {}),
            (["--endpoints", f"{closed},{closed}", "get", "foo"], {}),
            (["--endpoints", closed, "--no-sync", "set", "foo", "x"], {}),
            (["--endpoints", closed, "--no-sync", "mk", "foo", "x"], {}),
            (["--endpoints", closed, "cluster-health"], {}),
            (["--endpoints", closed, "member", "list"], {}),
            (["--endpoints", closed + "/x y", "--no-sync", "get", "foo"], {}),
            (["--endpoints", url, "--debug", "set", "foo", "a \"b\""], {}),
            (["--endpoints", url, "--debug", "--no-sync", "ls"], {}),
            (["--endpoints", url, "--debug", "user", "list"], {}),
            (["--endpoints", f"{closed},{url}", "get", "foo"], {}),
        )])
    for number, (theirs, *ours) in enumerate(zip(*answers)):
        equal(ours, [theirs, theirs], f"line {number}")


@test
def members_and_health_are_shown_alike():
    compare(["cluster-health", "member list", "member add", "member add new 127.0.0.1:2", "member add x PEER",
             "member update", "member update 123 PEER", "member update 123 x", "member remove", "member remove nosuch",
             "member remove default", "member add new http://127.0.0.1:1"])


@test
def members_come_change_and_go():
    cluster = Cluster(binaries=[ETCD, which("etcd"), ETCD], flags=["--enable-v2"]).start()
    cluster.leader()
    url, new_url = cluster.members[0].url, f"http://127.0.0.1:{free_port()}"
    answers = []
    for client in (stock(), ETCDCTL):
        def typed(*words, client=client):
            return call(client, ["--endpoints", url, "--no-sync", *words])  # another member may lag
        end = time.monotonic() + 30
        while (added := typed("member", "add", "new", new_url))[0] != 0 and time.monotonic() < end:
            time.sleep(0.1)  # until its members know each other for some seconds
        listed = subprocess.run([client, "--endpoints", url, "--no-sync", "member", "list"], capture_output=True, text=True,
                                timeout=30, env=ENVIRONMENT, check=True).stdout  # with the ids
        new = re.search(r"^(\w+)\[unstarted", listed, re.M)[1]
        got = [added, typed("member", "update", new, new_url + "0"), typed("member", "list"), typed("cluster-health"),
               typed("member", "add", "again", new_url + "0"), typed("member", "remove", new), typed("member", "remove", new),
               typed("member", "update", new, new_url)]
        answers.append([(code, sorted(out.replace(new, "NEW").splitlines()), errors.replace(new, "NEW"))
                        for code, out, errors in got])
    equal(answers[1], answers[0])
    equal([answer[0] for answer in answers[0]], [0, 0, 0, 5, 1, 0, 1, 1])
    cluster.members[2].kill()
    cluster.leader()  # it may have been the one
    equal(call(ETCDCTL, ["--endpoints", url, "cluster-health"])[1].splitlines()[-1], "cluster is degraded")
    cluster.stop()


@test
def certificates_are_shown_and_checked():
    authority = Authority()
    server = SecureServer(authority, authority.sign("server", "IP:127.0.0.1"), authority.sign("client"), flags=["--enable-v2"])
    server.start()
    mine = ["--cert-file", server.client[0], "--key-file", server.client[1]]
    variables = {"ETCDCTL_CERT_FILE": server.client[0], "ETCDCTL_KEY_FILE": server.client[1],
                 "ETCDCTL_CA_FILE": authority.ca, "ETCDCTL_ENDPOINTS": server.url}
    for client in (stock(), ETCDCTL):
        equal(call(client, ["--endpoints", server.url, "--ca-file", authority.ca, *mine, "set", "a", "1"]), (0, "1\n", ""))
        equal(call(client, ["get", "a"], env=variables), (0, "1\n", ""))
        equal(call(client, ["cluster-health"], env=variables)[0], 0)
        for words in (["--ca-file", authority.ca], mine, []):
            equal(call(client, ["--endpoints", server.url, *words, "get", "a"])[0] in (2, 4), True)
    server.stop()
    server = Server(which("etcd"), flags=["--enable-v2", "--advertise-client-urls", f"https://127.0.0.1:{free_port()}"]).start()
    for client in (stock(), ETCDCTL):  # a member that says it speaks TLS, and does not
        code, out, _ = call(client, ["--endpoints", server.url, "cluster-health"])
        equal((code, "connection refused" in out, out.splitlines()[-1]), (5, True, "cluster is unavailable"))
    server.stop()


@test
@long_tier
def users_roles_and_passwords_are_managed_alike():
    root = "-u root:pw "
    compare(["user list", "user add root:pw", "user add root:pw", "user add ann:a:b", "user list", "user get ann",
             "user get nosuch", "user get", "role list", "role add dev", "role add dev", "role add", "role get dev",
             "role get nosuch", "role grant dev --path /dev/* --readwrite", "role grant dev --path /dev/* --read",
             "role grant dev --path /x --write", "role revoke dev --path /x --write", "role revoke dev --path /y --read",
             "role grant dev", "role grant dev --path x --read", "role grant dev --path /x", "role get dev",
             "role grant dev --path /x --read --write", "user grant ann --roles dev", "user grant ann",
             "user grant ann --roles dev", "user grant ann --roles dev --roles guest", "user get ann", "user grant ann --roles none",
             "auth enable", "auth enable", "auth enable x", "user list", root + "user list", root + "auth enable",
             "set foo bar", "-u ann:a:b set /dev/x 1", "-u ann:a:b get /dev/x", "-u ann:wrong get /dev/x",
             root + "role revoke guest --path /* --readwrite", "get /dev/x", "-o json get /dev/x",
             "-u ann:a:b ls /", root + "get /dev/x", "auth disable", root + "user revoke ann --roles dev",
             root + "user remove ann", root + "user remove ann", root + "role remove dev", root + "role remove dev",
             root + "role remove root", root + "auth disable", "auth disable", "role list"])


@test
def a_password_is_asked_for_where_it_is_missing():
    server = Server(which("etcd"), flags=["--enable-v2"]).start()
    base = ["--endpoints", server.url]
    equal(call(ETCDCTL, [*base, "user", "add", "root"], "secret\n")[:2], (0, "New password: \nUser root created\n"))
    equal(call(ETCDCTL, [*base, "auth", "enable"])[0], 0)
    equal(call(ETCDCTL, [*base, "-u", "root", "user", "list"], "secret\n")[:2], (0, "Password: \nroot\n"))
    equal(call(ETCDCTL, [*base, "user", "list"], env={"ETCDCTL_USERNAME": "root:secret"})[:2], (0, "root\n"))
    equal(call(ETCDCTL, [*base, "-u", "root:secret", "user", "passwd", "root"], "new\n")[:2],
          (0, "New password: \nPassword updated\n"))
    equal(call(ETCDCTL, [*base, "-u", "root:new", "user", "get", "root"])[:2], (0, "User: root\nRoles:  root\n"))


def await_watchers(server, count):
    wait_until(lambda: f'"watchers":{count}' in server.get("/v2/stats/store")[2], f"there are not {count} watches", 20)


def watching(server, binary, words):
    """A watch that has begun: the server counts it."""
    await_watchers(server, 0)  # the last one may not have been missed yet
    process = subprocess.Popen([binary, "--endpoints", server.url] + words, stdout=subprocess.PIPE,
                               stderr=subprocess.PIPE, text=True, env=ENVIRONMENT)
    try:
        await_watchers(server, 1)
    except AssertionError:
        process.kill()
        raise
    return process


@test
def a_watch_tells_the_next_event_or_all_until_an_interrupt():
    trio = Trio()
    answers = []
    for binary in trio.each():
        server, base, got = trio.server, ["--endpoints", trio.server.url], []
        for words, changes in ((["watch", "foo"], ["set foo 1"]),
                               (["-o", "json", "watch", "foo"], ["set foo 2 --ttl 1000"]),
                               (["watch", "/", "-r"], ["mkdir d", "rm foo"]),
                               (["-o", "extended", "watch", "--recursive", "d"], ["set d/x 1"])):
            process = watching(server, binary, words)
            for change in changes:
                call(stock(), base + change.split())
            got.append((*map(normal, process.communicate(timeout=20)), process.returncode))
        got.append(call(binary, [*base, "watch", "d/x", "--after-index", "1"]))
        process = watching(server, binary, ["watch", "-f", "foo"])
        for i in range(3):
            call(stock(), [*base, "set", "foo", f"value {i}"])
            equal(process.stdout.readline(), f"value {i}\n")
        process.send_signal(signal.SIGINT)
        got.append((*process.communicate(timeout=20), process.returncode))
        answers.append(got)
    equal(answers[1:], [answers[0]] * 2)
    equal(answers[0][0], ("1\n", "", 0))


@test
def exec_watch_runs_a_program_for_each_event():
    server = Server(which("etcd"), flags=["--enable-v2"]).start()
    show = 'echo "$ETCD_WATCH_ACTION $ETCD_WATCH_KEY $ETCD_WATCH_VALUE $ETCD_WATCH_MODIFIED_INDEX"'
    for binary, words in ((stock(), ["--recursive", "/d", "--"]), (ETCDCTL, ["--recursive", "/d", "--"]),
                          (ETCDCTL, ["/d/a", "--"])):
        process = watching(server, binary, ["exec-watch", *words, "sh", "-c", show])
        for i in range(2):
            answer = call(stock(), ["--endpoints", server.url, "-o", "json", "set", "/d/a", f"v {i}"])
            index = re.search(r'"modifiedIndex":(\d+)', answer[1]).group(1)
            equal(process.stdout.readline(), f"set /d/a v {i} {index}\n")
        process.send_signal(signal.SIGINT)
        equal((*process.communicate(timeout=20), process.returncode), ("", "", 0))
    process = watching(server, ETCDCTL, ["exec-watch", "/d/a", "--", "/no/such/program"])
    call(stock(), ["--endpoints", server.url, "set", "/d/a", "x"])
    output = process.communicate(timeout=20)
    equal(process.returncode, 1)
    contains(output[1], "fork/exec /no/such/program: no such file or directory")


@test
def lists_blanks_and_servers_without_the_v2_api_are_understood():
    """Where etcdctl 3.4 takes "a,b" for one role, stores the first word of a value, or takes a server for none of etcd's."""
    server = Server(flags=["--enable-v2"]).start()
    here = ["--endpoints", server.url]
    for words in ("user add ann:pw", "role add dev", "role add ops", "user grant ann --roles|dev, ops"):
        command, _, blanks = words.partition("|")
        equal(call(ETCDCTL, here + command.split() + ([blanks] if blanks else []))[0], 0, words)
    equal(call(ETCDCTL, ["--endpoints", f"{server.url}, {server.url}", "ls"])[0], 0)
    equal(call(ETCDCTL, here + ["user", "get", "ann"])[1].split(), ["User:", "ann", "Roles:", "dev", "ops"])
    equal(call(ETCDCTL, here + ["user", "revoke", "ann", "--roles", "dev,ops"])[0], 0)
    for command in ("set", "mk", "update"):
        code, out, err = call(ETCDCTL, here + [command, "a", "b", "c"])
        equal((code, out, err), (1, "", "Error:  too many arguments: a value with spaces must be quoted\n"))
    server.stop()
    server.flags = []
    server.start()
    for words in ("get k", "ls", "cluster-health", "member list", "user list"):
        code, _, err = call(ETCDCTL, here + words.split())
        equal(code != 0, True, words)
        contains(err, "start it with --enable-v2", words)
    server.stop()


run()
