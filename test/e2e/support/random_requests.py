"""Seeded requests of every kind that goes through the Raft log, over few keys, users and leases, so that they meet."""
import dataclasses

from pbtiny import compare, delete_request, field, message, op, put_request, range_request, txn_request

# At most 12 keys exist: upstream's order of equal sort values is stable up to that number.
KEYS = (b"\0", b"a", b"a\0", b"a/1", b"a/2", b"a0", b"b", b"b/1", b"c", b"d", b"e", b"\xff")
USERS = ("ann", "bob", "eve")
ROLES = ("r1", "r2", "r3")
ODD_NAMES = (b"ren\xe9", b"\xed\xa0\x80", b"root\0", b"\0", "\u00e9\n".encode())
LEASES = (1, 2, 3, -4)
PASSWORD = "secret"
NO_MEMBER = 7  # no member disarms an alarm with this ID


@dataclasses.dataclass
class Request:
    method: str  # such as "KV/Put"
    body: bytes
    user: str | None
    traits: set


class Generator:
    """The traits of a request name what upstream's releases disagree on:

    fatal      it can terminate an upstream member
    reads      a Txn with a Range in its outermost branches
    unchecked  a Txn with parts that etcd 3.4 does not check

    A Txn also has the kinds of its operations as traits: range, put, delete and txn.
    """

    def __init__(self, rng, has_odd_names=False):
        self.rng = rng
        self.has_odd_names = has_odd_names
        self.revision = 1  # the caller keeps it current
        self.alarm = 0  # the type of the active alarm; the same
        self.recreating_revisions = set()  # the same
        self.traits = set()
        # Some seeds build long permission lists, on which Go's sort is not stable.
        self.revoke_weight = rng.choice((0.3, 3, 8))
        self.granted = []

    def chance(self, probability):
        return self.rng.random() < probability

    def key(self):
        return b"" if self.chance(0.005) else self.rng.choice(KEYS)

    def keys(self):
        """A single key, a prefix, all from a key on, or a range that may be empty or inverted."""
        key = self.key()
        return key, self.rng.choices((b"", key + b"\xff", b"\0", key, self.key()), (8, 4, 1, 1, 6))[0]

    def some_revision(self):
        return self.rng.choice((-2, -1, 1, *(self.revision + step for step in (-20, -3, -1, 0, 1, 9))))

    def compactable_revision(self):
        """Upstream loses a key, and exits on reading it, after a compaction at a revision that deleted it and put it again."""
        revision = max(1, self.some_revision())
        return 1 if revision in self.recreating_revisions else revision

    def range(self):
        order = self.rng.randrange(3)
        return range_request(*self.keys(), rev=self.some_revision() if self.chance(0.2) else 0, order=order,
                             target=self.rng.randrange(5) if order else 0, count_only=self.chance(0.1))

    def put(self):
        keeps_value, keeps_lease, prev = self.chance(0.05), self.chance(0.05), self.chance(0.2)
        lease = self.rng.choice(LEASES) if not keeps_lease and self.chance(0.3) else 0
        if lease or prev:
            self.traits.add("unchecked")
        if (keeps_value or keeps_lease) and "deletes tail" in self.traits:
            self.traits.add("fatal")
        value = b"" if keeps_value else b"%d" % self.rng.randrange(4)
        return put_request(self.key(), value, lease, prev, keeps_value, keeps_lease)

    def delete(self):
        key, end = self.keys()
        if end == b"\0":
            self.traits.add("deletes tail")
        return delete_request(key, end, self.chance(0.2))

    def comparison(self):
        key, end = self.keys()
        target = self.rng.randrange(5)
        operand = b"1" if target == 3 else self.rng.choice((0, 1, 2, self.revision))
        return compare(self.rng.randrange(4), target, key, operand, end)

    def operation(self, depth):
        kind = self.rng.choices(("range", "put", "delete", "txn"), (3, 6, 2, 2 if depth < 2 else 0))[0]
        self.traits.add(kind)
        if kind == "txn":
            self.traits.add("unchecked")
            return op(txn=self.txn(depth + 1))
        if kind == "range" and depth == 0:
            self.traits.add("reads")
        return op(**{kind: getattr(self, kind)()})

    def txn(self, depth=0):
        return txn_request([self.comparison() for _ in range(self.rng.choice((0, 0, 1, 2)))],
                           [self.operation(depth) for _ in range(self.rng.choice((0, 1, 1, 2, 2, 3)))],
                           [self.operation(depth) for _ in range(self.rng.choice((0, 0, 1)))])

    def name(self, names):
        if self.has_odd_names and self.chance(0.15):
            return self.rng.choice(ODD_NAMES) if self.chance(0.9) else self.rng.randbytes(3)
        return "" if self.chance(0.02) else self.rng.choice(names)

    def role(self):
        return "root" if self.chance(0.03) else self.name(ROLES)

    def new_name(self, names):
        if self.chance(0.02):
            self.traits.add("fatal")
            return "n" * 40000
        return self.name(names)

    def permission(self, share_repeated):
        if self.granted and self.chance(share_repeated):
            return self.rng.choice(self.granted[-40:])
        self.granted.append((self.name(ROLES), *self.keys()))
        return self.granted[-1]

    def grant(self):
        role, key, end = self.permission(0.4)
        if self.chance(0.01):
            self.traits.add("fatal")
            return message(f1=role)
        return message(f1=role) + field(2, message(f1=self.rng.choice((0, 1, 2, 2, 2, 5)), f2=key, f3=end))

    def revoke(self):
        role, key, end = self.permission(0.9)
        return message(f1=role, f2=key, f3=end)

    def toggle_alarm(self):
        return message(f1=2 if self.alarm else 1, f2=NO_MEMBER, f3=self.alarm or self.rng.choice((1, 1, 2)))

    def next(self):
        rng = self.rng
        of_anyone = (
            (18, "KV/Put", self.put),
            (5, "KV/DeleteRange", self.delete),
            (40, "KV/Txn", self.txn),
            (4, "KV/Range", self.range),
            (4, "Lease/LeaseGrant", lambda: message(f1=rng.choice((3600, 7200, 1 << 60)), f2=rng.choice(LEASES))),
            (2, "Lease/LeaseRevoke", lambda: message(f1=rng.choice(LEASES))))
        of_root = (
            (1, "KV/Compact", lambda: message(f1=self.compactable_revision(), f2=True)),
            (8 if self.alarm else 0.4, "Maintenance/Alarm", self.toggle_alarm),
            (9, "Auth/RoleGrantPermission", self.grant),
            (self.revoke_weight, "Auth/RoleRevokePermission", self.revoke),
            (1, "Auth/RoleAdd", lambda: message(f1=self.new_name(ROLES))),
            (self.revoke_weight / 20, "Auth/RoleDelete", lambda: message(f1=self.role())),
            (1, "Auth/UserAdd", lambda: message(f1=self.new_name(USERS), f2=PASSWORD, f3=message(f1=self.chance(0.1)))),
            (0.2, "Auth/UserDelete", lambda: message(f1=self.name(USERS))),
            (0.2, "Auth/UserChangePassword", lambda: message(f1=self.name(USERS), f2=PASSWORD)),
            (2, "Auth/UserGrantRole", lambda: message(f1=self.name(USERS), f2=self.role())),
            (1, "Auth/UserRevokeRole", lambda: message(f1=self.name(USERS), f2=self.role())),
            (1, "Auth/AuthEnable", bytes),
            (0.1, "Auth/AuthDisable", bytes))
        rows = of_anyone + of_root
        row = rng.choices(rows, [weight for weight, _, _ in rows])[0]
        user = rng.choices(("root", None, *USERS), (150 if row in of_root else 5, 1, 5, 5, 5))[0]
        self.traits = set()
        return Request(row[1], row[2](), user, self.traits)
