"""A toy cluster whose tasks can be running without being ready."""

import math
from collections.abc import Iterator
from dataclasses import dataclass, field

from swarmpy.core.model.task import is_serving
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING, TaskState
from tests.core.toy_cluster import ToyCluster


@dataclass
class ReadinessCluster(ToyCluster):
    ready_after_ms: dict[str, float] = field(default_factory=dict)
    """By image, how long tasks run before they are ready. Other images are ready at once."""

    def ready(self) -> int:
        """Return the number of serving tasks."""
        return sum(is_serving(task) for task in self.tasks())

    def report_ready(self, task: Task, *, ready: bool = True) -> bool:
        """Report a running task's readiness."""
        with self.change() as tx, tx.tasks.edit(task.id) as row:
            row.status.unready = not ready
            row.status.readiness_since_ms = self.clock.now_ms
        return True

    def _ready_ms(self, task: Task) -> float:
        after_ms = self.ready_after_ms.get(task.spec.containers[0].image, math.inf)
        return task.status.started_at_ms + after_ms

    def _deadlines(self) -> Iterator[int]:
        yield from super()._deadlines()
        for task in self.view.tasks:
            ready_ms = self._ready_ms(task)
            if task.status.unready and self.clock.now_ms < ready_ms < math.inf:
                yield int(ready_ms)

    def _run(self, task: Task) -> bool:
        if task.status.unready and self._ready_ms(task) <= self.clock.now_ms:
            return self.report_ready(task)
        return super()._run(task)

    def _report(self, task: Task, state: TaskState.ValueType) -> bool:
        if state == TASK_STATE_RUNNING and task.spec.containers[0].image in self.ready_after_ms:
            with self.change() as tx, tx.tasks.edit(task.id) as row:
                row.status.unready = True
        return super()._report(task, state)
