"""The phases of a CA rotation: what each requires of nodes, and when the next may begin.

    phase    node certificates   trusted roots
    TRUST    old CA              old and new
    ISSUE    new CA              new and old
    RETIRE   new CA              new

A phase ends when every node has reported its state. Nodes are therefore never more than one phase
apart, and any two of them accept each other's certificates at all times.
"""

from collections.abc import Iterable

from swarmpy.pb.dispatcher_pb2 import CaUpdate
from swarmpy.pb.objects_pb2 import (
    CA_ROTATION_PHASE_ISSUE,
    CA_ROTATION_PHASE_RETIRE,
    CA_ROTATION_PHASE_TRUST,
    CaRotation,
    Cluster,
    Node,
    NodeCa,
)


def other_root(cluster: Cluster) -> bytes:
    """Return the root that is trusted besides the cluster's CA; empty if there is none."""
    rotation = cluster.ca_rotation
    if rotation.phase == CA_ROTATION_PHASE_TRUST:
        return rotation.new_certificate_pem
    return rotation.old_certificate_pem if rotation.phase == CA_ROTATION_PHASE_ISSUE else b""


def trusted_roots(cluster: Cluster) -> bytes:
    """Return the trusted roots as PEM, beginning with the CA that signs node certificates."""
    return cluster.ca_certificate_pem + other_root(cluster)


def required_state(rotation: CaRotation) -> NodeCa:
    """Return what every node must report before the phase can end."""
    old, new = rotation.old_name, rotation.new_name
    return NodeCa(
        issuer=old if rotation.phase == CA_ROTATION_PHASE_TRUST else new,
        trusted=[new] if rotation.phase == CA_ROTATION_PHASE_RETIRE else sorted((old, new)),
    )


def update_for_nodes(cluster: Cluster) -> CaUpdate | None:
    """Return the message for the nodes, or None if no rotation is in progress."""
    if not cluster.HasField("ca_rotation"):
        return None
    issuer = required_state(cluster.ca_rotation).issuer
    return CaUpdate(issuer=issuer, trusted_pem=trusted_roots(cluster))


def pending_nodes(rotation: CaRotation, nodes: Iterable[Node]) -> list[Node]:
    """Return the nodes that the current phase waits for, whether they are up or down."""
    required = required_state(rotation)
    return [node for node in nodes if node.status.ca != required]


def can_advance(cluster: Cluster, nodes: Iterable[Node]) -> bool:
    rotation = cluster.ca_rotation
    return bool(rotation.phase) and not rotation.paused and not pending_nodes(rotation, nodes)


def advance(cluster: Cluster) -> None:
    """Change a Cluster row to the next phase. The old CA's key is discarded when ISSUE begins."""
    rotation = cluster.ca_rotation
    if rotation.phase == CA_ROTATION_PHASE_TRUST:
        cluster.ca_certificate_pem = rotation.new_certificate_pem
        cluster.ca_key_pem = rotation.new_key_pem
        rotation.ClearField("new_key_pem")
        rotation.phase = CA_ROTATION_PHASE_ISSUE
    elif rotation.phase == CA_ROTATION_PHASE_ISSUE:
        rotation.phase = CA_ROTATION_PHASE_RETIRE
    else:
        cluster.ClearField("ca_rotation")
