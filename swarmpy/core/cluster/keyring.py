"""Rotation of the swarm's gossip keys, and the WireGuard pre-shared keys derived from them.

Rotation takes several steps, so that no packet is lost (* marks the primary key, which encrypts):

    [a, b*]  --12 h-->  [a, b*, c]  --10 min-->  [a, b, c*]  --10 min-->  [b, c*]

A key becomes primary only after all nodes have had ten minutes to receive it, and is dropped only
after it has been unused for half a day. A node that was disconnected from the managers meanwhile
can therefore still gossip. An overdue step is taken as soon as there is a leader.

When a node is removed, all keys that it may know are distrusted and replaced in one-minute steps:

    [a, b*]  --at once-->  [a, b*, c]  --1 min-->  [a, b, c*]  --1 min-->  [c*]

A node that is disconnected for longer can gossip again once it reaches a manager. If nodes are
removed repeatedly, pending steps come before new keys, so that each rotation completes.
"""

import hmac
from collections.abc import Iterable
from enum import Enum, auto
from typing import Final

from swarmpy.pb.gossip_pb2 import GossipMember
from swarmpy.pb.types_pb2 import GossipKey, GossipKeyRing


def preshared_keys(ring: GossipKeyRing, members: Iterable[GossipMember]) -> dict[str, bytes]:
    """Return the 32-byte WireGuard pre-shared key for each peer, by node id.

    WireGuard takes one pre-shared key per peer, and nodes learn of a new primary key at different
    times, possibly hours apart. So each node gossips its primary key id, and a pair uses the older
    of the two, which is still in the other's ring. Peers whose key has left the ring are omitted.

    Source: Donenfeld, WireGuard: Next Generation Kernel Network Tunnel, 5.2.
    """
    derived = {key.id: hmac.digest(key.key, b"swarmpy tunnel", "sha256") for key in ring.keys}
    agreed = {member.node_id: min(member.key_id, ring.primary_id) for member in members}
    return {node_id: derived[key_id] for node_id, key_id in agreed.items() if key_id in derived}


KEYS_MAX: Final = 3
KEY_BYTES: Final = 32
ROTATION_INTERVAL_MS: Final = 12 * 3600 * 1000
"""Higher: a stolen key stays valid for longer, and more packets share one key."""
PROPAGATION_MS: Final = 10 * 60 * 1000
"""Time allowed for a step to reach all nodes. Higher: nodes may be disconnected from the managers
for longer during a rotation. Below an agent's reconnect time, packets are lost.
"""
URGENT_PROPAGATION_MS: Final = 60 * 1000
"""The same while keys are distrusted. Higher: a removed node can decrypt gossip for longer."""


class _Step(Enum):
    ADD = auto()
    PROMOTE = auto()
    DROP = auto()


def first_ring(key: bytes, now_ms: int) -> GossipKeyRing:
    """Return the initial key ring of a new swarm."""
    assert len(key) == KEY_BYTES
    return GossipKeyRing(keys=[GossipKey(id=1, key=key)], primary_id=1, changed_at_ms=now_ms)


def distrust_keys(ring: GossipKeyRing) -> GossipKeyRing:
    """Return the ring with all current keys distrusted, for use after a node is removed."""
    after = GossipKeyRing()
    after.CopyFrom(ring)
    if ring.keys:
        after.distrusted_id = ring.keys[-1].id
    return after


def due_at_ms(ring: GossipKeyRing) -> int:
    """Return when the next step is due."""
    return ring.changed_at_ms + _next_step(ring)[1]


def next_ring(ring: GossipKeyRing, new_key: bytes, now_ms: int) -> GossipKeyRing | None:
    """Return the ring after the next rotation step, or None if no step is due.

    `new_key` is used if the step adds a key.
    """
    if not ring.keys:
        return first_ring(new_key, now_ms)
    step, wait_ms = _next_step(ring)
    if now_ms < ring.changed_at_ms + wait_ms:
        return None
    after = GossipKeyRing()
    after.CopyFrom(ring)
    after.changed_at_ms = now_ms
    newest_id = ring.keys[-1].id
    match step:
        case _Step.PROMOTE:
            after.primary_id = newest_id
        case _Step.ADD:
            assert len(new_key) == KEY_BYTES
            after.keys.append(GossipKey(id=newest_id + 1, key=new_key))
            del after.keys[:-KEYS_MAX]
        case _Step.DROP:
            kept = [key for key in ring.keys if key.id > ring.distrusted_id]
            del after.keys[:]
            after.keys.extend(kept[-(KEYS_MAX - 1) :])
            after.distrusted_id = 0
    return after


def _next_step(ring: GossipKeyRing) -> tuple[_Step, int]:
    """Return the next step and its delay after the last change, in milliseconds."""
    newest_id = ring.keys[-1].id
    propagation_ms = URGENT_PROPAGATION_MS if ring.distrusted_id else PROPAGATION_MS
    is_full = len(ring.keys) == KEYS_MAX
    if ring.primary_id != newest_id:
        return _Step.PROMOTE, propagation_ms
    if ring.distrusted_id == newest_id:
        # Adding to a full ring evicts the oldest key, so wait until no node encrypts with it.
        return _Step.ADD, propagation_ms if is_full else 0
    if ring.distrusted_id or is_full:
        return _Step.DROP, propagation_ms
    return _Step.ADD, ROTATION_INTERVAL_MS
