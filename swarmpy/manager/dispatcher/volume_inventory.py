"""Records which nodes hold the data of volumes that are bound to another node."""

from __future__ import annotations

from swarmpy.core.allocator.volume_reattach import can_be_reattached, owner_id, replaces
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.dispatcher.session_registry import SessionRegistry
from swarmpy.pb.dispatcher_pb2 import VolumeInventory
from swarmpy.store.transaction import Transaction


async def record_inventory(
    ctx: ManagerContext, sessions: SessionRegistry, node_id: str, inventory: VolumeInventory
) -> None:
    """Make a node a candidate of exactly the volumes that it reports and does not own."""
    held = frozenset(inventory.volume_ids)

    def decide(tx: Transaction) -> None:
        for row in tx.view.volumes.by("candidate_node_id", node_id):
            if row.id not in held:
                with tx.volumes.edit(row.id) as volume:
                    volume.candidate_node_ids.remove(node_id)
        for volume_id in sorted(held):
            _add_candidate(tx, volume_id)

    def _add_candidate(tx: Transaction, volume_id: str) -> None:
        row = tx.view.volumes.find(volume_id)
        if row is None or not can_be_reattached(row):
            return
        left_by_moves = (copy.node_id for copy in row.copies if copy.has_volume)
        if node_id in (*row.node_ids, *row.candidate_node_ids, *left_by_moves):
            return
        node, owner = tx.view.nodes.get(node_id), tx.view.nodes.find(owner_id(row))
        with tx.volumes.edit(row.id) as volume:
            volume.candidate_node_ids.append(node_id)
            if owner is not None and owner.id in sessions and not replaces(node, owner):
                volume.confirmed_at_ms = ctx.now_ms

    if held or ctx.store.view.volumes.by("candidate_node_id", node_id):
        await ctx.write(decide)
