"""Types the runbooks of docs/operations/runbooks as they stand, on the deployment that the manual recommends (packaged_hosts.py),
after it has lost what the page speaks of.

Each page is typed twice on the same hosts, so that the second run meets what the first has left behind. The checks of the
README, to which each page links, run before and after it."""
import contextlib
import http.client
import json
import os
import re
import subprocess

from harness import IS_SHORT, ROOT, contains, equal, long_tier, run, test, wait_until
from docs_session import sessions
from mounts import fill, mounted
from packaged_hosts import FOUNDERS, RUNBOOKS, read, section
from runbook_sites import (ROWS, Gateway, before, check, close_spare, count, earlier_state, load, page, prepare_learner, recommended, reused,
                           runs_ours, static_settings, upstream, upstream_programs)

PAGES = sorted(os.listdir(os.path.join(ROOT, "docs", RUNBOOKS)))
RECOVERY = RUNBOOKS + "quorum-loss.md"
RUNS = 1 if IS_SHORT else 2


@test
def every_page_ends_by_comparing_the_members():
    _, command, lines = sessions(page("README.md"))[-1]
    equal(("endpoint compare" in command, lines), (True, ["All members agree (voters: 3, learners: 0)."]))
    for name in set(PAGES) - {"README.md"}:
        assert re.search(r"Check the result.*\(README.md#comparing-the-members\)", page(name), re.S), name


@test
def no_command_waits_forever_or_discards_its_errors():
    for name in PAGES:
        for _, command, _ in sessions(page(name)):
            assert not re.search(r"\b(until|while)\b|2>", command), f"{name}: {command}"


@test
def a_recovery_takes_at_most_8_commands():
    """New machines join when they are installed, so the commands of the other hosts count only as lines."""
    steps = sessions(section(RECOVERY))
    assert len(steps) <= 8
    own = [command for host, command, _ in steps if host not in ("m2", "m3")] + [sessions(section(RECOVERY, "New addresses"))[0][1]]
    assert sum(len(re.split("&&|;", re.sub("'.*?'", "", command))) for command in own) <= 8


@test
def a_wait_that_times_out_prints_the_error():
    function = re.search(r"^    wait_for\(\).*?^    }", page("README.md"), re.M | re.S)[0].replace("+ 120", "+ 1")
    done = subprocess.run(["bash", "-c", f"{function}\nwait_for missing ls /missing"], capture_output=True, text=True, timeout=60, check=False)
    equal((done.returncode, done.stdout), (1, ""))
    contains(done.stderr, "Timed out: ls: ")


@test
@long_tier
def a_lost_disk():
    with recommended(with_wal=["m3"]) as site:
        m3 = site["m3"]
        for runs, lose in enumerate((m3.lose_data, m3.kill), 1):
            lose()
            site.type(section(RUNBOOKS + "replace-disk.md"))
            check(site)
            equal((count(m3, "default/before-recovery-*/member/wal/*.wal"), count(m3, "wal/before-recovery-*/*.wal")), (runs - 1, 1), "moved aside")
        static_settings(m3, FOUNDERS)
        site.type(section(RUNBOOKS + "replace-disk.md"))
        check(site)


@test
@long_tier
def a_member_with_different_data():
    with recommended() as site:
        m3 = site["m3"]
        m3.output(f"ETCDCTL_ENDPOINTS=https://{m3.address}:2379 etcdctl put sound 1 && systemctl stop etcd")
        subprocess.run([f"{ROOT}/build/asan/src/storage/row_damage", m3.path("/var/lib/etcd/default/member/snap/db"), "sound", "wrong"], check=True)
        m3.output("systemctl start --no-block etcd && etcdctl put sound 2")
        wait_until(lambda: "\netcdc_server_data_inconsistent 1" in m3.output(f"curl -s --cacert $ETCDCTL_CACERT https://{m3.address}:2379/metrics || true"),
                   "m3 is fenced")
        site.type(section(RUNBOOKS + "replace-disk.md", "A member with different data"))
        check(site)
        equal(count(m3, "default/member/snap/db.replaced-*"), 2)  # as it was fenced, and as it was replaced


