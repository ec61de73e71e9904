"""A fake container runtime that runs on any clock. Labels script each container's behaviour.

Its state belongs to the host. After an agent crash the containers are still running; after a power
loss (`crash`) they have exited. See container.py for the labels.
"""

import socket
from collections import Counter
from collections.abc import (
    AsyncGenerator,
    AsyncIterator,
    Awaitable,
    Callable,
    Collection,
    Iterator,
    Mapping,
    Sequence,
)
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from copy import copy
from dataclasses import replace
from functools import partial

from swarmpy.core.container.messages import RESTARTED, SIGNALED
from swarmpy.core.container.state import Container, Exit, Listeners
from swarmpy.core.findings.causes import cause_of_old_text, coded
from swarmpy.core.model.pod import all_containers, needs_sandbox
from swarmpy.core.model.slots import SlotId, slot_id
from swarmpy.core.model.volumes import GENERATED_NAME, engine_name
from swarmpy.core.storage.volumes.identity import is_removed_with
from swarmpy.core.storage.writers import MountConflict, is_same_slot, shared_source
from swarmpy.errors import EngineUnavailable, ImageMissing, TaskRefused, WrongState
from swarmpy.interfaces import Clock, Dependencies, DiskSpace, StoredVolume, Usage
from swarmpy.interfaces.runtime import DataBaseline, ExecOptions
from swarmpy.pb.binds_pb2 import Delivery, DeliveryReport, NewPath, PathState
from swarmpy.pb.dispatcher_pb2 import (
    AnonymousVolumeReport,
    ExecInput,
    ExecOutput,
    LogLine,
    LogOptions,
    TerminalSize,
)
from swarmpy.pb.objects_pb2 import NodeDescription, Task, Volume
from swarmpy.pb.storage_pb2 import DataFacts, NodeStorage, StoredImage
from swarmpy.pb.types_pb2 import Platform, Resources
from swarmpy.runtime.pause.pauses import Pauses
from swarmpy.runtime.storage.written_sources import SourceRecords
from tests.support.fakes.ports import FakePorts
from tests.support.fakes.runtime.container import SIGKILL_CODE, SIGTERM_CODE, FakeContainer
from tests.support.fakes.runtime.engine import GIBIBYTE, EngineState
from tests.support.fakes.runtime.exec import run_fake
from tests.support.fakes.runtime.host_paths import HostPaths
from tests.support.fakes.runtime.mounts import FakeMounts
from tests.support.fakes.runtime.snapshots import FakeVolumeSnapshots
from tests.support.fakes.runtime.volume_data import FakeVolumeData

QUESTIONS = ("ready", "alive")  # probe commands that container.py implements


