"""Executes the steps for a pod's containers concurrently.

Operations in progress are listed in `PodObservation.busy`. When one finishes, the runner computes
the next step.
"""

import asyncio
from collections.abc import Callable
from dataclasses import replace

from swarmpy.agent.tasks.observer import TaskObserver, format_error, watch_container
from swarmpy.agent.tasks.pod_status import ports_of
from swarmpy.agent.tasks.prober import Target, attempt
from swarmpy.agent.tasks.stopping import run_pre_stop
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.container.pod_container import HookResult
from swarmpy.core.container.probe import probe_of
from swarmpy.core.container.probe import timeout_s as probe_timeout_s
from swarmpy.core.container.state import Container
from swarmpy.core.container.step import (
    POST_START,
    PodStep,
    PostStart,
    Restart,
    RunProbe,
    Start,
    Stop,
)
from swarmpy.core.findings.causes import cause_in
from swarmpy.core.model.pod import SANDBOX, all_containers, follows_kubernetes_rules
from swarmpy.errors import TaskRefused
from swarmpy.interfaces import Clock, Runtime
from swarmpy.pb.causes_pb2 import CAUSE_SUB_PATH
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.types_pb2 import TASK_STATE_STARTING, Hook, Probe

POST_START_TIMEOUT_S = 60.0


class PodExecutor:
    """Executes the steps of one pod, in the task group of the pod's runner."""

    def __init__(  # noqa: PLR0913, PLR0917
        self,
        task: Callable[[], Task],
        observer: TaskObserver,
        runtime: Runtime,
        clock: Clock,
        host: str,
        on_change: Callable[[], None],
        on_result: Callable[[], None],
    ) -> None:
        """`on_change` is called when a container may have changed, `on_result` when only a probe or
        a hook has finished.
        """
        self._task = task
        self._observer = observer
        self._runtime = runtime
        self._clock = clock
        self._host = host
        self._on_change = on_change
        self._on_result = on_result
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
        pod = self._observer.observed.pod
        self._observer.update(pod=replace(pod, busy=pod.busy | {key}))
        if isinstance(step, Start | Restart):
            self._starting.add(key)
        self._jobs[key] = group.create_task(self._run_step(key, step))

    def watch_all(self, group: TaskGroup) -> None:
        """Watch every running container for its exit and for health changes."""
        for name, container in self._observer.observed.pod.containers.items():
            known = self._watches.get(name)
            if container.running and (known is None or known.done()):
                self._watches[name] = group.create_task(self._watch(container))

    def cancel_all(self) -> None:
        """Cancel all operations and watches. The containers keep running."""
        for work in (*self._jobs.values(), *self._watches.values()):
            work.cancel()

    # --- internals

    async def _watch(self, container: Container) -> None:
        await watch_container(
            self._runtime,
            self._clock,
            self._task(),
            self._on_change,
            has_check=container.healthy is not None,
            container=container.name,
        )

    async def _run_step(self, key: str, step: PodStep) -> None:
        try:
            await self._execute(step)
        finally:
            del self._jobs[key]
            self._starting.discard(key)
            pod = self._observer.observed.pod
            self._observer.update(pod=replace(pod, busy=pod.busy - {key}))
        if isinstance(step, RunProbe | PostStart):
            self._on_result()
        else:
            self._on_change()

    async def _execute(self, step: PodStep) -> None:
        observer, runtime, task_id = self._observer, self._runtime, self._task().id
        match step:
            case Start():
                await observer.change("start", self._start(step), may_refuse=True)
            case Restart():
                await observer.change("restart", self._start(step), may_refuse=True)
            case Stop(grace_s, _, name):
                grace_s = await self._pre_stop(name, grace_s)
                await observer.change("stop", runtime.stop(task_id, grace_s, name))
            case PostStart(name, run_id):
                await self._post_start(name, run_id)
            case RunProbe():
                await self._run_probe(step)

    async def _start(self, step: Start | Restart) -> None:
        """Start a container. In a Kubernetes pod, a refusal counts as a failed run of it.

        The refusal still ends the task if the sandbox is the cause, or a subPath before any
        container has run: such a pod has not started, and is retried whatever its restart policy.
        """
        task, name = self._task(), step.container
        current = self._observer.observed.pod.containers.get(name)
        is_kubernetes = follows_kubernetes_rules(task.spec) and name != SANDBOX
        try:
            if isinstance(step, Start):
                await self._runtime.start(task.id, name)
            # A new container starts in a step of its own, after the guard of its volumes knows it.
            elif not (is_kubernetes and current and await self._runtime.recreate(current)):
                await self._runtime.restart(task.id, name)
        except TaskRefused as error:
            if not is_kubernetes:
                raise
            sandbox = (await self._runtime.inspect_pod(task.id)).get(SANDBOX)
            status, pod = self._observer.observed.status, self._observer.observed.pod
            if (sandbox is not None and not sandbox.running) or (
                cause_in(error.message) == CAUSE_SUB_PATH and status.state < TASK_STATE_STARTING
            ):
                raise
            restarts = sum(one.restarts for one in status.containers if one.name == name)
            errors = {**pod.start_errors, name: (restarts, format_error(error))}
            self._observer.update(pod=replace(pod, start_errors=errors))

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
        error = await self._attempt(name, run_id, hook, POST_START_TIMEOUT_S)
        if error is not None:
            pod = self._observer.observed.pod
            hooks = {**pod.hooks, name: HookResult(run_id, error)}
            self._observer.update(pod=replace(pod, hooks=hooks))

    async def _run_probe(self, step: RunProbe) -> None:
        spec = self._spec(step.container)
        probe = probe_of(spec, step.kind) if spec is not None else None
        if probe is None:
            return
        error = await self._attempt(step.container, step.run_id, probe, probe_timeout_s(probe))
        if error is None:
            return
        pod = self._observer.observed.pod
        before = pod.probe(step.container, step.kind, step.run_id)
        after = before.after(probe, passed=not error, error=error, now_ms=self._observer.now_ms())
        probes = {**pod.probes, (step.container, step.kind): after}
        self._observer.update(pod=replace(pod, probes=probes))

    async def _attempt(
        self, name: str, run_id: str, action: Probe | Hook, timeout_s: float
    ) -> str | None:
        """Return "" on success, an error message on failure, or None if the run has ended."""
        target = self._target(name)
        if target is None or target.container.run_id != run_id:
            self._observer.invalidate()
            return None
        return await attempt(self._runtime, target, action, timeout_s)

    def _spec(self, name: str) -> ContainerSpec | None:
        return next((spec for spec in all_containers(self._task().spec) if spec.name == name), None)

    def _target(self, name: str) -> Target | None:
        observed = self._observer.observed
        container = observed.pod.containers.get(name)
        if container is None or not container.running or name == SANDBOX:
            return None
        return Target(self._task().id, container, ports_of(observed), self._host)


def _key(step: PodStep) -> str:
    """Return the step's key in `PodObservation.busy`.

    Probes and hooks have their own keys, so that they do not block stopping the container.
    """
    match step:
        case RunProbe(name, kind):
            return f"{name}/{kind}"
        case PostStart(name):
            return f"{name}/{POST_START}"
        case Start(name) | Restart(name) | Stop(_, _, name):
            return name
