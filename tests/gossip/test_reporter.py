"""The reports of the gossip process, and the cache that the daemon builds from them."""

from swarmpy.gossip.cache import MembershipCache
from swarmpy.gossip.pipe import ENTRIES_PER_MESSAGE
from swarmpy.gossip.reporter import RESYNC_INTERVAL_S, Reporter
from swarmpy.gossip.swim.events import (
    EndpointChanged,
    EndpointHidden,
    EndpointRemoved,
    MemberDead,
    MemberJoined,
)
from swarmpy.gossip.swim.gossip import MemberView
from swarmpy.interfaces import GossipSnapshot
from swarmpy.pb.gossip_pb2 import (
    GOSSIP_STATE_ALIVE,
    GOSSIP_STATE_DEAD,
    GossipEndpoint,
    GossipMember,
)
from tests.gossip.fake_core import FakeCore


class Harness:
    """A fake state machine, its reporter, and the daemon's cache."""

    def __init__(self) -> None:
        self.core = FakeCore("me", "127.0.0.1:1")
        self.core.views["me"] = MemberView(self.core.me, GOSSIP_STATE_ALIVE, 0.0, certain=True)
        self.reporter = Reporter(self.core)
        self.cache = MembershipCache()
        self.dropped: dict[str, int] = {}

    def flush(self, now: float = 100.0) -> list[str | None]:
        """Apply all pending reports to the cache and return their kinds."""
        kinds: list[str | None] = []
        for report in self.reporter.reports(now, self.dropped):
            assert self.cache.apply(report, now)
            kinds.append(report.WhichOneof("report"))
        return kinds

    def picture(self, now: float = 100.0) -> GossipSnapshot:
        return self.cache.snapshot(now)

    def set_member(self, node_id: str, *, alive: bool, age_s: float = 0.0) -> GossipMember:
        member = GossipMember(node_id=node_id, address=f"{node_id}:7947")
        state = GOSSIP_STATE_ALIVE if alive else GOSSIP_STATE_DEAD
        self.core.views[node_id] = MemberView(member, state, age_s, certain=alive)
        return member


def endpoint(number: int) -> GossipEndpoint:
    return GossipEndpoint(network_id="net", task_id=f"t{number:04}")


def test_the_first_report_describes_the_local_node() -> None:
    harness = Harness()
    assert harness.flush() == ["sighting", "pulse"]
    assert list(harness.picture().members) == ["me"]
    assert harness.picture().table_hash == 7


def test_nothing_is_reported_without_changes() -> None:
    harness = Harness()
    harness.flush()
    assert harness.flush() == []
    harness.dropped = {"forged": 3}
    assert harness.flush() == ["pulse"]
    assert harness.picture().dropped == {"forged": 3}


def test_a_node_without_peers_is_not_reported_again() -> None:
    harness = Harness()
    harness.flush()
    assert harness.flush(now=101.0 + RESYNC_INTERVAL_S) == []


def test_a_member_is_reported_in_its_latest_state_and_ages_in_the_cache() -> None:
    harness = Harness()
    harness.reporter.record_events([MemberJoined(harness.set_member("n1", alive=True))])
    harness.reporter.record_events([MemberDead("n1", certain=False)])
    harness.set_member("n1", alive=False, age_s=3.0)
    assert harness.flush() == ["sighting", "pulse"]
    reported = harness.picture(now=102.0).members["n1"]
    assert (reported.state, reported.age_s, reported.certain) == (GOSSIP_STATE_DEAD, 5.0, False)


def test_a_dropped_member_is_removed_even_without_an_event() -> None:
    harness = Harness()
    for node_id in ("n1", "n2"):
        harness.reporter.record_events([MemberJoined(harness.set_member(node_id, alive=True))])
    harness.flush()
    del harness.core.views["n1"], harness.core.views["n2"]
    harness.reporter.mark_dirty("n1")
    harness.flush(now=101.0)
    assert list(harness.picture().members) == ["me", "n2"]
    harness.flush(now=101.0 + RESYNC_INTERVAL_S)
    assert list(harness.picture().members) == ["me"]


def test_endpoint_changes_are_coalesced() -> None:
    harness = Harness()
    key = ("net", "t0001")
    harness.reporter.record_events([EndpointChanged(endpoint(1)), EndpointHidden(key)])
    harness.reporter.record_events([EndpointChanged(endpoint(2)), EndpointChanged(endpoint(1))])
    harness.flush()
    assert [entry.task_id for entry in harness.picture().endpoints.values()] == ["t0001", "t0002"]
    harness.reporter.record_events([EndpointRemoved(key)])
    harness.flush()
    assert [entry.task_id for entry in harness.picture().endpoints.values()] == ["t0002"]


def test_large_reports_are_batched_and_include_concurrent_changes() -> None:
    harness = Harness()
    harness.flush()
    count = 2 * ENTRIES_PER_MESSAGE + 1
    harness.reporter.record_events([EndpointChanged(endpoint(number)) for number in range(count)])
    reports = harness.reporter.reports(100.0, {})
    harness.cache.apply(next(reports), 100.0)
    harness.reporter.record_events([EndpointChanged(endpoint(count))])
    rest = [harness.cache.apply(report, 100.0) for report in reports]
    assert len(rest) == 3  # two batches and the pulse
    assert len(harness.picture().endpoints) == count + 1