class FakeRuntime(EngineState):
    """Implements `interfaces.Runtime` for one host."""

    engine = "fake"
    is_rootless = False

    def __init__(
        self, node_id: str, clock: Clock, *, cpus: float = 4.0, memory_bytes: int = 8 * GIBIBYTE
    ) -> None:
        super().__init__(node_id, clock)
        self.available = True
        """Tests set it to False to make the engine unavailable."""
        self.starts: Counter[str] = Counter()
        """Start count per task id, or per "TASK/NAME" for the containers of a pod."""
        self.pull_s = 0.0
        self.missing_images: set[str] = set()
        """`ensure_images` takes `pull_s`, and fails for these images."""
        self.ensured_images: set[str] = set()
        host_paths = HostPaths(self)
        self.written_sources = SourceRecords(host_paths.sources)
        self.volume_data = FakeVolumeData(self, host_paths, self._check_available)
        self.volume_snapshots = FakeVolumeSnapshots(
            self, self.volume_data, self.remove, self._check_available, clock
        )
        self.volume_data.pools = self.volume_snapshots
        self.images: dict[str, StoredImage] = {}
        """By id. Tests add them; the fake pulls none."""
        self.files: set[str] = set()
        """Ids of the tasks whose configs and secrets are on the host."""
        self.pulling: dict[str, str] = {}
        self.on_start: Callable[[Task], None] = lambda _task: None
        """Called just before a container of a task starts."""
        self._node_id = node_id
        self._resources = Resources(nano_cpus=round(cpus * 1e9), memory_bytes=memory_bytes)
        self._resources.disk_bytes = self.space.total_bytes
        self._mounts = FakeMounts(
            self, host_paths, self.volume_data, node_id, clock, self._check_available
        )
        self._ports = FakePorts()
        self.earlier_runs = {}
        """The containers of tasks as they were when another task took them over."""
        self.pauses: Counter[str] = Counter()
        """Pause count per task id."""
        self._pauses = Pauses(self._hold, self._volumes_of)

    # --- test controls and inspection

    def running_containers(self) -> dict[str, Container]:
        """Return the running containers by id, even if the engine is unavailable."""
        states = (fake.at(self._clock.monotonic()) for fake in self._containers.values())
        return {state.container_id: state for state in states if state.running}

    def container(self, task_id: str) -> FakeContainer:
        """Return a task's first container, even if the engine is unavailable.

        Raises:
            KeyError: the task has no container here.
        """
        if (fake := self._lookup(task_id, "")) is None:
            raise KeyError(f"task {task_id} has no container on {self._node_id}")
        return fake

    def files_at(self, task_id: str, target: str) -> dict[str, bytes]:
        """Return the live files that a task sees at a mount, even if the engine is unavailable.

        Mounts of the same storage give the same object. In a pod, the first container with such a
        mount counts. For a sub-path of a volume, the result is a mutable view and not a `dict`.

        Raises:
            KeyError: no container of the task mounts a volume, host path or tmpfs there.
        """
        for fake in self._task_containers(task_id):
            if (files := self._mounts.files_at(fake, target)) is not None:
                return files
        raise KeyError(f"task {task_id} has no mount at {target} on {self._node_id}")

    def stored_files(self) -> Iterator[dict[str, bytes]]:
        """Return the files of each volume, host path, staging copy, snapshot and diverged copy."""
        data = self.volume_data
        found = [data.copies[key] for key in self.volumes if key in data.copies]
        found += self._mounts.stored()
        found += (copy.files for copy in data.staging.values() if not copy.is_committed)
        for pool in self.volume_snapshots.pools.values():
            found += (*pool.snapshots.values(), *pool.diverged.values())
        return iter(found)

    def kill(self, task_id: str, code: int = SIGKILL_CODE, container: str = "") -> None:
        """Kill a container externally, as the kernel might."""
        self._get(task_id, container).end(self._clock.monotonic(), Exit(code))

    def interrupt(self, task_id: str, container: str = "") -> None:
        """Stop a container from outside, as an engine shutdown does; it exits with code 0."""
        ended = Exit(0, interrupted=SIGNALED)
        self._get(task_id, container).end(self._clock.monotonic(), ended)

    def lose(self, task_id: str, container: str = "") -> None:
        """Delete a container without going through the agent, as a user might."""
        fake = self._get(task_id, container)
        del self._containers[task_id, fake.name]
        self._mounts.forget(fake)
        fake.changed.set()

    def crash(self) -> None:
        """Simulate a power loss, which kills every running container."""
        now = self._clock.monotonic()
        for container in self._containers.values():
            if container.is_running(now):
                container.end(now, Exit(255, interrupted=RESTARTED))
        self._mounts.restart_daemon()

    # --- interfaces.Runtime

    async def describe(self) -> NodeDescription:
        self._check_available()
        return NodeDescription(
            hostname=self._node_id,
            platform=Platform(os="linux", architecture="amd64"),
            resources=self._resources,
            engine=self.engine,
            snapshots_error=self.volume_snapshots.error,
            rootless_engine=self.is_rootless,
        )

    async def check(self) -> None:
        self._check_available()

    async def disk(self) -> DiskSpace | None:
        self._check_available()
        return self.space

    async def storage(self, *, measure: bool) -> NodeStorage:
        images = [image for image in self.images.values() if image.pulled or measure]
        storage, space = NodeStorage(images=images), self.space
        storage.file_systems.add(
            path=space.path, total_bytes=space.total_bytes, free_bytes=space.free_bytes
        )
        for container in await self.containers():
            storage.containers.add(task_id=container.task_id, running=container.running)
        return storage

    async def inspect_paths(self, paths: Sequence[str]) -> Mapping[str, PathState.ValueType]:
        return {path: self._mounts.host_paths.state(path) for path in paths}

    async def create_path(self, new: NewPath) -> None:
        self._mounts.host_paths.create(new)

    async def deliver(self, request: Delivery) -> DeliveryReport:
        return self._mounts.host_paths.deliver(request)

    async def remove_image(self, image_id: str) -> None:
        self._check_available()
        image = self.images.get(image_id)
        if image is not None and (image.containers or not image.pulled):
            raise WrongState(f"image {image_id} is in use, or was not pulled by this node")
        self.images.pop(image_id, None)

    async def containers(self) -> list[Container]:
        self._check_available()
        now = self._clock.monotonic()
        return [container.at(now) for container in self._containers.values()]

    async def prepare(self, task: Task, needs: Dependencies) -> None:
        self._check_available()
        if self._task_containers(task.id):
            return
        self.files.add(task.id)
        created = self._build_containers(task)
        first = created[0]
        if first.label("prepare_s"):
            await self._clock.sleep(first.seconds("prepare_s", 0.0))
        self._check_available()
        for fake in created:
            if fake.label("image") == "missing":
                raise ImageMissing(f"no registry has the image {fake.spec.image}")
            if fake.label("refuse"):
                raise _refusal(fake.label("refuse"))
            self._mounts.check_sources(fake)
            await self._mounts.check_required(task, fake.spec)
        self.volume_data.create_for(task, needs.volumes)
        if await self._take_over(task, needs, created):
            return
        self._containers.update({(task.id, fake.name): fake for fake in created})
        self.prepared[task.id] = needs
        self.made[task.id] = task
        for fake in created:
            await self._mounts.create(fake, needs.concurrent_task_ids)

    async def _take_over(self, task, needs, planned):
        """Move the exited containers that a task names to it. Return whether there are any."""
        kept = [x for x in self._containers.values() if task.reuses.task_id in x.task_ids]
        if not kept or any(fake.is_running(self._clock.monotonic()) for fake in kept):
            return False
        if kept[0].task.addresses != task.addresses or not self._mounts.has_volumes(kept, task):
            return False
        self.prepared.pop(kept[0].task.id, None)
        self.prepared[task.id], self.made[task.id] = needs, task
        for fake, new in zip(kept, planned, strict=True):
            self.earlier_runs[fake.task.id, fake.name] = copy(fake)
            self._containers[task.id, fake.name] = self._containers.pop((fake.task.id, fake.name))
            fake._move_to(new)
        for fake in kept:
            await self._mounts.create(fake, needs.concurrent_task_ids)
        return True

    async def ensure_images(self, task: Task, needs: Dependencies) -> None:
        self._check_available()
        await self._clock.sleep(self.pull_s)
        for spec in all_containers(task.spec):
            setting = spec.labels.get("fake.image", self.settings_of(spec).get("image"))
            if spec.image in self.missing_images or setting == "missing":
                raise ImageMissing(f"no registry has the image {spec.image}")
            self.ensured_images.add(spec.image)
            await self._mounts.check_required(task, spec)

    async def refresh(self, task: Task, needs: Dependencies) -> None:
        self._check_available()
        if self._task_containers(task.id):
            self.prepared[task.id] = needs

    def progress(self, task_id: str) -> str:
        return self.pulling.get(task_id, "")

    async def mount_conflicts(self, task_id: str) -> list[MountConflict]:
        task, now = self._require(task_id, "").task, self._clock.monotonic()
        own = {one for fake in self._task_containers(task_id) for one in self._mounts.sources(fake)}
        return [
            MountConflict(fake.task.id, fake.task.node_id, fake.at(now).container_id, source)
            for fake in self._containers.values()
            if fake.is_running(now) and fake.task.id != task_id and is_same_slot(task, fake.task)
            if (source := shared_source(own, self._mounts.sources(fake)))
        ]

    async def data_baseline(self, task: Task, saved: bytes = b"") -> DataBaseline:
        if not saved:
            self._check_available()
            self._mounts.baselines[task.id] = self._mounts.baseline(self._task_containers(task.id))
        return self._mounts.baselines[task.id]

    async def start(self, task_id: str, container: str = "") -> Container:
        fake = self._require(task_id, container)
        if fake.started_at is None:
            async with self._pauses.changing(task_id):
                await self._start_container(task_id, container)
        return fake.at(self._clock.monotonic())

    async def recreate(self, container: Container) -> bool:
        fake = self._require(container.task_id, container.name)
        current = fake.at(self._clock.monotonic())
        if current.container_id != container.container_id:
            return True
        if current.exit is not None:
            fake._recreate()
        return current.exit is not None

    async def restart(self, task_id: str, container: str) -> Container:
        fake = self._require(task_id, container)
        if not fake.is_running(self._clock.monotonic()):
            async with self._pauses.changing(task_id):
                await self._start_container(task_id, container)
        return fake.at(self._clock.monotonic())

    async def inspect(self, task_id: str) -> Container | None:
        self._check_available()
        found = self._task_containers(task_id)
        return found[0].at(self._clock.monotonic()) if found else None

    async def inspect_pod(self, task_id: str) -> Mapping[str, Container]:
        self._check_available()
        now = self._clock.monotonic()
        return {fake.name: fake.at(now) for fake in self._task_containers(task_id) if fake.name}

    async def listeners(self, container: Container) -> Listeners | None:
        fake = self._lookup(container.task_id, container.name)
        return None if fake is None else fake.listeners(self._clock.monotonic())

    async def wait(self, task_id: str, container: str = "") -> Exit:
        while True:
            self._check_available()
            fake = self._lookup(task_id, container)
            if fake is None:
                return Exit(SIGKILL_CODE, error="its container is gone")
            ended = fake.at(self._clock.monotonic()).exit
            if ended is not None:
                return ended
            await fake.change(self._clock.monotonic())

    async def health(self, task_id: str, container: str = "") -> AsyncGenerator[Container]:
        previous: Container | None = None
        while (fake := self._lookup(task_id, container)) is not None:
            self._check_available()
            current = fake.at(self._clock.monotonic())
            if current.exit is not None:
                return
            if current != previous:
                previous = current
                yield current
            else:
                await fake.change(self._clock.monotonic())

    async def stop(self, task_id: str, grace_s: float, container: str = "") -> None:
        async with self._pauses.changing(task_id):
            await self._stop(task_id, grace_s, container)

    async def _stop(self, task_id: str, grace_s: float, container: str) -> None:
        self._check_available()
        now = self._clock.monotonic()
        named = [self._lookup(task_id, container)] if container else self._task_containers(task_id)
        running = [fake for fake in named if fake is not None and fake.is_running(now)]
        for fake in running:
            stop_s = fake.seconds("stop_s", 0.0)
            code = SIGTERM_CODE if stop_s <= grace_s else SIGKILL_CODE
            fake.end(now + min(stop_s, grace_s), Exit(code))
        for fake in running:
            await self.wait(task_id, fake.name)

    def paused(
        self,
        volumes: Sequence[Volume],
        limit_s: float,
        on_ready: Callable[[], Awaitable[None]] | None = None,
    ) -> AbstractAsyncContextManager[None]:
        return self._pauses.paused(volumes, limit_s, on_ready)

    async def resumed(self, task_id: str) -> int:
        return await self._pauses.resumed(task_id)

    async def remove(self, task_id: str) -> None:
        self._check_available()
        for fake in self._task_containers(task_id):
            await self._mounts.remove(fake, partial(self.lose, task_id, fake.name))
        self._mounts.remove_ephemeral(task_id)
        self.prepared.pop(task_id, None)
        self.remove_files(task_id)

    async def anonymous_volume_slots(self) -> frozenset[SlotId]:
        self._check_available()
        await self._mounts.anonymous_volumes.reports(())
        return frozenset(self.anonymous_slots)

    async def anonymous_volumes(
        self, names: Collection[str] = ()
    ) -> list[tuple[AnonymousVolumeReport, str]]:
        return await self._mounts.anonymous_volumes.reports(names)

    async def image_digests(self, images: Sequence[str], namespace: str) -> Mapping[str, str]:
        self._check_available()
        found = {}
        for stored in self.images.values():
            digest = next((name.partition("@")[2] for name in stored.names if "@" in name), "")
            found.update({image: digest for image in images if image in stored.names})
        return found

    async def survey(self, keys: Sequence[str]) -> Mapping[str, DataFacts]:
        return await self._mounts.survey(keys)

    async def remove_anonymous_volumes(self, slot: SlotId) -> None:
        self._check_available()
        await self._mounts.remove_slot(slot)
        if all(slot_id(fake.task) != slot for fake in self._containers.values()):
            self.anonymous_slots.discard(slot)  # a test may have added it without a volume

    def remove_files(self, task_id: str) -> None:
        self.files.discard(task_id)

    async def volume_ids(self) -> frozenset[str]:
        """Return the keys of `volumes`, for tests."""
        self._check_available()
        return frozenset(self.volumes)

    async def stored_volumes(self) -> list[StoredVolume]:
        self._check_available()
        data = self.volume_data
        return [
            replace(found, used_elsewhere=any(user is not self for user in data.users(found.name)))
            for found in data.stored().values()
            if not self.volume_snapshots.is_unreadable(found.name)
            if found.volume_id or not GENERATED_NAME.fullmatch(found.name)
        ]

    async def volume_identity(self, name: str) -> str:
        self._check_available()
        if self.volume_snapshots.is_unreadable(name):
            return ""
        stored = self.volume_data.stored().values()
        return next((found.identity for found in stored if found.name == name), "")

    async def remove_volume(self, volume: Volume, identity: str = "") -> None:
        self._check_available()
        if volume.host_path.movable:
            self._mounts.host_paths.remove(volume.host_path.path)
        data, name = self.volume_data, engine_name(volume)
        found = data.stored().get(data.key_of(name))
        if found is None or not (
            found.identity == identity
            if identity
            else is_removed_with(volume, found.identity, found.volume_id)
        ):
            return
        users = [task_id for task_id in self.prepared if name in self.mounted_names(task_id)]
        if data.users(name):
            raise WrongState(f"volume {volume.spec.name} is used by a running task")
        for task_id in users:
            await self.remove(task_id)
        data.delete(name)
        if found.is_subvolume:
            if volume.removing and volume.id in self.volume_snapshots.pools:
                self.volume_snapshots.pools[volume.id].snapshots.clear()
            self.volume_snapshots.drop_if_empty(volume.id)

    async def remove_all(self) -> None:
        """Remove every container and the empty anonymous volumes."""
        for task_id, _ in list(self._containers):
            await self.remove(task_id)
        if self.anonymous_slots:
            await self._mounts.anonymous_volumes.remove_all()

    async def logs(self, task_id: str, options: LogOptions) -> AsyncGenerator[LogLine]:
        earlier = self.earlier_runs.get((task_id, options.container))
        container = earlier or self._require(task_id, options.container)
        at_ms = int(self._clock.now() * 1000)
        origin = LogLine(task_id=task_id, node_id=self._node_id, at_ms=at_ms)
        for line in container.printed(options):
            line.MergeFrom(origin)
            yield line
        if options.follow:
            await self.wait(task_id, container.name)

    async def usage(self, task_id: str) -> Usage:
        self._require(task_id, "")
        now = self._clock.monotonic()
        used = [
            Usage(cpu_seconds=now - fake.started_at, memory_bytes=1 << 20, pids=1)
            for fake in self._task_containers(task_id)
            if fake.started_at is not None and fake.is_running(now)
        ]
        return sum(used, Usage(0.0, 0, 0))

    async def sample_usage(self, task_ids: Sequence[str]) -> dict[str, Usage]:
        usages = {one: await self.usage(one) for one in task_ids if self._task_containers(one)}
        return {task_id: usage for task_id, usage in usages.items() if usage.pids}

    async def exec(
        self,
        task_id: str,
        argv: Sequence[str],
        stdin: AsyncIterator[ExecInput] | None,
        tty: bool,
        container: str = "",
        *,
        user: str = "",
        privileged: bool = False,
        kill_on_close: bool = False,
        size: TerminalSize | None = None,
        options: ExecOptions | None = None,
    ) -> AsyncGenerator[ExecOutput]:
        del tty, user, privileged, kill_on_close, size, options
        await self.resumed(task_id)
        self._check_available()
        now = self._clock.monotonic()
        fake = self._lookup(task_id, container)
        if fake is not None and not argv and fake.started_at is None:
            yield ExecOutput(awaits_start=True)
            ended = await self.wait(task_id, container)
            for line in fake.printed(LogOptions(stdout=True, stderr=True, tail=-1)):
                data = line.data + b"\n"
                yield ExecOutput(stderr=data) if line.stderr else ExecOutput(stdout=data)
            yield ExecOutput(exited=True, exit_code=ended.code)
            return
        if fake is None or not fake.is_running(now):
            raise WrongState(f"task {task_id} is not running")
        if len(argv) == 1 and argv[0] in QUESTIONS:
            yield ExecOutput(exited=True, exit_code=0 if fake.says(argv[0], now) else 1)
            return
        async for output in run_fake(argv, stdin):
            yield output

    async def connect(self, task_id: str, port: int) -> socket.socket:
        raise WrongState(
            f"task {task_id} has no network of its own, and does not declare port {port}",
            remedy="add it to the container's ports",
        )

    async def close(self) -> None:
        """Discard the state that a daemon has in memory. Containers outlive the agent."""
        self._mounts.restart_daemon()

    # --- internals

    async def _volumes_of(self, task_id: str) -> Collection[str]:
        return self.mounted_names(task_id) if task_id in self.prepared else ()

    @asynccontextmanager
    async def _hold(self, names: frozenset[str], limit_s: float) -> AsyncIterator[Collection[str]]:
        self._check_available()
        running = sorted(self.running())
        users = [one for one in running if not names.isdisjoint(await self._volumes_of(one))]
        self.pauses.update(users)
        self._paused_until.update(dict.fromkeys(users, self._clock.monotonic() + limit_s))
        try:
            yield users
        finally:
            for task_id in users:
                self._paused_until.pop(task_id, None)

    def _check_available(self) -> None:
        if not self.available:
            raise EngineUnavailable(f"the engine of {self._node_id} does not answer")

    def _task_containers(self, task_id: str) -> list[FakeContainer]:
        return [fake for (key, _), fake in self._containers.items() if key == task_id]

    def _lookup(self, task_id: str, name: str) -> FakeContainer | None:
        if name:
            return self._containers.get((task_id, name))
        return next(iter(self._task_containers(task_id)), None)

    def _get(self, task_id: str, name: str) -> FakeContainer:
        fake = self._lookup(task_id, name)
        assert fake is not None, f"{task_id} has no container {name}"
        return fake

    def _require(self, task_id: str, name: str) -> FakeContainer:
        self._check_available()
        fake = self._lookup(task_id, name)
        if fake is None:
            raise EngineUnavailable(f"task {task_id} has no container on {self._node_id}")
        return fake

    def _build_containers(self, task: Task) -> list[FakeContainer]:
        """Build a task's containers. The first main container comes first and has the ports."""
        named = needs_sandbox(task.spec)
        created = [
            FakeContainer(
                task, spec, spec.name if named else "", () if index else self._ports.bind(task)
            )
            for index, spec in enumerate([*task.spec.containers, *task.spec.init_containers])
        ]
        for fake in created:
            fake._image_settings = self.settings_of(fake.spec)
            fake._configure(fake._image_settings)
        return created

    async def _start_container(self, task_id: str, name: str) -> None:
        fake = self._require(task_id, name)
        if fake.label("start_s"):
            await self._clock.sleep(fake.seconds("start_s", 0.0))
        fake = self._require(task_id, name)
        if fake.label("refuse_start"):
            raise _refusal(fake.label("refuse_start"))
        self._mounts.start(fake)
        self.starts[f"{task_id}/{name}" if name else task_id] += 1
        self.on_start(fake.task)
        if fake.runs and not name:  # a pod's ports belong to its sandbox, which keeps running
            fake.ports = self._ports.bind(fake.task)
        fake.start(self._clock.monotonic())


def _refusal(label: str) -> TaskRefused:
    """A label has only a text. One such as "no image" gets the cause that it has always had."""
    return TaskRefused(coded(cause_of_old_text(label), label))
