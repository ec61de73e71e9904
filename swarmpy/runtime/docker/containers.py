"""Creates, starts, inspects and removes one node's Docker containers, by task.

Each container of a pod has a name; the only container of a plain task has the name "". The
operations tolerate containers that were already created or removed.
"""

import asyncio
import os
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import product
from pathlib import Path
from typing import Any

import structlog
from docker import APIClient
from docker.errors import APIError, ImageNotFound, NotFound
from docker.utils import version_lt

from swarmpy.core.auth.pod_security import RESTRICTED, non_root_user
from swarmpy.core.container.messages import describe_start_error
from swarmpy.core.container.unsupported import DOCKER
from swarmpy.core.findings.causes import cause_in, coded
from swarmpy.core.model.binds import (
    TIMEZONE_PATH,
    bind_mounts,
    is_below,
    needs_link_check,
    stack_of,
)
from swarmpy.core.model.pod import SANDBOX, all_containers, needs_sandbox
from swarmpy.core.network.attachments import is_attachment
from swarmpy.core.routes.fallback_port import lowest_exposed
from swarmpy.errors import EngineUnavailable, TaskRefused
from swarmpy.interfaces import Clock, Dependencies, NameServer
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.runtime.docker import reuse, selinux
from swarmpy.runtime.docker.anonymous_volumes.engine import (
    DockerVolumeEngine,
    find_targets,
    image_volumes,
    mount_inherited,
    volumes_of,
)
from swarmpy.runtime.docker.anonymous_volumes.hidden_files import HiddenFiles
from swarmpy.runtime.docker.anonymous_volumes.records import (
    INHERITED_LABEL,
    RecordFile,
    anonymous_mounts,
)
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.config import (
    NODE_LABEL,
    TASK_LABEL,
    ContainerPlan,
    Json,
    plan_container,
    use_fallback_port,
    use_image,
)
from swarmpy.runtime.docker.default_limits import DefaultLimits
from swarmpy.runtime.docker.gpus import GpuAllocator
from swarmpy.runtime.docker.images.ensure import Images
from swarmpy.runtime.docker.images.records import PullRecords
from swarmpy.runtime.docker.listing import is_running
from swarmpy.runtime.docker.networks import Networks, connect, creates_with_all_networks
from swarmpy.runtime.docker.pod.pod_volumes import PodVolumes
from swarmpy.runtime.docker.pod.pods import (
    CONTAINER_LABEL,
    MESSAGE_FILE,
    ORDER_LABEL,
    Pods,
    files_root,
    plan_replacement,
    run_number,
)
from swarmpy.runtime.docker.socket_mounts import use_node_socket
from swarmpy.runtime.docker.state import was_started
from swarmpy.runtime.docker.volumes import with_volumes
from swarmpy.runtime.storage.anonymous_volumes import AnonymousVolumes
from swarmpy.runtime.storage.host_paths import check_source, close_projects
from swarmpy.runtime.task_files import (
    execution_warnings,
    memory_directory,
    refresh_files,
    remove_trees,
    write_files,
)

log = structlog.get_logger()


def inspect(client: APIClient, container_id: str) -> Json | None:
    """Return the engine's inspection of a container, or None if it does not exist."""
    try:
        found: Json = client.inspect_container(container_id)
    except NotFound:
        return None
    return found


def image_user(client: APIClient, image: str) -> str:
    """Return the USER of an image that the engine has; "" if it sets none."""
    found: Json = client.inspect_image(image)  # type: ignore[no-untyped-call]
    return str(found["Config"].get("User") or "")


def image_ports(client: APIClient, image: str) -> list[int]:
    """Return the TCP ports that an image exposes, which the engine has."""
    found: Json = client.inspect_image(image)  # type: ignore[no-untyped-call]
    keys = (key.removesuffix("/tcp") for key in (found["Config"] or {}).get("ExposedPorts") or ())
    return [int(key) for key in keys if key.isdecimal()]


def image_entrypoint(client: APIClient, image: str) -> list[str] | None:
    """Return the ENTRYPOINT of an image that the engine has; None if it sets none."""
    found: Json = client.inspect_image(image)  # type: ignore[no-untyped-call]
    return list(found["Config"].get("Entrypoint") or ()) or None


