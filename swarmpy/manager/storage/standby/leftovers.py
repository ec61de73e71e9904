"""Has nodes set diverged copies aside, and remove them and unused pools, whenever they return."""

from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import Final

import structlog

from swarmpy.core.model.actions import Action
from swarmpy.core.model.events import node_display_name, volume_event
from swarmpy.core.storage.standby.leftovers import may_demote, may_release, may_remove_diverged
from swarmpy.core.storage.standby.status import node_of
from swarmpy.errors import SwarmPyError
from swarmpy.manager.brokers.transfer import TransferBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.keyed_jobs import KeyedJob
from swarmpy.manager.storage.standby.steps import NodeSteps, edit_volumes, node_steps
from swarmpy.pb import standby_steps_pb2 as pb
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.pb.standby_pb2 import DivergedCopy
from swarmpy.store.view import View

log = structlog.get_logger()

RETRY_S: Final = 1.0
MAX_RETRY_S: Final = 30.0


class LeftoverJobs:
    """The decisions are in core/storage/standby/leftovers.py."""

    def __init__(self, ctx: ManagerContext, transfers: TransferBroker) -> None:
        self._ctx = ctx
        self._transfers = transfers

    def jobs(self, volume: Volume) -> Iterator[KeyedJob]:
        for copy in volume.standby.diverged:
            due_on, work = partial(_diverged_due_on, copy.id), partial(self._settle, copy.id)
            key = ("diverged", volume.id, copy.id, copy.path)
            yield key, partial(self._repeat, volume.id, due_on, work)
        for node_id in volume.standby.pool_node_ids:
            due_on = partial(_release_due_on, node_id)
            key = ("pool", volume.id, node_id, "")
            yield key, partial(self._repeat, volume.id, due_on, self._release)

    async def _repeat(
        self,
        volume_id: str,
        due_on: Callable[[Volume, View], Node | None],
        work: Callable[[NodeSteps, Volume], Awaitable[None]],
    ) -> None:
        """Run `work` whenever `due_on` returns a node, until cancelled."""
        store, delay_s = self._ctx.store, RETRY_S

        def node_in(view: View) -> Node | None:
            row = view.volumes.find(volume_id)
            return None if row is None else due_on(row, view)

        while True:
            await store.until(lambda view: node_in(view) is not None, ("nodes", "volumes"))
            if (node := node_in(store.view)) is None:
                continue
            volume = store.view.volumes.get(volume_id)
            try:
                async with node_steps(self._transfers, node, [volume]) as steps:
                    # From here on, whatever needs this node's pool waits for the step.
                    view = await self._ctx.read()
                    if (due := node_in(view)) is not None and due.id == node.id:
                        await work(steps, view.volumes.get(volume_id))
            except SwarmPyError as error:
                log.info("standby_cleanup_failed", volume=volume.spec.name, reason=error.message)
            await self._ctx.clock.sleep(delay_s)
            delay_s = min(2 * delay_s, MAX_RETRY_S)

    async def _settle(self, copy_id: str, steps: NodeSteps, volume: Volume) -> None:
        """Demote the former source, or remove a copy that is set aside."""
        found, node, path = _find(volume, copy_id), steps.node, ""
        assert found is not None
        if found.path:
            await steps.run(pb.STANDBY_ACTION_REMOVE_DIVERGED, volume, id_=copy_id)
        else:
            path = (await steps.run(pb.STANDBY_ACTION_DEMOTE, volume, id_=copy_id)).path

        def record(row: Volume) -> Iterator[Action]:
            copy, where = _find(row, copy_id), node_display_name(node)
            if copy is None:
                return
            if node.id not in row.standby.pool_node_ids:
                row.standby.pool_node_ids.append(node.id)
            if not path:
                row.standby.diverged.remove(copy)
            else:
                copy.node_id, copy.path = node.id, path
            if found.path:
                yield volume_event(row, "DivergedCopyRemoved", f"removed the copy on {where}")
            elif path and not copy.obsolete:
                message = f"the data that {where} had before the failover is kept there in {path}"
                yield volume_event(row, "DivergedCopyKept", message)

        await edit_volumes(self._ctx, [volume], record, any_state=True)

    async def _release(self, steps: NodeSteps, volume: Volume) -> None:
        await steps.run(pb.STANDBY_ACTION_RELEASE, volume)

        def forget(row: Volume) -> None:
            if _release_due_on(steps.node.id, row, self._ctx.store.view) is not None:
                row.standby.pool_node_ids.remove(steps.node.id)

        await edit_volumes(self._ctx, [volume], forget, any_state=True)


def _find(volume: Volume, copy_id: str) -> DivergedCopy | None:
    return next((copy for copy in volume.standby.diverged if copy.id == copy_id), None)


def _diverged_due_on(copy_id: str, volume: Volume, view: View) -> Node | None:
    copy, nodes = _find(volume, copy_id), view.nodes.by_id()
    if copy is None:
        return None
    is_due = may_demote(volume, copy, nodes) or may_remove_diverged(volume, copy, nodes)
    return node_of(copy, nodes) if is_due else None


def _release_due_on(node_id: str, volume: Volume, view: View) -> Node | None:
    return view.nodes.get(node_id) if may_release(volume, node_id, view.nodes.by_id()) else None
