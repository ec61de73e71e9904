"""Decodes the `volumes` of a pod into functions that mount them in a container."""

import re
from collections.abc import Callable, Collection, Mapping

from swarmpy.core.model.template_text import escape_template
from swarmpy.kubernetes.decode.pod.files import downward_volume, file_volume, projected_volume
from swarmpy.kubernetes.decode.pod.resources import QUANTITY_HINT
from swarmpy.kubernetes.decode.pod.scope import PodScope, to_stored_name
from swarmpy.kubernetes.decode.pod.volume_mount import VolumeMount
from swarmpy.kubernetes.decode.quantity import integer_quantity
from swarmpy.manifest.reader import Reader
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED, ContainerSpec, VolumeSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_BIND, MOUNT_TYPE_EPHEMERAL, MOUNT_TYPE_VOLUME, Mount

type Mounter = Callable[[ContainerSpec, VolumeMount], None]
"""Adds a volume mount to a container's spec."""
EXTERNAL_DISK_TYPES = (
    *("awsElasticBlockStore", "azureDisk", "azureFile", "cephfs", "cinder", "fc", "flocker"),
    *("gcePersistentDisk", "glusterfs", "iscsi", "photonPersistentDisk", "portworxVolume"),
    *("quobyte", "rbd", "scaleIO", "storageos", "vsphereVolume"),
)
"""Disk types that nodes cannot attach. A swarm volume is used instead."""
UNSUPPORTED_SOURCES = {
    "csi": "use a persistentVolumeClaim, nfs or hostPath",
    "flexVolume": "use a persistentVolumeClaim, nfs or hostPath",
    "gitRepo": "clone it into an emptyDir with an init container",
    "image": "copy it into an emptyDir with an init container",
}
_INVALID_NAME_CHARACTERS = re.compile(r"[^A-Za-z0-9_.-]+")


def read_volumes(pod: Reader, scope: PodScope) -> Mapping[str, Mounter]:
    """Return the pod's volumes by name."""
    mounters = {name: _volume_mounter(claim) for name, claim in scope.claims.items()}
    for volume in pod.readers("volumes", UNSUPPORTED_SOURCES):
        name = volume.text("name")
        if not name:
            volume.error("name", "is missing", "a name for volumeMounts", "add it")
        mounters[name] = _read_volume(name, volume, scope)
    return mounters


def _read_volume(name: str, volume: Reader, scope: PodScope) -> Mounter:
    for key, read in SOURCES.items():
        section = volume.section(key)
        if section is not None:
            mounter = read(name, section, scope)
            section.done()
            return mounter
    for key in EXTERNAL_DISK_TYPES:
        if volume.has(key):
            place, path = volume.position_of(key), volume.path_of(key)
            message = "cannot be attached; a new volume on the first pod's node is used instead"
            volume.problems.warn(place, path, message)
            spec = VolumeSpec(name=scope.part_name(name), scope=VOLUME_SCOPE_PINNED)
            scope.volumes.append(spec)
            return _volume_mounter(spec.name)
    return _empty_dir_mounter(name, scope, in_memory=False, size_bytes=0)


def _read_empty_dir(name: str, section: Reader, scope: PodScope) -> Mounter:
    if section.text("medium").startswith("HugePages"):
        scope.context.ignore(section, {"medium": "the volume is in ordinary memory"})
        in_memory = True
    else:
        in_memory = section.choice("medium", {"": False, "Memory": True}, default=False)
    scope.context.ignore(section, {"mode": "every user of the pod can write to the volume"})
    size_bytes = section.scalar("sizeLimit", QUANTITY_HINT, integer_quantity, 0)
    if size_bytes and not in_memory:
        scope.context.ignore(section, {"sizeLimit": "only a volume with medium: Memory is limited"})
    return _empty_dir_mounter(
        name, scope, in_memory=in_memory, size_bytes=size_bytes if in_memory else 0
    )


