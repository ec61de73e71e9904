"""Plans and creates a pod on the Docker Engine: its volumes, its sandbox, then its containers.

Each container is planned like that of a plain task and then joined to the sandbox's namespaces. The
sandbox owns the networks, published ports, hostname and /etc/hosts.
"""

import asyncio
import copy
import re
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from dataclasses import replace as changed
from pathlib import Path

from docker import APIClient
from docker.errors import APIError, NotFound

from swarmpy.core.model.pod import (
    PAUSE_IMAGE,
    SANDBOX,
    TERMINATION_MESSAGE_PATH,
    all_containers,
    follows_kubernetes_rules,
    mount_path,
    needs_sandbox,
    pid_owner,
)
from swarmpy.interfaces import Dependencies
from swarmpy.pb.objects_pb2 import Network, Task
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_EPHEMERAL, MOUNT_TYPE_VOLUME
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.config import (
    NODE_LABEL,
    TASK_LABEL,
    ContainerPlan,
    Json,
    container_name,
    plan_container,
    swarm_labels,
)
from swarmpy.runtime.docker.images.local import ensure_pause_image
from swarmpy.runtime.docker.networks import Networks, with_resolv_conf
from swarmpy.runtime.docker.pod.pause_image import PROGRAM, VOLUMES
from swarmpy.runtime.docker.pod.pod_volumes import SETUP_LABEL, PodVolumes, VolumeSetup
from swarmpy.runtime.docker.volumes import with_volumes
from swarmpy.runtime.task_files import HostFile, write_files

CONTAINER_LABEL = "swarmpy.container"
ORDER_LABEL = "swarmpy.order"
"""A container's position in its pod, from "0". Init containers come after the others."""
RUN_LABEL = "swarmpy.run"
"""How many containers of the pod had its name before. The first one has no such label."""
MESSAGE_FROM_LOG_LABEL = "swarmpy.termination_message_from_log"
MESSAGE_FILE = "..termination-log"
"""Among a container's files on the host."""
BASE_CPU_SHARES = 2600
"""With every version of runc, at least the cgroup weight of a container that sets no shares."""
CPU_SHARES_MAX = 262_144


@dataclass(frozen=True, slots=True)
class VolumePlan:
    """One ephemeral volume to create."""

    name: str
    labels: Mapping[str, str]
    options: Mapping[str, str]
    """Options for the engine's local driver. Without any, the volume is a directory on disk."""


def plan_sandbox(
    task: Task, networks: Mapping[str, Network], node_id: str, address: str,
    setup: VolumeSetup | None = None,
) -> ContainerPlan:  # fmt: skip
    """Return the container that holds a pod's namespaces.

    It also keeps the ephemeral volumes mounted; otherwise a tmpfs volume would lose its content
    between two containers that use it. For the same reason it mounts the volumes of `setup`.
    """
    mounts = [mount for spec in all_containers(task.spec) for mount in spec.mounts]
    if setup is not None:
        mounts += setup.volumes
    ephemeral = {mount.source: mount for mount in mounts if mount.type == MOUNT_TYPE_EPHEMERAL}
    spec = ContainerSpec(
        name=SANDBOX,
        image=PAUSE_IMAGE,
        command=[f"/{PROGRAM}"],
        hostname=task.spec.containers[0].hostname or task.hostname,
        extra_hosts=dict.fromkeys(
            entry for container in all_containers(task.spec) for entry in container.extra_hosts
        ),
        mounts=ephemeral.values(),
    )
    for number, mount in enumerate(spec.mounts):
        mount.target = f"/{VOLUMES}/{number}"
    if setup is not None:
        spec.mounts.extend(setup.sandbox_mounts())
        spec.labels[SETUP_LABEL] = setup.to_label()
    spec.host.no_network = task.spec.containers[0].host.no_network
    _copy_shared_settings(spec, all_containers(task.spec))
    single = _single_container_task(task, spec)
    single.spec.ClearField("limits")
    plan = plan_container(single, networks, [], node_id, address)
    plan.body["HostConfig"]["IpcMode"] = "shareable"
    for label in swarm_labels(task, node_id):  # tools must find the pod's own containers
        del plan.body["Labels"][label]
    plan.body["Labels"] |= {CONTAINER_LABEL: SANDBOX, ORDER_LABEL: "-1"}
    return plan