def create(client: APIClient, plan: ContainerPlan, warnings: list[str]) -> str | None:
    """Create and connect a container. Return its id, or None if its image is missing.

    The engine's warnings, such as about a discarded limit, are appended to `warnings`.
    """
    if "Umask" in plan.body["HostConfig"] and version_lt(client.api_version, UMASK_API_VERSION):
        raise TaskRefused(
            "the engine of this node cannot set a umask", remedy="upgrade it to 29.8 or later"
        )
    try:
        created: Json = client.create_container_from_config(_body(client, plan), plan.name)  # type: ignore[no-untyped-call]
        created_id = str(created["Id"])
        warnings.extend(filter(None, created.get("Warnings") or ()))
    except ImageNotFound:
        return None
    except APIError as error:
        if _omit_absent_timezone(plan, error):
            return create(client, plan, warnings)
        created_id = _existing_id(client, plan) if error.status_code == 409 else ""
        if not created_id:
            raise
    connect(client, created_id, dict(plan.extra_networks))
    return created_id


def _omit_absent_timezone(plan: ContainerPlan, error: APIError) -> bool:
    """Remove the mount of /etc/timezone if the engine's host lacks it. Return whether it did."""
    if not str(error.explanation).endswith(f"bind source path does not exist: {TIMEZONE_PATH}"):
        return False
    host = plan.body["HostConfig"]
    mounts = host["Mounts"]
    host["Mounts"] = [one for one in mounts if one.get("Source") != TIMEZONE_PATH]
    log.info("mount_omitted", container=plan.name, source=TIMEZONE_PATH)
    return len(host["Mounts"]) < len(mounts)


def _body(client: APIClient, plan: ContainerPlan) -> Json:
    if not plan.extra_networks or not creates_with_all_networks(client):
        return plan.body
    first = plan.body["NetworkingConfig"]["EndpointsConfig"]
    return plan.body | {"NetworkingConfig": {"EndpointsConfig": {**first, **plan.extra_networks}}}


def _existing_id(client: APIClient, plan: ContainerPlan) -> str:
    """Return the id of the existing container of that name if it has the same task, else ""."""
    found = inspect(client, plan.name)
    labels = found["Config"]["Labels"] if found else {}
    wanted = plan.body["Labels"]
    same = all(labels.get(key) == wanted[key] for key in (NODE_LABEL, TASK_LABEL))
    return str(found["Id"]) if found and same else ""


def remove(client: APIClient, container_id: str, *, keep_volumes: bool = False) -> None:
    """Force-remove a container and, by default, its anonymous volumes."""
    try:
        client.remove_container(container_id, v=not keep_volumes, force=True)
    except NotFound:
        return
    except APIError as error:
        if error.status_code != 409:  # removal is already in progress
            raise


def check_stack_mounts(client: APIClient, inspected: Json) -> None:
    """Raise TaskRefused unless the engine will find no link on the way to a container's sources.

    It resolves them again during the start, so under pod security no running container may be able
    to write to a parent. The caller must start no such container until this one has started.
    """
    sources, is_confined = (
        _stack_sources(inspected),
        CONFINED_LABEL in inspected["Config"]["Labels"],
    )
    for other in client.containers(filters={"label": TASK_LABEL}):
        written = (mount.get("Source", "") for mount in other["Mounts"] or () if mount["RW"])
        is_restricted = is_confined or CONFINED_LABEL in other["Labels"]
        for parent, source in product(written, sources):
            if is_restricted and is_below(source, parent) and is_running(client, other):
                raise TaskRefused(
                    f"cannot mount {source} while task {other['Labels'][TASK_LABEL]} can write to "
                    f"{parent}",
                    remedy="stop that task first, for example by scaling its service to 0",
                )
    for source in sources:
        check_source(source, is_confined=is_confined)


def _stack_sources(inspected: Json) -> list[str]:
    sources = (mount["Source"] for mount in inspected["Mounts"] or () if mount["Type"] == "bind")
    return list(filter(stack_of, sources))


CONFINED_LABEL = "swarmpy.confined_mounts"
"""On the containers of a task that mounts its stack's own directory under pod security."""
UMASK_API_VERSION = "1.56"
WARNING_MAX_CHARS = 300
MESSAGE_MAX_BYTES = 4096
REMOVE_POLLS = 100
REMOVE_POLL_S = 0.1
ADDRESS_POLLS = 20
ADDRESS_POLL_S = 0.1
ADDRESS_IN_USE = "Address already in use"
"""The engine's error for an IP address that another container has."""


