"""Two nodes agree on a tunnel key even if one has missed the latest rotation."""

from swarmpy.core.cluster.keyring import due_at_ms, first_ring, next_ring, preshared_keys
from swarmpy.pb.gossip_pb2 import GossipMember
from swarmpy.pb.types_pb2 import GossipKeyRing


def history() -> list[GossipKeyRing]:
    rings = [first_ring(bytes(32), 0)]
    for step in range(1, 12):
        after = next_ring(rings[-1], bytes([step]) * 32, due_at_ms(rings[-1]))
        assert after is not None
        rings.append(after)
    return rings


def key_for(ours: GossipKeyRing, theirs: GossipKeyRing) -> bytes | None:
    return preshared_keys(ours, [GossipMember(node_id="n", key_id=theirs.primary_id)]).get("n")


def test_they_agree_though_one_is_a_whole_rotation_behind() -> None:
    rings = history()
    for step, behind in enumerate(rings):
        for ahead in rings[step : step + 4]:
            assert key_for(behind, ahead) == key_for(ahead, behind) is not None
    assert key_for(rings[-1], rings[0]) is None


def test_each_primary_key_derives_a_distinct_key_that_differs_from_the_gossip_keys() -> None:
    rings = history()
    used = {key_for(ring, ring) for ring in rings}
    assert len(used) == rings[-1].primary_id
    assert used.isdisjoint(one.key for ring in rings for one in ring.keys)
