"""Runs tasks as host processes, without an engine, images or isolation.

It is meant for development and for hosts without a container engine. Each process has its own
supervisor (task_supervisor.py), so a restarted daemon can adopt its tasks. A pod runs as one
process per container, and volumes are directories that outlive their tasks.
"""

import asyncio
import contextlib
import os
import platform
import shutil
import signal
import socket
import sys
from collections.abc import (
    AsyncGenerator,
    AsyncIterator,
    Awaitable,
    Callable,
    Collection,
    Iterable,
    Iterator,
    Mapping,
    Sequence,
)
from pathlib import Path

import psutil
import structlog

from swarmpy import __version__
from swarmpy.core.container.state import Container, Exit, Listeners
from swarmpy.core.findings.causes import coded
from swarmpy.core.health.check import Health, schedule_of
from swarmpy.core.model.pod import follows_kubernetes_rules, needs_sandbox
from swarmpy.core.model.standby import is_subvolume
from swarmpy.core.model.volumes import engine_name, mounted_volumes
from swarmpy.core.storage.model import exclusive_targets
from swarmpy.core.storage.volumes.identity import is_removed_with
from swarmpy.core.storage.writers import MountConflict, conflicting_source
from swarmpy.errors import EngineUnavailable, TaskRefused, WrongState
from swarmpy.interfaces import Clock, Dependencies, DiskSpace, StoredVolume, Usage
from swarmpy.interfaces.runtime import DataBaseline, ExecOptions
from swarmpy.pb.binds_pb2 import Delivery, DeliveryReport, NewPath, PathState
from swarmpy.pb.causes_pb2 import CAUSE_SUB_PATH
from swarmpy.pb.dispatcher_pb2 import (
    AnonymousVolumeReport,
    ExecInput,
    ExecOutput,
    LogLine,
    LogOptions,
    TerminalSize,
)
from swarmpy.pb.objects_pb2 import NodeDescription, NodeFault, Task, Volume
from swarmpy.pb.storage_pb2 import DataFacts, FileSystemUsage, NodeStorage
from swarmpy.pb.types_pb2 import MOUNT_TYPE_EPHEMERAL, MOUNT_TYPE_VOLUME, Platform, Resources
from swarmpy.runtime import task_files
from swarmpy.runtime.architecture import go_architecture
from swarmpy.runtime.disk_space import disk_space, tree_bytes
from swarmpy.runtime.host_resources import host_generic_resources
from swarmpy.runtime.listeners import process_listeners
from swarmpy.runtime.pause.pauses import Pauses
from swarmpy.runtime.pause.process import ProcessHold
from swarmpy.runtime.process import cgroup
from swarmpy.runtime.process import exec as process_exec
from swarmpy.runtime.process.launch import choose_ports, launch_of, listen_address, with_options
from swarmpy.runtime.process.logs import read_log
from swarmpy.runtime.process.state import (
    SIGKILL_CODE,
    container_of,
    recover_pids,
    reload_outdated_supervisors,
    session_usage,
    stop_signal_of,
    task_usages,
    wait_for_exit,
    warnings_of,
)
from swarmpy.runtime.process.task_directory import (
    CONTAINER_SEPARATOR,
    TaskDirectory,
    directories_of,
    task_directories,
)
from swarmpy.runtime.process.volume_directories import (
    PlainVolumeDirectories,
    directory_identity,
    stored_volumes,
)
from swarmpy.runtime.storage.btrfs.unsupported import PROCESS_RUNTIME, NoSnapshots, unsupported
from swarmpy.runtime.storage.volume_data.local import LocalVolumeData
from swarmpy.runtime.storage.volume_tree import open_sub_path
from swarmpy.runtime.storage.written_sources import SourceRecords
from swarmpy.runtime.task_files import HostFile

log = structlog.get_logger()


def describe_host(disk_bytes: int) -> NodeDescription:
    """Return the host's name, platform and capacity. `disk_bytes` is the size of the task disk."""
    return NodeDescription(
        hostname=socket.gethostname(),
        platform=Platform(os="linux", architecture=go_architecture(platform.machine())),
        resources=Resources(
            nano_cpus=(os.cpu_count() or 1) * 1_000_000_000,
            memory_bytes=psutil.virtual_memory().total,
            disk_bytes=disk_bytes,
            generic=host_generic_resources(),
        ),
        engine="process",
        snapshots_error=PROCESS_RUNTIME,
        swarmpy_version=__version__,
    )