def plan_member(
    task: Task, spec: ContainerSpec, files: Sequence[HostFile], node_id: str
) -> ContainerPlan:
    """Return one container of a pod, in the namespaces of its sandbox."""
    single = _single_container_task(task, spec)
    _clear_shared_settings(single.spec.containers[0])
    del single.ports[:]
    plan = plan_container(single, {}, files, node_id, "")
    body, host = plan.body, plan.body["HostConfig"]
    for key in ("Hostname", "ExposedPorts"):
        body.pop(key, None)
    for key in ("PortBindings", "ExtraHosts"):
        del host[key]
    sandbox = f"container:{container_name(task)}"
    host["NetworkMode"] = sandbox
    host["IpcMode"] = spec.host.ipc or sandbox
    if owner := pid_owner(spec):
        host["PidMode"] = f"{sandbox}.{owner}"
    order = [*task.spec.containers, *task.spec.init_containers].index(spec)
    body["Labels"] |= {CONTAINER_LABEL: spec.name, ORDER_LABEL: str(order)}
    if spec.termination_message_from_log:
        body["Labels"][MESSAGE_FROM_LOG_LABEL] = "true"
    if follows_kubernetes_rules(task.spec) and (nano_cpus := spec.reservations.nano_cpus):
        shares = round(BASE_CPU_SHARES * (1 + nano_cpus / 1e9))
        host.setdefault("CpuShares", min(shares, CPU_SHARES_MAX))
    return changed(plan, name=f"{container_name(task)}.{spec.name}")


def run_number(labels: Mapping[str, str]) -> int:
    """Return the value of RUN_LABEL. A spec can have any text under that label."""
    text = labels.get(RUN_LABEL, "")
    return int(text) if re.fullmatch("[0-9]{1,9}", text) else 0


def plan_replacement(inspected: Json) -> ContainerPlan:
    """Return a container with the image, settings and mounts of one of a pod's containers.

    It needs neither the task nor its secrets, so it also works without a manager.
    """
    body = copy.deepcopy(inspected["Config"] | {"HostConfig": inspected["HostConfig"]})
    for key in ("Hostname", "Domainname", "ExposedPorts", "MacAddress"):  # the sandbox has these
        body.pop(key, None)
    body["Image"] = inspected["Image"]  # the tag may have moved
    body["HostConfig"]["Mounts"] = body["HostConfig"].get("Mounts") or []
    number = run_number(body["Labels"])
    body["Labels"][RUN_LABEL] = str(number + 1)
    name = inspected["Name"].lstrip("/")
    return ContainerPlan(f"{name.removesuffix(f'_{number}')}_{number + 1}", body, {})


def mount_message_file(plan: ContainerPlan, spec: ContainerSpec, root: Path) -> None:
    """Create the file for a container's termination message below `root`, and mount it.

    Nothing is mounted where the engine would refuse that: on a mount, or in a read-only one.
    """
    target = mount_path(f"/{spec.termination_message_path or TERMINATION_MESSAGE_PATH}")
    mounts = plan.body["HostConfig"]["Mounts"]
    others = [(mount_path(one["Target"]), one["ReadOnly"]) for one in mounts]
    others += [(mount_path(one.target), one.read_only) for one in spec.mounts]
    if any(path == target or (is_ro and target.startswith(f"{path}/")) for path, is_ro in others):
        return
    root.mkdir(parents=True, exist_ok=True, mode=0o700)
    file = root / MESSAGE_FILE
    file.touch()
    file.chmod(0o666)
    mounts.append({"Type": "bind", "Source": str(file), "Target": target, "ReadOnly": False})


def plan_volumes(task: Task, node_id: str, setup: VolumeSetup | None = None) -> list[VolumePlan]:
    """Return a pod's ephemeral volumes. A volume is in memory if any of its mounts requests it."""
    plans: dict[str, VolumePlan] = {}
    labels = {NODE_LABEL: node_id, TASK_LABEL: task.id}
    mounts = [mount for spec in all_containers(task.spec) for mount in spec.mounts]
    for mount in (*mounts, *(setup.volumes if setup else ())):
        if mount.type != MOUNT_TYPE_EPHEMERAL:
            continue
        options: Json = {}
        if mount.in_memory:
            options = {"type": "tmpfs", "device": "tmpfs"}
            size = mount.tmpfs_bytes and f"size={mount.tmpfs_bytes}"
            mode = mount.tmpfs_mode and f"mode={mount.tmpfs_mode:o}"
            if size or mode:
                options["o"] = ",".join(text for text in (size, mode) if text)
        before = plans.get(mount.source)
        if before is None or options:
            name = volume_name(task, mount.source)
            plans[mount.source] = VolumePlan(name, labels, options)
    return list(plans.values())


def volume_name(task: Task, source: str) -> str:
    """Return the engine's name of an ephemeral volume of a task."""
    return f"swarmpy-{task.id}-{source}"


def _copy_shared_settings(sandbox: ContainerSpec, containers: Iterable[ContainerSpec]) -> None:
    """Copy the settings of the pod's shared namespaces to the sandbox."""
    for spec in containers:
        sandbox.dns.MergeFrom(spec.dns)
        for key in filter(_is_shared, spec.host.sysctls):
            sandbox.host.sysctls[key] = spec.host.sysctls[key]
        sandbox.host.shm_bytes = max(sandbox.host.shm_bytes, spec.host.shm_bytes)
        sandbox.host.domain = sandbox.host.domain or spec.host.domain


