"""Decides which nodes run an ingress router."""

from typing import Final

from swarmpy.pb.objects_pb2 import Node

LABEL: Final = "swarmpy.ingress"


def is_ingress_node(node: Node) -> bool:
    """Return whether the node has ingress enabled. Only such nodes receive private keys."""
    return node.description.has_ingress and node.spec.labels.get(LABEL, "").lower() != "false"
