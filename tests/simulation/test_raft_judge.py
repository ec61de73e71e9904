"""The Raft simulation detects bugs: disabling any one safeguard makes some seed fail."""

from __future__ import annotations

import pytest

from swarmpy.raft import follower, reads
from swarmpy.raft.append import Append
from swarmpy.raft.storage.commands import Members
from swarmpy.raft.storage.log import RaftLog
from swarmpy.testing.raft_sim.seed import run_raft_seed

SEEDS = 12


def no_seed_holds_them_all(expected: str) -> None:
    faults = [run_raft_seed(seed).fault for seed in range(SEEDS)]
    assert any(expected in fault for fault in faults), faults


def test_detects_a_follower_that_truncates_committed_entries(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def as_it_is(_log: RaftLog, append: Append) -> tuple[Append, int]:
        return append, append.last_index

    monkeypatch.setattr(follower, "without_truncation", as_it_is)
    no_seed_holds_them_all("would truncate committed entry")


def test_detects_a_log_that_reports_unsynced_entries_as_durable(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    write_out = RaftLog.write_out

    def hasty(log: RaftLog) -> bool:
        written = write_out(log)
        log.durable_index = log.last_index
        return written

    monkeypatch.setattr(RaftLog, "write_out", hasty)
    no_seed_holds_them_all("which was durable")


def test_detects_a_leader_that_reads_without_a_quorum(monkeypatch: pytest.MonkeyPatch) -> None:
    def nobody_is_asked(_members: Members, answered: dict[str, int]) -> int:
        return max(answered.values(), default=0)

    monkeypatch.setattr(reads, "quorum_index", nobody_is_asked)
    no_seed_holds_them_all("not linearizable: read")
