"""Stops a node's containers before its host shuts down, without ending their tasks.

    container  runs ── its dependents have stopped ── drains ── stops │ boot │
    task       RUNNING ────────────────────────────── unready, with `host_shutdown` ── ready

The mark is checkpointed before the stop signal, so the next daemon counts any exit as interrupted.
The task is then restarted in place (core/container/restarts/reuse.py), or else replaced.
"""

import asyncio
from collections.abc import Collection
from typing import Final, Protocol

import structlog

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.container.messages import SHUT_DOWN
from swarmpy.core.container.step import drain_timeout_s, stop_grace_period_s
from swarmpy.core.findings.causes import set_message
from swarmpy.core.model.pod import all_containers
from swarmpy.pb.objects_pb2 import Task, TaskStatus
from swarmpy.pb.types_pb2 import TASK_STATE_FAILED

log = structlog.get_logger()

ENGINE_SLACK_S: Final = 15.0


class Runner(Protocol):
    @property
    def assigned(self) -> Task: ...
    def mark_unrouted(self) -> None: ...
    def stop_for_shutdown(self) -> asyncio.Event: ...


async def stop_in_order(runners: Collection[Runner], *, has_peers: bool) -> None:
    """Stop each task after its dependents. An engine that hangs delays this for a limited time."""

    async def stop(runner: Runner, task: Task) -> None:
        for other, stopping in stops:
            # The lists are transitive. Comparing their lengths rules out a cycle of outdated ones.
            if task.service_name in other.needs and len(other.needs) > len(task.needs):
                await stopping
        if not has_peers:
            runner.mark_unrouted()
        grace_s = max(map(stop_grace_period_s, all_containers(task.spec)), default=0)
        try:
            async with asyncio.timeout(
                task.drain_s + drain_timeout_s(task) + grace_s + ENGINE_SLACK_S
            ):
                await runner.stop_for_shutdown().wait()
        except TimeoutError:
            log.warning("task_not_stopped", task=task.id, service=task.service_name)

    stops: list[tuple[Task, asyncio.Task[None]]] = []
    async with TaskGroup() as group:
        stops += ((one.assigned, group.create_task(stop(one, one.assigned))) for one in runners)


def carry_mark(before: TaskStatus, status: TaskStatus, *, has_started: bool) -> None:
    """Update the status that follows a marked one. The mark lasts until the next start."""
    was_restarted = status.offline_restarts.count > before.offline_restarts.count
    status.host_shutdown = not (has_started or was_restarted)
    if was_restarted:
        status.offline_restarts.attempts_ms[:] = before.offline_restarts.attempts_ms
    if status.host_shutdown and status.state == TASK_STATE_FAILED:
        set_message(status, SHUT_DOWN)