@test
@long_tier
def a_lost_root_password():
    with recommended() as site:
        for password in ("new-secret", "newer-secret"):
            site.type(page("lost-root-password.md").replace("new-secret", password))
            check(site)
        contains(site["m3"].output("! ETCDCTL_USER=root:top-secret etcdctl user list"), "authentication failed")
        site["m3"].lose_data()  # it needs no password to rejoin
        site.type(section(RUNBOOKS + "replace-disk.md"))


@test
@long_tier
def a_full_disk():
    disk = mounted(400 << 20)
    with recommended(disk=disk) as site:
        for _ in range(RUNS):
            os.rename(fill(disk, 0), os.path.join(disk, "application.log"))
            client = Gateway(site["m1"])
            for _ in range(70):
                client.put("big", "x" * 1_000_000)
            site.type(page("database-space-exceeded.md"))
            check(site)


@test
@long_tier
def an_exceeded_quota():
    with recommended() as site:
        for host in (site[name] for name in FOUNDERS):
            host.configure("ETCD_QUOTA_BACKEND_BYTES=8000000")
            host.systemctl("restart", "etcd")
        client = Gateway(site["m1"])
        with contextlib.suppress(http.client.HTTPException):
            for _ in range(200):
                client.put("big", "x" * 1_000_000)
        wait_until(lambda: client.call("maintenance/alarm").get("alarms"), "the alarm")
        backup = site["backup"]
        backup.systemctl("stop", "etcd-backup")
        site["m1"].type("etcdctl del greeting", ["1"])
        checks = [command for host, command, _ in sessions(section(RUNBOOKS + "database-space-exceeded.md", "Quota exceeded")) if host == "backup"]
        backup.type("! { " + " && ".join(checks).replace("wait_for ''", "") + "; }", ["..."])
        backup.systemctl("start", "etcd-backup")
        for heading in ("Quota exceeded", "Check the result"):
            site.type(section(RUNBOOKS + "database-space-exceeded.md", heading))
        check(site)


def expire(site):
    """The certificate of all three ends in a second."""
    m1 = site["m1"]
    m1.machine.write("etc/etcd/brief.cnf", """[ca]\ndefault_ca=d\n[d]\ndatabase=index\ndefault_md=sha256\npolicy=p\nserial=next\nx509_extensions=x
[p]\ncommonName=supplied\n[x]\nsubjectAltName=$ENV::NAMES\n""")
    m1.type("""cd /etc/etcd; touch index; openssl req -new -key member.key -subj /CN=member -out brief.csr
export NAMES=$(sed 's/.*=//' names)
openssl ca -batch -config brief.cnf -keyfile ca.key -cert ca.pem -create_serial -outdir . -notext \\
    -startdate 20200101000000Z -enddate $(date -u -d '+1 second' +%Y%m%d%H%M%SZ) -in brief.csr -out member.pem""", ["..."])
    m1.type("for host in 10.99.0.2 10.99.0.3; do scp -q member.pem root@$host:/etc/etcd; done; sleep 2")
    contains(m1.output("! etcdctl endpoint health"), "certificate has expired")


@test
@long_tier
def expired_certificates():
    with recommended() as site:
        expire(site)
        for _ in range(RUNS):
            for heading in (None, "CA rotation"):
                site.type(section(RUNBOOKS + "certificate-rotation.md", heading))
                check(site)
        site["m3"].systemctl("restart", "etcd")  # its peer connections are new
        check(site)


def recover_from_quorum_loss(site, runs, before_the_start=lambda: None):
    """m2 has lost its disk, and m3 has kept it."""
    site["m2"].lose_data()
    site["m3"].kill()
    text = section(RECOVERY) if "backup" in site else re.sub(r" --backup /\S+|    backup\$ .*\n", "", section(RECOVERY))
    preparation, recovery = before(sessions(text), "--dry-run")
    site.run(preparation)
    before_the_start()
    site.run(recovery)
    check(site)
    for name in ("m1", "m3"):
        for pattern in ("snap/db", "wal/*.wal"):
            equal(count(site[name], f"default/before-recovery-*/member/{pattern}"), runs, f"{pattern} of {name}, moved aside")


