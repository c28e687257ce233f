"""`export --access`, `import --access` and `import --if-unchanged`, with etcd.c and upstream etcd."""
import json
import os
import random
import re
import time

from harness import IS_LONG, Server, contains, ctl, equal, in_this_tier, official, pick_seed, run, scratch, test, wait_until, which
from auth_clients import FAST_LOGINS, GrpcCall, jwt_flag, token_of
from backups import Backup
from certificates import Authority, SecureServer
from grpc_proxy import Proxy
from pbtiny import Client, message

ROOT = "--user=root:rootpw"
TEAM = """- role: web
  permissions:
    - {access: readwrite, prefix: web/}
    - {access: read, key: shared}
- user: web
  roles: [web]
  no_password: true
"""
RULES = """- quota: web/
  max_bytes: 1MB
- limit: address 10.1.2.3/8
  watchers: 5
"""


def secured(binary=None, flags=()):
    server = Server(binary=binary, flags=[*FAST_LOGINS, *flags]).start()
    for words in ("user add root:rootpw", "auth enable"):
        ctl(server, *words.split())
    return server


def apply(server, text, *flags, user=ROOT):
    return ctl(server, user, "--command-timeout=50s", "--dial-timeout=50s", "import", "--access", *flags, stdin=text, check=False)


def export(server, *flags):
    return ctl(server, ROOT, "export", "--access", *flags)[1]


def refused(server, text, status, error, *flags, **options):
    before = export(server)
    got, _, errors = apply(server, text, *flags, **options)
    equal(got, status, errors)
    contains(errors, error)
    equal(export(server), before)


@test
def a_file_is_applied_once_and_a_dry_run_shows_drift():
    server = secured(flags=[jwt_flag()])  # Each change makes the caller's token stale.
    status, diff, _ = apply(server, TEAM + RULES, "--dry-run", "--exit-code")
    changes = ["+ limit address 10.0.0.0/8: watchers=5", "+ quota web/: max_bytes=1000000", "+ role web", "+ role web: read key shared",
               "+ role web: readwrite prefix web/", "+ user web", "+ user web: role web"]
    equal((status, diff.splitlines()), (8, [*changes, "7 created, 0 updated, 0 deleted (dry run: nothing is written)"]))
    equal(json.loads(apply(server, TEAM, "--dry-run", "--exit-code", "-w", "json")[1])["outcome"], "complete")
    equal(apply(server, TEAM + RULES)[:2], (0, "\n".join([*changes, "7 created, 0 updated, 0 deleted\n"])))
    state = ctl(server, ROOT, "auth", "status")[1], ctl(server, ROOT, "get", "x", "-w", "json")[1]
    for text in (TEAM + RULES, export(server)):
        equal(apply(server, text, "--prune-all"), (0, "0 created, 0 updated, 0 deleted\n", ""))
        equal(apply(server, text, "--dry-run", "--exit-code")[0], 0)
    equal((ctl(server, ROOT, "auth", "status")[1], ctl(server, ROOT, "get", "x", "-w", "json")[1]), state)

    narrowed = TEAM.replace("readwrite", "read")
    refused(server, narrowed, 1, "deleting 1 item needs --max-deletes")
    refused(server, narrowed, 1, "would delete 3 items", "--prune-all", "--max-deletes=2")
    report = json.loads(apply(server, narrowed, "--prune-all", "--max-deletes=3", "-w", "json")[1])
    equal((report["outcome"], report["deleted"], len(report["changes"])), ("complete", 3, 3))
    equal(apply(server, "[]\n", "--prune-all", "--max-deletes=2")[0], 0)
    equal(re.findall(r'- (\w+): "(.*)"', export(server)), [("role", "root"), ("user", "root")])


