"""Decides which gossip members are not nodes of this swarm, so that its nodes ignore them.

A swarm that was restored from a backup has the CA and the gossip keys of the original. If both run,
only the leader can tell their members apart: a node is stored before it gets the keys.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Final

from swarmpy.core.model.node import is_ready
from swarmpy.pb.gossip_pb2 import GossipMember
from swarmpy.pb.objects_pb2 import Cluster, Node
from swarmpy.pb.recovery_pb2 import ForeignMember

FOREIGN_MEMBERS_MAX: Final = 128
"""Every node receives the list. Further members are not added while it is full."""
KEPT_MS: Final = 30 * 86400 * 1000
"""A member that still gossips after this time is found again."""


def next_foreign_members(
    cluster: Cluster,
    nodes: Mapping[str, Node],
    alive: Iterable[GossipMember],
    is_connected: Callable[[str], bool],
    now_ms: int,
) -> list[ForeignMember]:
    """Return the new value of `Cluster.foreign_members`, given the members that are alive."""
    listed = {
        (member.node_id, member.address): member
        for member in cluster.foreign_members
        if now_ms < member.found_at_ms + KEPT_MS
    }
    for member in alive:
        if _is_foreign(member, cluster, nodes, is_connected):
            found = ForeignMember(
                node_id=member.node_id, address=member.address, found_at_ms=now_ms
            )
            listed.setdefault((member.node_id, member.address), found)
    kept = [member for member in listed.values() if not _is_address_reused(member, nodes)]
    return kept[:FOREIGN_MEMBERS_MAX]


def _is_foreign(
    member: GossipMember,
    cluster: Cluster,
    nodes: Mapping[str, Node],
    is_connected: Callable[[str], bool],
) -> bool:
    node = nodes.get(member.node_id)
    if node is None:
        return member.node_id not in cluster.removed_node_ids
    # A node that has moved also gossips from another address, but does not lead a swarm there.
    is_leader = member.leader_id == member.node_id
    is_elsewhere = _host(member.address) != _host(node.status.gossip_address)
    return is_leader and is_elsewhere and is_connected(node.id)


def _is_address_reused(member: ForeignMember, nodes: Mapping[str, Node]) -> bool:
    """Return whether a node of the swarm now runs at the address of a clone."""
    if member.node_id not in nodes:
        return False
    return any(
        is_ready(node) and _host(node.status.gossip_address) == _host(member.address)
        for node in nodes.values()
    )


def _host(address: str) -> str:
    return address.rpartition(":")[0]