@test
def a_second_team_and_a_new_root_password():
    """The later tests on these hosts show that the members still rejoin, and that the backup still logs in."""
    with reused() as site:
        site.type(read("deployment/shared-cluster.md"))
        m1 = site["m1"]
        contains(m1.output(f"! curl -sS --cacert ca.pem --cert search.pem --key search.key https://{m1.address}:2380/version"), "curl: (")
        for host in site.values():
            equal(host.output("! grep -rs top-secret /etc/default /etc/etcd /root/etcd-shell"), "")
        m1.output("echo changed | etcdctl user passwd root --interactive=false")
        site["backup"].systemctl("restart", "etcd-backup")
        check(site)


@test
def a_lost_majority_of_ours():
    with reused() as site:
        for runs in range(1, 1 + RUNS):
            recover_from_quorum_loss(site, runs)


@test
@long_tier
def a_lost_majority_at_new_addresses():
    """m4 replaces m3, and m5 replaces m2."""
    with recommended() as site:
        site.prepare("m4", "m5")
        site["m2"].kill()
        site["m3"].kill()
        steps = sessions(section(RECOVERY))
        comparison, recovery = before(before(steps, "--join")[0], "--yes")
        site.run([*comparison, *sessions(section(RECOVERY, "New addresses")), *recovery])
        site["m1"].type(". /root/etcd-shell")
        text = page("replace-machine.md")
        both = [sessions(text), sessions(text.replace("10.99.0.3", "10.99.0.2").replace("10.99.0.4", site["m5"].address).replace("m4$", "m5$"))]
        for replacement in both:
            site.run(before(before(replacement, "getent")[1], "wait_for")[0])
        site.run(steps[-1:])
        for replacement in both:
            site.run(replacement[-2:])
        check(site, ("m1", "m4", "m5"))


def a_lost_majority(version):
    """The directory that is left was written by upstream etcd. The hosts get our packages, and keep their static settings."""
    def switch():
        for host in (site[name] for name in FOUNDERS):
            host.install("etcd.c-server")
            host.install("etcd.c-client")
    with upstream(version) as site:
        recover_from_quorum_loss(site, 1, switch)


@test
@long_tier
def a_lost_majority_of_3_4():
    a_lost_majority("3.4")


@test
def a_lost_majority_of_3_5():
    a_lost_majority("3.5")


@test
def a_lost_majority_of_3_6():
    a_lost_majority("3.6")


@test
@long_tier
def a_lost_majority_of_3_7():
    a_lost_majority("3.7")


@test
def a_lost_cluster():
    """All disks are lost. In the second run the cluster still works, and returns to the time before a mistake."""
    with reused() as site:
        m1 = site["m1"]

        def header():
            return json.loads(m1.output("etcdctl get any-key -w json").splitlines()[-1])["header"]

        def timelines():
            return len({path.name.rpartition("_")[2] for path in site["backup"].path("var/lib/etcd-backup").glob("*.db*")})
        for runs in range(1, 1 + RUNS):
            old, old_timelines = header(), timelines()
            if runs == 1:
                # The backup's snapshot may be from before a member had started and published its name.
                ids = [line.partition(",")[0] for line in m1.output("etcdctl member list").splitlines() if ", started, " in line]
                text = section(RECOVERY).replace("--lost m2,m3", ",".join(["--lost m2,m3", *ids]))
                for name in FOUNDERS:
                    site[name].lose_data()
                site["m3"].configure("ETCD_INITIAL_CLUSTER_STATE=existing")  # left by a replacement
            else:
                m1.type("etcdctl del row/ --prefix", [str(ROWS)])
                site.check_result()
                text = earlier_state(section(RECOVERY), f"--to-revision={old['revision']}")
            site.type(text)
            check(site)
            new = header()
            assert new["cluster_id"] != old["cluster_id"] and new["revision"] > old["revision"] + 10**5, (old, new)
            equal(count(m1, "default/before-recovery-*/member/snap/db"), runs - 1, "databases moved aside")
            equal(timelines(), old_timelines + 1, "timelines")


@test
def a_lost_machine():
    """In the second run, the repaired m3 replaces m4, and has old data."""
    swapped = {"m3": "m4", "m4": "m3", "10.99.0.3": "10.99.0.4", "10.99.0.4": "10.99.0.3"}
    with reused(is_last=True) as site:
        site.prepare("m4")
        site["m3"].kill()
        site.type(page("replace-machine.md"))
        check(site, ("m1", "m2", "m4"))
        if RUNS > 1:
            site["m4"].kill()
            text = re.sub("|".join(map(re.escape, swapped)), lambda found: swapped[found[0]], page("replace-machine.md"))
            installation, start = before(sessions(text), "start --no-block")
            site.run([step for step in installation if "apt-get" not in step[1]])
            site["m3"].output("etcdutl recover --join")
            site.run(start)
            check(site)


