"""What a member keeps follows the present members, users and rules, however many there have been."""
import json

from harness import IS_LONG, equal, free_port, run, test
from metrics_port import ServerWithMetricsPort
from pbtiny import Client, delete_request, message, parse, put_request

# The short form also passes the caps of 512 series of rules and of 64 followers.
ROUNDS = 1000 if IS_LONG else 150


def call(client, method, request, token=None):
    code, details, reply = client.call(f"/etcdserverpb.{method}", request, [("token", token)] if token else ())
    equal(code, "OK", f"{method}: {details}")
    return dict(parse(reply))


def log_in(client, user):
    return call(client, "Auth/Authenticate", message(f1=user, f2=b"pw"))[2].decode()


def add_user(client, user, role, token=None):
    call(client, "Auth/UserAdd", message(f1=user, f2=b"pw"), token)
    call(client, "Auth/UserGrantRole", message(f1=user, f2=role), token)


@test
def replaced_members_users_and_rules_leave_no_series():
    server = ServerWithMetricsPort(flags=["--unsafe-no-fsync", "--bcrypt-cost=4", "--enable-v2"]).start()
    client, port = Client(server), free_port()
    call(client, "Auth/RoleAdd", message(f1=b"app"))
    call(client, "Auth/RoleGrantPermission", message(f1=b"app", f2=message(f1=2, f2=b"u", f3=b"v")))
    add_user(client, b"root", b"root")
    call(client, "Auth/AuthEnable", b"")
    root, counts = log_in(client, b"root"), []
    for number in range(1, ROUNDS + 1):
        user = b"u%d" % number
        rules = {b"__etcdc_rules/user/" + user: b'{"requests_per_second":100}', b"__etcdc_rules/quota/" + user: b'{"max_keys":0}'}
        peer_url = b"http://127.1.%d.%d:%d" % (*divmod(number, 256), port)  # an ID is a hash of the URL and the second
        member = dict(parse(call(client, "Cluster/MemberAdd", message(f1=peer_url, f2=True), root)[2]))[1]
        add_user(client, user, b"app", root)
        for key, value in rules.items():
            call(client, "KV/Put", put_request(key, value), root)
        equal(client.call("/etcdserverpb.KV/Put", put_request(user), [("token", log_in(client, user))])[0], "RESOURCE_EXHAUSTED")
        if number in (10, ROUNDS):
            counts.append(sum(line[0] != "#" for line in server.get("/metrics")[2].splitlines()))
            call(client, "KV/Put", put_request(b"__etcdc_rules/quota/" + user, b'{"max_keys":1}'), root)  # keeps its count
            equal(server.metric(f'etcdc_quota_exceeded_total{{limit="max_keys",mode="enforce",rule="quota u{number}"}}'), 1)
            equal(list(json.loads(server.get("/v2/stats/leader")[2])["followers"]), [f"{member:x}"])
        call(client, "Cluster/MemberRemove", message(f1=member), root)
        call(client, "Auth/UserDelete", message(f1=user), root)
        for key in rules:
            call(client, "KV/DeleteRange", delete_request(key), root)
    print(f"# series after 10 and {ROUNDS}: {counts}")
    assert counts[1] <= 1.1 * counts[0], counts


run()
