import itertools
import random
from collections.abc import Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.network.replay import WIDTH, ReplayWindow
from swarmpy.errors import InvalidInput
from swarmpy.gossip.rate_limit import Rate
from swarmpy.gossip.wire import (
    COUNTER_LIMIT,
    DATAGRAM_MAX_BYTES,
    OVERHEAD_BYTES,
    PLAIN_MAX_BYTES,
    DropReason,
    PacketCodec,
)
from swarmpy.pb.types_pb2 import GossipKey, GossipKeyRing

SOURCE = ("127.0.0.1", 7947)
PLAIN = b"gossip packet"


def ring(*ids: int, primary: int | None = None) -> GossipKeyRing:
    keys = [GossipKey(id=key_id, key=bytes([key_id]) * 32) for key_id in ids]
    return GossipKeyRing(keys=keys, primary_id=ids[-1] if primary is None else primary)


def new_codec(
    seed: int = 1, cluster_id: str = "c1", keys: GossipKeyRing | None = None
) -> PacketCodec:
    codec = PacketCodec(cluster_id, random.Random(seed), 0.0)
    codec.set_keys(ring(1) if keys is None else keys)
    return codec


def encrypted(codec: PacketCodec, plain: bytes = PLAIN) -> bytes:
    data = codec.encrypt(plain)
    assert data is not None
    return data


def drop_counts(codec: PacketCodec) -> dict[str, int]:
    return {reason: count for reason, count in codec.dropped.items() if count}


def test_a_packet_is_decrypted_once_and_replays_are_dropped() -> None:
    data, other = encrypted(new_codec(1)), new_codec(2)
    assert other.decrypt(data, SOURCE, 0.0) == PLAIN
    assert other.decrypt(data, SOURCE, 0.0) is None
    assert drop_counts(other) == {"replayed": 1}


def test_a_packet_is_never_too_long_for_a_tunnel() -> None:
    a = new_codec()
    assert len(encrypted(a, bytes(PLAIN_MAX_BYTES))) == DATAGRAM_MAX_BYTES
    assert a.encrypt(bytes(PLAIN_MAX_BYTES + 1)) is None
    assert PLAIN_MAX_BYTES == 1343


def test_reflected_packets_are_dropped() -> None:
    a = new_codec()
    assert a.decrypt(encrypted(a), SOURCE, 0.0) is None
    assert drop_counts(a) == {"replayed": 1}


@pytest.mark.parametrize(
    ("make", "reason"),
    [
        (lambda: encrypted(new_codec(cluster_id="c2")), "forged"),
        (lambda: encrypted(new_codec(keys=ring(2))), "foreign"),
        (lambda: encrypted(new_codec())[:-1], "forged"),
        (lambda: encrypted(new_codec())[: OVERHEAD_BYTES - 1], "size"),
        (lambda: encrypted(new_codec()) + bytes(DATAGRAM_MAX_BYTES), "size"),
        (lambda: b"", "size"),
        (lambda: b"\x21" + encrypted(new_codec())[1:], "foreign"),
    ],
    ids=["other swarm", "other key", "cut", "too short", "too long", "empty", "other version"],
)
def test_invalid_packets_are_dropped_and_counted(make: Callable[[], bytes], reason: str) -> None:
    other = new_codec(2)
    assert other.decrypt(make(), SOURCE, 0.0) is None
    assert drop_counts(other) == {reason: 1}


def test_without_keys_nothing_is_sent_or_received() -> None:
    keyless = new_codec(2, keys=GossipKeyRing())
    assert keyless.encrypt(PLAIN) is None
    assert keyless.decrypt(encrypted(new_codec()), SOURCE, 0.0) is None
    assert drop_counts(keyless) == {"unsent": 1, "foreign": 1}


def test_no_packet_is_lost_while_keys_are_rotated_one_node_after_the_other() -> None:
    steps = [ring(1, 2, primary=2), ring(1, 2, 3, primary=2), ring(1, 2, 3), ring(2, 3)]
    for before, after in itertools.pairwise(steps):
        late, early = new_codec(1, keys=before), new_codec(2, keys=after)
        assert early.decrypt(encrypted(late), SOURCE, 0.0) == PLAIN
        assert late.decrypt(encrypted(early), SOURCE, 0.0) == PLAIN


