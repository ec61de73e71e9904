"""A tunnel hands out each packet that its peers sealed once, and nothing else."""

from __future__ import annotations

import random
import struct
from hashlib import blake2s

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.network.replay import WIDTH
from swarmpy.dataplane.wireguard.handshake import INITIATION, RESPONSE, TRANSPORT, public_of
from swarmpy.dataplane.wireguard.peer import GIVE_UP_S, REJECT_AFTER_S, REKEY_AFTER_S, WAITING_MAX
from tests.dataplane.wireguard.pair import ADDRESSES, Pair, packet


def opened() -> Pair:
    """Return a pair that has keys."""
    pair = Pair()
    pair.talk()
    assert pair.got == ([], [b"hello"])
    pair.got[1].clear()
    return pair


def numbers_of_keys(pair: Pair) -> set[int]:
    return {struct.unpack_from("<4xI", pair.say(number)[0])[0] for number in (0, 1)}


def test_packets_go_both_ways_and_wait_for_the_first_keys() -> None:
    pair = Pair()
    first = pair.say(0, b"one")
    assert pair.say(0, b"two") == [], "one handshake is enough"
    pair.deliver(1, *first)
    pair.talk(1, b"three")
    assert pair.got == ([b"three"], [b"one", b"two"])


@given(st.permutations(range(20)), st.lists(st.integers(0, 19), max_size=30))
def test_whatever_the_order_each_packet_comes_out_once(order: list[int], again: list[int]) -> None:
    pair = opened()
    sealed = [datagram for number in range(20) for datagram in pair.say(0, b"%d" % number)]
    pair.deliver(1, *(sealed[one] for one in order), *(sealed[one] for one in again))
    assert pair.got[1] == [b"%d" % one for one in order]


@given(st.randoms(use_true_random=False), st.binary(max_size=1400))
def test_what_was_tampered_with_does_not_come_out(rng: random.Random, text: bytes) -> None:
    pair = opened()
    [sealed] = pair.say(0, text)
    assert text not in sealed or len(text) < 4
    place, bit = rng.randrange(len(sealed)), 1 << rng.randrange(8)
    changed = bytearray(sealed)
    changed[place] ^= bit
    pair.deliver(1, bytes(changed), sealed[: rng.randrange(len(sealed))], sealed + b"x")
    assert pair.got[1] == []
    pair.deliver(1, sealed)
    assert pair.got[1] == [text], "and is in nobody's way"


@given(st.binary(max_size=200))
def test_nonsense_is_heard_in_silence(nonsense: bytes) -> None:
    pair = opened()
    for kind in range(6):
        pair.deliver(1, bytes([kind, 0, 0, 0]) + nonsense)
    assert pair.got == ([], [])
    pair.talk()
    assert pair.got[1] == [b"hello"]


def test_a_packet_that_comes_much_too_late_is_refused() -> None:
    pair = opened()
    [late] = pair.say(0, b"late")
    for _ in range(WIDTH):
        pair.talk()
    pair.got[1].clear()
    pair.deliver(1, late)
    assert pair.got[1] == []


def test_keys_change_under_traffic_and_nothing_is_lost() -> None:
    pair = opened()
    before = numbers_of_keys(pair)
    sent = 0
    for _ in range(int(3 * REKEY_AFTER_S)):
        pair.pass_time(1)
        for number in (0, 1):
            pair.talk(number, b"%d" % sent)
        sent += 1
    assert pair.got == ([b"%d" % one for one in range(sent)],) * 2
    assert not before & numbers_of_keys(pair)


def test_old_keys_are_no_longer_good() -> None:
    pair = opened()
    old = pair.say(0, b"old")
    pair.now += REJECT_AFTER_S
    pair.deliver(1, *old)
    assert pair.got[1] == []


@pytest.mark.parametrize("away_s", [8, 30, 200], ids=["blink", "half-a-minute", "keys-too-old"])
def test_after_a_partition_traffic_goes_on_within_seconds(away_s: int) -> None:
    pair = opened()
    for _ in range(away_s):
        pair.say(0)
        pair.pass_time(1, is_connected=False)
    for _ in range(6):
        pair.pass_time(1)
        pair.talk(0, b"again")
    assert b"again" in pair.got[1]


def test_a_node_that_has_lost_its_keys_is_heard_again() -> None:
    pair = opened()
    key = public_of(pair.keys[0])
    pair.ends[1].remove(key)
    pair.introduce(1)
    for _ in range(20):
        pair.talk(0, b"there?")
        pair.pass_time(1)
    assert b"there?" in pair.got[1]


def test_a_node_that_was_removed_neither_hears_nor_is_heard() -> None:
    pair = opened()
    pair.ends[1].remove(public_of(pair.keys[0]))
    for _ in range(30):
        pair.talk(0)
        assert pair.say(1) == []
        pair.pass_time(1)
    assert pair.got == ([], [])


def test_a_peer_speaks_for_no_other_address() -> None:
    pair = opened()
    forged = packet("192.0.2.9", ADDRESSES[1])
    pair.ends[0].send(forged, pair.now)
    pair.deliver(1, *pair.datagrams(0))
    assert pair.got[1] == []


def test_a_handshake_that_somebody_repeats_is_not_answered() -> None:
    pair = Pair()
    asked = pair.say(0)
    pair.deliver(1, *asked)
    pair.got[1].clear()
    pair.pass_time(1)
    source = (ADDRESSES[0], 7949)
    pair.ends[1].receive(memoryview(asked[0]), source, pair.now)
    assert pair.datagrams(1) == []


def test_what_waits_for_keys_is_limited_and_not_for_ever() -> None:
    pair = Pair()
    for number in range(WAITING_MAX + 10):
        pair.say(0, b"%d" % number)
    pair.pass_time(10, is_connected=False)
    pair.pass_time(6)
    assert pair.got[1] == [b"%d" % number for number in range(10, WAITING_MAX + 10)]
    away = Pair()
    away.say(0)
    away.pass_time(GIVE_UP_S + 1, is_connected=False)
    away.pass_time(10)
    assert away.got[1] == []


def test_a_forged_answer_does_not_spoil_the_true_one() -> None:
    pair = Pair()
    [asked] = pair.say(0)
    pair.ends[1].receive(memoryview(asked), (ADDRESSES[0], 7949), pair.now)
    [true] = pair.datagrams(1)
    body = true[:12] + public_of(pair.keys[1]) + bytes(16)
    key = blake2s(b"mac1----" + public_of(pair.keys[0])).digest()  # anybody can make it
    pair.deliver(0, body + blake2s(body, digest_size=16, key=key).digest() + bytes(16), true)
    assert pair.got[1] == [b"hello"]


def test_only_standard_message_types_are_sent() -> None:
    pair = Pair()
    for number in (0, 1, 0):
        pair.talk(number)
        pair.pass_time(REKEY_AFTER_S)
    assert pair.sent_types == {INITIATION, RESPONSE, TRANSPORT}


def test_nothing_is_lost_while_the_two_get_the_next_preshared_key() -> None:
    pair = opened()
    before = numbers_of_keys(pair)
    for end, seconds in zip(pair.ends, (REKEY_AFTER_S + 30, REJECT_AFTER_S), strict=True):
        assert numbers_of_keys(pair) == before, "no handshake ends while they differ"
        [peer] = end.peers.values()
        peer.preshared = b"n" * 32
        for _ in range(int(seconds)):
            pair.pass_time(1)
            pair.talk()
            assert pair.got[1].pop() == b"hello"
    assert numbers_of_keys(pair).isdisjoint(before)
