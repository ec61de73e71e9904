"""The Raft simulation detects bugs: disabling any one safeguard makes some seed fail."""

import pytest

from swarmpy.raft import follower, reads
from swarmpy.raft.append import Append
from swarmpy.raft.storage.commands import Members
from swarmpy.raft.storage.log import RaftLog
from tests.support.simulator.raft.seed import run_raft_seed

pytestmark = pytest.mark.slow

SEEDS = 12


def assert_some_seed_fails(expected: str) -> None:
    faults = []
    for seed in range(SEEDS):
        faults.append(run_raft_seed(seed).fault)
        if expected in faults[-1]:
            return
    pytest.fail(f"no seed fails with {expected!r}: {faults}")


def test_detects_a_follower_that_truncates_committed_entries(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def unchanged(_log: RaftLog, append: Append) -> tuple[Append, int]:
        return append, append.last_index

    monkeypatch.setattr(follower, "without_truncation", unchanged)
    assert_some_seed_fails("would truncate committed entry")


def test_detects_a_log_that_reports_unsynced_entries_as_durable(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    write_out = RaftLog.write_out

    def skip_sync(log: RaftLog) -> bool:
        written = write_out(log)
        log.durable_index = log.last_index
        return written

    monkeypatch.setattr(RaftLog, "write_out", skip_sync)
    assert_some_seed_fails("which was durable")


@pytest.mark.long
def test_detects_a_leader_that_reads_without_a_quorum(monkeypatch: pytest.MonkeyPatch) -> None:
    def ignore_quorum(_members: Members, answered: dict[str, int]) -> int:
        return max(answered.values(), default=0)

    monkeypatch.setattr(reads, "quorum_index", ignore_quorum)
    assert_some_seed_fails("not linearizable: read")