def _clear_shared_settings(member: ContainerSpec) -> None:
    """Remove the sandbox's settings, which the engine rejects when joining a namespace."""
    member.ClearField("dns")
    member.host.ClearField("domain")
    for key in list(filter(_is_shared, member.host.sysctls)):
        del member.host.sysctls[key]


def _is_shared(sysctl: str) -> bool:
    return sysctl.startswith(("net.", "kernel.shm", "kernel.msg", "kernel.sem", "fs.mqueue."))


def _single_container_task(task: Task, spec: ContainerSpec) -> Task:
    """Return a plain task for one container, with ephemeral volumes turned into named ones."""
    single = Task()
    single.CopyFrom(task)
    del single.spec.containers[:]
    del single.spec.init_containers[:]
    own = single.spec.containers.add()
    own.CopyFrom(spec)
    for mount in own.mounts:
        if mount.type == MOUNT_TYPE_EPHEMERAL:
            mount.type, mount.source = MOUNT_TYPE_VOLUME, volume_name(task, mount.source)
            mount.no_copy = follows_kubernetes_rules(task.spec) and spec.name != SANDBOX
    return single


Create = Callable[[Task, str, ContainerPlan, ContainerSpec | None, Dependencies], Awaitable[None]]
"""Creates one container of a task from its name and plan, using the image of its spec."""


def files_root(files: Path, task: Task, spec: ContainerSpec) -> Path:
    """Return the host directory for a container's configs and secrets."""
    return files / task.id / spec.name if needs_sandbox(task.spec) else files / task.id


class Pods:
    def __init__(
        self, engine: Engine, node_id: str, address: str, files: Path, networks: Networks,
        volumes: PodVolumes,
    ) -> None:  # fmt: skip
        self._volumes = volumes
        self._engine = engine
        self._node_id = node_id
        self._address = address
        self._files = files
        self._networks = networks
        self._creating: set[str] = set()
        """Tasks being created, whose volumes can exist before their containers do."""

    async def prepare(self, task: Task, dependencies: Dependencies, create: Create) -> None:
        """Create the missing parts of a pod."""
        await self._engine.change("create the pause image", ensure_pause_image)
        task, setup = await self._volumes.prepare(task, dependencies.volumes)
        self._creating.add(task.id)
        try:
            for volume in plan_volumes(task, self._node_id, setup):
                await self._engine.change(
                    "create a volume",
                    lambda client, planned=volume: client.create_volume(  # type: ignore[misc]
                        planned.name, "local", dict(planned.options), dict(planned.labels)
                    ),
                )
            sandbox = plan_sandbox(task, dependencies.networks, self._node_id, self._address, setup)
            body = with_volumes(sandbox.body, dependencies.volumes, self._node_id)
            sandbox = replace(sandbox, body=body)
            sandbox = await self._networks.with_dns(sandbox, task, dependencies.networks)
            resolv_conf = self._files / task.id / ".resolv.conf"
            sandbox = await asyncio.to_thread(
                with_resolv_conf, sandbox, resolv_conf, is_strict=task.spec.pod.is_strict
            )
            await create(task, SANDBOX, sandbox, None, dependencies)
        finally:
            self._creating.discard(task.id)
        for spec in all_containers(task.spec):
            root = files_root(self._files, task, spec)
            mapping = await self._engine.id_mapping(spec.host.user_namespace)
            files = await asyncio.to_thread(write_files, spec, dependencies, root, mapping)
            plan = plan_member(task, spec, files, self._node_id)
            plan = replace(plan, body=with_volumes(plan.body, dependencies.volumes, self._node_id))
            if follows_kubernetes_rules(task.spec) and self._engine.is_local:
                mount_message_file(plan, spec, root)
            await create(task, spec.name, plan, spec, dependencies)

    async def remove_volumes(self, task_id: str) -> None:
        """Remove the ephemeral volumes of a task whose containers are gone."""
        await self._remove_volumes({"label": [f"{TASK_LABEL}={task_id}"]}, frozenset())

    async def remove_orphaned_volumes(self, task_ids: frozenset[str]) -> None:
        """Remove the ephemeral volumes of all tasks except these and those being created."""
        await self._remove_volumes({"label": [TASK_LABEL]}, task_ids | self._creating)

    async def _remove_volumes(self, filters: dict[str, list[str]], kept: frozenset[str]) -> None:
        filters["label"].append(f"{NODE_LABEL}={self._node_id}")

        def remove(client: APIClient) -> None:
            for volume in client.volumes(filters)["Volumes"] or ():
                if volume["Labels"][TASK_LABEL] not in kept:
                    _remove(client, volume["Name"])

        await self._engine.call("remove volumes", remove)


def _remove(client: APIClient, name: str) -> None:
    try:
        client.remove_volume(name)
    except NotFound:
        return
    except APIError as error:
        if error.status_code != 409:  # still in use; a later sweep removes it
            raise