def _empty_dir_mounter(name: str, scope: PodScope, *, in_memory: bool, size_bytes: int) -> Mounter:
    """Return the mounter for an emptyDir.

    Sub-paths that cannot share files become separate volumes, which need no work on the node.
    """
    sub_paths: set[str] = set()

    def separate(containers: Mapping[str, ContainerSpec]) -> None:
        if size_bytes or not _are_disjoint(sub_paths):
            return
        for mount in (mount for entry in containers.values() for mount in entry.mounts):
            if mount.type == MOUNT_TYPE_EPHEMERAL and mount.source == name and mount.sub_path:
                mount.source, mount.sub_path = f"{name}-{mount.sub_path}", ""

    scope.deferred.append(separate)

    def add_mount(container: ContainerSpec, mount: VolumeMount) -> None:
        sub_paths.add(mount.sub_path)
        container.mounts.append(
            Mount(
                type=MOUNT_TYPE_EPHEMERAL,
                source=name,
                sub_path=mount.sub_path,
                target=mount.path,
                read_only=mount.read_only,
                in_memory=in_memory,
                tmpfs_bytes=size_bytes,
            )
        )

    return add_mount


def _are_disjoint(sub_paths: Collection[str]) -> bool:
    """Return whether the paths are different entries of the volume's root, with plain names."""
    return all(path and not _INVALID_NAME_CHARACTERS.search(path) for path in sub_paths)


def _read_host_path(_name: str, section: Reader, scope: PodScope) -> Mounter:
    path = escape_template(section.text("path"))
    if section.text("type") == "FileOrCreate":
        scope.context.ignore(section, {"type": "the file is not created, so it must exist"})
    create = section.text("type") in {"", "DirectoryOrCreate"}

    def add_mount(container: ContainerSpec, mount: VolumeMount) -> None:
        source = f"{path.rstrip('/')}/{mount.sub_path}" if mount.sub_path else path
        container.mounts.append(
            Mount(
                type=MOUNT_TYPE_BIND,
                source=source,
                sub_path=mount.sub_path,
                target=mount.path,
                read_only=mount.read_only,
                propagation=mount.propagation,
                create=create,
            )
        )

    return add_mount


def _read_claim(_name: str, section: Reader, scope: PodScope) -> Mounter:
    claim = section.text("claimName")
    if not claim:
        section.error("claimName", "is missing", "a PersistentVolumeClaim's name", "add it")
    return _volume_mounter(
        to_stored_name(scope.namespace, claim), read_only=section.boolean("readOnly")
    )


def _read_nfs(name: str, section: Reader, scope: PodScope) -> Mounter:
    """Read an NFS volume, which each node mounts separately."""
    server, path = section.text("server"), section.text("path")
    spec = VolumeSpec(name=scope.part_name(name), options=nfs_options(server, path))
    scope.volumes.append(spec)
    return _volume_mounter(spec.name, read_only=section.boolean("readOnly"))


def nfs_options(server: str, path: str) -> dict[str, str]:
    """Return the options with which the engine's local driver mounts an NFS share."""
    return {"type": "nfs", "o": f"addr={server}", "device": f":{path}"}


def _volume_mounter(volume: str, *, read_only: bool = False) -> Mounter:
    """Return the mounter for a persistent volume."""

    def add_mount(container: ContainerSpec, mount: VolumeMount) -> None:
        container.mounts.append(
            Mount(
                type=MOUNT_TYPE_VOLUME,
                source=volume,
                sub_path=mount.sub_path,
                target=mount.path,
                read_only=read_only or mount.read_only,
            )
        )

    return add_mount


def _read_ephemeral(name: str, section: Reader, scope: PodScope) -> Mounter:
    scope.context.ignore(section, {"volumeClaimTemplate": "the volume is local to the pod's node"})
    return _empty_dir_mounter(name, scope, in_memory=False, size_bytes=0)


SOURCES: Mapping[str, Callable[[str, Reader, PodScope], Mounter]] = {
    "emptyDir": _read_empty_dir,
    "hostPath": _read_host_path,
    "persistentVolumeClaim": _read_claim,
    "nfs": _read_nfs,
    "ephemeral": _read_ephemeral,
    "configMap": file_volume("configs", "name"),
    "secret": file_volume("secrets", "secretName"),
    "downwardAPI": downward_volume,
    "projected": projected_volume,
}
