"""The gossip simulation detects bugs: disabling any one safeguard makes some seed fail."""

import pytest

from swarmpy.gossip.swim import table
from swarmpy.gossip.swim.anti_entropy import AntiEntropy
from swarmpy.gossip.swim.local_state import LocalEndpoints
from swarmpy.gossip.swim.probes import Prober
from swarmpy.gossip.swim.table import Entry
from swarmpy.pb.gossip_pb2 import GossipEndpoint
from tests.support.simulator.gossip.seed import run_gossip_seed

pytestmark = pytest.mark.slow

SEEDS = 40


def assert_some_seed_fails(expected: str) -> None:
    faults = (run_gossip_seed(seed).fault for seed in range(SEEDS))
    assert any(expected in fault for fault in faults)


def test_detects_a_node_that_ignores_digests(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(AntiEntropy, "handle_digest", lambda *_: None)
    assert_some_seed_fails("different tables")


@pytest.mark.long
def test_detects_a_node_that_never_retries_dead_members(monkeypatch: pytest.MonkeyPatch) -> None:
    def never(probes: Prober, *_: object) -> None:
        probes._retry_at = float("inf")

    monkeypatch.setattr(Prober, "_ping_dead_member", never)
    assert_some_seed_fails("after healing")


def test_detects_an_owner_that_does_not_refute_stale_entries(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(LocalEndpoints, "settle", lambda *_: None)
    monkeypatch.setattr(LocalEndpoints, "refute", lambda *_: None)
    assert_some_seed_fails("too many")


def test_detects_a_table_that_ignores_versions(monkeypatch: pytest.MonkeyPatch) -> None:
    def never(_endpoint: GossipEndpoint, _entry: Entry) -> bool:
        return False

    init = Entry.__init__
    count = iter(range(1, 1 << 60))

    def rank_by_arrival(entry: Entry, endpoint: GossipEndpoint, now: float) -> None:
        init(entry, endpoint, now)
        entry.rank = (next(count), 0, "", 0)

    monkeypatch.setattr(table, "_is_older", never)
    monkeypatch.setattr(Entry, "__init__", rank_by_arrival)
    assert_some_seed_fails("back to version")