@pytest.mark.parametrize(
    "bad",
    [
        ring(1, 2, 3, 4),
        ring(1, primary=2),
        ring(1, 17),
        GossipKeyRing(keys=[GossipKey(id=1, key=b"short")], primary_id=1),
    ],
    ids=["four keys", "no such primary", "ids that look alike", "short key"],
)
def test_an_invalid_ring_leaves_the_keys_unchanged(bad: GossipKeyRing) -> None:
    a = new_codec()
    with pytest.raises(InvalidInput):
        a.set_keys(bad)
    assert new_codec(2).decrypt(encrypted(a), SOURCE, 0.0) == PLAIN


def test_nonces_stay_unique_when_the_counter_is_exhausted() -> None:
    a = new_codec()
    first = encrypted(a)
    a._counter = COUNTER_LIMIT - 1
    last, new_prefix = encrypted(a), encrypted(a)
    nonces = [data[1:13] for data in (first, last, new_prefix)]
    assert len(set(nonces)) == 3
    assert new_prefix[1:9] != last[1:9]
    assert new_prefix[9:13] == bytes(4)
    other = new_codec(2)
    assert [other.decrypt(data, SOURCE, 0.0) for data in (first, last, new_prefix)] == [PLAIN] * 3


def test_the_rate_limit_applies_per_sender() -> None:
    a, b = new_codec(1), PacketCodec("c1", random.Random(2), 0.0, peer_rate=Rate(per_s=10, burst=3))
    b.set_keys(ring(1))
    received = [b.decrypt(encrypted(a), SOURCE, 0.0) for _ in range(6)]
    assert received.count(PLAIN) == 4  # one unauthenticated packet, then the burst
    assert drop_counts(b) == {"rate": 2}
    assert b.decrypt(encrypted(new_codec(3)), ("127.0.0.2", 7947), 0.0) == PLAIN
    assert b.decrypt(encrypted(a), SOURCE, 0.1) == PLAIN


def test_forged_traffic_uses_no_memory_and_does_not_starve_peers() -> None:
    a = new_codec(1)
    b = PacketCodec("c1", random.Random(2), 0.0, unauthenticated_rate=Rate(per_s=10, burst=100))
    b.set_keys(ring(1))
    assert b.decrypt(encrypted(a), SOURCE, 0.0) == PLAIN
    noise = bytearray(encrypted(new_codec(3)))
    noise[-1] ^= 1
    for port in range(1000):
        assert b.decrypt(bytes(noise), ("10.0.0.1", port), 0.0) is None
    assert drop_counts(b) == {"forged": 99, "rate": 901}
    assert (len(b._peers), len(b._windows)) == (1, 1)
    assert b.decrypt(encrypted(a), SOURCE, 0.0) == PLAIN


@given(st.binary(max_size=1500))
def test_any_bytes_are_dropped(data: bytes) -> None:
    other = new_codec(2)
    assert other.decrypt(data, SOURCE, 0.0) is None
    assert sum(other.dropped.values()) == 1


@given(st.binary(max_size=200), st.data())
def test_any_flipped_bit_is_noticed(plain: bytes, data: st.DataObject) -> None:
    packet = bytearray(encrypted(new_codec(1), plain))
    bit = data.draw(st.integers(0, len(packet) * 8 - 1))
    packet[bit // 8] ^= 1 << bit % 8
    assert new_codec(2).decrypt(bytes(packet), SOURCE, 0.0) is None


@given(st.binary(max_size=200), st.data())
def test_any_cut_packet_is_dropped(plain: bytes, data: st.DataObject) -> None:
    packet = encrypted(new_codec(1), plain)
    assert (
        new_codec(2).decrypt(packet[: data.draw(st.integers(0, len(packet) - 1))], SOURCE, 0.0)
        is None
    )


@given(st.lists(st.integers(0, 3000), max_size=60))
def test_a_window_admits_a_number_once_and_nothing_that_is_too_old(numbers: list[int]) -> None:
    window, seen = ReplayWindow(), set[int]()
    for number in numbers:
        newest = max(seen, default=-1)
        expected = number not in seen and number > newest - WIDTH
        assert window.admit(number) == expected
        if expected:
            seen.add(number)


def test_every_reason_is_counted_from_the_start() -> None:
    assert set(new_codec().dropped) == {reason.value for reason in DropReason}
