"""What reading the logs of a node depends on."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from swarmpy.interfaces import Clock, Runtime
from swarmpy.pb.objects_pb2 import Task, TaskStatus

if TYPE_CHECKING:
    from swarmpy.agent.logs.retainer import LogRetainer


@dataclass(frozen=True, slots=True)
class LogSource:
    """The dependencies for reading logs."""

    runtime: Runtime
    clock: Clock
    status: Callable[[str], TaskStatus | None]
    """Returns the status of a task on this node, by id."""
    tasks: Callable[[], Sequence[Task]] = tuple
    """Returns the tasks on this node."""
    retainer: LogRetainer | None = None
    """None if the node retains no logs."""

    async def in_thread[T](self, work: Callable[..., T], *args: Any) -> T:
        """Run a step of a search off the event loop."""
        if self.retainer is None:  # a simulation, which has no threads
            return work(*args)
        return await self.retainer.in_thread(work, *args)
