"""The interface to a container runtime: the Docker Engine, host processes, or a fake."""

import socket
from collections.abc import (
    AsyncGenerator,
    AsyncIterator,
    Awaitable,
    Callable,
    Collection,
    Mapping,
    Sequence,
)
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from typing import Protocol

from swarmpy.core.container.state import Container, Exit, Listeners
from swarmpy.core.model.file_versions import is_live, newest_id
from swarmpy.core.storage.writers import MountConflict
from swarmpy.interfaces.overlay import Bridge
from swarmpy.interfaces.volume_data import VolumeData
from swarmpy.interfaces.volume_snapshots import VolumeSnapshots
from swarmpy.pb.binds_pb2 import Delivery, DeliveryReport, NewPath, PathState
from swarmpy.pb.dispatcher_pb2 import (
    AnonymousVolumeReport,
    ExecInput,
    ExecOutput,
    LogLine,
    LogOptions,
    TerminalSize,
)
from swarmpy.pb.objects_pb2 import (
    Config,
    DataChanges,
    Network,
    NodeDescription,
    RegistryCredential,
    Secret,
    Task,
    Volume,
)
from swarmpy.pb.specs_pb2 import ConfigSpec, SecretSpec
from swarmpy.pb.storage_pb2 import DataFacts, EngineOptions, NodeStorage
from swarmpy.pb.types_pb2 import FileReference


@dataclass(frozen=True, slots=True)
class StoredVolume:
    """A named volume on a node."""

    name: str
    identity: str
    """Stays the same while the volume exists, except that a commit may change it. A volume that is
    created again gets another one."""
    volume_id: str = ""
    """The swarm volume that it was created for, if that is known."""
    used_elsewhere: bool = False
    """A running container of another node, or of no node, uses it."""
    is_local: bool = True
    """Its data is a directory of the engine: it has no driver and no driver options."""
    is_subvolume: bool = False
    """Its data is in a pool, whatever `Volume.storage` says. It then counts as local."""
    options: EngineOptions | None = field(default=None, compare=False)
    """None in a pool, and if the runtime has no drivers."""


@dataclass(frozen=True, slots=True)
class Dependencies:
    """The objects that a task's spec refers to, by id."""

    configs: Mapping[str, Config]
    secrets: Mapping[str, Secret]
    networks: Mapping[str, Network]
    volumes: Mapping[str, Volume] = field(default_factory=dict)
    """By mount source. A source that is not listed is a node-local volume."""
    newest: Mapping[str, str] = field(default_factory=dict)
    """Maps `newest_id` to the current version's id, for files that are updated in place."""
    values: Mapping[str, str] = field(default_factory=dict)
    """The template context for the task's configs and secrets."""
    bridges: Mapping[str, Bridge] = field(default_factory=dict)
    """The local bridge of each overlay network, by network id."""
    registries: Mapping[str, RegistryCredential] = field(default_factory=dict)
    """The registry logins that the task may use."""
    concurrent_task_ids: frozenset[str] = frozenset()
    """The other tasks of the slot on this node that keep running, as in a start-first update."""
    is_wanted: Callable[[str], bool] = field(default=lambda _task_id: False, compare=False)
    """Returns whether a task of this node is to keep running, at the time of the call."""

    def find(self, kind: str, reference: FileReference) -> ConfigSpec | SecretSpec | None:
        """Return the current target of a reference; `kind` is "config" or "secret"."""
        objects: Mapping[str, Config | Secret] = self.configs if kind == "config" else self.secrets
        object_id = reference.id
        if is_live(reference):
            object_id = self.newest.get(newest_id(f"{kind}s", reference), "")
        found = objects.get(object_id)
        return None if found is None else found.spec


@dataclass(frozen=True, slots=True)
class Usage:
    """The resource usage of one or more containers."""

    cpu_seconds: float
    memory_bytes: int
    pids: int
    received_bytes: int = 0
    """Cumulative, and only counted in a private network namespace."""
    sent_bytes: int = 0

    def __add__(self, other: Usage) -> Usage:
        """Add the usage of two containers of one task, which share their network counters."""
        return Usage(
            self.cpu_seconds + other.cpu_seconds,
            self.memory_bytes + other.memory_bytes,
            self.pids + other.pids,
            max(self.received_bytes, other.received_bytes),
            max(self.sent_bytes, other.sent_bytes),
        )


@dataclass(frozen=True, slots=True)
class DiskSpace:
    """The size and free space of a file system."""

    path: str
    free_bytes: int
    total_bytes: int


@dataclass(frozen=True, slots=True)
class ExecOptions:
    """What a client sets for its command. An empty value stands for the container's."""

    user: str = ""
    """USER[:GROUP], as names or numbers."""
    environment: Mapping[str, str] = field(default_factory=dict)
    """Added to the container's variables."""
    working_dir: str = ""


class DataBaseline(Protocol):
    """The state of a task's data at one time."""

    async def dump(self) -> bytes:
        """Return what `Runtime.data_baseline` loads, also in another process."""

    async def compare(self, shared_targets: Collection[str]) -> DataChanges:
        """Return what has changed since, except owners, modes and files added at `shared_targets`.

        Raises:
            OSError: the changes are unknown.
        """


