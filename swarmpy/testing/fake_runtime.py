"""A fake container runtime that runs on any clock. Labels script each container's behaviour.

Its state belongs to the host. After an agent crash the containers are still running; after a power
loss (`crash`) they have exited. See fake_container.py for the labels.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Mapping, Sequence

from swarmpy.core.container.mount_conflicts import MountConflict, conflicting_source
from swarmpy.core.container.state import Container, Exit
from swarmpy.core.model.pod import is_pod
from swarmpy.errors import EngineUnavailable, ImageMissing, TaskRefused, WrongState
from swarmpy.interfaces import Clock, Dependencies, DiskSpace, Usage
from swarmpy.pb.dispatcher_pb2 import ExecInput, ExecOutput, LogLine, LogOptions
from swarmpy.pb.objects_pb2 import NodeDescription, Task, Volume
from swarmpy.pb.types_pb2 import Platform, Resources
from swarmpy.testing.fake_container import SIGKILL_CODE, SIGTERM_CODE, FakeContainer
from swarmpy.testing.fake_exec import run_fake
from swarmpy.testing.fake_ports import FakePorts

GIBIBYTE = 1024**3
QUESTIONS = ("ready", "alive")  # probe commands that fake_container.py implements


class FakeRuntime:
    """Implements `seams.Runtime` for one host."""

    def __init__(
        self, node_id: str, clock: Clock, *, cpus: float = 4.0, memory_bytes: int = 8 * GIBIBYTE
    ) -> None:
        self.available = True
        """Tests set it to False to make the engine unavailable."""
        self.starts: Counter[str] = Counter()
        """Start count per task id, or per "TASK/NAME" for the containers of a pod."""
        self.prepared: dict[str, Dependencies] = {}
        """The latest dependencies per task id. `made` holds the tasks themselves."""
        self.made: dict[str, Task] = {}
        self.volumes: dict[str, str] = {}
        """Id -> name of each volume that was created for a container and not removed."""
        self.space = DiskSpace("/var/lib/fake", 50 * GIBIBYTE, 100 * GIBIBYTE)
        self.pulling: dict[str, str] = {}
        self.on_start: Callable[[Task], None] = lambda _task: None
        """Called just before a container of a task starts."""
        self._node_id = node_id
        self._clock = clock
        self._resources = Resources(nano_cpus=round(cpus * 1e9), memory_bytes=memory_bytes)
        self._resources.disk_bytes = self.space.total_bytes
        self._containers: dict[tuple[str, str], FakeContainer] = {}
        """By task id and container name, in creation order."""
        self._ports = FakePorts()

    # --- test controls and inspection

    def running(self) -> frozenset[str]:
        """Return the ids of the tasks that have a running container."""
        now = self._clock.monotonic()
        return frozenset(
            task_id for (task_id, _), one in self._containers.items() if one.is_running(now)
        )

    def kill(self, task_id: str, code: int = SIGKILL_CODE, container: str = "") -> None:
        """Kill a container externally, as the kernel might."""
        self._one(task_id, container).end(self._clock.monotonic(), Exit(code))

    def interrupt(self, task_id: str, container: str = "") -> None:
        """Stop a container from outside, as an engine shutdown does; it exits with code 0."""
        ended = Exit(0, interrupted="it was stopped from outside the swarm")
        self._one(task_id, container).end(self._clock.monotonic(), ended)

    def lose(self, task_id: str, container: str = "") -> None:
        """Delete a container without going through the agent, as a user might."""
        one = self._one(task_id, container)
        del self._containers[task_id, one.name]
        one.changed.set()

    def crash(self) -> None:
        """Simulate a power loss, which kills every running container."""
        now = self._clock.monotonic()
        for container in self._containers.values():
            if container.is_running(now):
                container.end(now, Exit(SIGKILL_CODE, error="the host lost power"))

    # --- seams.Runtime

    async def describe(self) -> NodeDescription:
        self._check()
        return NodeDescription(
            hostname=self._node_id,
            platform=Platform(os="linux", architecture="amd64"),
            resources=self._resources,
            engine="fake",
        )

    async def check(self) -> None:
        self._check()

    async def disk(self) -> DiskSpace | None:
        self._check()
        return self.space

    async def containers(self) -> list[Container]:
        self._check()
        now = self._clock.monotonic()
        return [container.at(now) for container in self._containers.values()]

    async def prepare(self, task: Task, needs: Dependencies) -> None:
        self._check()
        if self._of(task.id):
            return
        made = self._made(task)
        first = made[0]
        if first.label("prepare_s"):
            await self._clock.sleep(first.seconds("prepare_s", 0.0))
        self._check()
        for one in made:
            if one.label("image") == "missing":
                raise ImageMissing(f"no registry has the image {one.spec.image}")
            if one.label("refuse"):
                raise TaskRefused(one.label("refuse"))
        self._containers.update({(task.id, one.name): one for one in made})
        self.prepared[task.id] = needs
        self.volumes.update((one.id, one.spec.name) for one in needs.volumes.values())
        self.made[task.id] = task

    async def refresh(self, task: Task, needs: Dependencies) -> None:
        self._check()
        if self._of(task.id):
            self.prepared[task.id] = needs

    def progress(self, task_id: str) -> str:
        return self.pulling.get(task_id, "")

    async def mount_conflicts(self, task_id: str) -> list[MountConflict]:
        task, now = self._find(task_id, "").task, self._clock.monotonic()
        return [
            MountConflict(one.task.id, one.task.node_id, one.at(now).container_id, source)
            for one in self._containers.values()
            if one.is_running(now) and (source := conflicting_source(task, one.task))
        ]

    async def start(self, task_id: str, container: str = "") -> Container:
        one = self._find(task_id, container)
        if one.started_at is None:
            await self._begin(task_id, container)
        return one.at(self._clock.monotonic())

    async def restart(self, task_id: str, container: str) -> Container:
        one = self._find(task_id, container)
        if not one.is_running(self._clock.monotonic()):
            await self._begin(task_id, container)
        return one.at(self._clock.monotonic())

    async def inspect(self, task_id: str) -> Container | None:
        self._check()
        found = self._of(task_id)
        return found[0].at(self._clock.monotonic()) if found else None

    async def inspect_pod(self, task_id: str) -> Mapping[str, Container]:
        self._check()
        now = self._clock.monotonic()
        return {one.name: one.at(now) for one in self._of(task_id) if one.name}

    async def wait(self, task_id: str, container: str = "") -> Exit:
        while True:
            self._check()
            one = self._seek(task_id, container)
            if one is None:
                return Exit(SIGKILL_CODE, error="its container is gone")
            ended = one.at(self._clock.monotonic()).exit
            if ended is not None:
                return ended
            await one.change(self._clock.monotonic())

    async def health(self, task_id: str, container: str = "") -> AsyncGenerator[Container, None]:
        known: Container | None = None
        while (one := self._seek(task_id, container)) is not None:
            self._check()
            seen = one.at(self._clock.monotonic())
            if seen.exit is not None:
                return
            if seen != known:
                known = seen
                yield seen
            else:
                await one.change(self._clock.monotonic())

    async def stop(self, task_id: str, grace_s: float, container: str = "") -> None:
        self._check()
        now = self._clock.monotonic()
        named = [self._seek(task_id, container)] if container else self._of(task_id)
        running = [one for one in named if one is not None and one.is_running(now)]
        for one in running:
            takes_s = one.seconds("stop_s", 0.0)
            code = SIGTERM_CODE if takes_s <= grace_s else SIGKILL_CODE
            one.end(now + min(takes_s, grace_s), Exit(code))
        for one in running:
            await self.wait(task_id, one.name)

    async def remove(self, task_id: str) -> None:
        self._check()
        for one in self._of(task_id):
            self.lose(task_id, one.name)
        self.prepared.pop(task_id, None)

    async def volume_ids(self) -> frozenset[str]:
        self._check()
        return frozenset(self.volumes)

    async def remove_volume(self, volume: Volume) -> None:
        self._check()
        for task_id, needs in list(self.prepared.items()):
            if all(one.id != volume.id for one in needs.volumes.values()):
                continue
            if task_id in self.running():
                raise WrongState(f"volume {volume.spec.name} is used by task {task_id}")
            await self.remove(task_id)
        self.volumes.pop(volume.id, None)

    async def remove_all(self) -> None:
        """Remove every container."""
        for task_id, _ in list(self._containers):
            await self.remove(task_id)

    async def logs(self, task_id: str, options: LogOptions) -> AsyncGenerator[LogLine, None]:
        container, at_ms = self._find(task_id, options.container), int(self._clock.now() * 1000)
        origin = LogLine(task_id=task_id, node_id=self._node_id, at_ms=at_ms)
        for line in container.printed(options):
            line.MergeFrom(origin)
            yield line
        if options.follow:
            await self.wait(task_id, container.name)

    async def usage(self, task_id: str) -> Usage:
        self._find(task_id, "")
        now = self._clock.monotonic()
        used = [
            Usage(cpu_seconds=now - one.started_at, memory_bytes=1 << 20, pids=1)
            for one in self._of(task_id)
            if one.started_at is not None and one.is_running(now)
        ]
        return sum(used, Usage(0.0, 0, 0))

    async def exec(
        self,
        task_id: str,
        argv: Sequence[str],
        stdin: AsyncIterator[ExecInput] | None,
        tty: bool,
        container: str = "",
    ) -> AsyncGenerator[ExecOutput, None]:
        del tty
        self._check()
        now = self._clock.monotonic()
        one = self._seek(task_id, container)
        if one is None or not one.is_running(now):
            raise WrongState(f"task {task_id} is not running")
        if len(argv) == 1 and argv[0] in QUESTIONS:
            yield ExecOutput(exited=True, exit_code=0 if one.says(argv[0], now) else 1)
            return
        async for output in run_fake(argv, stdin):
            yield output

    async def close(self) -> None:
        """Do nothing: containers outlive the agent."""

    # --- internals

    def _check(self) -> None:
        if not self.available:
            raise EngineUnavailable(f"the engine of {self._node_id} does not answer")

    def _of(self, task_id: str) -> list[FakeContainer]:
        return [one for (key, _), one in self._containers.items() if key == task_id]

    def _seek(self, task_id: str, name: str) -> FakeContainer | None:
        if name:
            return self._containers.get((task_id, name))
        return next(iter(self._of(task_id)), None)

    def _one(self, task_id: str, name: str) -> FakeContainer:
        one = self._seek(task_id, name)
        assert one is not None, f"{task_id} has no container {name}"
        return one

    def _find(self, task_id: str, name: str) -> FakeContainer:
        self._check()
        one = self._seek(task_id, name)
        if one is None:
            raise EngineUnavailable(f"task {task_id} has no container on {self._node_id}")
        return one

    def _made(self, task: Task) -> list[FakeContainer]:
        """Build a task's containers. The first main container comes first and has the ports."""
        named = is_pod(task.spec)
        return [
            FakeContainer(
                task, spec, spec.name if named else "", () if later else self._ports.bind(task)
            )
            for later, spec in enumerate([*task.spec.containers, *task.spec.init_containers])
        ]

    async def _begin(self, task_id: str, name: str) -> None:
        one = self._find(task_id, name)
        if one.label("start_s"):
            await self._clock.sleep(one.seconds("start_s", 0.0))
        one = self._find(task_id, name)
        if one.label("refuse_start"):
            raise TaskRefused(one.label("refuse_start"))
        self.starts[f"{task_id}/{name}" if name else task_id] += 1
        self.on_start(one.task)
        one.start(self._clock.monotonic())
