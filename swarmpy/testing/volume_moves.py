"""A workload that writes to a volume while it is moved, and the invariants of moves.

One task appends numbered records to a file. A record counts as acknowledged once it is written.
At all times:

- At most one task has the volume.
- A task that runs sees exactly the acknowledged records.
- The node that the managers have bound the volume to has exactly the acknowledged records.

Once the swarm has settled, that node has the only copy.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING

from swarmpy.core.model.volumes import is_moving
from swarmpy.errors import SwarmPyError
from swarmpy.pb.control_pb2 import CreateServiceRequest, CreateVolumeRequest
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED, VOLUME_SCOPE_SLOT, VolumeSpec
from swarmpy.pb.volume_move_pb2 import CancelVolumeMoveRequest, MovePhase, MoveVolumeRequest
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from swarmpy.testing.builders import service_spec, stateful_spec
from swarmpy.testing.workload import CALL_S

if TYPE_CHECKING:
    from swarmpy.store.view import View
    from swarmpy.store.watch import Commit
    from swarmpy.testing.simulation import Swarm

SERVICE = "journal"
FILE = "records"
WRITE_S = 0.2
STOP_S = 1
"""The task goes on writing for this long after its stop signal."""
PAUSE_S = (0.5, 6.0)
CANCEL_SHARE = 0.15


class MovingVolume:
    """A service with one task that writes to a pinned or slot volume."""

    def __init__(self, swarm: Swarm, *, stateful: bool = False) -> None:
        self._swarm = swarm
        self._rng = swarm.world.rng("volume moves")
        self._stateful = stateful
        self.name = f"records-{SERVICE}-0" if stateful else "records"
        self.volume_id = ""
        self.acknowledged = b""

    async def create(self, *constraints: str) -> None:
        """Create the volume and the service, and wait until the task has written a record."""
        spec = stateful_spec(SERVICE, replicas=1) if self._stateful else service_spec(SERVICE)
        spec.task.containers[0].mounts.add(source="records", target="/data")
        spec.task.containers[0].labels["fake.stop_s"] = str(STOP_S)
        spec.task.restart.max_delay_s = 4.0
        spec.task.placement.constraints.extend(constraints)
        scope = VOLUME_SCOPE_SLOT if self._stateful else VOLUME_SCOPE_PINNED
        volume = CreateVolumeRequest(spec=VolumeSpec(name="records", scope=scope))
        await self._swarm.client().CreateVolume(volume, timeout=CALL_S)
        await self._swarm.client().CreateService(CreateServiceRequest(spec=spec), timeout=CALL_S)
        await self._swarm.until(lambda: bool(self.writers()), CALL_S, f"{SERVICE} runs")
        view = self._newest_view()
        assert view is not None
        self.volume_id = view.volumes.resolve(self.name).id
        self._write()

    def row(self) -> Volume | None:
        """Return the volume as the most advanced manager has it, or None if none is up."""
        view = self._newest_view()
        return None if view is None else view.volumes.find(self.volume_id)

    def writers(self) -> list[tuple[str, str]]:
        """Return (node, task id) for the service's tasks that are actually running."""
        return [
            (name, task_id)
            for name, host in self._swarm.hosts.items()
            for task_id in sorted(host.running())
            if host.runtime.made[task_id].service_name == SERVICE
        ]

    async def write_forever(self) -> None:
        """Have the running task write records, and check the invariants before each."""
        while True:
            await asyncio.sleep(WRITE_S)
            self._write()

    async def move_around(self, seconds: float) -> None:
        """Request moves to random nodes for the given duration, and cancel some of them."""
        loop, swarm = asyncio.get_running_loop(), self._swarm
        end_s = loop.time() + seconds
        while loop.time() < end_s:
            await asyncio.sleep(self._rng.uniform(*PAUSE_S))
            move = MoveVolumeRequest(volume=self.name, node=self._rng.choice(sorted(swarm.hosts)))
            with suppress(SwarmPyError), convert_grpc_errors():
                await swarm.client().MoveVolume(move, timeout=CALL_S)
                swarm.story.tell("move_requested", node=move.node)
                if self._rng.random() < CANCEL_SHARE:
                    await asyncio.sleep(self._rng.uniform(0, 2 * STOP_S))
                    cancel = CancelVolumeMoveRequest(volume=self.name)
                    await swarm.client().CancelVolumeMove(cancel, timeout=CALL_S)

    async def next_phase(self, phase: MovePhase.ValueType, within_s: float) -> Volume | None:
        """Return the volume as soon as a manager applies a move's change to `phase`, or None."""
        reached: asyncio.Future[Volume] = asyncio.get_running_loop().create_future()

        def observe(commit: Commit) -> None:
            for _, row_id, old, new in commit.of(("volumes",)):
                is_entered = row_id == self.volume_id and old.move.phase != new.move.phase == phase
                if is_entered and not reached.done():
                    reached.set_result(new)

        stores = list(self._swarm.stores().values())
        for store in stores:
            store.observers.append(observe)
        try:
            await asyncio.wait([reached], timeout=within_s)
        finally:
            for store in stores:
                store.observers.remove(observe)
        return reached.result() if reached.done() else None

    def unsettled(self) -> Iterator[str]:
        """Yield what is left of moves, which is nothing after a time without faults."""
        row = self.row()
        if row is None:
            yield f"volume {self.name} does not exist"
            return
        if is_moving(row) or row.HasField("hold") or row.copies or row.candidate_node_ids:
            yield f"volume {self.name} is not at rest: {' '.join(str(row).split())}"
        hosts = self._swarm.hosts
        holders = [name for name, host in hosts.items() if row.id in host.runtime.volumes]
        if holders != list(row.node_ids):
            yield f"volume {self.name} is bound to {row.node_ids}, and has data on {holders}"
        for name, host in hosts.items():
            if host.runtime.volume_data.staging:
                yield f"{name} still has a staging copy"
        if [node for node, _ in self.writers()] != list(row.node_ids):
            yield f"{SERVICE} does not run on {row.node_ids}"

    def _write(self) -> None:
        writers, blame = self.writers(), self._swarm.story.blame
        if len(writers) > 1:
            blame(f"volume {self.name} has two writers: {writers}")
        view = self._newest_view()
        # A manager that is replaying its log shows an earlier owner.
        is_current = view is not None and view.index >= self._swarm.invariants.applied_index
        owners = view.volumes.get(self.volume_id).node_ids if view and is_current else ()
        for node in dict.fromkeys((*owners, *(node for node, _ in writers))):
            found = self._swarm.hosts[node].runtime.volume_data.files(self.volume_id).get(FILE, b"")
            if found != self.acknowledged:
                blame(
                    f"volume {self.name} on {node} has {len(found.split())} of "
                    f"{len(self.acknowledged.split())} acknowledged records"
                )
        for node, task_id in writers:
            record = b"%d\n" % len(self.acknowledged)
            if self._swarm.hosts[node].runtime.volume_data.append(task_id, FILE, record):
                self.acknowledged += record

    def _newest_view(self) -> View | None:
        views = (store.view for store in self._swarm.stores().values())
        return max(views, key=lambda view: view.index, default=None)
