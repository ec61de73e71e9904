"""Which nodes answer HTTP."""

from __future__ import annotations

from typing import Final

from swarmpy.pb.objects_pb2 import Node

LABEL: Final = "swarmpy.ingress"


def routes_http(node: Node) -> bool:
    """Say whether it has ports for that, and no label against it. No other gets private keys."""
    return node.description.has_ingress and node.spec.labels.get(LABEL, "").lower() != "false"
