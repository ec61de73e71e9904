"""Executes the steps for a pod's containers concurrently.

Operations in progress are listed in `PodObservation.busy`. When one finishes, the runner computes
the next step.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import replace

from swarmpy.agent.tasks.observer import TaskSight, watch
from swarmpy.agent.tasks.pod_status import ports_of
from swarmpy.agent.tasks.prober import Target, attempt
from swarmpy.agent.tasks.stopping import run_pre_stop
from swarmpy.core.container.pod_container import HookResult
from swarmpy.core.container.probe import probe_of
from swarmpy.core.container.probe import timeout_s as probe_timeout_s
from swarmpy.core.container.state import Container
from swarmpy.core.container.step import (
    POST_START,
    AskProbe,
    PodStep,
    PostStart,
    Restart,
    Start,
    Stop,
)
from swarmpy.core.model.pod import SANDBOX, all_containers
from swarmpy.interfaces import Clock, Runtime
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.types_pb2 import Hook, Probe
from swarmpy.task_group import TaskGroup

POST_START_TIMEOUT_S = 60.0


class PodHand:
    """Executes the steps of one pod, in the task group of the pod's runner."""

    def __init__(  # noqa: PLR0913, PLR0917
        self,
        task: Callable[[], Task],
        sight: TaskSight,
        runtime: Runtime,
        clock: Clock,
        host: str,
        on_news: Callable[[], None],
        on_answer: Callable[[], None],
    ) -> None:
        """`on_change` is called when a container may have changed, `on_result` when only a probe or
        a hook has finished.
        """
        self._task = task
        self._sight = sight
        self._runtime = runtime
        self._clock = clock
        self._host = host
        self._on_news = on_news
        self._on_answer = on_answer
        self._jobs: dict[str, asyncio.Task[None]] = {}
        self._watches: dict[str, asyncio.Task[None]] = {}
        self._starting: set[str] = set()

    @property
    def is_starting(self) -> bool:
        """Whether a container is being started or restarted."""
        return bool(self._starting)

    def begin(self, step: PodStep, group: TaskGroup) -> None:
        """Start executing a step in the background."""
        key = _key(step)
        assert key not in self._jobs, "one operation per key at a time"
        pod = self._sight.seen.pod
        self._sight.note(pod=replace(pod, busy=pod.busy | {key}))
        if isinstance(step, Start | Restart):
            self._starting.add(key)
        self._jobs[key] = group.create_task(self._work(key, step))

    def watch_all(self, group: TaskGroup) -> None:
        """Watch every running container for its exit and for health changes."""
        for name, container in self._sight.seen.pod.containers.items():
            known = self._watches.get(name)
            if container.running and (known is None or known.done()):
                self._watches[name] = group.create_task(self._watch(container))

    def let_go(self) -> None:
        """Cancel all operations and watches. The containers keep running."""
        for work in (*self._jobs.values(), *self._watches.values()):
            work.cancel()

    # --- internals

    async def _watch(self, container: Container) -> None:
        await watch(
            self._runtime,
            self._clock,
            container.task_id,
            self._on_news,
            has_check=container.healthy is not None,
            container=container.name,
        )

    async def _work(self, key: str, step: PodStep) -> None:
        try:
            await self._do(step)
        finally:
            del self._jobs[key]
            self._starting.discard(key)
            pod = self._sight.seen.pod
            self._sight.note(pod=replace(pod, busy=pod.busy - {key}))
        if isinstance(step, AskProbe | PostStart):
            self._on_answer()
        else:
            self._on_news()

    async def _do(self, step: PodStep) -> None:
        sight, runtime, task_id = self._sight, self._runtime, self._task().id
        match step:
            case Start(name):
                await sight.change("start", runtime.start(task_id, name), may_refuse=True)
            case Restart(name):
                await sight.change("restart", runtime.restart(task_id, name), may_refuse=True)
            case Stop(grace_s, _, name):
                grace_s = await self._pre_stop(name, grace_s)
                await sight.change("stop", runtime.stop(task_id, grace_s, name))
            case PostStart(name, run_id):
                await self._post_start(name, run_id)
            case AskProbe():
                await self._ask(step)

    async def _pre_stop(self, name: str, grace_s: float) -> float:
        """Run the pre-stop hook, if any, and return the remaining grace period."""
        spec = self._spec(name)
        target = self._target(name)
        if spec is None or target is None:
            return grace_s
        return await run_pre_stop(self._runtime, self._clock, target, spec, grace_s)

    async def _post_start(self, name: str, run_id: str) -> None:
        spec = self._spec(name)
        hook = spec.post_start if spec is not None else Hook()
        why = await self._attempt(name, run_id, hook, POST_START_TIMEOUT_S)
        if why is not None:
            pod = self._sight.seen.pod
            hooks = {**pod.hooks, name: HookResult(run_id, why)}
            self._sight.note(pod=replace(pod, hooks=hooks))

    async def _ask(self, step: AskProbe) -> None:
        spec = self._spec(step.container)
        probe = probe_of(spec, step.kind) if spec is not None else None
        if probe is None:
            return
        why = await self._attempt(step.container, step.run_id, probe, probe_timeout_s(probe))
        if why is None:
            return
        pod = self._sight.seen.pod
        before = pod.probe(step.container, step.kind, step.run_id)
        after = before.after(probe, passed=not why, why=why, now_ms=self._sight.now_ms())
        probes = {**pod.probes, (step.container, step.kind): after}
        self._sight.note(pod=replace(pod, probes=probes))

    async def _attempt(
        self, name: str, run_id: str, action: Probe | Hook, timeout_s: float
    ) -> str | None:
        """Return "" on success, an error message on failure, or None if the run has ended."""
        target = self._target(name)
        if target is None or target.container.run_id != run_id:
            self._sight.blur()
            return None
        return await attempt(self._runtime, target, action, timeout_s)

    def _spec(self, name: str) -> ContainerSpec | None:
        return next((one for one in all_containers(self._task().spec) if one.name == name), None)

    def _target(self, name: str) -> Target | None:
        seen = self._sight.seen
        container = seen.pod.containers.get(name)
        if container is None or not container.running or name == SANDBOX:
            return None
        return Target(self._task().id, container, ports_of(seen), self._host)


def _key(step: PodStep) -> str:
    """Return the step's key in `PodObservation.busy`.

    Probes and hooks have their own keys, so that they do not block stopping the container.
    """
    match step:
        case AskProbe(name, kind):
            return f"{name}/{kind}"
        case PostStart(name):
            return f"{name}/{POST_START}"
        case Start(name) | Restart(name) | Stop(_, _, name):
            return name
