"""What tasks use now."""

from __future__ import annotations

from collections.abc import Callable

from swarmpy.core.model.task import is_running
from swarmpy.manager.brokers.measuring import rates
from swarmpy.manager.context import Seat
from swarmpy.manager.leader import Lead
from swarmpy.pb.control_pb2 import MeasureTasksRequest, MeasureTasksResponse, TaskUse

BETWEEN_S = 1.0
"""Between the two looks that tell how much of a core is used."""


class Usage:
    def __init__(self, seat: Seat, lead: Callable[[], Lead]) -> None:
        self._seat = seat
        self._lead = lead

    async def measure_tasks(self, request: MeasureTasksRequest) -> MeasureTasksResponse:
        """Look twice; tasks that do not run, or that nobody answers for, are left out."""
        wanted = set(request.task_ids)
        view = await self._seat.read()
        tasks = [
            task for task in view.tasks if is_running(task) and (not wanted or task.id in wanted)
        ]
        measuring = self._lead().measuring
        before = await measuring.sample(tasks)
        await self._seat.clock.sleep(BETWEEN_S)
        used = rates(before, await measuring.sample(tasks))
        return MeasureTasksResponse(
            uses=[
                TaskUse(
                    task_id=task_id,
                    nano_cpus=round(use.nano_cpus),
                    memory_bytes=use.memory_bytes,
                    received_bytes_per_s=use.received_bytes_per_s,
                    sent_bytes_per_s=use.sent_bytes_per_s,
                )
                for task_id, use in used
            ]
        )
