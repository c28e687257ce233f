"""The manual's steps for enabling TLS on a running cluster, and for renaming a member."""
from harness import ctl, equal, long_tier, run, test
from certificates import Authority
from cluster import Cluster, status


@test
@long_tier
def a_running_cluster_gets_tls_and_new_names():
    authority = Authority()
    cert, key = authority.sign("member", "IP:127.0.0.1")
    cluster = Cluster().start()
    cluster.ctl("put", "k", "v")
    for member in cluster.members:
        member.flags += ["--cert-file", cert, "--key-file", key, "--listen-client-urls", f"{member.url},https://127.0.0.1:{member.port}",
                         "--peer-cert-file", cert, "--peer-key-file", key, "--peer-trusted-ca-file", authority.ca, "--peer-client-cert-auth"]
        member.restart()
    for member in cluster.members:
        member.peer_url = member.peer_url.replace("http:", "https:")
        member.name += "-renamed"
        ctl(cluster.others(member)[0], "member", "update", f"{status(member)['id']:x}", f"--peer-urls={member.peer_url}")
        member.restart()
    listed = cluster.ctl("member", "list")[1]
    equal(listed.count("-renamed, https://"), 3, listed)
    for member in cluster.members:
        member.url = member.url.replace("http:", "https:")
        equal(ctl(member, "--cacert", authority.ca, "get", "k")[1], "k\nv\n")
    cluster.stop()


run()
