"""Encodes log entry commands. The first byte is the type: transaction, no-op or membership."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from itertools import count, groupby, repeat
from operator import itemgetter
from typing import Final

from swarmpy.pb.raft_pb2 import RaftMember, RaftMembers, RaftRun

type Entry = tuple[bytes, int, int]
"""(command, index, term), as pysyncobj keeps them."""


@dataclass(frozen=True, slots=True)
class Voter:
    """One voting member."""

    address: str
    """host:port"""
    log_id: int = 0
    """The id of the log that it joined with, or 0 if that has not been recorded yet."""


type Members = Mapping[str, Voter]
"""Node id -> every voting member."""

TRANSACTION: Final = 0
NO_OP: Final = 1
MEMBERSHIP: Final = 2

NO_OP_COMMAND: Final = bytes([NO_OP])


def as_entries(commands: Iterable[bytes], first_index: int, term: int) -> list[Entry]:
    """Return consecutive entries for the commands."""
    return list(zip(commands, count(first_index), repeat(term)))


def write_runs(entries: Iterable[Entry], add: Callable[[], RaftRun]) -> None:
    """Encode consecutive entries as one run per term. `add` creates each run."""
    for term, of_term in groupby(entries, itemgetter(2)):
        commands, indexes, _ = zip(*of_term, strict=True)
        run = add()
        run.first_index, run.term = indexes[0], term
        run.commands.extend(commands)


def transaction(data: bytes) -> bytes:
    """Return the command that carries a transaction of the state machine."""
    return b"\x00" + data


def membership(members: Members) -> bytes:
    """Return the command that sets the membership."""
    return bytes([MEMBERSHIP]) + encode_members(members).SerializeToString(deterministic=True)


def encode_members(members: Members) -> RaftMembers:
    return RaftMembers(
        members=[
            RaftMember(node_id=node_id, address=voter.address, log_id=voter.log_id)
            for node_id, voter in sorted(members.items())
        ]
    )


def decode_members(message: RaftMembers) -> Members:
    return {member.node_id: Voter(member.address, member.log_id) for member in message.members}


def addresses_of(members: Members) -> dict[str, str]:
    """Return node id -> host:port."""
    return {node_id: voter.address for node_id, voter in members.items()}


def members_in(command: bytes) -> Members | None:
    """Return the members that a command sets, or None if it is not a membership command."""
    if command[0] != MEMBERSHIP:
        return None
    return decode_members(RaftMembers.FromString(command[1:]))
