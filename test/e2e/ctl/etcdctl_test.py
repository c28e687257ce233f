"""Ordinary command lines and inputs of etcdctl, also those that Go's etcdctl misreads or refuses."""
import json
import signal
import subprocess
import threading

from harness import ETCDCTL, Server, alarm_comes, contains, ctl, equal, if_official, long_tier, official, quick_tier, run, test
from certificates import Authority, SecureServer
from cluster import Cluster


def refused(server, *words, says, status=128, **options):
    code, out, err = ctl(server, *words, check=False, **options)
    equal((code, out), (status, ""), err)
    contains(err, says)


# ---- keys ----


@test
def a_value_with_blanks_needs_quotes():
    server = Server().start()
    ctl(server, "put", "a", "old")
    refused(server, "put", "a", "b", "c", says="too many arguments: put takes a key and a value. A value with spaces must be "
                                               "quoted: put a 'b c'")
    refused(server, "get", "a", "b", "c", says="get command needs one argument as key and an optional argument as range_end")
    refused(server, "watch", "a", "b", "c", says="bad number of arguments")
    equal(ctl(server, "get", "a")[1], "a\nold\n")
    server.stop()


TXN = """\
mod("j") = "0"
lease("j") = "0"

put j '{"a":1,"b":"c d"}'
put k "two words" --lease=0

get j

"""
WRITTEN = "j\n{\"a\":1,\"b\":\"c d\"}\nk\ntwo words\n"


def as_saved(text):
    """What editors, Windows and people make of the text: (name, bytes, part of the refusal or None)."""
    curly = text.replace('mod("j")', "mod(\u201cj\u201d)")
    yield "clean", text.encode(), None
    yield "byte order mark", b"\xef\xbb\xbf" + text.encode(), None
    yield "CRLF", text.replace("\n", "\r\n").encode(), None
    yield "CRLF and a mark", b"\xef\xbb\xbf" + text.replace("\n", "\r\n").encode(), None
    yield "tabs", text.replace(" ", "\t").replace("c\td", "c d").replace("two\twords", "two words").encode(), None
    yield "blanks at the ends", "".join(f"  {line} \t\n" for line in text.splitlines()).encode(), None
    yield "UTF-16", text.encode("utf-16"), "the input is UTF-16"
    yield "UTF-16, no mark", text.encode("utf-16-le"), "the input is UTF-16"
    yield "CR", text.replace("\n", "\r").encode(), "CR line"
    yield "typographic quotes", curly.encode(), "typographic quotes"
    yield "typographic quotes in a put", text.replace('"two words"', "\u201ctwo words\u201d").encode(), "typographic quotes"
    yield "no empty line at the end", text.rstrip("\n").encode(), "empty line"
    yield "no quotes", text.replace("'", "").encode(), """put j '{"a":1,"b":"c d"}'"""
    yield "a quote left open", text.replace('words"', "words").encode(), 'unterminated quote: "two words'


@test
@quick_tier
def a_transaction_is_read_as_people_save_it():
    server = Server().start()
    for name, text, refusal in as_saved(TXN):
        ctl(server, "del", "", "--prefix")
        done = subprocess.run([ETCDCTL, "--endpoints", server.url, "txn"], input=text, capture_output=True, check=False, timeout=30)
        stored = ctl(server, "get", "", "--prefix")[1]
        if refusal is None:
            equal((done.returncode, done.stdout, stored), (0, b"SUCCESS\n\nOK\n\nOK\n", WRITTEN), name)
        else:
            equal((done.returncode != 0, done.stdout, stored), (True, b"", ""), name)
            contains(done.stderr.decode(), refusal, name)
    server.stop()


@test
@quick_tier
def a_transaction_compares_leases_by_their_hexadecimal_id():
    server = Server().start()
    lease = ctl(server, "lease", "grant", "500")[1].split()[1]
    ctl(server, "put", "k", "v", "--lease", lease)
    for compare, said in ((f'lease("k") = "{lease}"', "SUCCESS"), ('lease("k") != "0"', "SUCCESS"), ('lease("k") = "0"', "FAILURE")):
        equal(ctl(server, "txn", stdin=compare + "\n\n\n\n")[1], said + "\n", compare)
    server.stop()


# ---- formats ----


