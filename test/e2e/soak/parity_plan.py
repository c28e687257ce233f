"""What a seed of `make parity` chooses. It has one fault, because the effects of a second could hide those of the first."""
import random
from typing import NamedTuple

CLIENTV3 = ("clientv3-3.4", "clientv3-3.5", "clientv3-3.7")
OTHER_CLIENTS = ("jetcd", "grpcio", "node", "rust", "json")
PROXIES = ("haproxy", "nginx", "gateway", "grpc-proxy")
# Each is a function of parity_site.py or soak_faults.py. Consecutive seeds take them in turn.
FAULTS = ("hang_disk", "partition", "restart_under_load", "lose_quorum", "restart_cut_off", "slow_disks", "kill", "one_way_partition",
          "slow_disk", "pause", "split", "full_disk", "starve")
# The key, whether there is a start revision, and the options.
WATCHES = (("busy", True, "plain"), ("busy", False, "plain"), ("idle", True, "plain"), ("idle", False, "plain"), ("busy", True, "kubernetes"))


class Session(NamedTuple):
    client: str
    route: str
    watches: list
    attempts: int  # MaxUnaryRetries of clientv3 3.7


class Plan:
    steps = ()  # The soak's members look for operations here.

    def __init__(self, seed):
        self.seed = seed
        choose = self.generator("plan")
        self.fault = FAULTS[seed % len(FAULTS)]
        self.seconds = choose.choice((0.5, 1.5, 3, 3, 6, 6, 12, 20))
        self.deadline = choose.choice((2, 5, 5, 10))
        self.hits_leader = choose.random() < 0.4
        self.compacts = choose.choice((None, "to the previous time", "to the present"))
        self.features = {"passwords"} if choose.random() < 0.4 else set()
        if self.fault in ("hang_disk", "slow_disk", "slow_disks"):
            self.features.add("cloud-disk")
        if self.fault == "starve":  # Only the leader renews leases, and they must have the time to expire.
            self.seconds, self.hits_leader = 20, True
        self.clients = [*CLIENTV3, *(OTHER_CLIENTS[(seed + offset) % len(OTHER_CLIENTS)] for offset in (0, 3))]
        self.proxy = choose.choice(PROXIES)
        few = 7 if self.fault == "split" else 3  # Each member that refuses can use up two attempts.
        self.sessions = [Session(client, route, choose.sample(WATCHES, choose.randint(1, 4)), choose.choice((0, few)) * (client == CLIENTV3[-1]))
                         for client in self.clients for route in ("one", "all", self.proxy) if client != "json" or route not in ("nginx", "grpc-proxy")]
        # Upstream's gRPC proxy never ends a watch that requires a leader. Ours ends it as a member does, so a member is its reference.
        for session in self.sessions:
            if session.route == "grpc-proxy" and WATCHES[-1] in session.watches:
                direct = next(other for other in self.sessions if (other.client, other.route) == (session.client, "all"))
                if WATCHES[-1] not in direct.watches:
                    direct.watches.append(WATCHES[-1])

    def generator(self, purpose):
        return random.Random(f"parity/{self.seed}/{purpose}")

    def __str__(self):
        words = [f"{self.fault} for {self.seconds} s at {'the leader' if self.hits_leader else 'a follower'}", f"deadline {self.deadline} s",
                 *self.clients[len(CLIENTV3):], self.proxy, *self.features & {"passwords"}]
        return f"seed {self.seed}: {', '.join(words)}" + (f", compacts {self.compacts}" if self.compacts else "")
