"""The DNS names in node certificates. This module does not import the cryptography library."""

from typing import Final

NODES_DOMAIN: Final = ".swarmpy"
MANAGER_NAME: Final = "manager.swarmpy"
ANY_NODE_NAME: Final = "node.swarmpy"
"""In every node's certificate, because Prometheus verifies one name for all targets of a job."""


def node_name(node_id: str) -> str:
    """Return the DNS name that TLS verifies for a node."""
    return f"{node_id}.node.swarmpy"