@test
def tables_and_hexadecimal_json_show_keys_leases_and_alarms():
    server = Server(flags=["--quota-backend-bytes", "200000"]).start()
    lease = ctl(server, "lease", "grant", "500")[1].split()[1]
    ctl(server, "put", "key", "a value", "--lease", lease)
    table = ctl(server, "get", "key", "-w", "table")[1].splitlines()
    equal([cell.strip() for cell in table[1].strip("|").split("|")], ["KEY", "VALUE", "CREATE REVISION", "MOD REVISION", "VERSION", "LEASE"])
    equal([cell.strip() for cell in table[3].strip("|").split("|")], ["key", "a value", "2", "2", "1", lease])
    contains(ctl(server, "lease", "list", "-w", "table")[1], f"| {lease} |")

    def hexadecimal(*words):
        return json.loads(ctl(server, *words, "-w", "json-hex")[1])

    member = ctl(server, "member", "list")[1].split(",")[0]
    shown = hexadecimal("get", "key")
    equal((shown["header"]["member_id"], shown["kvs"][0]["key"], shown["kvs"][0]["value"]), (member, "6b6579", "612076616c7565"))
    equal(shown["kvs"][0]["lease"], lease.lstrip("0"))
    equal(hexadecimal("put", "key", "v", "--prev-kv")["prev_kv"]["key"], "6b6579")
    equal(hexadecimal("lease", "timetolive", lease, "--keys")["keys"], None)
    ctl(server, "put", "key", "v", "--lease", lease)
    equal(hexadecimal("lease", "timetolive", lease, "--keys")["keys"], ["6b6579"])
    equal(hexadecimal("del", "key", "--prev-kv")["prev_kvs"][0]["key"], "6b6579")

    while ctl(server, "put", "big", "x" * 50000, check=False)[0] == 0:
        pass
    alarm_comes(server)
    equal(ctl(server, "alarm", "list")[1], f"memberID:{int(member, 16)} alarm:NOSPACE ({member}, default)\n")
    contains(ctl(server, "alarm", "list", "-w", "table")[1], f"| {member} | default | NOSPACE |")
    server.stop()


@test
def a_watch_in_json_says_why_it_was_canceled():
    server = Server().start()
    for _ in range(3):
        ctl(server, "put", "k", "v")
    ctl(server, "compaction", "4")
    go = official("3.7") + "/etcdctl"
    said = [json.loads(ctl(server, "watch", "k", "--rev=2", "-w", "json", binary=binary, check=False)[1].splitlines()[0])
            for binary in (None, go)]
    equal(list(said[0]), list(said[1]))
    equal({name: said[0][name] for name in ("CompactRevision", "Canceled", "CancelReason")},
          {name: said[1][name] for name in ("CompactRevision", "Canceled", "CancelReason")})
    server.stop()


# ---- users and roles ----


@test
def a_password_from_standard_input_is_the_whole_line():
    server = Server().start()
    for end in ("\n", "\r\n", ""):
        ctl(server, "user", "add", "root", "--interactive=false", stdin="two  words" + end)
        ctl(server, "auth", "enable")
        equal(ctl(server, "--user", "root:two  words", "user", "list")[1], "root\n")
        refused(server, "--user", "root:two", "user", "list", says="invalid user ID or password", status=2)
        ctl(server, "--user", "root:two  words", "auth", "disable")
        ctl(server, "user", "delete", "root")
    server.stop()


@test
@quick_tier
def auth_enable_makes_the_role_of_root():
    for binary in (None, *if_official("3.7")):
        server = Server(binary=binary).start()
        ctl(server, "user", "add", "root:pw")
        equal(ctl(server, "auth", "enable")[1], "Authentication Enabled\n")
        contains(ctl(server, "--user", "root:pw", "role", "get", "root")[1], "Role root\n")
        contains(ctl(server, "--user", "root:pw", "user", "get", "root", "--detail")[1], "Role root\n")
        server.stop()


@test
@quick_tier
def permissions_are_granted_and_shown():
    server = Server().start()
    ctl(server, "role", "add", "r")
    refused(server, "role", "grant-permission", "r", "rw", "k", says="invalid permission type: rw (valid values: read, write and readwrite)")
    refused(server, "role", "grant-permission", "r", "read", "a", "b", "--prefix", says="unexpected endkey argument with --prefix flag")
    refused(server, "role", "grant-permission", "r", "read", "a", "b", "c", says="too many arguments")
    ctl(server, "role", "grant-permission", "r", "read", "")
    equal(json.loads(ctl(server, "role", "get", "r", "-w", "json")[1])["perm"], [{"key": "AA=="}])
    ctl(server, "role", "revoke-permission", "r", "")
    ctl(server, "role", "grant-permission", "r", "readwrite", "k")
    ctl(server, "user", "add", "u:pw")
    ctl(server, "user", "grant-role", "u", "r")
    shown = json.loads(ctl(server, "user", "get", "u", "--detail", "-w", "json")[1])
    equal((shown["roles"], shown["permissions"]), (["r"], [{"role": "r", "perm": [{"permType": 2, "key": "aw=="}]}]))
    server.stop()


# ---- members ----


def with_users(server):
    ctl(server, "user", "add", "root:pw")
    ctl(server, "auth", "enable")


