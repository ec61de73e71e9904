"""Reads the log of one run of a pod's container: the latest, or with `--previous` the last that
has ended before a restart.

A node returns the runs of a pod's container as one log, and the status records where they begin.
Each run of a plain task is a task of its own.
"""

from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import dataclass

from swarmpy.client.client import Client
from swarmpy.core.model.pod import follows_kubernetes_rules, needs_sandbox
from swarmpy.core.model.task import has_run_before
from swarmpy.errors import NotFound
from swarmpy.pb.control_pb2 import LogsResponse
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import CONTAINER_STATE_ENDED, TASK_STATE_STARTING, ContainerStatus


@dataclass(frozen=True, slots=True)
class Run:
    """The part of a task's log that one run of a container wrote."""

    task_id: str
    container: str
    since_ms: int = 0
    until_ms: int = 0
    """Exclusive; 0 means the end of the log."""
    ends_with_exit: bool = False
    """Following it does not continue with the next run."""


def find_run(task: Task, pod_name: str, container: str, *, previous: bool) -> Run:
    """Return the run whose log kubectl shows.

    Raises:
        NotFound: `previous` is set, and the container has never been restarted.
    """
    if not needs_sandbox(task.spec):
        if has_run_before(task) and (previous or task.status.state < TASK_STATE_STARTING):
            return Run(task.previous.task_id, container)
        if not previous:
            return Run(task.id, container)
    found = (entry for entry in task.status.containers if entry.name == container)
    status = next(found, ContainerStatus())
    is_waiting = status.state == CONTAINER_STATE_ENDED and status.back_off_until_ms
    if not previous or is_waiting:
        is_kubernetes = follows_kubernetes_rules(task.spec)
        return Run(task.id, container, status.log_start_ms, ends_with_exit=is_kubernetes)
    if not status.restarts:
        raise NotFound(f'previous terminated container "{container}" in pod "{pod_name}" not found')
    # Nodes of the first release do not report where a run begins.
    until_ms = status.log_start_ms or status.started_at_ms
    return Run(task.id, container, status.previous_log_start_ms, until_ms)


async def read_run(
    client: Client, run: Run, *, follow: bool, tail: int, since_ms: int
) -> AsyncGenerator[LogsResponse]:
    """Yield the lines of a run. The options are those of `Client.logs`."""
    responses = client.logs(
        run.task_id,
        follow=follow and not run.until_ms,
        tail=-1 if run.until_ms else tail,
        since_ms=max(since_ms, run.since_ms),
        container=run.container,
        until_exit=run.ends_with_exit,
    )
    last = LogsResponse()
    async with aclosing(responses):
        async for response in responses:
            if not run.until_ms:
                yield response
                continue
            last.warnings.extend(response.warnings)
            last.lines.extend(line for line in response.lines if line.at_ms < run.until_ms)
            if tail < 0:
                yield last
                last = LogsResponse()
            else:
                del last.lines[: max(0, len(last.lines) - tail)]
    if last.lines or last.warnings:
        yield last
