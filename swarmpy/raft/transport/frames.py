"""Encodes Raft frames, and parses and validates received ones."""

from dataclasses import dataclass

from google.protobuf.message import DecodeError

from swarmpy.pb.raft_pb2 import RaftFrame, RaftPing
from swarmpy.raft.append import Append
from swarmpy.raft.storage.commands import MEMBERSHIP, Entry, as_entries, members_in, write_runs


@dataclass(frozen=True, slots=True)
class ParsedFrame:
    """A validated frame, its kind, and the decoded append if it is one."""

    frame: RaftFrame
    kind: str
    append: Append | None


def parse(data: bytes) -> ParsedFrame | None:
    """Parse a frame. Returns None if it is malformed and must be dropped."""
    try:
        frame = RaftFrame.FromString(data)
        kind = frame.WhichOneof("body")
        if kind is None:
            return None
        append = _append_in(frame) if kind == "append" else None
    except DecodeError, _MalformedAppend:
        return None
    return ParsedFrame(frame, kind, append)


def ping(term: int) -> bytes:
    return RaftFrame(term=term, ping=RaftPing()).SerializeToString()


def encode_append(term: int, append: Append, pause_s: float = 0.0) -> bytes:
    frame = RaftFrame(term=term, pause_ms=int(pause_s * 1000))
    body = frame.append  # filling in place is three times faster than building the parts
    body.prev_index, body.prev_term = append.prev_index, append.prev_term
    body.commit_index = append.commit_index
    write_runs(append.entries, body.runs.add)
    return frame.SerializeToString()


class _MalformedAppend(Exception):
    """The append could not have come from a correct leader."""


def _append_in(frame: RaftFrame) -> Append:
    """Decode an append and check that its entries are consecutive and well-formed."""
    body = frame.append
    index, term, last_term = body.prev_index, body.prev_term, frame.term
    if not index:
        raise _MalformedAppend
    entries: list[Entry] = []
    for run in body.runs:
        if run.first_index != index + len(entries) + 1 or not term <= run.term <= last_term:
            raise _MalformedAppend
        commands, term = run.commands[:], run.term
        for command in commands:
            if not command or (command[0] >= MEMBERSHIP and members_in(command) is None):
                raise _MalformedAppend
        entries += as_entries(commands, run.first_index, term)
    return Append(body.prev_index, body.prev_term, entries, body.commit_index)
