"""The columns of the health table: everything that says whether a member or a cluster is healthy."""
import base64
import contextlib
import http.client
import json
import re
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import NamedTuple

from harness import ROOT, ctl, scratch, wait_until, which
from pbtiny import Client, message

PASSWORD = "pw"
TIMEOUT_SECONDS = 5  # as etcdctl's default
SCRAPE_SECONDS = 15  # as in monitoring/prometheus.yml
RULES = Path(ROOT, "monitoring/etcd.rules.yml")
LIVENESS = ("/livez", "/health?serializable=true")
PROBES = (*LIVENESS, "/readyz", "/health", "/health?exclude=NOSPACE")
GATE = "endpoint health --cluster"  # the documented check between restarts
READ = "serializable read"  # no signal, but the truth of whether a member serves anyone
STOCK = "upstream's endpoint health"


class Cell(NamedTuple):
    signal: str
    member: str  # "" for the whole cluster
    way: str  # the user, or "metrics port"; "" is the client port without a login
    passes: bool
    text: str


def within(seconds, condition, pause=1):
    """Unlike wait_until(), it polls rarely, and returns the last result."""
    end = time.monotonic() + seconds
    while not (holds := condition()) and time.monotonic() < end:
        time.sleep(pause)
    return holds


def concurrently(functions):
    with ThreadPoolExecutor(len(functions)) as pool:
        return list(pool.map(lambda function: function(), functions))


def get(url, path, body=None, token=None):
    """Returns the status and the body; the status is 0 without a response."""
    with contextlib.closing(http.client.HTTPConnection(url.removeprefix("http://"), timeout=TIMEOUT_SECONDS)) as link:
        try:
            link.request("POST" if body else "GET", path, body, {"Authorization": token} if token else {})
            response = link.getresponse()
            return response.status, response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            return 0, repr(error)


def post(site, member, path, user="root", **request):
    """Uses a token from before the fault, as a running client would. Only a successful response has a "header"."""
    status, text = get(member.url, f"/v3/{path}", json.dumps(request), site.tokens.get(user))
    return json.loads(text) if status == 200 else {"errors": [text]}


def log_in(site):
    for user in site.users[1:]:
        site.tokens[user] = wait_until(lambda: post(site, site.voters[0], "auth/authenticate", "", name=user, password=PASSWORD).get("token"), "a login")


def put(site, member, size=1):
    return "header" in post(site, member, "kv/put", key="aw==", value=base64.b64encode(bytes(size)).decode())


def _probe(member, path, way=""):
    status, text = get(member.metrics_url if way else member.url, path)
    return [Cell(path, member.name, way, status == 200, text)]


def _grpc_health(member, service):
    with contextlib.closing(Client(member)) as client:
        code, _, reply = client.call("/grpc.health.v1.Health/Check", message(f1=service), timeout=TIMEOUT_SECONDS)
    return [Cell(f"gRPC {service or 'default'}", member.name, "", reply == message(f1=1), f"{code} {reply}")]


def _status(site, member, user):
    errors = post(site, member, "maintenance/status", user).get("errors")
    return [Cell("Status", member.name, user, not errors, str(errors or "no errors"))]


def _local_read(site, member):
    errors = post(site, member, "kv/range", key="bm9uZQ==", serializable=True).get("errors")
    return [Cell(READ, member.name, "", not errors, str(errors))]


def _tolerance(member):
    claim = re.search(r"^etcdc_server_failure_tolerance [1-9].*", get(member.metrics_url, "/metrics")[1], re.M)
    return [Cell("failure tolerance", member.name, "metrics port", True, claim[0])] if claim else []


def _etcdctl(programs, members, user, command):
    flags = [f"--endpoints={member.url}" for member in members[1:]] + [f"--user={user}:{PASSWORD}"] * bool(user)
    flags.append(f"--dial-timeout={TIMEOUT_SECONDS}s")  # A login on a busy machine can exceed the default.
    return ctl(members[0], *flags, *command.split(), binary=f"{programs}/etcdctl", check=False)


def _endpoint_health(site, programs, user, signal="endpoint health"):
    text = "".join(_etcdctl(programs, site.members, user, "endpoint health")[1:])
    lines = dict(re.findall(r"^(?:http://)?(\S+) is (.*)", text, re.M))
    return [Cell(signal, member.name, user, (line := lines.get(member.url.removeprefix("http://"), text)).startswith("healthy"), line)
            for member in site.members]


def _gate(site, user):
    """It asks the member at which it is most likely to pass."""
    status, output, error = _etcdctl(site.programs, (site.bystanders or site.voters)[:1], user, GATE)
    return [Cell(GATE, "", user, status == 0, error + output)]