class Containers:
    """Maps tasks to their containers.

    The containers are listed once; after that, only this object creates any. They are listed again
    after a create call whose outcome is unknown.
    """

    def __init__(
        self, engine: Engine, node_id: str, address: str, directory: Path, clock: Clock,
        dns_server: NameServer | None,
    ) -> None:  # fmt: skip
        self.docker_socket: Path | None = None
        """The socket that replaces the engine's in mounts; None to leave those unchanged."""
        self._engine = engine
        self._clock = clock
        self._node_id = node_id
        self._address = address
        self._files = memory_directory(node_id, directory / "files")
        self.pull_records = PullRecords(directory / "images.json", clock)
        self._images = Images(engine, self.pull_records, clock)
        self.default_limits = DefaultLimits(engine, node_id, clock)
        self._gpus = GpuAllocator(engine, node_id)
        self._networks = Networks(engine, node_id, clock, dns_server)
        self._pod_volumes = PodVolumes(self._files.with_name(f"{self._files.name}-subpaths"))
        self._pods = Pods(engine, node_id, address, self._files, self._networks, self._pod_volumes)
        self._volume_engine = DockerVolumeEngine(engine, node_id, self.inspect)
        self.anonymous_volumes = AnonymousVolumes(
            self._volume_engine, RecordFile(directory / "anonymous-volumes.json"), clock
        )
        self._hidden_files = HiddenFiles(engine, node_id)
        self._ids: dict[str, dict[str, str]] | None = None
        """Container ids by task id and name; None if they must be listed again."""
        self._copies = directory / "copies.v1"
        """Has an empty file for each container that has a task's labels, but is another tool's."""
        self._listing = asyncio.Lock()
        self._mounting = asyncio.Lock()
        """Held while a container starts that mounts a stack's own directory."""
        self._preparing: set[str] = set()
        """Tasks whose files can exist before their containers do."""
        self._warnings: dict[tuple[str, str], tuple[str, ...]] = {}

    async def task_ids(self) -> list[str]:
        return list(await self._container_ids())

    async def ids(self, task_id: str) -> dict[str, str]:
        """Return the ids of a task's containers by name."""
        return dict((await self._container_ids()).get(task_id, {}))

    async def names(self, task_id: str) -> list[str]:
        """Return the names of a task's containers in order, with the sandbox last."""
        names = list((await self._container_ids()).get(task_id, ()))
        return sorted(names, key=lambda name: name == SANDBOX)

    async def inspect(self, task_id: str, name: str = "") -> Json | None:
        """Inspect a task's container, by default its first. Return None if it does not exist."""
        names = await self.names(task_id)
        name = name or next(iter(names), "")
        container_id = (await self._container_ids()).get(task_id, {}).get(name)
        if container_id is None:
            return None
        read = partial(inspect, container_id=container_id)
        found = await self._engine.read("inspect a container", container_id, read)
        if found is None:
            self._forget(task_id, name)
        return found

    async def inspect_existing(self, task_id: str, name: str = "") -> Json:
        """Like `inspect`, for a container that must exist.

        Raises:
            EngineUnavailable: it does not exist, so the caller must inspect the task again.
        """
        found = await self.inspect(task_id, name)
        if found is None:
            raise EngineUnavailable(f"task {task_id} has no container on this node")
        return found

    async def prepare(self, task: Task, dependencies: Dependencies) -> None:
        """Create a task's containers and their resources. Running containers are not changed."""
        self._preparing.add(task.id)
        try:
            await self._prepare(task, dependencies)
        finally:
            self._preparing.discard(task.id)

    async def _prepare(self, task: Task, dependencies: Dependencies) -> None:
        if needs_sandbox(task.spec):
            await self._networks.ensure_all(task.id, dependencies)
            await self._pods.prepare(task, dependencies, self._ensure_container)
            return
        if is_attachment(task.spec):
            self._networks.hold(task.id, dependencies.networks)
        inspected = await self.inspect(task.id)
        if inspected is not None and inspected["State"]["Running"]:
            return
        files = []
        for spec in task.spec.containers[:1]:
            root = self._files / task.id
            mapping = await self._engine.id_mapping(spec.host.user_namespace)
            files = await asyncio.to_thread(write_files, spec, dependencies, root, mapping)
        plan = plan_container(task, dependencies.networks, files, self._node_id, self._address)
        plan = replace(plan, body=with_volumes(plan.body, dependencies.volumes, self._node_id))
        await self._networks.ensure_all(task.id, dependencies)
        plan = await self._networks.with_dns(plan, task, dependencies.networks)
        if inspected is not None:
            created_id = str(inspected["Id"])
            await self._engine.change(
                "connect the container to its networks",
                lambda c: connect(c, created_id, dict(plan.extra_networks)),
            )
        else:
            await self._ensure_container(task, "", plan, task.spec.containers[0], dependencies)

    def mark_as_copy(self, container_id: str) -> None:
        """Keep this daemon and later ones from adopting a container because of its labels."""
        try:
            self._copies.mkdir(parents=True, exist_ok=True)
            (self._copies / container_id).touch()
        except OSError as error:
            log.warning("container_copy_not_recorded", container=container_id, error=str(error))

    def warnings(self, task_id: str, name: str) -> tuple[str, ...]:
        """Return the engine's warnings about a container that this process created."""
        return self._warnings.get((task_id, name), ())

    async def add_warnings(self, task_id: str, warnings: Sequence[str]) -> None:
        """Add to the warnings of a task's first container."""
        if warnings and (names := await self.names(task_id)):
            known = self.warnings(task_id, names[0])
            self._warnings[task_id, names[0]] = tuple(dict.fromkeys((*known, *warnings)))

    def progress(self, task_id: str) -> str:
        """Return a status message on what the creation of a task is waiting for."""
        return self._networks.progress(task_id) or self._images.progress(task_id)

    async def image_digests(self, images: Sequence[str], namespace: str) -> Mapping[str, str]:
        return await self._images.local_digests(images, namespace)

    async def ensure_images(self, task: Task, dependencies: Dependencies) -> None:
        for spec in all_containers(task.spec):
            image = await self._images.for_task(task, spec, dependencies)
            name = spec.name if needs_sandbox(task.spec) else ""
            targets = partial(image_volumes, self._engine, image.reference)
            await self.anonymous_volumes.check_required(task, name, targets)

    async def refresh(self, task: Task, dependencies: Dependencies) -> None:
        """Update the live configs and secrets of a task."""
        if task.id in await self._container_ids():
            for spec in all_containers(task.spec):
                root = files_root(self._files, task, spec)
                mapping = await self._engine.id_mapping(spec.host.user_namespace)
                await asyncio.to_thread(refresh_files, spec, dependencies, root, mapping)

    async def start(self, task_id: str, name: str = "", *, again: bool = False) -> Json:
        """Start a container and return its inspection.

        A running container is left alone, and so is an exited one unless `again` is set.
        """
        sandbox = await self._start_sandbox(task_id) if name and name != SANDBOX else None
        inspected = await self.inspect_existing(task_id, name)
        if inspected["State"]["Running"] or (was_started(inspected) and not again):
            return inspected
        if sandbox is None:
            return await self._start(inspected)
        await self._pod_volumes.set_ownership(
            sandbox, partial(self._has_started, task_id), self._engine.id_mapping
        )
        async with self._pod_volumes.sub_paths_mounted(sandbox, name):
            return await self._start(inspected)

    async def recreate(self, task_id: str, name: str, old: Json) -> None:
        """Replace an exited container of a pod by a new one with the same volumes.

        The old one stays for its log, until the next call.
        """
        for container_id in await self.replaced_ids(old):
            await self._remove_by_id(container_id, keep_volumes=True)
        plan = plan_replacement(old)
        plan.body["Labels"].pop(INHERITED_LABEL, None)
        mount_inherited(plan.body, anonymous_mounts(old))
        try:
            created_id = await self._engine.change(
                "create a container", lambda client: create(client, plan, [])
            )
        except BaseException:  # it may exist
            self._ids = None
            raise
        if created_id is None:
            raise TaskRefused(f"the image of container {name} was removed from the node")
        (await self._container_ids()).setdefault(task_id, {})[name] = created_id
        with suppress(OSError):
            os.truncate(self._files / task_id / name / MESSAGE_FILE, 0)

    async def replaced_ids(self, inspected: Json) -> list[str]:
        """Return the containers that this one has replaced. There is normally at most one."""
        labels = inspected["Config"]["Labels"]
        if not (number := run_number(labels)):
            return []
        found = await self._list(f"{TASK_LABEL}={labels[TASK_LABEL]}")
        return [
            one["Id"]
            for one in found
            if one["Labels"].get(CONTAINER_LABEL) == labels.get(CONTAINER_LABEL)
            and run_number(one["Labels"]) < number
        ]

    def termination_message(self, task_id: str, name: str) -> bytes:
        """Return the end of what a pod's container has written to its termination message file."""
        with suppress(OSError), (self._files / task_id / name / MESSAGE_FILE).open("rb") as file:
            file.seek(max(0, file.seek(0, os.SEEK_END) - MESSAGE_MAX_BYTES))
            return file.read(MESSAGE_MAX_BYTES)
        return b""

    async def _has_started(self, task_id: str) -> bool:
        """Return whether any container of a pod has run, apart from its sandbox."""
        for name in await self.names(task_id):
            found = await self.inspect_existing(task_id, name)
            if name != SANDBOX and (was_started(found) or run_number(found["Config"]["Labels"])):
                return True
        return False

    async def _start(self, inspected: Json) -> Json:
        reuse.link_files(self._files, inspected)
        if not (_stack_sources(inspected) and self._engine.is_local):
            return await self._start_unchecked(inspected)
        async with self._mounting:
            await self._engine.call("list containers", lambda c: check_stack_mounts(c, inspected))
            return await self._start_unchecked(inspected)

    async def _start_unchecked(self, inspected: Json) -> Json:
        container_id = inspected["Id"]

        def start(client: APIClient) -> Json:
            client.start(container_id)
            found: Json = client.inspect_container(container_id)
            return found

        try:
            return await self._start_with_retry(start)
        except TaskRefused as error:
            if not await self._networks.recreate_missing(inspected["NetworkSettings"]["Networks"]):
                raise TaskRefused(
                    describe_start_error(error.message), remedy=error.remedy
                ) from error
            return await self._engine.change("start the container", start)

    async def remove(self, task_id: str) -> None:
        """Force-remove a task's containers, files, and the volumes that its slot does not keep."""
        names = await self.names(task_id)
        inspected = [await self.inspect(task_id, name) for name in names]
        if SANDBOX in names:
            current = (await self.ids(task_id)).values()
            for listed in await self._list(f"{TASK_LABEL}={task_id}"):
                if listed["Id"] not in current:
                    await self._remove_by_id(listed["Id"], keep_volumes=True)
        for name, found in zip(names, inspected, strict=True):
            async with self.anonymous_volumes.removing(volumes_of(found)) as keep_volumes:
                if found is not None:
                    await self._remove_by_id(found["Id"], keep_volumes=keep_volumes)
                self._forget(task_id, name)
            if found and run_number(found["Config"]["Labels"]) and not keep_volumes:
                for volume in anonymous_mounts(found).values():  # the engine keeps inherited ones
                    await self._volume_engine.remove_volume(volume)
        await self._networks.release(task_id, inspected)
        if SANDBOX in names:
            await self._pod_volumes.remove(task_id)
            await self._pods.remove_volumes(task_id)
        self.remove_files(task_id)
        if self._engine.takeovers.earlier_task_ids(task_id):
            reuse.remove_dangling_links(self._files)
            await self._engine.takeovers.forget(task_id)

    def remove_files(self, task_id: str) -> None:
        remove_trees(self._files / task_id)

    async def remove_orphaned_files(self) -> None:
        """Remove the configs and secrets of tasks that have no container."""
        known = (await self._container_ids()).keys() | self._preparing
        remove_trees(*(path for path in self._files.glob("*") if path.name not in known))

    async def remove_leftovers(self) -> None:
        """Remove files, unnamed volumes and unused networks, after all containers are removed."""
        remove_trees(self._files)
        await self._pod_volumes.remove_all()
        await self.remove_orphaned_volumes()
        await self.anonymous_volumes.remove_all()
        await self._networks.remove_unused()

    async def remove_orphaned_volumes(self) -> None:
        """Remove the ephemeral volumes of tasks that no longer exist on this node."""
        await self._pods.remove_orphaned_volumes(frozenset(await self._container_ids()))

    # --- internals

    async def _start_with_retry(self, start: Callable[[APIClient], Json]) -> Json:
        """Start a container, retrying while its IP address is in use.

        The engine releases an address shortly after it reports the previous container as stopped.
        """
        for _ in range(ADDRESS_POLLS):
            try:
                return await self._engine.change("start the container", start)
            except TaskRefused as error:
                if ADDRESS_IN_USE not in error.message:
                    raise
            await self._clock.sleep(ADDRESS_POLL_S)
        return await self._engine.change("start the container", start)

    async def _remove_by_id(self, container_id: str, *, keep_volumes: bool) -> None:
        await self._engine.change(
            "remove a container",
            lambda client: remove(client, container_id, keep_volumes=keep_volumes),
            pool=self._engine.removals,
        )
        await self._wait_until_removed(container_id)

    async def _start_sandbox(self, task_id: str) -> Json:
        """Start the sandbox. An exited one is not restarted here, because the pod's running
        containers would stay in its previous namespaces.
        """
        sandbox = await self.start(task_id, SANDBOX)
        if not sandbox["State"]["Running"]:
            raise TaskRefused("the pod sandbox has exited")
        return sandbox

    def _forget(self, task_id: str, name: str) -> None:
        self._warnings.pop((task_id, name), None)
        if self._ids is not None and task_id in self._ids:
            self._ids[task_id].pop(name, None)
            if not self._ids[task_id]:
                del self._ids[task_id]

    async def _list(self, label: str) -> list[Any]:
        filters = {"label": [f"{NODE_LABEL}={self._node_id}", label]}
        found: list[Any] = await self._engine.call(
            "list containers", lambda client: client.containers(all=True, filters=filters)
        )
        copies = {path.name for path in self._copies.glob("*")}
        return [container for container in found if container["Id"] not in copies]

    async def _container_ids(self) -> dict[str, dict[str, str]]:
        async with self._listing:
            if self._ids is None:
                found = await self._list(TASK_LABEL)
                found.sort(key=lambda container: run_number(container["Labels"]))  # the last counts
                found.sort(key=lambda container: int(container["Labels"].get(ORDER_LABEL, 0)))
                self._ids = {}
                for container in found:
                    name = container["Labels"].get(CONTAINER_LABEL, "")
                    self._ids.setdefault(container["Labels"][TASK_LABEL], {})[name] = container[
                        "Id"
                    ]
            return self._ids

    async def _ensure_container(
        self,
        task: Task,
        name: str,
        plan: ContainerPlan,
        spec: ContainerSpec | None,
        dependencies: Dependencies,
    ) -> None:
        """Create a container unless it exists, pulling its image if necessary."""
        existing = (await self._container_ids()).get(task.id, {})
        if name in existing and await self.inspect(task.id, name) is not None:
            return
        if spec is not None:
            await self._check_sources(task, plan)
            image = await self._images.for_task(task, spec, dependencies)
            use_image(plan, spec, image.reference, image.digest)
            if task.HasField("fallback_port"):
                ports = await self._engine.call(
                    "inspect an image", lambda c: image_ports(c, image.reference)
                )
                use_fallback_port(plan, lowest_exposed(task, ports))
            if self.docker_socket is not None:
                use_node_socket(plan.body, self.docker_socket)
            if spec.run_as_non_root and (
                task.spec.pod.is_strict or task.pod_security == RESTRICTED
            ):
                user = await self._engine.call(
                    "inspect an image", lambda c: image_user(c, image.reference)
                )
                plan.body["User"] = non_root_user(spec, user)
            if spec.no_args and not spec.args and plan.body["Entrypoint"] is None:
                # The engine drops the image's CMD only if the request sets an entrypoint.
                plan.body["Entrypoint"] = await self._engine.call(
                    "inspect an image", lambda c: image_entrypoint(c, image.reference)
                )
            await self.default_limits.apply(plan.body)
        if selinux.ENGINE_OPTION in await self._engine.security_options():
            await asyncio.to_thread(
                selinux.label_mounts, plan.body["HostConfig"], task, self._files
            )
        if spec is None:
            created_id = await self._reuse_or_create(task, name, plan, [])
        else:
            created_id = await self._create_in_slot(task, name, plan, dependencies)
        if created_id is None:
            raise EngineUnavailable(
                f"image {plan.body['Image']} was removed before it could be used"
            )

    async def _check_sources(self, task: Task, plan: ContainerPlan) -> None:
        """Refuse links before the engine looks at their targets, and set CONFINED_LABEL."""
        is_confined = needs_link_check(task.spec, task.pod_security)
        if is_confined:
            plan.body["Labels"][CONFINED_LABEL] = "true"
        if is_confined and not self._engine.is_local:
            raise TaskRefused(
                "cannot check a stack's directory for symbolic links, because the Docker Engine "
                "is not on a local socket",
                remedy="use a named volume",
            )
        for mount in bind_mounts(task.spec):
            if stack_of(mount.source) and self._engine.is_local:
                await asyncio.to_thread(close_projects, await self._engine.id_mapping())
                await asyncio.to_thread(check_source, mount.source, is_confined=is_confined)

    async def _create_in_slot(
        self, task: Task, name: str, plan: ContainerPlan, dependencies: Dependencies
    ) -> str | None:
        """Like `_create`, for a container that gets the anonymous volumes of its slot."""
        targets = partial(find_targets, self._engine, plan.body)
        async with self.anonymous_volumes.creating(
            task, name, targets, dependencies.concurrent_task_ids
        ) as inherited:
            mount_inherited(plan.body, inherited.volumes)
            warnings = list(inherited.warnings)
            if not task.reuses.task_id:  # a kept container has had this image and these volumes
                warnings += await self._hidden_files.warnings(plan.body["Image"], inherited.volumes)
            return await self._reuse_or_create(task, name, plan, warnings)

    async def _reuse_or_create(
        self, task: Task, name: str, plan: ContainerPlan, warnings: list[str]
    ) -> str | None:
        """Like `_create`, but take over the container that the task names, if it still fits."""
        kept = await self._kept_container(task.reuses.task_id, name)
        if kept is None or kept["State"]["Running"]:
            return await self._create(task, name, plan, warnings)
        sandbox_id = (await self.ids(task.id)).get(SANDBOX, "")
        if changed := reuse.difference(kept, plan, sandbox_id):
            warnings.append(
                f"it has a new container, because its {changed} has changed; the files outside its "
                f"volumes are in container {kept['Id'][:12]}"
            )
            return await self._create(task, name, plan, warnings)
        container_id: str = kept["Id"]
        if kept["Name"] != f"/{plan.name}":
            await self._engine.call(
                "rename a container", lambda c: c.rename(container_id, plan.name)
            )
        await self._engine.takeovers.add(kept, name, task.id, int(self._clock.now() * 1000))
        self._forget(kept["Config"]["Labels"][TASK_LABEL], name)
        (await self._container_ids()).setdefault(task.id, {})[name] = container_id
        return container_id

    async def _kept_container(self, task_id: str, name: str) -> Json | None:
        """Inspect the container of an earlier task, also if another task has had it since."""
        tenure = self._engine.takeovers.tenure(task_id, name)
        container_id = tenure.container_id if tenure else (await self.ids(task_id)).get(name)
        if container_id is None:
            return None
        return await self._engine.call("inspect a container", lambda c: inspect(c, container_id))

    async def _create(
        self, task: Task, name: str, plan: ContainerPlan, warnings: list[str]
    ) -> str | None:
        """Create and connect a container. Return its id, or None if its image is missing.

        `warnings` are reported together with the engine's.
        """
        if name in {"", SANDBOX}:  # once for each task
            on_host = plan.body["HostConfig"]["NetworkMode"] == "host"
            warnings += DOCKER.task_warnings(task.spec, on_host_network=on_host)
        if name != SANDBOX:
            warnings += execution_warnings(self._files / task.id)
        try:
            async with self._gpus.allocate(task, name, plan) as final_plan:
                created_id = await self._engine.change(
                    f"create the container of {task.service_name or 'a task'}",
                    lambda client: create(client, final_plan, warnings),
                )
        except TaskRefused as error:
            self._ids = None
            raise TaskRefused(describe_start_error(error.message), remedy=error.remedy) from error
        except BaseException:  # after any other error or a cancellation, it may exist
            self._ids = None
            raise
        if created_id is not None:
            (await self._container_ids()).setdefault(task.id, {})[name] = created_id
        if warnings:
            log.warning("engine_warning", task=task.id, container=name, warnings=warnings)
            self._warnings[task.id, name] = tuple(
                coded(cause_in(text), text[:WARNING_MAX_CHARS]) for text in warnings
            )
        return created_id

    async def _wait_until_removed(self, container_id: str) -> None:
        """Wait until the container is gone, in case another caller is removing it."""
        for _ in range(REMOVE_POLLS):
            if not await self._engine.call(
                "inspect a container", lambda c: inspect(c, container_id)
            ):
                return
            await self._clock.sleep(REMOVE_POLL_S)
        raise EngineUnavailable(f"container {container_id[:12]} is still being removed")
