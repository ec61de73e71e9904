"""A tunnel delivers each authentic packet exactly once, and nothing else."""

import random
import struct
from hashlib import blake2s

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.network.replay import WIDTH
from swarmpy.dataplane.wireguard.handshake import INITIATION, RESPONSE, TRANSPORT, public_of
from swarmpy.dataplane.wireguard.peer import (
    QUEUED_MAX,
    REJECT_AFTER_S,
    REKEY_AFTER_S,
    REKEY_ATTEMPT_S,
)
from tests.dataplane.wireguard.pair import ADDRESSES, Pair, packet


def connected_pair() -> Pair:
    """Return a pair that has completed a handshake."""
    pair = Pair()
    pair.exchange()
    assert pair.received == ([], [b"hello"])
    pair.received[1].clear()
    return pair


def session_indexes(pair: Pair) -> set[int]:
    return {struct.unpack_from("<4xI", pair.send(number)[0])[0] for number in (0, 1)}


def test_packets_go_both_ways_and_wait_for_the_first_keys() -> None:
    pair = Pair()
    first = pair.send(0, b"one")
    assert pair.send(0, b"two") == [], "one handshake is enough"
    pair.deliver(1, *first)
    pair.exchange(1, b"three")
    assert pair.received == ([b"three"], [b"one", b"two"])


@given(st.permutations(range(20)), st.lists(st.integers(0, 19), max_size=30))
def test_each_packet_is_delivered_once_in_any_order(order: list[int], again: list[int]) -> None:
    pair = connected_pair()
    sealed = [datagram for number in range(20) for datagram in pair.send(0, b"%d" % number)]
    pair.deliver(1, *(sealed[index] for index in order), *(sealed[index] for index in again))
    assert pair.received[1] == [b"%d" % index for index in order]


@given(st.randoms(use_true_random=False), st.binary(max_size=1400))
def test_tampered_packets_are_dropped(rng: random.Random, text: bytes) -> None:
    pair = connected_pair()
    [sealed] = pair.send(0, text)
    assert text not in sealed or len(text) < 4
    position, bit = rng.randrange(len(sealed)), 1 << rng.randrange(8)
    changed = bytearray(sealed)
    changed[position] ^= bit
    pair.deliver(1, bytes(changed), sealed[: rng.randrange(len(sealed))], sealed + b"x")
    assert pair.received[1] == []
    pair.deliver(1, sealed)
    assert pair.received[1] == [text], "the original is still accepted"


@given(st.binary(max_size=200))
def test_garbage_is_ignored(nonsense: bytes) -> None:
    pair = connected_pair()
    for kind in range(6):
        pair.deliver(1, bytes([kind, 0, 0, 0]) + nonsense)
    assert pair.received == ([], [])
    pair.exchange()
    assert pair.received[1] == [b"hello"]


def test_a_packet_behind_the_replay_window_is_dropped() -> None:
    pair = connected_pair()
    [late] = pair.send(0, b"late")
    for _ in range(WIDTH):
        pair.exchange()
    pair.received[1].clear()
    pair.deliver(1, late)
    assert pair.received[1] == []


def test_rekeying_under_traffic_loses_nothing() -> None:
    pair = connected_pair()
    before = session_indexes(pair)
    sent = 0
    for _ in range(int(3 * REKEY_AFTER_S)):
        pair.pass_time(1)
        for number in (0, 1):
            pair.exchange(number, b"%d" % sent)
        sent += 1
    assert pair.received == ([b"%d" % index for index in range(sent)],) * 2
    assert not before & session_indexes(pair)


def test_expired_keys_are_rejected() -> None:
    pair = connected_pair()
    old = pair.send(0, b"old")
    pair.now += REJECT_AFTER_S
    pair.deliver(1, *old)
    assert pair.received[1] == []


@pytest.mark.parametrize("away_s", [8, 30, 200], ids=["blink", "half-a-minute", "keys-too-old"])
def test_traffic_resumes_within_seconds_after_a_partition(away_s: int) -> None:
    pair = connected_pair()
    for _ in range(away_s):
        pair.send(0)
        pair.pass_time(1, is_connected=False)
    for _ in range(6):
        pair.pass_time(1)
        pair.exchange(0, b"again")
    assert b"again" in pair.received[1]


