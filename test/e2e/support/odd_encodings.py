"""Other encodings of a request with the same meaning, as protobuf libraries and careless programs produce them."""
import collections
import functools
import re
from pathlib import Path

from harness import ROOT
from pbtiny import parse, varint

Field = collections.namedtuple("Field", "type is_repeated is_oneof")
UNKNOWN_NUMBERS = (30, 63, 100, 2000, 2**29 - 1)


@functools.cache
def schema():
    """Returns {message name: {number: Field}}."""
    text = "".join(Path(ROOT, "proto", name).read_text() for name in ("rpc.proto", "auth.proto"))
    return {name: {int(number): Field(kind, bool(repeated), len(indent) > 2) for indent, repeated, kind, number in
                   re.findall(r"^( +)(repeated )?(?:\w+\.)?(\w+) \w+ = (\d+)", body, re.M)}
            for name, body in re.findall(r"^message (\w+) \{(\}|.*?^\})", text, re.M | re.S)}


def request_type(method):
    service, name = method.split("/")
    return next(one for one in (f"{name}Request", f"{service}{name}Request", f"{name}ionRequest") if one in schema())


class Encoder:
    """Only some servers merge a oneof that comes in pieces, or skip a field of the wrong wire type."""

    def __init__(self, rng, splits_oneofs=False, mistypes=False):
        self.rng, self.splits_oneofs, self.mistypes = rng, splits_oneofs, mistypes

    def chance(self, probability):
        return self.rng.random() < probability

    def varint(self, number):
        short = varint(number)
        if len(short) == 10 or not self.chance(0.1):
            return short
        return short[:-1] + bytes([short[-1] | 0x80]) + b"\x80" * self.rng.randrange(10 - len(short)) + b"\0"

    def field(self, number, value):
        if isinstance(value, bytes):
            return self.varint(number << 3 | 2) + self.varint(len(value)) + value
        return self.varint(number << 3) + self.varint(value)

    def unknown(self, kind):
        number = self.rng.choice(UNKNOWN_NUMBERS)
        forms = [self.field(number, 7), self.field(number, self.rng.randbytes(3))]
        if kind != "Permission":  # upstream returns its unknown fields, and pbtiny parses only those two forms
            forms += [varint(number << 3 | 1) + bytes(8), varint(number << 3 | 5) + bytes(4),
                      varint(number << 3 | 3) + self.field(1, 1) + varint(number << 3 | 4)]
            if self.mistypes:
                forms.append(varint(self.rng.randint(1, 3) << 3 | 5) + bytes(4))
        return self.rng.choice(forms)

    def values(self, spec, given):
        if spec.type in schema():
            if given and not spec.is_repeated and (self.splits_oneofs or not spec.is_oneof) and self.chance(0.2):
                pieces = self.pieces(spec.type, given[0])
                cut = self.rng.randint(0, len(pieces))
                return [b"".join(pieces[:cut]), b"".join(pieces[cut:])]
            return [b"".join(self.pieces(spec.type, one)) for one in given]
        default, overridden = (b"", b"x") if spec.type in ("bytes", "string") else (0, 1)
        if spec.is_repeated or (not given and (spec.is_oneof or self.chance(0.5))):
            return given
        if spec.type == "bool" and given:
            given = [self.rng.choice((1, 2, 1 << 40))]
        return [overridden] * self.chance(0.2) + (given or [default])

    def pieces(self, kind, body):
        """Returns the fields in any order that keeps the order of each number."""
        given = parse(body)
        queues = [[self.field(number, value) for value in self.values(spec, [one for at, one in given if at == number])]
                  for number, spec in schema()[kind].items()]
        queues.append([self.unknown(kind)] if self.chance(0.3) else [])
        turns = [queue for queue in queues for _ in queue]
        self.rng.shuffle(turns)
        return [queue.pop(0) for queue in turns]

    def encode(self, method, body):
        return b"".join(self.pieces(request_type(method), body))
