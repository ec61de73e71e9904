"""Loads the code for leases only on a node that holds or renews one."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from typing import TYPE_CHECKING

from swarmpy.agent.storage.leases.parts import FILE_NAME, LeaseParts, no_lease
from swarmpy.core.container.state import Container
from swarmpy.pb.objects_pb2 import Task

if TYPE_CHECKING:
    from swarmpy.agent.storage.leases.node import NodeLeases


@dataclass(kw_only=True, slots=True)
class Leases(LeaseParts):
    """The entry points for the rest of the agent."""

    _node: NodeLeases | None = None

    def load(self) -> None:
        """Read the stored leases, if there are any. Call it before any task runs."""
        if FILE_NAME in self.disk.list_dir(self.directory):
            self._loaded()

    async def run(self) -> None:
        if self._node is None:
            await self.sync_due.wait()
        await self._loaded().run()

    async def before_start(self, task: Task, containers: Collection[Container]) -> str:
        """Guard a task's containers. Return why they must not start, or "" if they may."""
        held = () if self._node is None else self._node.source.leases
        for volume in filter(None, map(self.volumes.get, task.volumes.values())):
            lease = volume.standby.lease
            is_expected = lease.armed_epoch and lease.terms.source_node_id == self.node_id
            if is_expected and volume.id not in held:
                return no_lease(volume.spec.name)
        if self._node is None:
            return ""
        return await self._node.source.guards.before_start(task, containers)

    async def observed(self, task: Task, containers: Collection[Container]) -> None:
        """Complete the fence of the containers that have started."""
        if self._node is not None:
            await self._node.source.guards.observed(task, containers)

    def _loaded(self) -> NodeLeases:
        if self._node is None:
            from swarmpy.agent.storage.leases.node import NodeLeases  # noqa: PLC0415

            self._node = NodeLeases(self)
        return self._node