@test
def a_mistake_in_the_file_changes_nothing():
    server = secured()
    whole = export(server)
    for text, error in ((TEAM.replace("permissions", "permisions"), 'stdin:2: unknown field "permisions"'),
                        (TEAM.replace("web/", '""'), "the prefix is empty"), (TEAM.replace("web/", ""), "stdin:3"),
                        (TEAM.replace("[web]", "web"), "must be a list"), (TEAM.replace("[web]", "[wbe]"), "has the role wbe"),
                        (TEAM.replace("- user", "  user"), "unknown field"), (TEAM + TEAM, "is also on line"),
                        (TEAM + "  password: x\n", 'unknown field "password"'), (TEAM[:-1], "may be truncated"), ("", "empty"),
                        (whole[:whole.rindex("# end")], "truncated"), (RULES.replace("1MB", "lots"), "must be a size"),
                        (TEAM.replace("key: shared", "key: b, range_end: a"), "range_end"), ("- key: a\n  value: b\n", "without --access"),
                        (TEAM.replace("key: shared", "from_key: yes"), "not a switch"), (TEAM.replace("key: shared", "from_key: 1"), "not a switch"),
                        (TEAM.replace("key: shared", 'from_key: ""'), "key is empty"), (TEAM.replace("web/", "true"), "not a switch"),
                        (TEAM.replace("user: web", "user: False"), "must be a string"), (TEAM.replace("[web]", "[~]"), "must be a string"),
                        (RULES.replace("web/", '""'), "add all_keys"), (RULES.replace("web/", "web/\n  all_keys: true"), "must have the prefix"),
                        ('[{"user": 7}]', "must be a string"), ('{"header": {}}', "an entry needs"),
                        ("- {role: a, <<: {permisions: []}}\n", "unknown field")):
        refused(server, text, 3, error)
    refused(server, TEAM.replace("web/", '"web/*"'), 1, "not a wildcard")
    contains(ctl(server, ROOT, "import", stdin=TEAM, check=False)[2], "add --access")
    path = os.path.join(scratch("file"), "access.yaml")
    with open(path, "w", encoding="utf-16", newline="\r\n") as file:
        file.write(TEAM)
    ctl(server, ROOT, "import", "--access", path)
    equal(apply(server, TEAM, "--dry-run", "--exit-code")[0], 0)
    proxy = Proxy([server], "--namespace=ns/").start()
    equal(apply(proxy, RULES)[0], 7)


@test
def a_quota_on_all_keys_needs_all_keys_except_in_an_export_of_0_6():
    server = secured()
    stored = '# etcdctl export: incomplete unless the end marker follows\n- quota: ""\n  max_keys: 1000\n# end of etcdctl export\n'
    equal(apply(server, stored)[0], 0)
    whole = export(server)
    contains(whole, '- quota: ""\n  all_keys: true\n  max_keys: 1000\n')
    refused(server, whole.replace("  all_keys: true\n", ""), 3, "the prefix is empty")
    refused(server, whole.removesuffix("# end of etcdctl export\n"), 3, "truncated")


@test
def a_list_that_only_begins_like_json_is_yaml():
    server = Server().start()
    equal(apply(server, "[] # nothing yet\n")[0], 0)
    for i, form in enumerate(('[{"role": "NAME"}]\n# a comment\n', '[{"role": "NAME"},]\n', "[{'role': 'NAME'}]\n", '[{"role": NAME}]\n')):
        equal(apply(server, form.replace("NAME", f"web{i}"))[0], 0, form)
    equal(ctl(server, "role", "list")[1].split(), [f"web{i}" for i in range(4)])


@test
def json_and_merge_keys_mean_the_same_as_plain_yaml():
    server = secured()
    text = """- role: !!binary AQ==
  permissions: [&read {access: read, prefix: 007}, {<<: *read, prefix: "\U0001f600"}]
- &user {user: no, roles: [!!binary AQ==], no_password: true}
- {<<: *user, user: b}
- {quota: !!binary "true", max_keys: 5}
- {quota: "", all_keys: true, max_keys: 1000}
"""
    equal(apply(server, text)[0], 0)
    whole, entries = export(server), json.loads(export(server, "-w", "json"))
    equal(entries, [{"role": {"base64": "AQ=="}, "permissions": [{"access": "read", "prefix": prefix} for prefix in ("007", "\U0001f600")]},
                    {"role": "root", "permissions": []},
                    *({"user": user, "roles": [{"base64": "AQ=="}]} for user in ("b", "no")), {"user": "root", "roles": ["root"]},
                    {"quota": "", "all_keys": True, "max_keys": 1000}, {"quota": {"base64": "true"}, "max_keys": 5}])
    for form in whole, json.dumps(entries, indent="\t"), "".join(map(json.dumps, entries)):
        equal(apply(server, "[]", "--prune-all", "--max-deletes=9")[0], 0)
        equal((apply(server, form)[0], export(server)), (0, whole), form)
    equal(ctl(server, ROOT, "export", "--access", "--yaml", env={"ETCDCTL_WRITE_OUT": "json"})[1], whole)
    contains(ctl(server, ROOT, "export", "--yaml", "-w", "json", check=False)[2], "cannot be combined")
    for words in ("quota set a/ --max-bytes=1GB", "quota list"):
        contains(ctl(server, ROOT, *words.split())[2], "overcommitted")


