"""Shares a service's mounts with the services in whose `volumes_from` it is, and with `pre_start`.

An anonymous volume belongs to one container, so one that is shared becomes a volume of the stack.
"""

import hashlib
import re
from collections.abc import Collection, Iterable, Mapping
from graphlib import CycleError, TopologicalSorter
from typing import NamedTuple

from swarmpy.core.findings.catalogue.manifest import MOUNT_NOT_SHARED
from swarmpy.core.model.pod import mount_path
from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.service.container_names import unknown_container
from swarmpy.manifest.compose.service.hooks import PRE_START_PREFIX
from swarmpy.manifest.compose.service.mounts import finish_mounts, tmpfs_items
from swarmpy.manifest.node_paths import client_path
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.tree import variables_in
from swarmpy.pb.specs_pb2 import ContainerSpec, ServiceSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_BIND, MOUNT_TYPE_TMPFS, MOUNT_TYPE_VOLUME, Mount

REMEDY = "mount a named volume there"


class Workload(NamedTuple):
    """A service, or the runs of a cron job."""

    name: str
    spec: ServiceSpec
    section: Reader
    is_active: bool

    @property
    def container(self) -> ContainerSpec:
        return self.spec.task.containers[0]


def share_mounts(
    services: Mapping[str, Workload], jobs: Iterable[Workload], context: Context
) -> set[str]:
    """Complete the mounts of each workload, and return the names of the volumes that this adds.

    Inactive workloads count too, so that activating a profile gives no service another volume.
    """
    graph = {name: _read_sources(one.section, services) for name, one in services.items()}
    try:
        order = [services[key] for key in TopologicalSorter(graph).static_order()]
    except CycleError as error:
        cycle = error.args[1][::-1]
        what = f"circular reference: {' -> '.join(cycle)}"
        services[cycle[0]].section.error("volumes_from", what, remedy="remove one of them")
        order = list(services.values())
    added: set[str] = set()
    for workload in (*order, *jobs):
        with context.problems.tolerate("" if workload.is_active else "its profile is not active"):
            own = {mount_path(mount.target) for mount in workload.container.mounts}
            _inherit(workload, own, services, added, context)
            _share_with_pre_start(workload, own, added, context)
            finish_mounts(workload.spec.task, workload.section)
    return added


def _read_sources(service: Reader, services: Collection[str]) -> dict[str, bool]:
    """Return each service in `volumes_from` -> whether its volumes are mounted read-only."""
    sources = {}
    for text in service.texts("volumes_from"):
        name, _, access = text.partition(":")
        if name == "container":
            remedy = "mount its volumes by name, and declare them with external: true"
            service.error("volumes_from", unknown_container(text), remedy=remedy)
        elif access not in {"", "ro", "rw"}:
            service.error("volumes_from", f"found {text!r}", "SERVICE[:ro|rw]")
        elif name not in services:
            service.error("volumes_from", f"service {name!r} is not in this file")
        else:
            sources[name] = access == "ro"
    return sources


def _inherit(
    workload: Workload, own: Collection[str], services: Mapping[str, Workload], added: set[str],
    context: Context,
) -> None:  # fmt: skip
    """As in the engine, the `own` paths win, then the last source, and `tmpfs` is not inherited."""
    found: dict[str, tuple[Workload, Mount, bool]] = {}
    for name, is_read_only in _read_sources(workload.section, services).items():
        source = services[name]
        context.budget.charge(workload.section.place, 5 * len(source.container.mounts))
        private = tmpfs_items(source.section)
        for mount in source.container.mounts:
            if (path := mount_path(mount.target)) not in own and path not in private:
                found[path] = source, mount, is_read_only
        has_mounts = any(mount.type != MOUNT_TYPE_TMPFS for mount in source.container.mounts)
        what = f"a VOLUME of the image of {name} is not shared unless {name} mounts it; {REMEDY}"
        _warn(workload, "volumes_from", what, harmless=has_mounts)
    choosing = variables_in(workload.section.value("volumes_from"))
    place = workload.section.position_of("volumes_from").depending_on(choosing)
    for path, (source, mount, is_read_only) in found.items():
        if mount.type == MOUNT_TYPE_BIND and context.local_uses.stored_values(place):
            context.local_uses.add_mount(client_path(mount.source), place)
        if _is_anonymous(mount) and not _name_volume(source, mount, added, context):
            what = f"{path} is not shared, because each task of {source.name} has its own; {REMEDY}"
            _warn(workload, "volumes_from", what)
        copy = _copy_mount(mount, source.container, workload.container)
        copy.read_only |= is_read_only and not _is_anonymous(copy)  # the engine would refuse that
        copy.no_copy |= copy.source in added  # the source's image fills it, whichever starts first


def _share_with_pre_start(
    workload: Workload, own: Collection[str], added: set[str], context: Context
) -> None:
    """A `pre_start` container already has the `own` mounts, from the service's keys."""
    main = workload.container
    for hook in workload.spec.task.init_containers:
        if not hook.name.startswith(PRE_START_PREFIX):
            continue
        mounts = {mount_path(mount.target): mount for mount in hook.mounts}
        for mount in main.mounts:
            path = mount_path(mount.target)
            if path not in mounts and path not in own:
                mounts[path] = _copy_mount(mount, main, hook)
            if (same := mounts.get(path)) is None:
                continue
            if _is_anonymous(same) and (_is_anonymous(mount) or mount.source in added):
                if not mount.source and not _name_volume(workload, mount, added, context):
                    what = f"{path} is not shared with a service of several tasks; {REMEDY}"
                    _warn(workload, "pre_start", what)
                same.source = mount.source
            if path in main.data and (same.type, same.source) == (mount.type, mount.source):
                hook.data[path] = main.data[path]


def _copy_mount(mount: Mount, source: ContainerSpec, target: ContainerSpec) -> Mount:
    if (path := mount_path(mount.target)) in source.data and path not in target.data:
        target.data[path] = source.data[path]
    target.mounts.append(mount)
    return target.mounts[-1]


def _is_anonymous(mount: Mount) -> bool:
    return mount.type == MOUNT_TYPE_VOLUME and not mount.source


def _name_volume(owner: Workload, mount: Mount, added: set[str], context: Context) -> bool:
    """Name an anonymous volume, unless the owner's tasks would then write to the same one.

    Deployed data is found by this name, so its derivation must not change.
    """
    if has_several_tasks(owner.spec):
        return False
    text = f"{owner.name}:{mount_path(mount.target)}"
    digest = hashlib.sha256(context.stored_name(text).encode()).hexdigest()[:8]
    prefix = context.stored_name(re.sub("[^a-zA-Z0-9]+", "-", text))[:54]
    mount.source = f"{prefix}-{digest}"
    added.add(mount.source)
    return True


def has_several_tasks(spec: ServiceSpec) -> bool:
    """Return whether a service can have more than one task, apart from updates."""
    counts = (spec.replicated.replicas, spec.stateful.replicas, spec.autoscale.max_replicas)
    is_global = spec.WhichOneof("mode") in {"global", "global_job"}
    return is_global or max(*counts, spec.replicated_job.completions) > 1


def _warn(workload: Workload, key: str, what: str, *, harmless: bool = False) -> None:
    section = workload.section
    section.problems.warn(
        section.position_of(key), section.path_of(key), what, MOUNT_NOT_SHARED, harmless=harmless
    )