def from_go_and_back(version, runs=1):
    """Under load. The page shows m1, and tells the reader to repeat its commands on the others."""
    with upstream(version) as site:
        for _ in range(runs):
            for heading in (None, "Roll back"):
                with load(site):
                    for name in FOUNDERS:
                        site.type(section(RUNBOOKS + "migrate-from-upstream.md", heading).replace("m1$", f"{name}$"))
                        equal(runs_ours(site[name]), heading is None)
                check(site)


@test
@long_tier
def from_3_4_and_back():
    from_go_and_back("3.4")


@test
def from_3_5_and_back():
    from_go_and_back("3.5")


@test
def from_3_6_and_back():
    from_go_and_back("3.6")


@test
def from_3_7_and_back():
    from_go_and_back("3.7", RUNS)


@test
def from_3_7_0_and_back():
    from_go_and_back("3.7.0")


@test
@long_tier
def the_recommended_deployment_rolls_back():
    with recommended(with_wal=["m3"]) as site:
        site.upstream = upstream_programs("3.7")
        site["m1"].output("cd /etc/etcd; openssl req -new -key login.key -subj /O=load | openssl x509 -req -days 1 -CA ca.pem -CAkey ca.key "
                          "-CAcreateserial -extfile client-usage -out nameless.pem")  # as the page demands
        with load(site):
            for name in FOUNDERS:
                site.type(section(RUNBOOKS + "migrate-from-upstream.md", "Roll back").replace("m1$", f"{name}$"))
                equal(runs_ours(site[name]), False)
        check(site)


def one_from_go(version, runs=1):
    with upstream(version, members=["m1"]) as site:
        for run_number in range(runs):
            if run_number > 0:  # The expansion is rolled back.
                site["m1"].type("export ETCDCTL_ENDPOINTS=https://10.99.0.1:2379")
                for host in (site["m2"], site["m3"]):
                    site["m1"].type(f"wait_for removed etcdctl member remove $(etcdctl member list | grep ', {host.name},' | cut -d, -f1)", ["..."])
                    host.type("systemctl stop etcd && rm -r $DATA")
                site["m1"].type("apt-get install -y etcd-server && systemctl start etcd")
            with load(site):
                site.type(page("expand-upstream-member.md"))
            check(site)
            equal([runs_ours(site[name]) for name in FOUNDERS], [True] * 3)


@test
@long_tier
def one_from_3_4():
    one_from_go("3.4")


@test
@long_tier
def one_from_3_7():
    one_from_go("3.7", RUNS)


def a_trial_as_a_learner(version):
    """Under load. The learner never votes, and the upstream members keep their processes and their leader."""
    def state():
        return [(site[name].etcd.process.pid, Gateway(site[name]).call("maintenance/status")["raftTerm"]) for name in FOUNDERS]
    with upstream(version) as site:
        learner, old = site["m4"], state()
        prepare_learner(site)
        *trial, removal = sessions(read("getting-started/try-as-a-learner.md"))
        with load(site):
            site.run(trial)
            equal(runs_ours(learner), True)
            contains(site["m1"].output("etcdctl member list"), "started, m4, https://10.99.0.4:2380, https://10.99.0.4:2379, true")
            site.run([removal])
            equal(learner.etcd.process.wait(60), 0)
            learner.etcd.stop()
        site["m1"].install("etcd.c-client")
        check(site)
        equal(state(), old)


@test
@long_tier
def a_trial_in_3_4():
    a_trial_as_a_learner("3.4")


@test
def a_trial_in_3_5():
    a_trial_as_a_learner("3.5")


@test
def a_trial_in_3_6():
    a_trial_as_a_learner("3.6")


@test
def a_trial_in_3_7():
    a_trial_as_a_learner("3.7")


@test
def a_trial_in_3_7_0():
    a_trial_as_a_learner("3.7.0")


if __name__ == "__main__":
    try:
        run()
    finally:
        close_spare()
