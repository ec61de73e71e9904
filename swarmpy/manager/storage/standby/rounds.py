"""One round: snapshots a group of volumes on their source, and sends them to their standby.

    both     prepare the pools and list the snapshots; remove those of unfinished rounds
    source   snapshot all volumes at one instant
    standby  receive each snapshot, and flush it
    leader   store the snapshot for all volumes in one transaction
    both     remove the older snapshots

A round can stop at any point: the stored snapshot stays on the standby until a newer one is stored.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress

import structlog

from swarmpy.core.model.actions import Action
from swarmpy.core.storage.standby.status import forget_snapshot, store_snapshot, update_usage
from swarmpy.core.storage.standby.transfers import ROUND_PREFIX
from swarmpy.core.storage.volumes.identity import is_known
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.errors import Conflict, SwarmPyError, WrongState
from swarmpy.manager.brokers.transfer import TransferBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.storage.standby.steps import NodeSteps, edit_volumes, node_steps
from swarmpy.pb import standby_steps_pb2 as pb
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.standby_pb2 import StandbySnapshot
from swarmpy.pb.standby_steps_pb2 import StandbyStepResult

log = structlog.get_logger()


async def run_round(
    ctx: ManagerContext, transfers: TransferBroker, volumes: Sequence[Volume], node_id: str = ""
) -> StandbySnapshot:
    """Send a new snapshot of volumes that are on one node, store it in each, and return it.

    It goes to `node_id`, or by default to their standby. It has every write that was made before
    the call. The result's `sent_bytes` covers all the volumes.

    Raises:
        WrongState: they have no common standby, or the source has lost the data of one.
        Conflict: the epoch, node or phase of a move changed during the round; nothing is stored.
        SwarmPyError: a node's error, with its id in `fields[NODE_FIELD]`.
    """
    view = ctx.store.view
    rows = [view.volumes.get(volume.id) for volume in volumes]
    source_id, node_id = owner_id(rows[0]), node_id or rows[0].standby.node_id
    for row in rows:
        name, status = row.spec.name, row.standby
        is_receiver = node_id in {status.node_id, status.next_node_id} - {"", source_id}
        if not is_receiver or owner_id(row) != source_id:
            raise WrongState(f"volume {name!r} has no standby on that node", remedy=status.remedy)
        if row.missing or not is_known(row.identity):
            raise WrongState(
                f"the node of volume {name!r} has not confirmed that it has the data",
                remedy="see swarmpy status",
            )
    async with (
        node_steps(transfers, view.nodes.get(source_id), rows) as source,
        node_steps(transfers, view.nodes.get(node_id), rows) as standby,
    ):
        return await _Round(ctx, source, standby, rows).run()


class _Round:
    def __init__(
        self, ctx: ManagerContext, source: NodeSteps, standby: NodeSteps, volumes: list[Volume]
    ) -> None:
        self._ctx = ctx
        self._source = source
        self._standby = standby
        self._volumes = volumes
        self._on_source: dict[str, StandbyStepResult] = {}
        self._on_standby: dict[str, StandbyStepResult] = {}
        """By volume id: what the node has, without the snapshots that this round has removed."""

    async def run(self) -> StandbySnapshot:
        await self._prepare()
        if any(map(self._has_unexpected_snapshots, self._volumes)):
            self._volumes = await edit_volumes(self._ctx, self._volumes, self._discard)
            await self._remove_unneeded(keep_parents=True)
        now_ms = self._ctx.now_ms
        snapshot_id = f"{ROUND_PREFIX}{now_ms:013d}-{self._ctx.ids.new_id()[-8:]}"
        await self._source.run(pb.STANDBY_ACTION_SNAPSHOT, *self._volumes, id_=snapshot_id)
        snapshots = {}
        for volume in self._volumes:
            received = await self._standby.run(
                pb.STANDBY_ACTION_RECEIVE, volume, id_=snapshot_id, parent_id=self._parent(volume)
            )
            snapshots[volume.id] = StandbySnapshot(
                id=snapshot_id, taken_at_ms=now_ms, sent_bytes=received.sent_bytes
            )
        await self._store(snapshots)
        with suppress(SwarmPyError):  # the next round removes them
            await self._remove_unneeded(keep_parents=False)
        sent_bytes = sum(snapshot.sent_bytes for snapshot in snapshots.values())
        log.debug("standby_round", volume=self._volumes[0].spec.name, sent_bytes=sent_bytes)
        return StandbySnapshot(id=snapshot_id, taken_at_ms=now_ms, sent_bytes=sent_bytes)

    async def _prepare(self) -> None:
        """The source is verified first, so that nothing changes on the standby if it is wrong."""
        for volume in self._volumes:
            result = await self._source.run(pb.STANDBY_ACTION_PREPARE_SOURCE, volume)
            self._on_source[volume.id] = result
        for volume in self._volumes:
            result = await self._standby.run(pb.STANDBY_ACTION_PREPARE_STANDBY, volume)
            self._on_standby[volume.id] = result

    def _has_unexpected_snapshots(self, volume: Volume) -> bool:
        status = volume.standby
        stored = {status.snapshot.id} - {""}
        on_standby = _of_rounds(self._on_standby[volume.id])
        is_lost = status.node_id == self._standby.node.id and not stored <= on_standby
        return is_lost or bool((on_standby | _of_rounds(self._on_source[volume.id])) - stored)

    def _discard(self, volume: Volume) -> Iterator[Action]:
        """Keep an earlier round, whose write may still be pending, from storing its snapshot."""
        status, node = volume.standby, self._standby.node
        status.discards += 1
        self._update_usage(volume)
        is_present = status.snapshot.id in self._on_standby[volume.id].snapshot_ids
        if status.node_id == node.id and status.HasField("snapshot") and not is_present:
            yield from forget_snapshot(volume, node)

    def _parent(self, volume: Volume) -> str:
        """Return the newest snapshot that both nodes have, or ""."""
        common = _of_rounds(self._on_source[volume.id]) & _of_rounds(self._on_standby[volume.id])
        return max(common, default="")

    async def _store(self, snapshots: dict[str, StandbySnapshot]) -> None:
        before = {row.id: (row.standby.discards, row.standby.snapshot.id) for row in self._volumes}

        def store(volume: Volume) -> Iterator[Action]:
            if (volume.standby.discards, volume.standby.snapshot.id) != before[volume.id]:
                raise Conflict(f"another round of volume {volume.spec.name!r} has run meanwhile")
            node, now_ms = self._standby.node, self._ctx.now_ms
            yield from store_snapshot(volume, node, snapshots[volume.id], now_ms)
            self._update_usage(volume)

        self._volumes = await edit_volumes(self._ctx, self._volumes, store)

    def _update_usage(self, volume: Volume) -> None:
        update_usage(volume.standby.source_pool, self._on_source[volume.id].pool)
        if volume.standby.node_id == self._standby.node.id:
            update_usage(volume.standby.standby_pool, self._on_standby[volume.id].pool)

    async def _remove_unneeded(self, *, keep_parents: bool) -> None:
        for volume in self._volumes:
            kept = {volume.standby.snapshot.id, self._parent(volume) if keep_parents else ""}
            for steps, found in (
                (self._source, self._on_source[volume.id]),
                (self._standby, self._on_standby[volume.id]),
            ):
                for snapshot_id in sorted(_of_rounds(found) - kept):
                    await steps.run(pb.STANDBY_ACTION_REMOVE_SNAPSHOT, volume, id_=snapshot_id)
                    found.snapshot_ids.remove(snapshot_id)


def _of_rounds(found: StandbyStepResult) -> set[str]:
    return {name for name in found.snapshot_ids if name.startswith(ROUND_PREFIX)}
