"""The v2 API with users whom a certificate names: the same answers as etcd 3.4 gives."""
import json
import subprocess

from harness import Skip, equal, run, test, which
from certificates import Authority, SecureServer

authority = Authority()
shown = authority.sign("server", "IP:127.0.0.1,DNS:localhost")
WHO = {name: authority.sign(name, use="clientAuth") for name in ("root", "ann", "stranger")}


def ask(server: SecureServer, who: str, method: str, path: str, data: str = "", login: str = "") -> str:
    """Status and body, without what differs from run to run."""
    name, key = WHO[who]
    kind = "application/json" if data.startswith("{") else "application/x-www-form-urlencoded"
    command = ["curl", "-sS", "-m", "20", "--cacert", authority.ca, "--cert", name, "--key", key, "-X", method, "-w", " %{http_code}",
               "-H", f"Content-Type: {kind}", *(["-d", data] if data else []), *(["-u", login] if login else []), server.url + path]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout.replace("\n", "")


def make(name: str, roles: list[str]) -> str:
    return json.dumps({"user": name, "password": name + "pw", "roles": roles})


RIGHTS = json.dumps({"role": "r", "permissions": {"kv": {"read": ["/a/*"], "write": ["/a/b"]}}})
SETUP = [("PUT", "/v2/auth/users/root", make("root", [])), ("PUT", "/v2/auth/roles/r", RIGHTS), ("PUT", "/v2/auth/users/ann", make("ann", ["r"])),
         ("PUT", "/v2/keys/a/b", "value=1"), ("PUT", "/v2/keys/c", "value=1"), ("PUT", "/v2/auth/enable", "")]
GUEST = json.dumps({"role": "guest", "revoke": {"kv": {"read": ["/*"], "write": ["/*"]}}})
QUESTIONS = [("GET", "/v2/keys/a/b", ""), ("PUT", "/v2/keys/a/b", "value=2"), ("PUT", "/v2/keys/a/c", "value=2"), ("GET", "/v2/keys/c", ""),
             ("GET", "/v2/keys/?recursive=true", ""), ("GET", "/v2/auth/users", ""), ("GET", "/v2/members", ""),
             ("POST", "/v2/members", "{}")]


def answers(binary: str | None) -> list[str]:
    server = SecureServer(authority, shown, client=WHO["root"], binary=binary, flags=["--enable-v2"]).start()
    found = [ask(server, "root", *request) for request in SETUP]
    for guests in ("may do all", "may do nothing"):
        for who in WHO:
            for method, path, data in QUESTIONS:
                for login in ("", "ann:annpw") if (guests, who) == ("may do nothing", "root") else ("",):
                    said = ask(server, who, method, path, data, login)
                    # Of members and directories only who may see them is compared: ports, ids and clocks differ.
                    shows = said if path.startswith(("/v2/keys/a", "/v2/auth")) and said.endswith("401") else said[-3:]
                    found.append(f"guests {guests}; {who} as {login or 'the certificate says'}: {method} {path}: {shows}")
        found.append(ask(server, "root", "PUT", "/v2/auth/roles/guest", GUEST))
    server.stop()
    return found


@test
def a_certificate_names_a_user_of_the_v2_api_as_in_3_4():
    go = which("etcd")
    if "Version: 3.4" not in subprocess.run([go, "--version"], capture_output=True, text=True, check=False).stdout:
        raise Skip(f"{go} is not 3.4")
    ours, theirs = answers(None), answers(go)
    equal([one for one, other in zip(ours, theirs) if one != other], [one for one, other in zip(theirs, ours) if one != other])
    equal(len(ours), len(theirs))
    equal({one.rsplit(" ", 1)[1] for one in ours}, {"200", "201", "400", "401"})


run()
