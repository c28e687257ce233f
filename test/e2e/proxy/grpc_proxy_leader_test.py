"""Streams that require a leader end behind `etcd grpc-proxy` as they do at a member, and other streams continue."""
import queue
import signal

import grpc

from harness import Server, equal, long_tier, run, test
from cluster import Cluster, must
from grpc_proxy import Proxy
from pbtiny import Client, message, put_request
from watchlib import Stream, create_request

REQUIRE_LEADER = [("hasleader", "true")]
NO_LEADER = ("UNAVAILABLE", "etcdserver: no leader")
FLAGS = ["--unsafe-no-fsync", "--heartbeat-interval=50", "--election-timeout=500"]


def ending(call) -> tuple[str, str]:
    try:
        list(call)
    except grpc.RpcError:
        pass
    return call.code().name, call.details()


def watch_ending(stream: Stream) -> tuple[str, str]:
    while stream.next() is not None:
        pass
    return stream.call.code().name, stream.call.details()


def watching(proxy: Server, metadata=()) -> Stream:
    stream = Stream(proxy, metadata)
    equal(stream.create(key=b"k").created, True)
    return stream


def renewing(client: Client, requests: queue.Queue, metadata=()):
    requests.put(message(f1=1))
    call = client.channel.stream_stream("/etcdserverpb.Lease/LeaseKeepAlive")(iter(requests.get, None), metadata=metadata, timeout=60)
    next(call)
    return call


@test
def only_the_streams_that_require_a_leader_end_without_one() -> None:
    cluster = Cluster(flags=FLAGS).start()
    survivor = cluster.others(cluster.leader())[0]
    must(cluster.members, "KV/Put", put_request(b"election/1", b"v"))
    proxies = [Proxy([survivor]).start(), Proxy(cluster.members).start()]
    clients = [Client(proxy) for proxy in proxies]
    strict, patient = ([watching(proxy, metadata) for proxy in proxies] for metadata in (REQUIRE_LEADER, ()))
    requests = [queue.Queue() for _ in range(4)]
    strict_calls = [renewing(client, requests.pop(), REQUIRE_LEADER) for client in clients]
    patient_calls = [renewing(client, one) for client, one in zip(clients, requests)]
    strict_calls.append(clients[0].channel.unary_stream("/v3electionpb.Election/Observe")(
        message(f1=b"election"), metadata=REQUIRE_LEADER, timeout=60))
    next(strict_calls[-1])

    killed, frozen = cluster.others(survivor)
    killed.kill()
    frozen.process.send_signal(signal.SIGSTOP)
    equal([watch_ending(stream) for stream in strict], [NO_LEADER] * 2)
    equal([ending(call) for call in strict_calls], [NO_LEADER] * 3)
    late = Stream(proxies[0], REQUIRE_LEADER)
    late.send(create_request(key=b"k"))
    equal(watch_ending(late), NO_LEADER)

    frozen.process.send_signal(signal.SIGCONT)
    must([survivor, frozen], "KV/Put", put_request(b"k", b"v"))
    for stream, call, one in zip(patient, patient_calls, requests):
        equal(stream.events(1)[0].key, b"k")
        one.put(message(f1=1))
        next(call)
    for opened in (*strict, *patient, late, *clients):
        opened.close()
    for proxy in proxies:
        proxy.stop()
    cluster.stop()


@test
@long_tier
def a_member_without_a_leader_ends_nothing_while_another_has_one() -> None:
    cluster = Cluster(flags=FLAGS).start()
    absent = Server(name="absent")
    lone = Server(name="lone")
    lone.flags = [f"--initial-cluster=lone={lone.peer_url},absent={absent.peer_url}"]
    proxy = Proxy([*cluster.members, lone]).start()
    stream = watching(proxy, REQUIRE_LEADER)
    lone.start(wait=False)
    stream.silent(6)
    must(cluster.members, "KV/Put", put_request(b"k", b"v"))
    equal(stream.events(1)[0].key, b"k")
    stream.close()
    proxy.stop()
    lone.kill()
    cluster.stop()


run()
