"""Records how tasks and services change over time in the orchestrator's test environment."""

from collections.abc import Iterator

from swarmpy.core.model.task import is_terminated
from swarmpy.pb.objects_pb2 import (
    JOB_STATE_NONE,
    ROLLOUT_STATE_NONE,
    JobState,
    RolloutState,
    Service,
    Task,
)
from swarmpy.pb.types_pb2 import TASK_STATE_ASSIGNED, TASK_STATE_RUNNING, TaskState
from tests.core.toy_cluster import ToyCluster

STACK = "s"
"""The stack name. It prefixes service names and is omitted from the record."""


def short_name(service_name: str) -> str:
    return service_name.removeprefix(f"{STACK}_")


class Recorder:
    """Pass `watch` to the environment as its observer. `take` returns the new lines."""

    def __init__(self) -> None:
        self._started_ms: int | None = None
        self._now_ms = 0
        self._last_values: dict[tuple[str, str], str] = {}
        """(subject, attribute) -> last recorded value."""
        self._names: dict[str, str] = {}
        """Display names of the existing tasks, by id."""
        self._tasks_per_slot: dict[str, int] = {}
        """Number of tasks created so far in each slot."""
        self._events = 0
        self._lines: list[tuple[int, str, list[str]]] = []
        """(time, subject, changes) for each pending line."""

    def watch(self, world: ToyCluster) -> None:
        """Record the effects of the latest change."""
        if self._started_ms is None:
            self._started_ms = world.clock.now_ms
        self._now_ms = world.clock.now_ms - self._started_ms
        for task in sorted(world.view.tasks, key=lambda task: (task.created_at_ms, task.slot)):
            subject = self.name(task)
            self._compare(subject, "state", _state(task))
            self._compare(subject, "wanted", _desired_state(task))
        for service in world.view.services:
            self._compare(short_name(service.spec.name), "rollout", _rollout(service))
            self._compare(short_name(service.spec.name), "job", _job(service))
        gone = self._names.keys() - {task.id for task in world.view.tasks}
        for task_id in sorted(gone, key=self._names.__getitem__):
            self._note(self._names.pop(task_id), "forgotten")
        for event in world.events()[self._events :]:
            self._note(event.reason, event.message)
            self._events += 1

    def take(self) -> Iterator[str]:
        """Yield one line per subject and time, and clear the pending lines."""
        lines, self._lines = self._lines, []
        width = max((len(subject) for _, subject, _ in lines), default=0)
        for at_ms, subject, changes in lines:
            yield f"{at_ms / 1000:8.2f}  {subject:{width}}  {', '.join(changes)}"

    def name(self, task: Task) -> str:
        """Return "web.1#2" for the second task in the first slot of web."""
        if task.id not in self._names:
            slot = short_name(task.name or f"{task.service_name}.{task.slot or task.node_id}")
            self._tasks_per_slot[slot] = self._tasks_per_slot.get(slot, 0) + 1
            self._names[task.id] = f"{slot}#{self._tasks_per_slot[slot]}"
        return self._names[task.id]

    def _compare(self, subject: str, part: str, text: str) -> None:
        if self._last_values.get((subject, part), "") != text:
            self._last_values[subject, part] = text
            if text:
                self._note(subject, text)

    def _note(self, subject: str, text: str) -> None:
        for at_ms, line_subject, changes in reversed(self._lines):
            if at_ms != self._now_ms:
                break
            if line_subject == subject:
                changes.append(text)
                return
        self._lines.append((self._now_ms, subject, [text]))


def _state(task: Task) -> str:
    label = TaskState.Name(task.status.state).removeprefix("TASK_STATE_").lower()
    return f"{label} {task.node_id}" if task.status.state == TASK_STATE_ASSIGNED else label


def _desired_state(task: Task) -> str:
    """Describe the desired state, or return "" if it is RUNNING."""
    if task.desired_state == TASK_STATE_RUNNING:
        return ""
    label = TaskState.Name(task.desired_state).removeprefix("TASK_STATE_").lower()
    return f"kept as {label}" if is_terminated(task) else f"to {label}"


def _rollout(service: Service) -> str:
    if service.rollout.state == ROLLOUT_STATE_NONE:
        return ""
    label = RolloutState.Name(service.rollout.state).removeprefix("ROLLOUT_STATE_").lower()
    return " ".join(filter(None, (label.replace("_", " "), _in_brackets(service.rollout.message))))


def _job(service: Service) -> str:
    if service.job.state == JOB_STATE_NONE:
        return ""
    label = JobState.Name(service.job.state).removeprefix("JOB_STATE_").lower()
    return " ".join(filter(None, ("job", label, _in_brackets(service.job.message))))


def _in_brackets(message: str) -> str:
    return f"({message})" if message else ""