@test
def neither_root_nor_the_caller_is_locked_out():
    authority = Authority()
    server = SecureServer(authority, authority.sign("server", "IP:127.0.0.1"), client=authority.sign("ops"), flags=FAST_LOGINS).start()
    server.ctl_flags = server.credentials()
    for words in ("user add root:rootpw", "user add ops:opspw", "user grant-role ops root", "auth enable"):
        ctl(server, *words.split())
    for user in ("--user=ops:opspw", "--user="):  # The second is the certificate's.
        for text, flags in (("- user: ops\n", ()), ("- user: root\n", ()), ("[]\n", ("--prune-all",)),
                            ("- limit: user ops\n  requests_per_second: 0\n", ()),
                            ("- limit: user root\n  read_bytes_per_second: 1\n", ()),
                            ("- limit: address 127.0.0.0/8\n  connections: 0\n", ()),
                            (f"- user: ops\n  roles: [root]\n  password_hash: $2a$04${'a' * 53}\n", ())):
            refused(server, text, 1, "lock you out", "--max-deletes=9", *flags, user=user)
    # Behind a proxy with its own certificate, the cluster may take the command for any user with the role root.
    for words in ("user add gateway:pw", "user grant-role gateway root"):
        ctl(server, ROOT, *words.split())
    text = "- {user: gateway, roles: [root], no_password: true}\n"
    refused(server, text, 1, "lock you out", "--max-deletes=1", user="--user=")
    equal(apply(server, text, "--max-deletes=1")[0], 0)
    equal(apply(server, "[]\n", "--prune-all", "--max-deletes=2")[0], 0)
    closed = "- limit: default\n  requests_per_second: 0\n"
    contains(ctl(Server().start(), "import", "--access", stdin=closed, check=False)[2], "lock you out")
    equal(apply(server, closed)[0], 0, "the default does not apply to root")


def random_file(draw):
    """Returns the text, and the users who may read the key a/k. Ranges share first keys, which upstream treats specially."""
    ranges = ("prefix: a/", "key: a/, range_end: a/z", "from_key: a/", "key: a/k", "all_keys: true")
    roles = {f"r{number}": {one: draw.choice(("read", "write", "readwrite")) for one in draw.sample(ranges, draw.randint(0, 3))}
             for number in draw.sample(range(4), 3)}
    users = {f"u{number}": draw.sample(sorted(roles), draw.randint(0, 2)) for number in range(3)}
    text = "".join(f"- role: {role}\n  permissions:{'' if granted else ' []'}\n" +
                   "".join(f"    - {{access: {kind}, {one}}}\n" for one, kind in granted.items())
                   for role, granted in roles.items())
    text += "".join(f"- user: {user}\n  roles: [{', '.join(held)}]\n" for user, held in users.items())
    return text, {user for user, held in users.items() if any("read" in kind for role in held for kind in roles[role].values())}


@test
def no_open_watch_loses_a_permission_that_the_file_keeps():
    draw, server, readers = random.Random(pick_seed()), secured(), set()
    client = Client(server)
    for number in range(3):
        ctl(server, ROOT, "user", "add", f"u{number}:u{number}pw")
    for _ in range(100 if IS_LONG else 15):
        watches = {user: GrpcCall(client.channel, "Watch/Watch", message(f1=message(f1=b"a/k")), (("token", token_of(server, user)),))
                   for user in readers}
        equal({call.read()[0] for call in watches.values()} - {"OK"}, set())
        text, readers = random_file(draw)
        equal(apply(server, text, "--prune-all", "--max-deletes=99")[0], 0, text)
        ctl(server, ROOT, "put", "a/k", "v")
        for user, call in watches.items():
            equal(call.read()[0] == "OK", user in readers, f"{user} after\n{text}")
            call.close()