@test
def a_member_that_is_up_is_reported_beside_one_that_is_down():
    cluster = Cluster().start()
    with_users(cluster.members[0])
    up, down = cluster.members[0], cluster.members[2]
    down.stop()
    both = ("--user", "root:pw", "--endpoints", down.url)  # beside the one of `up`
    here = up.url.replace("http://", "")
    for words, line in ((("endpoint", "status"), f"{here}, "), (("endpoint", "health"), f"{here} is healthy"),
                        (("endpoint", "hashkv"), f"{here}, "), (("defrag",), f"Finished defragmenting etcd member[{here}]")):
        status, out, err = ctl(up, *both, *words, check=False)
        equal((status, len(out.splitlines())), (1 if "health" in words else 2, 1), f"{words}: {out}{err}")
        contains(out, line)
        contains(err, down.url)
    equal(len(ctl(up, *both, "member", "list")[1].splitlines()), 3)
    equal(ctl(up, *both, "alarm", "list")[1], "")
    refused(up, "--user", "root:bad", "endpoint", "status", says="invalid user ID or password", status=2)
    cluster.stop()


@test
def a_failed_login_has_the_exit_status_of_upstream():
    upstream = official("3.7") + "/etcdctl"
    up, down = Server(flags=["--bcrypt-cost=4"]).start(), Server()
    with_users(up)
    lines = ["get a", "move-leader 1", "member list", f"snapshot save {up.dir}/s.db"]
    lines += [line + flag for line in ("endpoint status", "endpoint health", "endpoint hashkv", "defrag") for flag in ("", " --cluster")]
    for server, flags in ((down, "--user=root:pw --dial-timeout=100ms --command-timeout=100ms"), (up, "--user=root:bad")):
        for line in lines:
            ours, theirs = (ctl(server, *flags.split(), *line.split(), binary=binary, check=False)[0] for binary in (None, upstream))
            equal(ours, theirs, f"{flags} {line}")
    up.stop()


@test
def an_endpoint_that_asks_for_a_user_is_healthy():
    server = Server().start()
    with_users(server)
    contains(ctl(server, "endpoint", "health")[1], "is healthy")
    contains(ctl(server, "endpoint", "health", "10.0.0.1:2379")[2], '"10.0.0.1:2379" is ignored: use --endpoints to select')
    server.stop()


authority = Authority()
shown = authority.sign("server", "IP:127.0.0.1")


@test
@long_tier
def a_certificate_is_a_login_while_roles_change():
    """A write that a change of the roles has overtaken is refused, and sent again."""
    server = SecureServer(authority, shown, client=authority.sign("root", use="clientAuth"), flags=["--bcrypt-cost", "4"]).start()
    mine = server.credentials()
    for words in ("user add root --no-password", "role add r", "auth enable"):
        ctl(server, *mine, *words.split())
    failures = []

    def write():
        for at in range(60):
            failures.extend(ctl(server, *mine, "put", f"k{at}", "v", check=False)[2].splitlines())

    writers = [threading.Thread(target=write) for _ in range(2)]
    for writer in writers:
        writer.start()
    while any(writer.is_alive() for writer in writers):
        ctl(server, *mine, "role", "grant-permission", "r", "read", "k")
        ctl(server, *mine, "role", "revoke-permission", "r", "k")
    equal([line for line in failures if line.startswith("Error")], [])
    server.stop()


@test
def without_a_check_of_certificates_tls_is_spoken_and_cleartext_where_there_is_none():
    secure = SecureServer(authority, shown).start()
    plain = Server().start()
    for server in (secure, plain):
        endpoint = f"127.0.0.1:{server.port}"
        for words, variables in ((["--insecure-skip-tls-verify"], {}), ([], {"ETCDCTL_INSECURE_SKIP_TLS_VERIFY": "true"})):
            done = subprocess.run([ETCDCTL, "--endpoints", endpoint, *words, "put", "k", "v"], env=variables, capture_output=True,
                                  text=True, timeout=30, check=False)
            equal((done.returncode, done.stdout, done.stderr), (0, "OK\n", ""), endpoint)
        server.stop()


@test
def blanks_in_a_list_of_urls_belong_to_no_url():
    server = Server().start()
    said = ctl(server, "member", "add", "new", "--learner", "--peer-urls", "http://127.0.0.1:1, http://127.0.0.1:2")[1]
    contains(said, "new=http://127.0.0.1:1,new=http://127.0.0.1:2")
    server.stop()


# ---- locks ----


@test
def a_lock_is_given_back_silently_however_often_it_is_interrupted():
    server = Server().start()
    for _ in range(20):
        holder = subprocess.Popen([ETCDCTL, "--endpoints", server.url, "lock", "m"], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        holder.stdout.readline()
        holder.send_signal(signal.SIGINT)
        holder.send_signal(signal.SIGINT)
        _, err = holder.communicate(timeout=30)
        equal((holder.returncode, err), (0, ""))
        equal(ctl(server, "get", "m", "--prefix")[1], "")
    server.stop()


run()
