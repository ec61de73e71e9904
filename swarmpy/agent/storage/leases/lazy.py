"""Loads the code for leases only on a node that holds or renews one."""

from collections.abc import Collection
from dataclasses import dataclass
from typing import TYPE_CHECKING

from swarmpy.agent.storage.leases.parts import FILE_NAME, LeaseParts, StopNote, no_lease, stays_note
from swarmpy.core.container.state import Container
from swarmpy.core.model.standby import fails_over_automatically
from swarmpy.pb.objects_pb2 import NodeFault, Task, Volume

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

    def faults(self) -> list[NodeFault]:
        if self._node is None or not self._node.damage:
            return []
        cause = f"{self._node.damage}; this node renews no lease, and tasks with a standby wait"
        remedy = "start a majority of the managers; the leader then sends the leases again"
        return [NodeFault(reason="DamagedFile", cause=cause, remedy=remedy)]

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
            is_unknown = self.faults() and volume.spec.HasField("standby")
            if is_unknown or (is_expected and volume.id not in held):
                return no_lease(volume.spec.name)
        if self._node is None:
            return ""
        return await self._node.source.guards.before_start(task, containers)

    async def observed(self, task: Task, containers: Collection[Container]) -> None:
        """Complete the fence of the containers that have started."""
        if self._node is not None:
            await self._node.source.guards.observed(task, containers)

    def unused_since_s(self, volume_id: str) -> float | None:
        """Return `Lease.unused_since_s`, or None for a volume without a lease."""
        lease = None if self._node is None else self._node.source.leases.get(volume_id)
        return None if lease is None else lease.unused_since_s

    async def before_restart(self) -> None:
        """Release the node's leases, so that the next daemon may take any time to start."""
        if self._node is not None:
            from swarmpy.agent.storage.leases.planned_stop import Stop  # noqa: PLC0415

            await Stop(self, self._node).restart()

    async def before_stop(self) -> list[StopNote]:
        """Hand over the volumes with automatic failover, and report on all that have a standby."""
        automatic = {volume.id for volume in self._own() if fails_over_automatically(volume)}
        notes = []
        if automatic or self._node is not None:
            from swarmpy.agent.storage.leases.planned_stop import Stop  # noqa: PLC0415

            node = self._loaded()
            automatic.update(key for key, one in node.source.leases.items() if not one.is_lost)
            notes = await Stop(self, node).stop(automatic)
        manual = sorted(volume.spec.name for volume in self._own() if volume.id not in automatic)
        return notes + [StopNote(f"volume {x} stays on this node", stays_note(x)) for x in manual]

    def _own(self) -> list[Volume]:
        """Return this node's volumes that have a standby."""
        volumes = (volume for volume in self.volumes.values() if volume.spec.HasField("standby"))
        return [volume for volume in volumes if self.node_id in volume.node_ids]

    def _loaded(self) -> NodeLeases:
        if self._node is None:
            from swarmpy.agent.storage.leases.node import NodeLeases  # noqa: PLC0415

            self._node = NodeLeases(self)
        return self._node
