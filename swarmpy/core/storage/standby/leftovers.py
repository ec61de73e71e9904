"""Decides what nodes do with diverged copies, and with pools that are no longer needed.

    recorded by a failover ── the node demotes it ──> path ── pruned ──> obsolete ──> removed

Nothing is removed while the volume's own node is away or has lost it, unless the volume itself is
being removed. A record stays until its node has confirmed the removal.
"""

from collections.abc import Iterable, Mapping

from swarmpy.core.model.events import node_name
from swarmpy.core.model.node import is_ready
from swarmpy.core.model.standby import is_subvolume, standby_holder_ids
from swarmpy.core.model.volumes import engine_name, is_before_switch
from swarmpy.core.storage.model import may_delete
from swarmpy.core.storage.standby.status import (
    has_healthy_source,
    has_settled_data,
    node_of,
    wants_standby,
)
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.errors import InUse, NotFound, WrongState
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.pb.standby_pb2 import DivergedCopy
from swarmpy.pb.storage_pb2 import StoredPool


def is_former_source(volume: Volume, node: Node, nodes: Mapping[str, Node]) -> bool:
    """Return whether a node has yet to set aside the data that a failover has replaced."""
    holders = (node_of(copy, nodes) for copy in volume.standby.diverged if not copy.path)
    return any(holder is not None and holder.id == node.id for holder in holders)


def may_demote(volume: Volume, copy: DivergedCopy, nodes: Mapping[str, Node]) -> bool:
    """Return whether a former source is to set its data aside now."""
    node = node_of(copy, nodes)
    if copy.path or node is None or not is_ready(node):
        return False
    is_target = is_before_switch(volume.move) and volume.move.target_node_id == node.id
    return node.id not in volume.node_ids and not is_target


def prune_diverged(volume: Volume, nodes: Mapping[str, Node]) -> None:
    """Mark a volume's diverged copies for removal. This changes `volume`.

    Raises:
        WrongState: a diverged copy may be all that is left of the data.
    """
    source = nodes.get(owner_id(volume))
    if source is None or not is_ready(source) or volume.missing:
        cause = volume.missing or f"its node {node_name(source, owner_id(volume))} is not ready"
        raise WrongState(
            f"the diverged copies of volume {volume.spec.name!r} may still be needed: {cause}",
            remedy="repair the volume first (swarmpy status), then repeat the command",
        )
    for copy in volume.standby.diverged:
        copy.obsolete = True


def may_remove_diverged(volume: Volume, copy: DivergedCopy, nodes: Mapping[str, Node]) -> bool:
    node = node_of(copy, nodes)
    is_due = volume.removing or (copy.obsolete and has_settled_data(volume))
    return (
        bool(copy.path and is_due) and node is not None and may_delete(volume, node.id, nodes.get)
    )


def may_release(volume: Volume, node_id: str, nodes: Mapping[str, Node]) -> bool:
    """Return whether a node is to remove its snapshots of the volume, and an unused pool."""
    status, node = volume.standby, nodes.get(node_id)
    if (
        node is None
        or node_id not in status.pool_node_ids
        or not may_delete(volume, node_id, nodes.get)
    ):
        return False
    in_use = (status.node_id, status.next_node_id, *(copy.node_id for copy in volume.copies))
    if node_id in in_use or is_former_source(volume, node, nodes):
        return False
    if volume.removing:
        return node_id not in volume.node_ids
    if not has_settled_data(volume) or (is_subvolume(volume) and node_id == owner_id(volume)):
        return False
    return not wants_standby(volume) or (status.HasField("snapshot") and not status.next_node_id)


def classify_pool(pool: StoredPool, volumes: Iterable[Volume], nodes: Mapping[str, Node]) -> None:
    """Fill in a listed pool's volume, and whether it is orphaned. This changes `pool`."""
    related = [
        row
        for row in volumes
        if row.id == pool.volume_id or engine_name(row) in pool.engine_volumes
    ]
    reasons = [reason for row in related if (reason := _need_for(pool, row, nodes))]
    reasons += (f"container {name} uses it" for name in pool.containers)
    pool.volume_name = next((row.spec.name for row in related), "")
    pool.orphaned, pool.kept_for = not reasons, next(iter(reasons), "")


def find_orphan(pools: Iterable[StoredPool], name: str) -> StoredPool:
    """Return the classified pool to remove. Raises NotFound, or InUse if it is not orphaned."""
    pool = next((pool for pool in pools if pool.name == name), None)
    if pool is None:
        raise NotFound(f"that host has no pool {name!r}", remedy="swarmpy volume pools lists them")
    if not pool.orphaned:
        raise InUse(
            f"pool {name} is not orphaned: {pool.kept_for}",
            remedy="if its data can be lost, first remove the container or volume that needs it",
        )
    return pool


def _need_for(pool: StoredPool, volume: Volume, nodes: Mapping[str, Node]) -> str:
    """Return why a volume needs a pool, or may yet need it, or ""."""
    name, owner = volume.spec.name, pool.owner_node_id or pool.node_id
    holders = (*volume.node_ids, *standby_holder_ids(volume), *(c.node_id for c in volume.copies))
    if volume.id == pool.volume_id and owner in holders and owner in nodes:
        return f"volume {name} uses it"
    if volume.removing:
        return ""
    if pool.engine_volumes and pool.node_id in (*volume.node_ids, *volume.candidate_node_ids):
        return f"volume {name} can be attached to its engine volume {pool.engine_volumes[0]}"
    if not has_healthy_source(volume, nodes):
        return f"it may have the only data of volume {name}, which no ready node has confirmed"
    return ""
