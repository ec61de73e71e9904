"""Runs tasks as Docker containers.

Labels record each container's node and task, so a restarted daemon can adopt its containers.
"""

import asyncio
import os
import signal
import socket
from collections.abc import (
    AsyncGenerator,
    AsyncIterator,
    Awaitable,
    Callable,
    Collection,
    Iterable,
    Mapping,
    Sequence,
)
from contextlib import aclosing, asynccontextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from docker import APIClient
from docker.errors import APIError, NotFound

from swarmpy import __version__
from swarmpy.concurrency.ticks import next_tick
from swarmpy.core.cluster.free_disk import DEFAULT_MIN_FREE
from swarmpy.core.container.devices import plugin_name
from swarmpy.core.container.state import Container, Exit, Listeners
from swarmpy.core.findings.causes import coded
from swarmpy.core.model.binds import delivered_mounts
from swarmpy.core.model.pod import SANDBOX
from swarmpy.core.model.standby import is_subvolume
from swarmpy.core.model.volumes import export_of, nonlocal_data_reason
from swarmpy.core.storage.writers import MountConflict
from swarmpy.errors import EngineUnavailable, SwarmPyError, WrongState
from swarmpy.interfaces import Clock, Dependencies, DiskSpace, NameServer, StoredVolume, Usage
from swarmpy.interfaces.runtime import DataBaseline, ExecOptions
from swarmpy.interfaces.volume_snapshots import VolumeSnapshots
from swarmpy.pb.binds_pb2 import Delivery, DeliveryReport, NewPath, PathState
from swarmpy.pb.causes_pb2 import CAUSE_NOT_PUBLISHED
from swarmpy.pb.dispatcher_pb2 import (
    AnonymousVolumeReport,
    ExecInput,
    ExecOutput,
    LogLine,
    LogOptions,
    TerminalSize,
)
from swarmpy.pb.objects_pb2 import NodeDescription, NodeFault, Task, Volume
from swarmpy.pb.storage_pb2 import DataFacts, NodeStorage
from swarmpy.pb.types_pb2 import Platform, Resources
from swarmpy.runtime.architecture import go_architecture
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.container_names import ContainerNames
from swarmpy.runtime.docker.containers import Containers
from swarmpy.runtime.docker.events import EventWatch, wait_for_change
from swarmpy.runtime.docker.exec import attach, exec_body, kill_exec, run_exec
from swarmpy.runtime.docker.exits import ExitCauses, parse_time_s
from swarmpy.runtime.docker.foreign_containers import ForeignContainers
from swarmpy.runtime.docker.images.store import DockerImageStore
from swarmpy.runtime.docker.logs import parse_timestamp_ms, read_between, read_logs, read_runs
from swarmpy.runtime.docker.mounts import (
    compose_volumes,
    find_mount_conflicts,
    outside_writers,
    written_paths,
)
from swarmpy.runtime.docker.namespaces import connect_inside
from swarmpy.runtime.docker.pod.pods import CONTAINER_LABEL, MESSAGE_FROM_LOG_LABEL, run_number
from swarmpy.runtime.docker.repeated_errors import RepeatedErrors
from swarmpy.runtime.docker.shares import Shares
from swarmpy.runtime.docker.state import (
    container_of,
    has_process,
    is_running_well,
    read_usage,
    unbound_ipv6_ports,
    was_started,
)
from swarmpy.runtime.docker.storage import EngineStorage
from swarmpy.runtime.docker.takeovers import Takeovers
from swarmpy.runtime.docker.usage import UsageSampler
from swarmpy.runtime.docker.volume_directories import EngineVolumeDirectories
from swarmpy.runtime.docker.volumes import (
    check_options,
    is_removable,
    remove_volume,
    stopped_tasks_using,
    stored_volumes,
    survey_volumes,
    volume_identity,
)
from swarmpy.runtime.host_resources import host_generic_resources
from swarmpy.runtime.id_mapping import IdMapping, engine_mapping
from swarmpy.runtime.listeners import container_listeners
from swarmpy.runtime.pause.docker import DockerHold, mount_keys
from swarmpy.runtime.pause.pauses import Pauses, volume_keys
from swarmpy.runtime.storage.btrfs.lazy import LazyPools
from swarmpy.runtime.storage.host_paths import close_projects
from swarmpy.runtime.storage.survey import PathSurveyor, path_facts
from swarmpy.runtime.storage.volume_data import host_directory
from swarmpy.runtime.storage.volume_data.local import LocalVolumeData
from swarmpy.runtime.storage.written_sources import SourceRecords, no_sources, source_state

