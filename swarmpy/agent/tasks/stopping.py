"""Stops containers gracefully: pre-stop hook, stop signal, grace period, then SIGKILL."""

import asyncio
from collections.abc import Sequence

import structlog

from swarmpy.agent.tasks.prober import Target, attempt
from swarmpy.core.container.state import Container
from swarmpy.core.container.step import stop_grace_period_s
from swarmpy.core.model.pod import SANDBOX, all_containers, needs_sandbox
from swarmpy.interfaces import Clock, Runtime
from swarmpy.pb.specs_pb2 import ContainerSpec, TaskSpec

log = structlog.get_logger()

MIN_GRACE_S = 2.0
"""The minimum time between the stop signal and SIGKILL, however long the hook took."""
UNKNOWN_GRACE_S = 60.0
"""For a container that does not record its grace period and whose spec is lost. Longer than the
default, because killing a database early costs more than waiting for it."""


async def run_pre_stop(
    runtime: Runtime, clock: Clock, target: Target, spec: ContainerSpec, grace_s: float
) -> float:
    """Run a container's pre-stop hook, if it has one, and return the remaining grace period."""
    if not spec.HasField("pre_stop"):
        return grace_s
    began = clock.monotonic()
    if error := await attempt(runtime, target, spec.pre_stop, grace_s):
        log.warning("pre_stop_failed", task=target.task_id, container=spec.name, reason=error)
    return max(MIN_GRACE_S, grace_s - (clock.monotonic() - began))


def by_task(containers: Sequence[Container]) -> dict[str, list[Container]]:
    """Group containers by task id."""
    groups: dict[str, list[Container]] = {}
    for container in containers:
        groups.setdefault(container.task_id, []).append(container)
    return groups


async def stop_task(
    runtime: Runtime,
    clock: Clock,
    host: str,
    containers: Sequence[Container],
    spec: TaskSpec | None = None,
) -> None:
    """Stop the containers of a task that has no runner, concurrently. A pod's sandbox keeps
    running until the task is removed. `host` is the node's address, for hooks.

    Raises:
        EngineUnavailable: a container could not be stopped; the others have been.
    """
    ports = next((candidate.ports for candidate in containers if candidate.ports), ())

    async def stop(container: Container) -> None:
        own = _spec_of(container, spec)
        if own is None:
            grace_s = container.stop_grace_s or UNKNOWN_GRACE_S
        else:
            target = Target(container.task_id, container, ports, host)
            grace_s = await run_pre_stop(runtime, clock, target, own, stop_grace_period_s(own))
        await runtime.stop(container.task_id, grace_s, container.name)

    running = [
        candidate for candidate in containers if candidate.running and candidate.name != SANDBOX
    ]
    for result in await asyncio.gather(*map(stop, running), return_exceptions=True):
        if result is not None:
            raise result


def _spec_of(container: Container, spec: TaskSpec | None) -> ContainerSpec | None:
    if spec is None:
        return None
    if not needs_sandbox(spec):
        return spec.containers[0]
    return next(
        (candidate for candidate in all_containers(spec) if candidate.name == container.name), None
    )