def create_volumes(task: Task, needs: Dependencies, root: Path) -> list[HostFile]:
    """Create a directory below `root` for each named volume of a task, and return the mounts."""
    mounts = []
    for mount in task.spec.containers[0].mounts:
        if mount.type != MOUNT_TYPE_VOLUME or not mount.source:
            continue
        volume = needs.volumes.get(mount.source)
        if volume is not None and is_subvolume(volume):
            error = unsupported(PROCESS_RUNTIME)
            raise TaskRefused(error.message, remedy=error.remedy)
        path = root / (mount.source if volume is None else engine_name(volume))
        path.mkdir(parents=True, exist_ok=True, mode=0o700)
        is_legacy = (
            follows_kubernetes_rules(task.spec) and volume is not None and not volume.has_sub_paths
        )
        if mount.sub_path and not is_legacy:
            path = _sub_path(path, mount.sub_path)
        mounts.append(HostFile(mount.target, path))
    return mounts


def _sub_path(volume: Path, sub_path: str) -> Path:
    try:
        os.close(open_sub_path(volume, sub_path))
    except OSError as error:
        message = f"cannot mount subPath {sub_path!r}: {error.strerror}"
        raise TaskRefused(coded(CAUSE_SUB_PATH, message)) from error
    return volume / sub_path


def uses_volume(task: Task, volume: Volume) -> bool:
    """A task that is older than the volume's declaration mounts it by its plain name."""
    undeclared = (source for source in mounted_volumes(task.spec) if source not in task.volumes)
    return volume.id in task.volumes.values() or engine_name(volume) in undeclared


def remove_volume(volume: Volume, root: Path) -> None:
    shutil.rmtree(root / engine_name(volume), ignore_errors=True)


def split_containers(task: Task) -> Iterator[tuple[str, Task]]:
    """Yield (directory name suffix, single-container task) for each container of a task."""
    if not needs_sandbox(task.spec):
        yield "", task
        return
    for spec in (*task.spec.containers, *task.spec.init_containers):
        single = Task()
        single.CopyFrom(task)
        del single.spec.containers[:]
        del single.spec.init_containers[:]
        single.spec.containers.add().CopyFrom(spec)
        yield CONTAINER_SEPARATOR + spec.name, single


def ephemeral_volumes(task: Task, root: Path) -> list[HostFile]:
    """Create a directory below `root` for each ephemeral volume, and return the mounts."""
    mounts = []
    for mount in task.spec.containers[0].mounts:
        if mount.type == MOUNT_TYPE_EPHEMERAL:
            directory = root / mount.source
            directory.mkdir(parents=True, exist_ok=True, mode=0o777)
            if mount.sub_path:
                directory = _sub_path(directory, mount.sub_path)
            mounts.append(HostFile(mount.target, directory))
    return mounts


SUPERVISOR = Path(__file__).with_name("task_supervisor.py")
START_TIMEOUT_S = 10.0
KILL_TIMEOUT_S = 10.0
POLL_S = 0.01


