"""A workload that writes to a volume while it is moved, and the invariants of moves.

One task writes a journal (journal.py). In addition to the journal's invariants, at most
one task has the volume at any time, and once the swarm has settled its node has the only copy.
"""

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING

from swarmpy.errors import SwarmPyError
from swarmpy.pb.control_pb2 import CreateServiceRequest, CreateVolumeRequest
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED, VOLUME_SCOPE_SLOT, VolumeSpec
from swarmpy.pb.volume_move_pb2 import CancelVolumeMoveRequest, MoveVolumeRequest
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from tests.support.builders import service_spec, stateful_spec
from tests.support.simulator.swarm.workload import CALL_S
from tests.support.simulator.volumes import journal

if TYPE_CHECKING:
    from tests.support.simulator.swarm.simulation import Swarm

SERVICE = "journal"
FILE = journal.FILE
WRITE_S = journal.WRITE_S
STOP_S = 1
"""The task goes on writing for this long after its stop signal."""
PAUSE_S = (0.5, 6.0)
CANCEL_SHARE = 0.15


class MovingVolume(journal.Journal):
    """A service with one task that writes to a pinned or slot volume."""

    def __init__(self, swarm: Swarm, *, stateful: bool = False) -> None:
        super().__init__(swarm, f"records-{SERVICE}-0" if stateful else "records", "records")
        self._rng = swarm.world.rng("volume moves")
        self._stateful = stateful
        self.volume_id = ""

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
        view = self._swarm.newest_view()
        assert view is not None
        self.volume_id = view.volumes.resolve(self.name).id
        self.write()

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

    def writers(self) -> list[tuple[str, str]]:
        """Return (node, task id) for the service's tasks that are actually running."""
        hosts = self._swarm.hosts
        return [
            (node, task_id)
            for node, task_id in super().writers()
            if hosts[node].runtime.made[task_id].service_name == SERVICE
        ]

    def write(self) -> None:
        if len(writers := self.writers()) > 1:
            self._swarm.story.blame(f"volume {self.name} has two writers: {writers}")
        super().write()

    def unsettled(self) -> Iterator[str]:
        yield from super().unsettled()
        if (row := self.row()) is not None and row.candidate_node_ids:
            yield f"volume {self.name} has unused copies on {row.candidate_node_ids}"
