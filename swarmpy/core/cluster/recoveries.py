"""Decides whether a recovery has superseded the history of the swarm that a node follows.

A history is named after the recovery that began it, and each recovery names the one before.

    first ──> R1 ──> R3     R1 and R2 supersede the first history, and R3 supersedes R1.
      └─────> R2            R1 and R2 compete, so neither stops the other.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

from swarmpy.core.network.reserved_ports import TRANSFERS
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.recovery_pb2 import Recovery, RecoveryPeer, RecoveryProof

PEERS_MAX: Final = 50
"""Every node receives the list of peers, and asks all of them while it has no leader."""
PING_TIMEOUT_S: Final = 5.0
"""How long the leader waits for the signer of an attestation. Higher: a stale session delays the
stop of an old manager for longer. Lower: a copy stops a swarm whose node responds slowly.
"""


@dataclass(frozen=True, slots=True)
class Attestation:
    """The content of a `RecoveryAttestation`. The caller has verified its signatures."""

    recovery: Recovery
    node_id: str
    is_override: bool = False

    def is_from(self, peer: RecoveryPeer) -> bool:
        """A host that left the swarm before it restored it has a new node id."""
        if self.node_id == peer.id:
            return True
        return self.node_id == self.recovery.manager.id and self.recovery.former_node_id == peer.id


class Action(Enum):
    RUN = auto()
    RECONNECT = auto()
    """The recovered swarm has kept this worker, so its leader decides about the tasks."""
    STOP = auto()


def recoveries_of(proofs: Iterable[RecoveryProof]) -> list[Recovery]:
    return [Recovery.FromString(proof.recovery) for proof in proofs]


def history_id(history: Sequence[Recovery]) -> str:
    return history[-1].id if history else ""


def peer_of(node: Node) -> RecoveryPeer:
    ports = (one.port for one in node.description.listeners if one.purpose == TRANSFERS)
    return RecoveryPeer(
        id=node.id,
        hostname=node.description.hostname or node.id,
        host=node.status.address,
        transfer_port=next(ports, 0),
        raft_address=node.manager.raft_address,
    )


def is_accepted(
    attestation: Attestation, history: Sequence[Recovery], peers: Iterable[RecoveryPeer]
) -> bool:
    """Return whether a node stores what another has attested, and from then on acts on it."""
    if attestation.recovery.previous_id != history_id(history):
        return False
    if attestation.is_override:
        return any(peer.id == attestation.node_id for peer in peers if peer.raft_address)
    return any(attestation.is_from(peer) for peer in peers)


def decide(
    node_id: str, history: Sequence[Recovery], stored: Sequence[Attestation], *, is_manager: bool
) -> tuple[Action, Recovery]:
    """Return what a node does, and because of which recovery. That is empty with `RUN`."""
    settled_ids = {recovery.id for recovery in history}
    settled_ids.update(one.recovery.id for one in stored if one.is_override)
    for recovery in (one.recovery for one in stored):
        if recovery.id in settled_ids or recovery.manager.id == node_id:
            continue
        if node_id in recovery.kept_node_ids and not is_manager:
            return Action.RECONNECT, recovery
        return Action.STOP, recovery
    return Action.RUN, Recovery()


def competes(attestation: Attestation, history: Sequence[Recovery], peer: RecoveryPeer) -> bool:
    """Return whether a peer's answer shows that it runs in another recovery of the swarm."""
    if attestation.is_override or not attestation.is_from(peer):
        return False
    return all(recovery.id != attestation.recovery.id for recovery in history)
