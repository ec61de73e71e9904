"""Records the removal of a node: for gossip and its keys, and for the host that replaces it."""

from typing import Final

from swarmpy.core.cluster.keyring import distrust_keys
from swarmpy.core.model.node import role_when_lost
from swarmpy.pb.objects_pb2 import Cluster, Node

REMOVED_MAX: Final = 128
"""Number of removed nodes to remember. Higher: every node receives a longer list on each removal.
Lower: a node that was disconnected from the managers for long may still accept a removed node.
"""
FORMER_NODES_MAX: Final = 32


def remember_node(cluster: Cluster, node: Node) -> Node:
    """Keep what `machine add --replace` needs of a removed node, and return that record."""
    del cluster.former_nodes[: -(FORMER_NODES_MAX - 1)]
    former = cluster.former_nodes.add(id=node.id, spec=node.spec)
    former.spec.role = role_when_lost(node)
    former.description.hostname = node.description.hostname
    former.status.address = node.status.address
    return former


def record_node_removal(cluster: Cluster, node_id: str) -> None:
    """Make all nodes ignore this node's gossip, and mark the keys that it had as compromised."""
    others = [removed_id for removed_id in cluster.removed_node_ids if removed_id != node_id]
    del cluster.removed_node_ids[:]
    cluster.removed_node_ids.extend([*others, node_id][-REMOVED_MAX:])
    cluster.gossip_keys.CopyFrom(distrust_keys(cluster.gossip_keys))
