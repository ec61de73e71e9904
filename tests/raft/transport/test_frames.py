"""Received frames are validated before they are processed."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.pb.raft_pb2 import RaftAppend, RaftFrame, RaftRun
from swarmpy.raft.append import Append
from swarmpy.raft.commit import quorum_index, quorum_size
from swarmpy.raft.storage.commands import Voter, membership
from swarmpy.raft.transport.frames import encode_append, parse


@given(st.binary(max_size=300))
def test_arbitrary_bytes_are_decoded_or_dropped(data: bytes) -> None:
    heard = parse(data)
    assert heard is None or heard.frame.WhichOneof("body") == heard.kind


def test_an_append_survives_a_round_trip() -> None:
    entries = [(b"\x00a", 5, 2), (membership({"a": Voter("x:1", 7)}), 6, 3)]
    append = Append(4, 2, entries, 3)
    heard = parse(encode_append(3, append))
    assert heard is not None
    assert heard.append == append


@pytest.mark.parametrize(
    "runs",
    [
        [RaftRun(first_index=6, term=2, commands=[b"\x00"])],
        [RaftRun(first_index=5, term=1, commands=[b"\x00"])],
        [RaftRun(first_index=5, term=9, commands=[b"\x00"])],
        [RaftRun(first_index=5, term=2, commands=[b""])],
        [RaftRun(first_index=5, term=2, commands=[b"\x07"])],
        [RaftRun(first_index=5, term=2, commands=[b"\x02\xff\xff"])],
        [
            RaftRun(first_index=5, term=2, commands=[b"\x00"]),
            RaftRun(first_index=5, term=2, commands=[b"\x00"]),
        ],
    ],
    ids=["gap", "old term", "future term", "empty", "unknown", "bad members", "repeated"],
)
def test_an_invalid_append_is_dropped(runs: list[RaftRun]) -> None:
    append = RaftAppend(prev_index=4, prev_term=2, runs=runs)
    assert parse(RaftFrame(term=3, append=append).SerializeToString()) is None


@given(
    st.dictionaries(st.sampled_from("abcdefg"), st.just(""), min_size=1),
    st.dictionaries(st.sampled_from("abcdefgh"), st.integers(0, 9)),
)
def test_the_quorum_index_is_the_highest_index_on_a_majority(
    members: dict[str, str], durable: dict[str, int]
) -> None:
    index = quorum_index(members, durable)
    held = [durable.get(member, 0) for member in members]
    assert sum(h >= index for h in held) >= quorum_size(members)
    assert sum(h > index for h in held) < quorum_size(members)