@test
def upstream_gets_the_same_result():
    for version in ("3.4", *in_this_tier("3.5", "3.6", "3.7")):
        draw, ours, theirs = random.Random(pick_seed()), secured(), secured(which("etcd") if version == "3.4" else official(version) + "/etcd")
        wide = "- role: r0\n  permissions: [{access: read, key: a/}, {access: readwrite, prefix: a/}]\n- user: u0\n  roles: [r0]\n"
        odd = '- role: "a b"\n  permissions: [{access: read, prefix: !!binary "/wA="}]\n'
        for text in (wide, wide.replace("readwrite", "write"), odd, *(random_file(draw)[0] for _ in range(6 if IS_LONG else 1))):
            results = [apply(server, text, "--prune-all", "--max-deletes=99") for server in (ours, theirs)]
            equal((results[1], results[1][0]), (results[0], 0), f"{version}\n{text}")
            equal(export(theirs), export(ours), version)
            equal(apply(theirs, export(ours), "--prune-all", "--dry-run", "--exit-code")[0], 0, version)
        refused(theirs, RULES, 1, "does not enforce")
        ctl(theirs, ROOT, "user", "add", "web:webpw")
        refused(theirs, TEAM, 1, "deleting 1 item")
        contains(apply(theirs, TEAM, "--max-deletes=1")[1], "- user web: password")
        equal((apply(theirs, TEAM, "--dry-run", "--exit-code")[0], ctl(theirs, "--user=web:webpw", "get", "web/a", check=False)[0] == 0), (0, False))

        ctl(ours, ROOT, "user", "add", "ann:annpw")
        assert "$2" not in export(ours)
        ann = re.search(r'- user: "ann"\n.*\n  password_hash: .*\n', export(ours, "--with-secrets"))[0]
        if version == "3.4":
            refused(theirs, ann, 1, "accepts no hash")
            equal(apply(theirs, ann, "--accept-partial")[0], 0)
        else:
            equal(apply(theirs, ann)[0], 0)
            token_of(theirs, "ann")
            equal(apply(theirs, ann, "--dry-run", "--exit-code")[0], 0)
            contains(export(theirs, "--with-secrets"), ann)
        contains(Client(theirs).call("/etcdserverpb.Auth/Authenticate", message(f1="ann", f2=""))[1], "authentication failed")
        for server in (ours, theirs):
            ctl(server, ROOT, "auth", "disable")
            errors = apply(server, "- user: ann\n  no_password: true\n", user="--user=")[2]
            contains(errors, "has a password is not checked")
            contains(errors, "every client may read")
            server.stop()


@test
def a_backup_undoes_a_deletion():
    server = secured()
    equal(apply(server, TEAM + RULES)[0], 0)
    ctl(server, ROOT, "user", "add", "ann:annpw")
    before, secrets = export(server), export(server, "--with-secrets")
    with Backup(server.url, ROOT, "--compress") as backup:
        backup.wait_current()
        wait_until(backup.snapshots, "a snapshot")
        then = int(time.time()) + 1
        wait_until(lambda: time.time() > then + 1, "a later second")
        ctl(server, ROOT, "quota", "del", "web/")
        backup.wait_current()
        backup.stop()
    assert "quota" not in export(server, "--backup", backup.folder)
    source = "--backup", backup.folder, f"--at=@{then}"
    equal(apply(server, "[]\n", "--prune-all", "--max-deletes=9")[0], 0)
    _, text, errors = ctl(server, "export", "--access", *source)
    equal(text, before)
    contains(errors, "those of the snapshot of 20")
    equal(apply(server, export(server, *source, "--with-secrets"))[0], 0)
    equal(export(server, "--with-secrets"), secrets)
    token_of(server, "ann")
    contains(ctl(server, ROOT, "export", "--access", "--rev=1", check=False)[2], "require --backup")


@test
def an_import_of_keys_drops_an_unknown_field_only_if_that_is_accepted():
    server, text = Server().start(), '[{"key": "a", "value": "x", "ttl": 30}]'
    for flags, wanted, value in ((), 1, ""), (("--dry-run",), 7, ""), (("--accept-partial",), 0, "x\n"):
        status, _, errors = ctl(server, "import", *flags, stdin=text, check=False)
        equal((status, '"ttl"' in errors, ctl(server, "get", "a", "--print-value-only")[1]), (wanted, True, value), errors)


@test
def an_import_of_keys_can_refuse_to_overwrite_later_changes():
    for binary, form in ((None, "--yaml"), (official("3.7") + "/etcd", "--values-as-json")):
        server = Server(binary=binary).start()

        def load(text, *flags, server=server):
            return ctl(server, "import", "--if-unchanged", *flags, stdin=text, check=False)
        for key in ("edited", "fixed", "deleted"):
            ctl(server, "put", f"c/{key}", f"old {key}")
        text = ctl(server, "export", "c/", "--details", form)[1].replace("old edited", "new")
        equal(load(text, "--dry-run", "--exit-code")[0], 8)
        for words in ("put c/fixed hotfix", "del c/deleted", "put c/added 1"):
            ctl(server, *words.split())
        status, _, errors = load(text, "--prune=c/", "--max-deletes=9")
        equal((status, sorted(re.findall(r'Warning: key "?(c/\w+)', errors))), (1, ["c/added", "c/deleted", "c/fixed"]), errors)
        equal(ctl(server, "get", "c/edited", "--print-value-only")[1], "old edited\n")
        equal(load(text, "--prune=c/", "--max-deletes=9", "--accept-partial")[0], 0)
        equal(ctl(server, "get", "c/", "--prefix", "--print-value-only")[1].split(), ["1", "new", "hotfix"])
        plain = ctl(server, "export", "c/", form)[1]
        equal(load(plain, "--dry-run", "--exit-code")[0], 0)
        contains(load(plain.replace("hotfix", "older"))[2], "has no revisions")


run()
