"""Records a recovery in the recovered state, with the proof that stops the old swarm's nodes."""

import asyncio
import random
import socket
import time
from collections.abc import Sequence
from typing import Final

from swarmpy.core.auth.ca_rotation import trusted_roots
from swarmpy.core.cluster.recoveries import PEERS_MAX, history_id, peer_of, recoveries_of
from swarmpy.core.model.node import is_down
from swarmpy.daemon.settings import Settings
from swarmpy.daemon.superseded.peers import running_managers
from swarmpy.daemon.superseded.record import FILE_NAME
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.recovery_pb2 import Recovery, RecoveryPeer
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.security.recovery_proof import sign_recovery
from swarmpy.store.ids import IdSource
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

PROOFS_KEPT: Final = 16


def record_recovery(tx: Transaction, before: View, settings: Settings, node_id: str) -> None:
    """Add the proof to a transaction that has made `node_id` the only manager.

    There is none if no node was removed, as with a local backup. There is none either if a host
    outside the swarm restores it while one of its managers runs, because that is only a copy.
    """
    nodes = sorted(before.nodes, key=lambda node: not node.HasField("manager"))
    kept_ids = {node.id for node in nodes if tx.nodes.find(node.id) is not None}
    removed = [peer_of(node) for node in nodes if node.id not in kept_ids]
    if not removed:
        return
    roots_pem = trusted_roots(before.cluster)
    is_member = before.nodes.find(node_id) is not None
    if not is_member and asyncio.run(running_managers(removed, roots_pem)):
        return
    recovery = Recovery(
        id=IdSource(random.SystemRandom()).new_id(),
        previous_id=history_id(recoveries_of(before.cluster.recoveries)),
        at_ms=int(time.time() * 1000),
        manager=RecoveryPeer(
            id=node_id,
            hostname=settings.hostname or socket.gethostname(),
            host=settings.advertise_address,
            transfer_port=settings.transfer_port,
        ),
        api_address=settings.api_address,
        former_node_id=node_id if is_member else _node_at(settings.advertise_address, nodes),
        kept_node_ids=sorted(kept_ids),
        removed=removed[:PEERS_MAX],
        trusted_pem=roots_pem,
    )
    with tx.clusters.edit(before.cluster.id) as cluster:
        cluster.recoveries.append(sign_recovery(recovery, cluster.ca_key_pem))
        del cluster.recoveries[:-PROOFS_KEPT]


def forget_recoveries(settings: Settings) -> None:
    """Keep what superseded a node's earlier history from stopping the one that it has begun."""
    LocalDisk().remove(settings.state_dir / FILE_NAME)


def _node_at(address: str, nodes: Sequence[Node]) -> str:
    """A node that was already down may have left long ago, and its host may be a spare now."""
    ids = (node.id for node in nodes if node.status.address == address and not is_down(node))
    return next(ids, "")
