"""Builds the settings that a node needs to join gossip."""

from itertools import chain, islice

from swarmpy.pb.dispatcher_pb2 import GossipAccess
from swarmpy.store.view import View

ADDRESSES_MAX = 8
"""Seed addresses sent to one node. One reachable seed is enough to discover the rest."""


def gossip_access_of(view: View) -> GossipAccess | None:
    """Return the keys, timing profile and members to ignore, or None if there are no keys."""
    for cluster in view.clusters:
        if cluster.gossip_keys.keys:
            foreign_ids = (member.node_id for member in cluster.foreign_members)
            unknown_ids = [node_id for node_id in foreign_ids if node_id not in view.nodes]
            return GossipAccess(
                keys=cluster.gossip_keys,
                removed_node_ids=[*cluster.removed_node_ids, *unknown_ids],
                foreign_members=cluster.foreign_members,
                profile=cluster.spec.gossip_profile,
            )
    return None


def seed_addresses(node_id: str, view: View) -> list[str]:
    """Return the seed addresses for a node, managers first."""
    workers = (node for node in view.nodes if not node.HasField("manager"))
    others = (
        node.status.gossip_address
        for node in chain(view.nodes.by("manager", "yes"), workers)
        if node.id != node_id and node.status.gossip_address
    )
    return list(islice(others, ADDRESSES_MAX))
