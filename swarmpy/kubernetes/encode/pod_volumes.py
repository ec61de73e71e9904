"""What a pod's containers have mounted: volumes, directories of the node, configs and secrets."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import Any

from swarmpy.core.model.pod import all_containers
from swarmpy.kubernetes.encode.fields import given, size
from swarmpy.pb.specs_pb2 import ContainerSpec, TaskSpec
from swarmpy.pb.types_pb2 import (
    MOUNT_TYPE_BIND,
    MOUNT_TYPE_TMPFS,
    MOUNT_TYPE_VOLUME,
    FileReference,
    Mount,
)

Local = Callable[[str], str]
"""Stored name -> the name within its namespace."""


def volumes(spec: TaskSpec, local: Local) -> list[dict[str, Any]]:
    """Return each volume once, however many containers mount it."""
    found: dict[str, dict[str, Any]] = {}
    for container in all_containers(spec):
        found.update((volume["name"], volume) for volume, _ in _mounted(container, local))
    return list(found.values())


def volume_mounts(container: ContainerSpec, local: Local) -> list[dict[str, Any]]:
    """Return where a container has what."""
    return [{"name": volume["name"], **mount} for volume, mount in _mounted(container, local)]


def _mounted(
    container: ContainerSpec, local: Local
) -> Iterator[tuple[dict[str, Any], dict[str, Any]]]:
    """Yield each volume with the mount of it."""
    for mount in container.mounts:
        yield _volume(mount, local), given(mountPath=mount.target, readOnly=mount.read_only)
    for reference in container.configs:
        yield _files("configMap", "name", reference, local), _file_mount(reference)
    for reference in container.secrets:
        yield _files("secret", "secretName", reference, local), _file_mount(reference)


def _volume(mount: Mount, local: Local) -> dict[str, Any]:
    match mount.type:
        case kind if kind == MOUNT_TYPE_VOLUME:
            claim = local(mount.source)
            return {"name": _label(claim), "persistentVolumeClaim": {"claimName": claim}}
        case kind if kind == MOUNT_TYPE_BIND:
            return {"name": _label("host" + mount.source), "hostPath": {"path": mount.source}}
        case _:
            in_memory = mount.in_memory or mount.type == MOUNT_TYPE_TMPFS
            name = _label(local(mount.source) or "memory" + mount.target)
            limits = given(medium=in_memory and "Memory", sizeLimit=size(mount.tmpfs_bytes))
            return {"name": name, "emptyDir": limits}


def _files(kind: str, field: str, reference: FileReference, local: Local) -> dict[str, Any]:
    name = local(reference.name)
    return {"name": _label(name), kind: {field: name}}


def _file_mount(reference: FileReference) -> dict[str, Any]:
    return given(mountPath=reference.target, subPath=reference.key, readOnly=True)


def _label(text: str) -> str:
    """Return a name that Kubernetes allows."""
    return re.sub(r"[^a-z0-9]+", "-", text.lower()).strip("-") or "volume"
