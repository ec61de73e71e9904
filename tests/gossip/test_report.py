"""The reports of the gossip process, and the cache that the daemon builds from them."""

from __future__ import annotations

from swarmpy.gossip.report import ENTRIES_A_PIECE, LOOK_AGAIN_S, Report
from swarmpy.gossip.seen import Seen
from swarmpy.gossip.swim.events import (
    EndpointChanged,
    EndpointGone,
    EndpointHidden,
    MemberDead,
    MemberJoined,
)
from swarmpy.gossip.swim.gossip import MemberView
from swarmpy.interfaces import GossipPicture
from swarmpy.pb.gossip_pb2 import (
    GOSSIP_STATE_ALIVE,
    GOSSIP_STATE_DEAD,
    GossipEndpoint,
    GossipMember,
)
from tests.gossip.fake_core import FakeCore


class Pair:
    """A fake state machine, its reporter, and the daemon's cache."""

    def __init__(self) -> None:
        self.core = FakeCore("me", "127.0.0.1:1")
        self.core.views["me"] = MemberView(self.core.me, GOSSIP_STATE_ALIVE, 0.0, certain=True)
        self.report = Report(self.core)
        self.seen = Seen()
        self.dropped: dict[str, int] = {}

    def tell(self, now: float = 100.0) -> list[str | None]:
        """Apply all pending reports to the cache and return their kinds."""
        kinds: list[str | None] = []
        for piece in self.report.pieces(now, self.dropped):
            assert self.seen.take(piece, now)
            kinds.append(piece.WhichOneof("report"))
        return kinds

    def picture(self, now: float = 100.0) -> GossipPicture:
        return self.seen.picture(now)

    def know(self, node_id: str, *, alive: bool, age_s: float = 0.0) -> GossipMember:
        member = GossipMember(node_id=node_id, address=f"{node_id}:7947")
        state = GOSSIP_STATE_ALIVE if alive else GOSSIP_STATE_DEAD
        self.core.views[node_id] = MemberView(member, state, age_s, certain=alive)
        return member


def endpoint(number: int) -> GossipEndpoint:
    return GossipEndpoint(network_id="net", task_id=f"t{number:04}")


def test_the_first_report_describes_the_local_node() -> None:
    pair = Pair()
    assert pair.tell() == ["sighting", "pulse"]
    assert list(pair.picture().members) == ["me"]
    assert pair.picture().table_hash == 7


def test_nothing_is_reported_without_changes() -> None:
    pair = Pair()
    pair.tell()
    assert pair.tell() == []
    pair.dropped = {"forged": 3}
    assert pair.tell() == ["pulse"]
    assert pair.picture().dropped == {"forged": 3}


def test_a_member_is_reported_in_its_latest_state_and_ages_in_the_cache() -> None:
    pair = Pair()
    pair.report.heard([MemberJoined(pair.know("n1", alive=True))])
    pair.report.heard([MemberDead("n1", certain=False)])
    pair.know("n1", alive=False, age_s=3.0)
    assert pair.tell() == ["sighting", "pulse"]
    told = pair.picture(now=102.0).members["n1"]
    assert (told.state, told.age_s, told.certain) == (GOSSIP_STATE_DEAD, 5.0, False)


def test_a_dropped_member_is_removed_even_without_an_event() -> None:
    pair = Pair()
    for node_id in ("n1", "n2"):
        pair.report.heard([MemberJoined(pair.know(node_id, alive=True))])
    pair.tell()
    del pair.core.views["n1"], pair.core.views["n2"]
    pair.report.look_at("n1")
    pair.tell(now=101.0)
    assert list(pair.picture().members) == ["me", "n2"]
    pair.tell(now=101.0 + LOOK_AGAIN_S)
    assert list(pair.picture().members) == ["me"]


def test_endpoint_changes_are_coalesced() -> None:
    pair = Pair()
    key = ("net", "t0001")
    pair.report.heard([EndpointChanged(endpoint(1)), EndpointHidden(key)])
    pair.report.heard([EndpointChanged(endpoint(2)), EndpointChanged(endpoint(1))])
    pair.tell()
    assert [one.task_id for one in pair.picture().endpoints.values()] == ["t0001", "t0002"]
    pair.report.heard([EndpointGone(key)])
    pair.tell()
    assert [one.task_id for one in pair.picture().endpoints.values()] == ["t0002"]


def test_large_reports_are_batched_and_include_concurrent_changes() -> None:
    pair = Pair()
    pair.tell()
    count = 2 * ENTRIES_A_PIECE + 1
    pair.report.heard([EndpointChanged(endpoint(number)) for number in range(count)])
    pieces = pair.report.pieces(100.0, {})
    pair.seen.take(next(pieces), 100.0)
    pair.report.heard([EndpointChanged(endpoint(count))])
    rest = [pair.seen.take(piece, 100.0) for piece in pieces]
    assert len(rest) == 3  # two batches and the pulse
    assert len(pair.picture().endpoints) == count + 1