def test_traffic_resumes_after_a_node_loses_its_keys() -> None:
    pair = connected_pair()
    key = public_of(pair.keys[0])
    pair.ends[1].remove_peer(key)
    pair.add_peer(1)
    for _ in range(20):
        pair.exchange(0, b"there?")
        pair.pass_time(1)
    assert b"there?" in pair.received[1]


def test_a_removed_node_can_neither_send_nor_receive() -> None:
    pair = connected_pair()
    pair.ends[1].remove_peer(public_of(pair.keys[0]))
    for _ in range(30):
        pair.exchange(0)
        assert pair.send(1) == []
        pair.pass_time(1)
    assert pair.received == ([], [])


def test_a_peer_cannot_spoof_another_address() -> None:
    pair = connected_pair()
    forged = packet("192.0.2.9", ADDRESSES[1])
    pair.ends[0].send(forged, pair.now)
    pair.deliver(1, *pair.datagrams(0))
    assert pair.received[1] == []


def test_a_replayed_handshake_is_ignored() -> None:
    pair = Pair()
    initiation = pair.send(0)
    pair.deliver(1, *initiation)
    pair.received[1].clear()
    pair.pass_time(1)
    source = (ADDRESSES[0], 7949)
    pair.ends[1].receive(memoryview(initiation[0]), source, pair.now)
    assert pair.datagrams(1) == []


def test_the_queue_for_keys_is_limited_in_size_and_time() -> None:
    pair = Pair()
    for number in range(QUEUED_MAX + 10):
        pair.send(0, b"%d" % number)
    pair.pass_time(10, is_connected=False)
    pair.pass_time(6)
    assert pair.received[1] == [b"%d" % number for number in range(10, QUEUED_MAX + 10)]
    away = Pair()
    away.send(0)
    away.pass_time(REKEY_ATTEMPT_S + 1, is_connected=False)
    away.pass_time(10)
    assert away.received[1] == []


def test_a_forged_response_does_not_break_the_real_one() -> None:
    pair = Pair()
    [initiation] = pair.send(0)
    pair.ends[1].receive(memoryview(initiation), (ADDRESSES[0], 7949), pair.now)
    [genuine] = pair.datagrams(1)
    body = genuine[:12] + public_of(pair.keys[1]) + bytes(16)
    key = blake2s(b"mac1----" + public_of(pair.keys[0])).digest()  # the mac1 key is public
    pair.deliver(0, body + blake2s(body, digest_size=16, key=key).digest() + bytes(16), genuine)
    assert pair.received[1] == [b"hello"]


def test_only_standard_message_types_are_sent() -> None:
    pair = Pair()
    for number in (0, 1, 0):
        pair.exchange(number)
        pair.pass_time(REKEY_AFTER_S)
    assert pair.sent_types == {INITIATION, RESPONSE, TRANSPORT}


def test_nothing_is_lost_while_the_preshared_key_is_rotated() -> None:
    pair = connected_pair()
    before = session_indexes(pair)
    for end, seconds in zip(pair.ends, (REKEY_AFTER_S + 30, REJECT_AFTER_S), strict=True):
        assert session_indexes(pair) == before, "no handshake completes while they differ"
        [peer] = end.peers.values()
        peer.preshared = b"n" * 32
        for _ in range(int(seconds)):
            pair.pass_time(1)
            pair.exchange()
            assert pair.received[1].pop() == b"hello"
    assert session_indexes(pair).isdisjoint(before)


def test_a_persistent_keepalive_is_sent_while_idle_and_causes_no_extra_handshakes() -> None:
    pair = Pair()
    [peer] = pair.ends[0].peers.values()
    peer.persistent_keepalive_s = 25
    sent_at, handshakes = [], 0
    for second in range(300):
        pair.now += 1
        for end in pair.ends:
            end.tick(pair.now)
        if datagrams := pair.datagrams(0):
            sent_at.append(second)
            handshakes += sum(datagram[0] == INITIATION for datagram in datagrams)
            pair.deliver(1, *datagrams)
    assert sent_at == list(range(0, 300, 25))
    assert handshakes == 3
    assert pair.received == ([], [])