class WrittenSources(Protocol):
    """Remembers on which disks the host paths are that tasks write to."""

    async def check(self, paths: Sequence[str]) -> dict[str, str]:
        """Return the paths that may not have their data, each with why. Record the others."""

    async def refresh(self) -> None:
        """Record the files of the checked paths that had none."""

    async def accept(self, path: str) -> bool:
        """Record what is at and below a path now. Return whether `check` had refused any of it."""


class Runtime(Protocol):
    """Runs the containers of tasks.

    Every call is idempotent, because after a crash the agent repeats it without knowing how far it
    got. Containers belong to one node: runtimes with different node ids can share an engine without
    seeing each other's containers.

    `container` is the name of a container in a pod. "" means the only container of a plain task or
    the first container of a pod; when stopping, it means all containers of the task.
    """

    @property
    def volume_data(self) -> VolumeData:
        """The files in this node's volumes."""

    @property
    def volume_snapshots(self) -> VolumeSnapshots:
        """The snapshots of those that are stored in btrfs subvolumes."""

    @property
    def written_sources(self) -> WrittenSources: ...

    async def describe(self) -> NodeDescription:
        """Describe the engine and its host.

        Raises:
            EngineUnavailable: the engine does not respond.
        """

    async def check(self) -> None:
        """Ping the engine. Succeeds however busy the engine is, or fails within seconds.

        Raises:
            EngineUnavailable: the engine does not respond.
        """

    async def disk(self) -> DiskSpace | None:
        """Return the disk space for images and containers; None if the engine is remote.

        If they are on two file systems, it is the one that is closer to disk pressure.
        """

    async def storage(self, *, measure: bool) -> NodeStorage:
        """Return the images that this node pulled and its containers; with `measure`, all images
        and the sizes.

        Raises:
            EngineUnavailable: the engine does not respond.
        """

    async def inspect_paths(self, paths: Sequence[str]) -> Mapping[str, PathState.ValueType]:
        """Return what a bind mount of each path would find. One that is omitted is unknown."""

    async def create_path(self, new: NewPath) -> None:
        """Create the source of a bind mount, with its parents. An existing one is not changed.

        Raises:
            OSError: it cannot be created.
            WrongState: this runtime has no access to the paths of bind mounts.
        """

    async def deliver(self, request: Delivery) -> DeliveryReport:
        """Make or preview a project's edits in a bind directory. Raises as `create_path`."""

    async def remove_image(self, image_id: str) -> None:
        """Remove an image that this node pulled, never by force. Does nothing if it is gone.

        Raises:
            WrongState, TaskRefused: it is in use, or is not only this node's.
            EngineUnavailable: the engine does not respond.
        """

    async def containers(self) -> list[Container]:
        """Return all containers of this node, including exited ones."""

    async def prepare(self, task: Task, needs: Dependencies) -> None:
        """Pull any missing images and create the containers.

        For a task whose containers have exited, restore the files and networks that a reboot loses.

        Raises:
            ImageMissing: an image cannot be pulled.
            TaskRefused: the engine rejects the spec; a retry will not help.
            EngineUnavailable: the engine did not respond in time; a retry may help.
        """

    async def ensure_images(self, task: Task, needs: Dependencies) -> None:
        """Pull and check images as `prepare` does, and create nothing. Raises like `prepare`."""

    async def refresh(self, task: Task, needs: Dependencies) -> None:
        """Update the live configs and secrets of a prepared task without restarting it.

        Each directory is updated atomically. Does nothing if the task has no container. Raises the
        same errors as `prepare`.
        """

    def progress(self, task_id: str) -> str:
        """Return a status message on what `prepare` is waiting for, or ""."""

    async def mount_conflicts(self, task_id: str) -> list[MountConflict]:
        """Return the running containers of other tasks that have the service name and slot of a
        prepared task and mount one of its volumes or host paths. Unlike every other call, this
        includes containers that were created on the same engine under another node id.

        Raises:
            EngineUnavailable: the engine does not answer, or the task has no container.
        """

    async def data_baseline(self, task: Task, saved: bytes = b"") -> DataBaseline:
        """Record the state of the data that a prepared task can write, or load a `saved` one.

        Raises:
            OSError, WrongState, EngineUnavailable: its files cannot be observed.
        """

    async def start(self, task_id: str, container: str = "") -> Container:
        """Start a container unless it was started before; return its state and bound ports."""

    async def recreate(self, container: Container) -> bool:
        """Replace an exited container of a pod by one that has its volumes and has not started.

        Return whether it is replaced, also by an earlier call; False if the runtime has no images.
        `logs` keeps returning its lines until the new one is replaced in turn.
        """

    async def restart(self, task_id: str, container: str) -> Container:
        """Start an exited container again. Does nothing if it is running."""

    async def inspect(self, task_id: str) -> Container | None:
        """Return the container of a plain task."""

    async def inspect_pod(self, task_id: str) -> Mapping[str, Container]:
        """Return the containers of a pod by name, including the sandbox if there is one."""

    async def listeners(self, container: Container) -> Listeners | None:
        """Return the ports on which a running container listens now; None if that is unknown."""

    async def wait(self, task_id: str, container: str = "") -> Exit:
        """Wait until the container has exited or no longer exists."""

    def health(self, task_id: str, container: str = "") -> AsyncGenerator[Container]:
        """Yield the container's state now and after each health change, until it exits."""

    async def stop(self, task_id: str, grace_s: float, container: str = "") -> None:
        """Send the stop signal, kill after the grace period, and wait for the exit."""

    def paused(
        self,
        volumes: Sequence[Volume],
        limit_s: float,
        on_ready: Callable[[], Awaitable[None]] | None = None,
    ) -> AbstractAsyncContextManager[None]:
        """Pause, for the duration of the block, every running task that mounts one of the volumes.

        The pause ends after `limit_s`, even if the daemon is killed or frozen. Entering the block
        waits for another pause of these volumes and for the starts and stops of their tasks, and
        those wait for this pause. After an error, discard whatever the block has read.
        `on_ready` is awaited after these waits, right before the tasks are paused.

        Raises:
            TimedOut: the limit has passed. The block is cancelled, and the tasks run again.
            WrongState: a container was resumed or started from outside the swarm.
            EngineUnavailable: the engine does not respond, or cannot pause a container.
        """

    async def resumed(self, task_id: str) -> int:
        """Wait until a task is not paused. Return a number that changes with each of its pauses."""

    async def remove(self, task_id: str) -> None:
        """Force-remove the task's containers and ephemeral volumes.

        Anonymous volumes stay for the next task of the slot, except those of a Kubernetes pod.
        """

    async def anonymous_volumes(
        self, names: Collection[str] = ()
    ) -> list[tuple[AnonymousVolumeReport, str]]:
        """Return the anonymous volumes of this node's slots, and those of `names` that exist.

        Each comes with its identity. Raises EngineUnavailable.
        """

    async def image_digests(self, images: Sequence[str], namespace: str) -> Mapping[str, str]:
        """Return the digest of each of these tags that is present and that the namespace may run.

        It is "" for an image without one, such as a local build. Raises EngineUnavailable.
        """

    async def survey(self, keys: Sequence[str]) -> Mapping[str, DataFacts]:
        """Return what each host path or volume name holds here. One that is omitted is unknown.

        Raises:
            EngineUnavailable: the engine does not answer.
        """

    def remove_files(self, task_id: str) -> None:
        """Remove the configs and secrets of a task whose containers will not run again."""

    async def stored_volumes(self) -> list[StoredVolume]:
        """Return the named volumes on this engine, including those that SwarmPy did not create.

        Raises:
            EngineUnavailable: the engine does not answer.
        """

    async def volume_identity(self, name: str) -> str:
        """Return the identity of the volume with this engine name, or "" if there is none.

        Raises:
            EngineUnavailable: the engine does not answer.
        """

    async def remove_volume(self, volume: Volume, identity: str = "") -> None:
        """Remove a volume and its data, and any exited containers that still use it.

        With `identity`, only a volume that has it is removed. Otherwise `is_removed_with` decides
        (core/storage/volumes/identity.py). Does nothing if the volume does not exist on this node.

        Raises:
            WrongState: a running container uses the volume.
            EngineUnavailable: the engine does not respond, or cannot remove it now.
        """

    def logs(self, task_id: str, options: LogOptions) -> AsyncGenerator[LogLine]:
        """Yield log lines, in order per container. `options.container` selects a container.

        A followed stream ends when the container exits.
        """

    async def usage(self, task_id: str) -> Usage:
        """Return the total resource usage of the task's containers."""

    async def sample_usage(self, task_ids: Sequence[str]) -> dict[str, Usage]:
        """Return the CPU and memory usage of many tasks, cheaply enough to do so periodically.

        Tasks that are not running or cannot be measured are omitted.
        """

    def exec(  # noqa: PLR0913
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
        """Run `argv` in the container and yield its output; the last item has the exit code.

        `user` and `privileged` are those of a hook, which a runtime may list as unsupported. It
        applies or refuses each of `options`. With `tty`, the terminal starts with `size`.

        With an empty `argv`, attach to the container's main process and replay its output from the
        start. The container's spec then decides whether there is a terminal. A container that was
        created but not started can be attached to; the first item then has `awaits_start`.

        With `kill_on_close`, a command that is abandoned before it exits is killed, together with
        the processes that it has started.

        Raises:
            WrongState: the container is not running.
            TaskRefused: the command could not be run, for example because it does not exist.
        """

    async def connect(self, task_id: str, port: int) -> socket.socket:
        """Return a TCP connection to a port of the task, which it does not have to declare.

        Raises:
            WrongState: the task is not running, or has no network of its own.
            OSError: the connection failed.
        """

    async def close(self) -> None: ...
