"""Fingerprints of members and endpoints, which are equal on all nodes for equal content.

Tables are compared by the XOR of their 64-bit fingerprints, and entries by the lower 32 bits (the
short fingerprint). Two entries collide there with a probability of 1 in 4e9. The lists of recent
changes then miss a difference, and the per-owner checksums find it.
"""

from functools import lru_cache
from hashlib import blake2b

from swarmpy.pb.gossip_pb2 import GossipEndpoint, GossipMember, GossipState

SHORT_MASK = 0xFFFFFFFF
"""The mask that turns a fingerprint into a short fingerprint."""


@lru_cache(maxsize=1 << 14)
def of_node(node_id: str) -> int:
    """Return the 32-bit fingerprint of a node id."""
    return int.from_bytes(blake2b(node_id.encode(), digest_size=4).digest(), "little")


def of_member(member: GossipMember, state: GossipState.ValueType) -> int:
    """Return the 64-bit fingerprint of a member's version and state."""
    return _of_version(member.node_id, member.epoch, member.incarnation, state)


@lru_cache(maxsize=1 << 14)
def _of_version(node_id: str, epoch: int, incarnation: int, state: int) -> int:
    text = f"{node_id} {epoch} {incarnation} {state}"
    return int.from_bytes(blake2b(text.encode(), digest_size=8).digest(), "little")


def of_endpoint(endpoint: GossipEndpoint) -> int:
    """Return the 64-bit fingerprint of an endpoint's whole content."""
    content = endpoint.SerializeToString(deterministic=True)
    return int.from_bytes(blake2b(content, digest_size=8).digest(), "little")