class ProcessRuntime:
    """Implements `Runtime`. Each task has a subdirectory of `directory`."""

    image_store = None

    def __init__(self, node_id: str, address: str, directory: Path, clock: Clock) -> None:
        """`address` is the node's own, which tasks are expected to listen on."""
        self._node_id = node_id
        self._address = address
        self._root = directory / "tasks"
        self._volumes = directory / "volumes"
        self._memory = task_files.memory_directory(node_id, directory / "secrets")
        self._clock = clock
        self._health: dict[str, Health] = {}
        self._hold = ProcessHold(self._root, self._volumes, self._memory / "paused")
        self._pauses = Pauses(self._hold.hold, self._hold.volumes_of)
        self.paused, self.resumed = self._pauses.paused, self._pauses.resumed
        directories = PlainVolumeDirectories(self._volumes, directory / "staging", self._is_mounted)
        self.written_sources = SourceRecords()  # a process has no bind mounts
        self.volume_data = LocalVolumeData(directories, clock)
        self.volume_snapshots = NoSnapshots(PROCESS_RUNTIME)
        self.before_remove: Callable[[str], Awaitable[None]] | None = None
        """Called with a task's id before its containers are removed, whatever the cause."""
        self.before_remove_run: Callable[[str, str, int], Awaitable[None]] | None = None
        """Never called, because a restarted process continues its log."""
        recover_pids(self._root, int(clock.now() * 1000))
        reload_outdated_supervisors(self._root)

    async def describe(self) -> NodeDescription:
        await self._hold.holder.resume_leftovers()
        return describe_host((await self.disk()).total_bytes)

    async def check(self) -> None:
        """Always succeed, because there is no separate engine."""

    def faults(self) -> list[NodeFault]:
        """Return none, because there is no separate engine."""
        return []

    async def name_containers(self, task: Task) -> None:
        """Do nothing, because a process has no name."""

    async def watch_containers(self, tasks: Callable[[], Iterable[Task]]) -> None:
        """Return at once, because no other tool shares this runtime."""

    async def disk(self) -> DiskSpace:
        if not self._root.is_dir():  # mkdir blocks on a stalled disk even if the directory exists
            self._root.mkdir(parents=True, exist_ok=True)
        return await asyncio.to_thread(disk_space, str(self._root))

    async def storage(self, *, measure: bool) -> NodeStorage:
        """Return the sizes of logs and volumes. There are no images and no writable layers."""
        disk = await self.disk()
        usage = FileSystemUsage(
            path=disk.path, total_bytes=disk.total_bytes, free_bytes=disk.free_bytes
        )
        storage = NodeStorage(file_systems=[usage])
        directories = list(task_directories(self._root))
        for directory in directories:
            storage.containers.add(
                task_id=directory.task_id,
                running=self._container(directory).running,
                has_own_volumes=self._ephemeral(directory.task_id).exists(),
            )
        if measure:
            for entry, directory in zip(storage.containers, directories, strict=True):
                entry.log_bytes = await asyncio.to_thread(tree_bytes, *directory.log_files)
            volumes = list(self._volumes.glob("*"))
            storage.volumes.count = len(volumes)
            storage.volumes.size_bytes = await asyncio.to_thread(tree_bytes, *volumes)
        return storage

    async def inspect_paths(self, paths: Sequence[str]) -> Mapping[str, PathState.ValueType]:
        """Return nothing; a process has no bind mounts."""
        return {}

    async def create_path(self, new: NewPath) -> None:
        raise WrongState(f"cannot create {new.path}: the process runtime has no bind mounts")

    async def deliver(self, request: Delivery) -> DeliveryReport:
        return DeliveryReport()  # a process has no bind mounts

    async def remove_image(self, image_id: str) -> None:
        """Do nothing, because there are no images."""

    async def containers(self) -> list[Container]:
        return [self._container(directory) for directory in task_directories(self._root)]

    async def inspect(self, task_id: str) -> Container | None:
        directory = self._find_directory(task_id, "")
        return None if directory is None else self._container(directory)

    async def inspect_pod(self, task_id: str) -> Mapping[str, Container]:
        found = directories_of(self._root, task_id)
        return {member.container: self._container(member) for member in found if member.container}

    # --- lifecycle

    async def prepare(self, task: Task, needs: Dependencies) -> None:
        if task.pod_security:
            raise TaskRefused(
                f"the {task.pod_security} Pod Security Standard forbids running as a host process",
                remedy="run it on a node with a container engine",
            )
        for order, (name, single) in enumerate(split_containers(task)):
            directory = TaskDirectory(self._root / f"{task.id}{name}")
            self._prepare(single, directory, needs)
            directory.set_order(order)

    def _prepare(self, task: Task, directory: TaskDirectory, needs: Dependencies) -> None:
        if not directory.exists():
            directory.remove_all_but_log()  # leftovers from before a reboot
        elif directory.started() or directory.ended():
            return
        directory.create(task, self._private(directory))
        visible, memory = self._file_directories(directory)
        task_files.link_below(
            visible, task_files.write_files(task.spec.containers[0], needs, memory)
        )
        task_files.link_below(visible, ephemeral_volumes(task, self._ephemeral(task.id)))
        task_files.link_below(visible, create_volumes(task, needs, self._volumes))

    async def ensure_images(self, task: Task, needs: Dependencies) -> None:
        """Do nothing; a process has no image."""

    async def refresh(self, task: Task, needs: Dependencies) -> None:
        for suffix, single in split_containers(task):
            directory = TaskDirectory(self._root / f"{task.id}{suffix}")
            if directory.exists():
                spec, memory = single.spec.containers[0], self._file_directories(directory)[1]
                await asyncio.to_thread(task_files.refresh_files, spec, needs, memory)

    def progress(self, task_id: str) -> str:
        del task_id
        return ""

    async def mount_conflicts(self, task_id: str) -> list[MountConflict]:
        self._directory(task_id, "")
        own = [directory.task() for directory in directories_of(self._root, task_id)]
        conflicts = []
        for directory in task_directories(self._root):
            other = directory.task()
            source = next(filter(None, (conflicting_source(task, other) for task in own)), "")
            if source and (current := self._container(directory)).running:
                conflicts.append(
                    MountConflict(other.id, self._node_id, current.container_id, source)
                )
        return conflicts

    async def data_baseline(self, task: Task, saved: bytes = b"") -> DataBaseline:
        from swarmpy.runtime.storage.file_changes import FileBaseline  # noqa: PLC0415

        mounts = [
            (target, f"{self._file_directories(directory)[0]}{target}")
            for directory in directories_of(self._root, task.id)
            for target in exclusive_targets(directory.task().spec)
        ]
        return await FileBaseline.take(mounts, saved=saved)

    async def recreate(self, container: Container) -> bool:
        del container
        return False

    async def restart(self, task_id: str, container: str) -> Container:
        directory = self._directory(task_id, container)
        if not self._container(directory).running:
            directory.reset()
            self._health.pop(directory.path.name, None)
        return await self.start(task_id, container)

    async def start(self, task_id: str, container: str = "") -> Container:
        directory = self._directory(task_id, container)
        if not directory.started() and not directory.ended():
            task = directory.task()
            siblings = directories_of(self._root, task_id)
            known = next((member.ports() for member in siblings if member.ports()), ())
            address = listen_address(task, self._address)
            ports = list(known) or choose_ports(task, address)
            files = self._file_directories(directory)[0]
            directory.set_ports(ports)
            directory.set_launch(launch_of(task, directory, ports, address, files))
            if warnings := warnings_of(task.spec, directory):
                log.warning("engine_warning", task=task_id, container=container, warnings=warnings)
            async with self._pauses.changing(task_id):
                await self._launch(directory)
        return self._container(directory)

    async def _launch(self, directory: TaskDirectory) -> None:
        """Start the supervisor, and wait until it has started the process or failed to."""
        argv = [sys.executable, "-I", "-S", str(SUPERVISOR), str(directory.path)]
        null = (os.POSIX_SPAWN_OPEN, 0, os.devnull, os.O_RDWR, 0)
        quiet = [null, *((os.POSIX_SPAWN_DUP2, 0, number) for number in (1, 2))]
        pid = os.posix_spawn(sys.executable, argv, {}, file_actions=quiet)  # noqa: ASYNC221  never waits
        await asyncio.to_thread(os.waitpid, pid, 0)  # it daemonizes immediately
        deadline = self._clock.monotonic() + START_TIMEOUT_S
        while not directory.started() and not directory.ended():
            if self._clock.monotonic() > deadline:
                raise TaskRefused("the task's supervisor did not start")
            await self._clock.sleep(POLL_S)
        if refused := directory.ended().get("refused"):
            raise TaskRefused(f"the process could not be started: {refused}")

    async def listeners(self, container: Container) -> Listeners | None:
        return await process_listeners(container)

    async def wait(self, task_id: str, container: str = "") -> Exit:
        while (directory := self._find_directory(task_id, container)) is not None:
            ended = self._container(directory).exit
            if ended is not None:
                return ended
            started = directory.started()
            if started is None:
                await self._clock.sleep(POLL_S)
            else:
                await wait_for_exit(started.supervisor)
        return Exit(SIGKILL_CODE, error="the process no longer exists")

    async def stop(self, task_id: str, grace_s: float, container: str = "") -> None:
        named = [self._find_directory(task_id, container)] if container else []
        directories = named or directories_of(self._root, task_id)
        async with self._pauses.changing(task_id):
            await asyncio.gather(
                *(self._stop(member, grace_s) for member in directories if member is not None)
            )

    async def _stop(self, directory: TaskDirectory, grace_s: float) -> None:
        if self._container(directory).running is False:
            return
        wanted = stop_signal_of(directory.task().spec.containers[0])
        await self._signal_until_exit(
            directory, (wanted, grace_s), (signal.SIGKILL, KILL_TIMEOUT_S)
        )

    async def _signal_until_exit(
        self, directory: TaskDirectory, *signals: tuple[int, float]
    ) -> None:
        """Send each (signal, timeout) in turn until the process exits."""
        for number, timeout_s in signals:
            started = directory.started()
            if started is not None:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(started.pid, number)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(timeout_s):
                    await self.wait(directory.task_id, directory.container)
                    return

    async def remove(self, task_id: str) -> None:
        if self.before_remove is not None:
            await self.before_remove(task_id)
        single = TaskDirectory(self._root / task_id)
        for directory in directories_of(self._root, task_id) or [single]:
            if directory.exists() and self._container(directory).running:
                await self._signal_until_exit(directory, (signal.SIGKILL, KILL_TIMEOUT_S))
            task_files.remove_trees(*self._file_directories(directory), self._private(directory))
            directory.remove()
            cgroup.remove(cgroup.find(directory.path.name))
            self._health.pop(directory.path.name, None)
        task_files.remove_trees(self._ephemeral(task_id))
        self._pauses.forget(task_id)

    async def anonymous_volumes(
        self, names: Collection[str] = ()
    ) -> list[tuple[AnonymousVolumeReport, str]]:
        return []

    async def image_digests(self, images: Sequence[str], namespace: str) -> Mapping[str, str]:
        """Processes have no images."""
        return {}

    async def survey(self, keys: Sequence[str]) -> Mapping[str, DataFacts]:
        """Return nothing. The inventory tells which volumes exist."""
        return {}

    def remove_files(self, task_id: str) -> None:
        for directory in directories_of(self._root, task_id):
            task_files.remove_trees(self._file_directories(directory)[1])

    async def stored_volumes(self) -> list[StoredVolume]:
        return await asyncio.to_thread(stored_volumes, self._volumes)

    async def volume_identity(self, name: str) -> str:
        return await asyncio.to_thread(directory_identity, self._volumes / name)

    async def remove_volume(self, volume: Volume, identity: str = "") -> None:
        found = await self.volume_identity(engine_name(volume))
        if not (found == identity if identity else is_removed_with(volume, found, None)):
            return
        for directory in list(task_directories(self._root)):
            if not directory.exists() or not uses_volume(directory.task(), volume):
                continue
            of_task = directories_of(self._root, directory.task_id)
            if any(self._container(member).running for member in of_task):
                raise WrongState(f"volume {volume.spec.name} is used by task {directory.task_id}")
            await self.remove(directory.task_id)
        remove_volume(volume, self._volumes)

    def _is_mounted(self, volume: Volume) -> bool:
        return any(
            directory.exists()
            and uses_volume(directory.task(), volume)
            and self._container(directory).running
            for directory in task_directories(self._root)
        )

    async def remove_all(self) -> None:
        """Kill and remove every task of this node."""
        for directory in list(task_directories(self._root)):
            await self.remove(directory.task_id)
        task_files.remove_trees(self._memory)

    async def connect(self, task_id: str, port: int) -> socket.socket:
        raise WrongState(
            f"task {task_id} has no network of its own, and does not declare port {port}",
            remedy="add it to the container's ports",
        )

    async def close(self) -> None:
        """Do nothing; tasks keep running."""

    # --- health, logs, usage and exec

    async def health(self, task_id: str, container: str = "") -> AsyncGenerator[Container]:
        directory = self._find_directory(task_id, container)
        if directory is None:
            return
        schedule = schedule_of(directory.task().spec.containers[0].health_check)
        yield self._container(directory)
        if schedule is None:
            return
        while (current := self._container(directory)).running:
            started = directory.started()
            assert started is not None, "it runs"
            uptime_s = self._clock.now() - started.at_ms / 1000
            await self._clock.sleep(schedule.delay_s(uptime_s))
            pauses = await self.resumed(task_id)
            passed = await process_exec.passes(directory.launch(), schedule)
            if not passed and await self.resumed(task_id) != pauses:
                continue
            uptime_s = self._clock.now() - started.at_ms / 1000
            health = self._health.get(directory.path.name, Health())
            after = health.after(schedule, passed=passed, uptime_s=uptime_s)
            self._health[directory.path.name] = after
            if (changed := self._container(directory)) != current and changed.running:
                yield changed

    async def logs(self, task_id: str, options: LogOptions) -> AsyncGenerator[LogLine]:
        suffix = CONTAINER_SEPARATOR + options.container if options.container else ""
        directory = TaskDirectory(self._root / f"{task_id}{suffix}")
        if not directory.has_log():  # a log outlasts a reboot, unlike the rest of its task
            directory = self._directory(task_id, options.container)

        def ended() -> bool:
            return not (directory.exists() and self._container(directory).running)

        async for line in read_log(directory, options, self._node_id, self._clock, ended):
            yield line

    async def usage(self, task_id: str) -> Usage:
        self._directory(task_id, "")
        runs = [member.started() for member in directories_of(self._root, task_id)]
        sessions = [started.pid for started in runs if started is not None]
        used = [await asyncio.to_thread(session_usage, session) for session in sessions]
        return sum(used, Usage(0.0, 0, 0))

    async def sample_usage(self, task_ids: Sequence[str]) -> dict[str, Usage]:
        return await asyncio.to_thread(task_usages, self._root, task_ids)

    async def exec(  # noqa: PLR0913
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
        """Run `argv` in the task's working directory and environment.

        It gets a terminal only if it has both `tty` and `stdin`.
        """
        del user, privileged  # listed in core/container/unsupported.py
        if not argv:
            raise TaskRefused(
                "the process runtime does not support attach; read the task's logs instead"
            )
        await self.resumed(task_id)
        directory = self._find_directory(task_id, container)
        if directory is None or not self._container(directory).running:
            raise WrongState(f"task {task_id} is not running")
        launch = with_options(directory.launch(), options or ExecOptions())
        if tty and stdin is not None:
            outputs = process_exec.run_in_terminal(launch, argv, stdin, size)
        else:
            outputs = process_exec.run(launch, argv, stdin, kill_on_close=kill_on_close)
        async with contextlib.aclosing(outputs):
            async for output in outputs:
                yield output

    # --- paths and lookups

    def _file_directories(self, directory: TaskDirectory) -> tuple[Path, Path]:
        """Return the directory in which a task sees its files, and the one that stores them."""
        return directory.path / "files", self._memory / directory.path.name

    def _private(self, directory: TaskDirectory) -> Path:
        """Return the in-memory directory for the files that contain a task's environment."""
        return self._memory / f"{directory.path.name}.private"

    def _ephemeral(self, task_id: str) -> Path:
        """Return the directory of a task's ephemeral volumes."""
        return self._root / f"{task_id}.volumes"

    def _find_directory(self, task_id: str, container: str) -> TaskDirectory | None:
        if container:
            directory = TaskDirectory(self._root / f"{task_id}{CONTAINER_SEPARATOR}{container}")
            return directory if directory.exists() else None
        return next(iter(directories_of(self._root, task_id)), None)

    def _directory(self, task_id: str, container: str) -> TaskDirectory:
        directory = self._find_directory(task_id, container)
        if directory is None:
            raise EngineUnavailable(f"task {task_id} has no process on this node")
        return directory

    def _container(self, directory: TaskDirectory) -> Container:
        return container_of(directory, self._health.get(directory.path.name, Health()))