WATCH_INTERVAL_S = 15.0
"""Two checks for foreign containers and the node's report must fit in a minute."""
KILL_TIMEOUT_S = 10.0
MESSAGE_LOG_LINES, MESSAGE_LOG_BYTES = 80, 2048
"""How much of a log can become a termination message. Source: kubelet."""
GONE = Exit(128 + signal.SIGKILL, error="the container no longer exists")


class DockerRuntime:
    """Implements `Runtime`. It connects to the engine on first use."""

    def __init__(
        self,
        node_id: str,
        address: str,
        docker_host: str | None,
        directory: Path,
        clock: Clock,
        dns_server: NameServer | None = None,
    ) -> None:
        """Ports are bound on `address`, the node's own. Configs are stored below `directory` if the
        host has no tmpfs. `docker_host` is a URL as in DOCKER_HOST; None means that variable.
        `dns_server` serves the containers.
        """
        self.min_free_disk = DEFAULT_MIN_FREE
        """Decides which of the engine's file systems is closest to disk pressure."""
        self._node_id = node_id
        self._clock = clock
        self._errors = RepeatedErrors(clock.monotonic)
        self._engine = Engine(docker_host, self._errors, Takeovers(directory / "takeovers.json"))
        self._containers = Containers(self._engine, node_id, address, directory, clock, dns_server)
        self._storage = EngineStorage(self._engine, node_id, self._containers.pull_records, clock)
        self.image_store = DockerImageStore(self._engine)
        self._events = EventWatch(self._engine, node_id, clock)
        self._sampler = UsageSampler(self._engine, self._containers)
        self._names = ContainerNames(self._engine, self._containers)
        self._foreign = ForeignContainers(self._engine, node_id, self._containers)
        self._surveyor = PathSurveyor(path_facts, DataFacts)
        inspect_sources = PathSurveyor(source_state, lambda: None).survey
        self.written_sources = SourceRecords(
            inspect_sources if self._engine.is_local else no_sources, directory / "sources.json"
        )
        self._exits = ExitCauses(self._engine, clock)
        self._hold = DockerHold(self._engine, directory / "paused", clock)
        self._pauses = Pauses(self._hold.hold, self._volumes_of)
        self._pools = LazyPools(self._engine, node_id, self._remove_from_engine)
        self._shares = Shares(self._engine, node_id, clock, self._remove_from_engine)
        directories = EngineVolumeDirectories(self._engine, node_id, self._pools)
        self.volume_data = LocalVolumeData(directories, clock, self.written_sources, node_id)
        self.before_remove: Callable[[str], Awaitable[None]] | None = None
        """Called with a task's id before its containers are removed, whatever the cause."""
        self.before_remove_run: Callable[[str, str, int], Awaitable[None]] | None = None
        """Called before a restart removes an earlier run of a pod's container, with the task's id,
        the container's name, and a time in ms between that run and the next."""

    @property
    def volume_snapshots(self) -> VolumeSnapshots:
        return self._pools.snapshots

    def use_docker_socket(self, path: Path) -> None:
        """Give this socket to new containers that mount the engine's."""
        self._containers.docker_socket = path

    async def describe(self) -> NodeDescription:
        info = await self._engine.call("describe itself", lambda client: client.info())
        await self._hold.holder.resume_leftovers()
        if self._engine.is_local:  # an earlier release has left that directory open
            await asyncio.to_thread(close_projects, await asyncio.to_thread(engine_mapping, info))
        disk = next(iter(await self._storage.disks()), None)
        return NodeDescription(
            hostname=socket.gethostname(),
            platform=Platform(
                os=info["OSType"], architecture=go_architecture(info["Architecture"])
            ),
            resources=Resources(
                nano_cpus=info["NCPU"] * 1_000_000_000,
                memory_bytes=info["MemTotal"],
                disk_bytes=0 if disk is None else disk.total_bytes,
                generic={} if disk is None else host_generic_resources(),
            ),
            engine=f"docker {info['ServerVersion']}",
            rootless_engine="name=rootless" in (info.get("SecurityOptions") or ()),
            engine_labels=dict(
                label.partition("=")[::2] for label in info.get("Labels") or () if label
            ),
            swarmpy_version=__version__,
            snapshots_error=await self._pools.error(info),
            plugins=[
                plugin_name(kind.lower(), name)
                for kind in ("Log", "Volume")
                for name in sorted(info["Plugins"].get(kind) or ())
            ],
        )

    async def check(self) -> None:
        try:
            await self._engine.check()
        except EngineUnavailable:
            self._errors.clear()  # the outage is reported instead
            self._engine.forget_configuration()
            self._storage.forget_configuration()
            self._containers.default_limits.forget_configuration()
            raise

    def faults(self) -> list[NodeFault]:
        return [*self._errors.faults(), *self._foreign.faults, *self._names.faults]

    async def name_containers(self, task: Task) -> None:
        """Apply `Task.engine_names`. After an error, `watch_containers` tries again."""
        with suppress(SwarmPyError):
            await self._names.update(task)

    async def watch_containers(self, tasks: Callable[[], Iterable[Task]]) -> None:
        """Keep looking for other tools' containers, and for names that have become free."""
        while True:
            await next_tick(self._clock, WATCH_INTERVAL_S)
            with suppress(SwarmPyError):  # an engine that fails is reported separately
                await self._foreign.check(tasks)
                await self._names.rename_pending()

    async def disk(self) -> DiskSpace | None:
        return min(
            await self._storage.disks(),
            key=lambda disk: disk.free_bytes - self.min_free_disk.bytes_of(disk.total_bytes),
            default=None,
        )

    async def storage(self, *, measure: bool) -> NodeStorage:
        return await self._storage.inventory(measure=measure)

    async def inspect_paths(self, paths: Sequence[str]) -> Mapping[str, PathState.ValueType]:
        found = await self._surveyor.survey(paths) if self._engine.is_local else {}
        return {path: facts.state for path, facts in found.items()}

    async def create_path(self, new: NewPath) -> None:
        from swarmpy.runtime.storage.delivery import seed  # noqa: PLC0415

        await asyncio.to_thread(seed, new, await self._local_id_mapping())

    async def deliver(self, request: Delivery) -> DeliveryReport:
        from swarmpy.runtime.storage.delivery import deliver  # noqa: PLC0415

        return await asyncio.to_thread(deliver, request, await self._local_id_mapping())

    async def _local_id_mapping(self) -> IdMapping:
        if not self._engine.is_local:
            raise WrongState(f"the Docker Engine at {self._engine.url} is not on a local socket")
        return await self._engine.id_mapping()

    async def remove_image(self, image_id: str) -> None:
        await self._storage.remove_image(image_id)

    async def containers(self) -> list[Container]:
        task_ids = await self._containers.task_ids()
        await self._containers.remove_orphaned_volumes()
        await self._containers.remove_orphaned_files()
        found = await asyncio.gather(*map(self._inspect_all, task_ids))
        return [container for of_task in found for container in of_task]

    async def inspect(self, task_id: str) -> Container | None:
        return await self._inspect(task_id, "")

    async def inspect_pod(self, task_id: str) -> Mapping[str, Container]:
        found = {member.name: member for member in await self._inspect_all(task_id)}
        sandbox = found.get(SANDBOX)
        if sandbox is None:
            return {}
        return {name: replace(member, address=sandbox.address) for name, member in found.items()}

    async def _inspect(self, task_id: str, name: str) -> Container | None:
        inspected = await self._containers.inspect(task_id, name)
        return None if inspected is None else await self._container_of(inspected)

    async def _container_of(self, inspected: dict[str, Any]) -> Container:
        container = container_of(inspected)
        warnings = self._containers.warnings(container.task_id, container.name)
        if ports := ", ".join(unbound_ipv6_ports(inspected)):
            remedy = 'set "userland-proxy": true in its daemon.json'
            text = f"the engine has not opened {ports} on the node's IPv6 address; {remedy}"
            warnings += (coded(CAUSE_NOT_PUBLISHED, text),)
        if warnings:
            container = replace(container, warnings=warnings)
        kill_ms = self._events.memory_kills_ms.get(container.task_id, {}).get(inspected["Id"])
        if kill_ms and container.running and kill_ms > parse_time_s(container.run_id) * 1000:
            container = replace(container, memory_kill_ms=kill_ms)
        if container.exit is None:
            return container
        ended = await self._exits.explain(inspected, container.exit)
        message = self._containers.termination_message(container.task_id, container.name)
        if not message and ended.code and MESSAGE_FROM_LOG_LABEL in inspected["Config"]["Labels"]:
            message = await self._end_of_log(inspected)
        return replace(container, exit=replace(ended, message=message))

    async def _end_of_log(self, inspected: dict[str, Any]) -> bytes:
        options, tty = LogOptions(tail=MESSAGE_LOG_LINES), inspected["Config"]["Tty"]
        end = b""
        with suppress(SwarmPyError):  # the log driver may not support reading
            async for line in read_logs(self._engine.url, inspected["Id"], options, tty=tty):
                end = (end + line.data + b"\n")[-MESSAGE_LOG_BYTES:]
        return end

    async def _inspect_all(self, task_id: str) -> list[Container]:
        names = await self._containers.names(task_id)
        found = await asyncio.gather(*(self._inspect(task_id, name) for name in names))
        return [container for container in found if container is not None]

    # --- lifecycle

    async def prepare(self, task: Task, needs: Dependencies) -> None:
        warnings = []
        for volume in needs.volumes.values():
            if export_of(volume.spec):
                warnings.append(await self._shares.renew(volume, needs.is_wanted))
            if nonlocal_data_reason(volume.spec):
                await self._engine.call("inspect a volume", partial(check_options, volume=volume))
            if is_subvolume(volume) or await self._pools.are_in_use():
                await self._pools.volumes.prepare_for_task(volume, task.id)
        await self._containers.prepare(task, needs)
        await self._containers.add_warnings(task.id, list(filter(None, warnings)))

    async def ensure_images(self, task: Task, needs: Dependencies) -> None:
        await self._containers.ensure_images(task, needs)

    async def refresh(self, task: Task, needs: Dependencies) -> None:
        await self._containers.refresh(task, needs)

    def progress(self, task_id: str) -> str:
        return self._containers.progress(task_id)

    async def mount_conflicts(self, task_id: str) -> list[MountConflict]:
        names = await self._containers.names(task_id) or [""]
        own = [await self._containers.inspect_existing(task_id, name) for name in names]
        return await self._engine.call(
            "list containers", lambda client: find_mount_conflicts(client, own)
        )

    async def data_baseline(self, task: Task, saved: bytes = b"") -> DataBaseline:
        from swarmpy.runtime.storage.delivery import data_paths, unwritten_paths  # noqa: PLC0415
        from swarmpy.runtime.storage.file_changes import FileBaseline  # noqa: PLC0415

        mounts = []
        for name in () if saved else await self._containers.names(task.id) or [""]:
            inspected = await self._containers.inspect_existing(task.id, name)
            mounts += await written_paths(self._engine, task.spec, inspected)
        own = {one.source: one.project for one in delivered_mounts(task.spec)}
        return await FileBaseline.take(
            mounts,
            lambda: {os.path.realpath(x): data_paths(x, own[x]) for x in own},
            saved,
            lambda: unwritten_paths(own),
        )

    async def start(self, task_id: str, container: str = "") -> Container:
        async with self._pauses.changing(task_id):
            inspected = await self._containers.start(task_id, container)
        return await self._container_of(inspected)

    async def recreate(self, container: Container) -> bool:
        old = await self._containers.inspect_existing(container.task_id, container.name)
        if old["Id"] != container.container_id:
            return True
        if old["State"]["Running"] or not was_started(old):
            return False
        if self.before_remove_run is not None and run_number(old["Config"]["Labels"]):
            created_ms = parse_timestamp_ms(old["Created"])
            await self.before_remove_run(container.task_id, container.name, created_ms)
        await self._containers.recreate(container.task_id, container.name, old)
        return True

    async def restart(self, task_id: str, container: str) -> Container:
        async with self._pauses.changing(task_id):
            inspected = await self._containers.start(task_id, container, again=True)
        return await self._container_of(inspected)

    async def listeners(self, container: Container) -> Listeners | None:
        found = None if container.has_own_kernel else await container_listeners(container)
        if found is None or container.address:
            return found
        # On the host's network, other ports belong to other programs. Without any, none is reached.
        targets = {one.target for one in (*container.ports, *container.loopback_targets)}
        return Listeners((found.reachable | found.loopback) & targets) if targets else None

    async def wait(self, task_id: str, container: str = "") -> Exit:
        async with aclosing(self._inspections(task_id, container)) as inspections:
            async for current in inspections:
                if current.exit is not None:
                    return current.exit
        return GONE

    async def health(self, task_id: str, container: str = "") -> AsyncGenerator[Container]:
        known: Container | None = None
        async with aclosing(self._inspections(task_id, container)) as inspections:
            async for current in inspections:
                if current.exit is not None:
                    return
                if current != known:
                    known = current
                    yield current

    async def _inspections(self, task_id: str, name: str) -> AsyncGenerator[Container]:
        """Yield a container now and whenever it may have changed, for as long as it exists."""
        with self._events.changes(task_id) as changed:
            while True:
                changed.clear()
                inspected = await self._containers.inspect(task_id, name)
                if inspected is None:
                    return
                current, is_steady = await self._container_of(inspected), is_running_well(inspected)
                del inspected  # it is large, and the wait is long
                yield current
                is_unchanged = partial(has_process, current) if is_steady else lambda: False
                await wait_for_change(changed, self._clock, is_unchanged)

    async def stop(self, task_id: str, grace_s: float, container: str = "") -> None:
        names = [container] if container else await self._containers.names(task_id)
        sandbox = [name for name in names if name == SANDBOX]
        async with self._pauses.changing(task_id):
            await asyncio.gather(
                *(self._stop(task_id, grace_s, name) for name in names if name != SANDBOX)
            )
            for name in sandbox:
                await self._stop(task_id, 0.0, name)

    async def _stop(self, task_id: str, grace_s: float, container: str) -> None:
        inspected = await self._containers.inspect(task_id, container)
        if inspected is None or not inspected["State"]["Running"]:
            return
        self._exits.expect_stop(inspected)
        wanted = inspected["Config"].get("StopSignal") or "SIGTERM"
        for name, timeout_s in ((wanted, grace_s), ("SIGKILL", KILL_TIMEOUT_S)):
            await self._engine.call("stop a container", _kill(inspected["Id"], name))
            try:
                async with asyncio.timeout(timeout_s):
                    await self.wait(task_id, container)
                    return
            except TimeoutError:
                continue
        raise EngineUnavailable(
            f"task {task_id} is still running {KILL_TIMEOUT_S:g} s after SIGKILL"
        )

    @asynccontextmanager
    async def paused(
        self,
        volumes: Sequence[Volume],
        limit_s: float,
        on_ready: Callable[[], Awaitable[None]] | None = None,
    ) -> AsyncIterator[None]:
        await self._hold.wait_for_checks(volume_keys(volumes))
        async with self._pauses.paused(volumes, limit_s, on_ready):
            yield

    async def resumed(self, task_id: str) -> int:
        return await self._pauses.resumed(task_id)

    async def _volumes_of(self, task_id: str) -> Collection[str]:
        names = await self._containers.names(task_id)
        found = [await self._containers.inspect(task_id, name) for name in names]
        return {key for one in found if one for key in mount_keys(one)}

    async def remove(self, task_id: str) -> None:
        if self.before_remove is not None:
            with_logs = (task_id, *self._engine.takeovers.earlier_task_ids(task_id))
            await asyncio.gather(*map(self.before_remove, with_logs))
        await self._containers.remove(task_id)
        self._pauses.forget(task_id)
        self._exits.forget(task_id)
        self._events.memory_kills_ms.pop(task_id, None)
        self._events.wake(task_id)

    async def anonymous_volumes(
        self, names: Collection[str] = ()
    ) -> list[tuple[AnonymousVolumeReport, str]]:
        return await self._containers.anonymous_volumes.reports(names)

    async def image_digests(self, images: Sequence[str], namespace: str) -> Mapping[str, str]:
        return await self._containers.image_digests(images, namespace)

    async def survey(self, keys: Sequence[str]) -> Mapping[str, DataFacts]:
        paths = [key for key in keys if key.startswith("/")]
        names = [key for key in keys if key not in paths]
        found = await survey_volumes(self._engine, names) if names else {}
        found |= await self._surveyor.survey(paths) if self._engine.is_local else {}

        def add_writers(client: APIClient) -> None:
            listed = client.containers(all=True)
            for key, facts in found.items():
                facts.writers.update(outside_writers(client, listed, key))
                projects = set(facts.writers.values()) - {""}
                facts.compose_volumes.extend(compose_volumes(listed, projects))

        await self._engine.call("list containers", add_writers)
        return found

    def remove_files(self, task_id: str) -> None:
        self._containers.remove_files(task_id)

    async def stored_volumes(self) -> list[StoredVolume]:
        return await stored_volumes(self._engine, self._node_id, self._has_subvolume)

    async def volume_identity(self, name: str) -> str:
        return await volume_identity(self._engine, name, self._has_subvolume)

    async def _has_subvolume(self, item: dict[str, Any]) -> bool:
        return await self._pools.volumes.is_present(item)

    async def remove_volume(self, volume: Volume, identity: str = "") -> None:
        if volume.host_path.path:  # only a move asks for this, for the copy that it has left
            if await self.volume_data.in_use(volume):
                raise WrongState(f"a running container uses {volume.host_path.path}")
            await asyncio.to_thread(host_directory.remove_copy, volume.host_path)
            return
        removable = await is_removable(self._engine, volume, identity)
        if await self._pools.are_in_use():
            await self._pools.volumes.remove(volume, from_engine=removable)
        elif removable:
            await self._remove_from_engine(volume)

    async def _remove_from_engine(self, volume: Volume) -> None:
        for task_id in await stopped_tasks_using(self._engine, volume, self._node_id):
            if any(
                member.running and member.name != SANDBOX
                for member in await self._inspect_all(task_id)
            ):
                raise WrongState(
                    f"volume {volume.spec.name} is used by task {task_id}",
                    remedy="it is removed when all containers of that task have stopped",
                )
            await self.remove(task_id)
        await remove_volume(self._engine, volume)

    async def remove_all(self) -> None:
        """Force-remove all containers of this node, their files, and unused networks."""
        for task_id in await self._containers.task_ids():
            await self.remove(task_id)
        await self._containers.remove_leftovers()

    async def connect(self, task_id: str, port: int) -> socket.socket:
        name = SANDBOX if SANDBOX in await self._containers.names(task_id) else ""
        inspected = await self._containers.inspect(task_id, name)
        if inspected is None or not inspected["State"]["Running"]:
            raise WrongState(f"task {task_id} is not running")
        return await connect_inside(inspected, port)

    async def close(self) -> None:
        """Close the threads and the event stream. Containers keep running."""
        await self._events.close()
        await self._pools.close()
        self._engine.close()

    # --- logs, usage and exec

    async def logs(self, task_id: str, options: LogOptions) -> AsyncGenerator[LogLine]:
        url, tenure = self._engine.url, self._engine.takeovers.tenure(task_id, options.container)
        if tenure is None:
            inspected = await self._containers.inspect_existing(task_id, options.container)
        else:
            container_id = tenure.container_id
            inspected = await self._engine.call(
                "inspect a container", lambda client: client.inspect_container(container_id)
            )
        name = inspected["Config"]["Labels"].get(CONTAINER_LABEL, "")
        tty = bool(inspected["Config"]["Tty"])
        if tenure is None:
            earlier = next(iter(await self._containers.replaced_ids(inspected)), "")
            found = read_runs(url, earlier, inspected["Id"], options, tty=tty)
        else:
            found = read_between(url, tenure, options, tty=tty)
        async with aclosing(found) as lines:
            async for line in lines:
                line.task_id, line.node_id, line.container = task_id, self._node_id, name
                yield line

    async def usage(self, task_id: str) -> Usage:
        await self._containers.inspect_existing(task_id)
        running = [member for member in await self._inspect_all(task_id) if member.running]
        used = await asyncio.gather(
            *(
                read_usage(self._engine.url, member.container_id)
                for member in running
                if member.name != SANDBOX
            )
        )
        return sum(used, Usage(0.0, 0, 0))

    async def sample_usage(self, task_ids: Sequence[str]) -> dict[str, Usage]:
        return await self._sampler.sample(task_ids)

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
        await self._pauses.resumed(task_id)
        inspected = await self._containers.inspect(task_id, container)
        is_early_attach = not argv and inspected is not None and not was_started(inspected)
        if inspected is None or not (inspected["State"]["Running"] or is_early_attach):
            raise WrongState(f"task {task_id} is not running")
        if not argv:
            async with aclosing(attach(self._engine, inspected, stdin, self._clock)) as outputs:
                async for output in outputs:
                    yield output
            return
        body = exec_body(argv, options or ExecOptions(user), stdin=stdin is not None, tty=tty)
        created: dict[str, Any] = await self._engine.change(
            "exec",
            lambda client: client.exec_create(inspected["Id"], privileged=privileged, **body),
        )
        has_exited = False
        try:
            async with aclosing(
                run_exec(self._engine, created["Id"], stdin, tty=tty, size=size, clock=self._clock)
            ) as outputs:
                async for output in outputs:
                    has_exited = output.exited
                    yield output
        finally:
            if kill_on_close and not has_exited:
                await kill_exec(self._engine, created["Id"], self._clock)


def _kill(container_id: str, name: str) -> Any:
    """Return a function that signals a container, which may have exited meanwhile."""

    def kill(client: Any) -> None:
        try:
            client.kill(container_id, name)
        except NotFound:
            return
        except APIError as error:
            if error.status_code != 409:
                raise

    return kill
