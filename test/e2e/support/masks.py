"""Decodes responses, and masks the fields in which two clusters may differ (test/masked-fields.md).

A field can only be masked by a row of RULES, which checks it. All other fields remain, and must equal upstream's.
"""
import math
import os
import re
import shutil
import subprocess
import time
from typing import NamedTuple

from google.protobuf import descriptor_pb2, message_factory

from harness import ROOT, scratch


def load_messages():
    path = os.path.join(scratch("proto"), "descriptors")
    subprocess.run([shutil.which("protoc-c") or "protoc", f"--proto_path={ROOT}/proto", "--include_imports",
                    f"--descriptor_set_out={path}", "lock.proto", "election.proto"], check=True)
    with open(path, "rb") as file:
        files = descriptor_pb2.FileDescriptorSet.FromString(file.read()).file
    return {name.rpartition(".")[2]: kind for name, kind in message_factory.GetMessages(files).items()}


MESSAGES = load_messages()


class Facts(NamedTuple):
    """What a test knows about the responding member, from sources other than the response."""
    server: object
    cluster_id: int
    members: dict  # by advertised peer URL
    leader: int
    term: int  # of the last entry that it has applied
    index: int  # that it had applied before the request
    version: str
    renewed: tuple  # The lease was last renewed between these times,
    sent: float  # and the request was sent at this one.
    request: object


def is_remaining_ttl(ttl, message, facts):
    if not message.grantedTTL:
        return ttl == -1
    earliest, latest = (message.grantedTTL + at for at in facts.renewed)
    return math.floor(earliest - time.monotonic()) <= ttl <= math.floor(latest - facts.sent)


def is_database_size(size, _, facts):
    return size % 4096 == 0 and size <= os.path.getsize(os.path.join(facts.server.data_dir, "member/snap/db"))


# Each rule gets the value, its message and the facts.
RULES = {
    "ResponseHeader.cluster_id": lambda value, _, facts: value == facts.cluster_id,
    "ResponseHeader.member_id": lambda value, _, facts: value == facts.server.id,
    "ResponseHeader.raft_term": lambda value, _, facts: value == facts.term,
    "StatusResponse.raftTerm": lambda value, _, facts: value == facts.term,
    "StatusResponse.leader": lambda value, _, facts: value == facts.leader,
    "StatusResponse.raftIndex": lambda value, _, facts: facts.index <= value <= facts.server.index("committed"),
    "StatusResponse.raftAppliedIndex": lambda value, _, facts: facts.index <= value <= facts.server.index("applied"),
    "StatusResponse.dbSize": is_database_size,
    "StatusResponse.dbSizeInUse": lambda value, status, facts: is_database_size(value, status, facts) and value <= status.dbSize,
    "StatusResponse.version": lambda value, _, facts: value == facts.version,
    "Member.ID": lambda value, member, facts: value == facts.members[member.peerURLs[0]].id,
    "Member.peerURLs": lambda value, member, facts: len(value) == 1 and member.name in ("", facts.members[value[0]].name),
    "Member.clientURLs": lambda value, member, facts: value == [facts.members[member.peerURLs[0]].url],
    "HashResponse.hash": lambda value, _, facts: all(value == one.ask("Maintenance/Hash").hash for one in facts.members.values()),
    "LeaseGrantResponse.ID": lambda value, _, facts: value == facts.request.ID or value >> 48 == facts.server.id & 0x7FFF,
    "LeaseTimeToLiveResponse.TTL": is_remaining_ttl,
    "AuthenticateResponse.token": lambda value, _, facts: re.fullmatch(r"[a-zA-Z]{16,}\.\d+", value),
}


def masked(message, facts):
    """Returns the fields that are set, as a dictionary. It still shows whether a masked field is set."""
    out = {}
    for field, value in message.ListFields():
        name = f"{message.DESCRIPTOR.name}.{field.name}"
        if name in RULES:
            assert RULES[name](value, message, facts), f"{name} breaks its rule:\n{str(message)[:1000]}{facts}"
            value = "masked"
        elif field.name == "members":
            assert [one.ID for one in value] == sorted(one.ID for one in value), f"members are not ordered by ID:\n{message}"
            value = [masked(one, facts) for one in sorted(value, key=lambda one: one.name)]
        elif field.name == "leases" and facts.server.id != facts.leader:  # Only the leader knows the order of expiry.
            value = sorted(one.ID for one in value)
        elif field.label == field.LABEL_REPEATED:
            value = [masked(one, facts) if field.message_type else one for one in value]
        elif field.message_type:
            value = masked(value, facts)
        out[field.name] = value
    return out
