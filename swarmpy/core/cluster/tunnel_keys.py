"""Says which of the swarm's keys goes into the handshakes of two nodes' tunnel.

WireGuard takes one pre-shared key for each peer, and nodes do not hear of a new primary key at the
same moment: one may be away from managers for hours. So each tells by gossip how far it is, and two
use the older of their primary keys, which the ring of the other one still has (gossip_keys.py).

Source: Donenfeld, WireGuard: Next Generation Kernel Network Tunnel, 5.2.
"""

from __future__ import annotations

import hmac
from collections.abc import Iterable

from swarmpy.pb.gossip_pb2 import GossipMember
from swarmpy.pb.types_pb2 import GossipKeyRing


def preshared_keys(ring: GossipKeyRing, members: Iterable[GossipMember]) -> dict[str, bytes]:
    """Return 32 bytes by node id; none for a node that is further behind than the ring reaches."""
    derived = {one.id: hmac.digest(one.key, b"swarmpy tunnel", "sha256") for one in ring.keys}
    agreed = {one.node_id: min(one.key_id, ring.primary_id) for one in members}
    return {node_id: derived[key_id] for node_id, key_id in agreed.items() if key_id in derived}