def _listed_tolerance(site, user):
    _, output, error = _etcdctl(site.programs, (site.bystanders or site.voters)[:1], user, "member list --status")
    return [Cell("failure tolerance", "", user, bool(re.search("failure tolerance: [1-9]", output)), output + error)]


def _diagnose(site, user):
    status, output, error = _etcdctl(site.programs, site.voters, user, "diagnose --duration=1s -w json")
    report = json.loads(output) if output else {"status": error, "findings": []}
    findings = [f"{one['severity']} {one['rule']} {one['member']}" for one in report["findings"] if one["severity"] != "info"]
    return [Cell("diagnose", "", user, status == 0, f"{report['status']}: {', '.join(findings)}")]


def _top(site, user):
    """The web UI shows the same state."""
    status, output, error = _etcdctl(site.programs, site.voters, user, "top --once -w json")
    state = json.loads(output)["state"] if status == 0 else error
    return [Cell("top", "", user, state == "healthy", state)]


def read_signals(site, upstream, diagnosers=(), is_idle=False):
    """Returns all cells. In an idle cluster, probes come first, because a command may write and so reveal a hung disk."""
    probes, commands = [], []
    for member in site.members:
        probes += [partial(_probe, member, path) for path in (*PROBES, "/version")]
        probes += [partial(_probe, member, path, "metrics port") for path in PROBES]
        probes += [partial(_status, site, member, user) for user in site.users]
        probes.append(partial(_grpc_health, member, ""))
        if site.is_ours:
            probes += [partial(_grpc_health, member, "readyz"), partial(_grpc_health, member, "health"), partial(_tolerance, member),
                       partial(_local_read, site, member)]
    for user in site.users:
        commands += [partial(_gate, site, user), partial(_endpoint_health, site, site.programs, user)]
        if site.is_ours:
            commands.append(partial(_listed_tolerance, site, user))
    if site.is_ours and upstream:
        commands.append(partial(_endpoint_health, site, upstream, site.users[-1], STOCK))
    found = concurrently(probes) + concurrently(commands) if is_idle else concurrently(probes + commands)
    # These two cost more CPU time than all others, so they run afterwards, and the caller chooses their users.
    if site.is_ours and diagnosers:
        found += concurrently([partial(_diagnose, site, user) for user in diagnosers] + [partial(_top, site, diagnosers[-1])])
    return [cell for cells in found for cell in cells]


def scrape(site):
    """Returns the values of the series that the alerts use, with the labels that Prometheus adds."""
    names = set(re.findall(r"\w+", RULES.read_text(encoding="utf-8")))
    found = {}
    for member, (status, text) in zip(site.members, concurrently([partial(get, member.url, "/metrics") for member in site.members])):
        for name, labels, value in re.findall(r"^(\w+)(?:\{(.*)\})? (\S+)$", f"{text}\nup {int(status == 200)}", re.M):
            # Histograms and unused gRPC counters are hundreds of series, and raise no critical alert.
            if name in names and not name.endswith("_bucket") and not (name.startswith("grpc_") and value == "0"):
                found[f'{name}{{job="etcd",instance="{member.name}",{labels}}}'] = f"{float(value):f}"
    return found


def alerts(scrapes, *moments):
    """Returns, for each index into the scrapes, the alerts that fire then, as "severity name"."""
    series = [{"series": name, "values": " ".join(one.get(name, "stale") for one in scrapes)} for name in set().union(*scrapes)]
    # promtool prints a result only if it differs from the expected one.
    queries = [{"expr": 'count by (alertname, severity) (ALERTS{alertstate="firing"})', "eval_time": f"{moment * SCRAPE_SECONDS}s",
                "exp_samples": [{"labels": "none", "value": 0}]} for moment in moments]
    path = Path(scratch("alerts"), "test.yml")
    path.write_text(json.dumps({"rule_files": [str(RULES)], "evaluation_interval": f"{SCRAPE_SECONDS}s", "tests": [
        {"interval": f"{SCRAPE_SECONDS}s", "input_series": series, "promql_expr_test": queries}]}), encoding="utf-8")
    done = subprocess.run([which("promtool"), "test", "rules", path], capture_output=True, text=True, check=False)
    results = re.findall(r"got: ?(.*)", done.stdout + done.stderr)
    assert len(results) == len(moments), done.stdout + done.stderr
    return [[f"{severity} {name}" for name, severity in re.findall(r'alertname="(\w+)", severity="(\w+)"', result)] for result in results]
