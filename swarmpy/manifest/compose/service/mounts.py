"""Volumes of a service: "data:/var/lib", "./site:/www:ro", or a mapping."""

from __future__ import annotations

from collections.abc import Mapping

from swarmpy.core.validation.container import PROPAGATIONS
from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.files import read_mode
from swarmpy.manifest.problems import nearest
from swarmpy.manifest.reader import Reader, as_text
from swarmpy.manifest.tree import Fields, Place, Value
from swarmpy.manifest.units import size_bytes
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.types_pb2 import (
    MOUNT_TYPE_BIND,
    MOUNT_TYPE_EPHEMERAL,
    MOUNT_TYPE_TMPFS,
    MOUNT_TYPE_VOLUME,
    Mount,
)

TYPES = {
    "volume": MOUNT_TYPE_VOLUME,
    "bind": MOUNT_TYPE_BIND,
    "tmpfs": MOUNT_TYPE_TMPFS,
    "ephemeral": MOUNT_TYPE_EPHEMERAL,
}
SHAPE = "[SOURCE:]TARGET[:ro|rw]"
WITHOUT_EFFECT = {
    **dict.fromkeys(("cached", "consistent", "delegated"), "it is for Docker Desktop"),
    **dict.fromkeys(("z", "Z"), "give files the label that SELinux asks for on the node"),
}
KNOWN = {"ro", "rw", "nocopy", *filter(None, PROPAGATIONS), *WITHOUT_EFFECT}
OF_BINDS = {
    "recursive": "what is mounted below comes along",
    "selinux": WITHOUT_EFFECT["z"],
}
DEFAULTS_OF_TMPFS = {"rw", "noexec", "nosuid", "nodev"}
"""What the engine does anyway."""


def read_mounts(service: Reader, volumes: Mapping[str, str], context: Context) -> list[Mount]:
    """Return the mounts; `volumes` maps the file's volume names to the swarm's."""
    mounts = []
    for path, item in service.items("volumes"):
        if isinstance(item, Fields):
            mount: Mount | None = _long(Reader(item, path, service.problems))
        else:
            mount = _short(item, path, service)
        if mount is not None:
            _resolve(mount, item.place, path, volumes, context)
            mounts.append(mount)
    mounts.extend(_tmpfs(text, service) for text in service.one_or_more("tmpfs"))
    return mounts


def read_borrowed(service: Reader) -> dict[str, bool]:
    """Return each service whose volumes `volumes_from` asks for -> whether to read them only."""
    found = {}
    for text in service.texts("volumes_from"):
        name, _, access = text.partition(":")
        if name == "container" or access not in {"", "ro", "rw"}:
            service.fault("volumes_from", f"found {text!r}", "SERVICE[:ro|rw], of this file")
        else:
            found[name] = access == "ro"
    return found


def lend(
    name: str,
    containers: Mapping[str, ContainerSpec],
    borrowed: Mapping[str, Mapping[str, bool]],
    above: tuple[str, ...] = (),
) -> list[Mount]:
    """Return the mounts of a service with those that it borrows, where it has none of its own."""
    mounts = {mount.target: mount for mount in containers[name].mounts}
    for other, is_read_only in borrowed.get(name, {}).items():
        if other not in containers or other in above:
            continue
        for mount in lend(other, containers, borrowed, (*above, name)):
            copied = Mount()
            copied.CopyFrom(mount)
            copied.read_only |= is_read_only
            mounts.setdefault(mount.target, copied)
    return list(mounts.values())


def _tmpfs(text: str, service: Reader) -> Mount:
    """Return the mount of "/run:size=64m,mode=755"."""
    target, _, words = text.partition(":")
    mount = Mount(type=MOUNT_TYPE_TMPFS, target=target)
    for word in filter(None, words.split(",")):
        key, _, value = word.partition("=")
        size, digits = size_bytes(value), set(value) <= set("01234567")
        if key == "size" and size is not None:
            mount.tmpfs_bytes = size
        elif key == "mode" and value and digits:
            mount.tmpfs_mode = int(value, 8)
        elif key in {"size", "mode"}:
            service.fault("tmpfs", f"found {word!r}", "size=64m or mode=1777")
        elif word not in DEFAULTS_OF_TMPFS:
            place, path = service.place_of("tmpfs"), service.path_of("tmpfs")
            service.problems.warn(place, path, f"{word!r} has no effect: size and mode have")
    return mount


def _short(item: Value, path: str, service: Reader) -> Mount | None:
    text = as_text(item, path, service.problems)
    if text is None:
        return None
    parts = text.split(":")
    options = parts.pop().split(",") if len(parts) == 3 else []
    if len(parts) > 2 or not all(parts) or not set(options) <= KNOWN:
        service.problems.add(item.place, path, f"found {text!r}", SHAPE)
        return None
    for word in sorted(set(options) & WITHOUT_EFFECT.keys()):
        why = WITHOUT_EFFECT[word]
        service.problems.warn(item.place, path, f"{word!r} has no effect: {why}")
    source = parts[0] if len(parts) == 2 else ""
    return Mount(
        type=MOUNT_TYPE_BIND if source.startswith((".", "/", "~")) else MOUNT_TYPE_VOLUME,
        source=source,
        target=parts[-1],
        read_only="ro" in options,
        no_copy="nocopy" in options,
        propagation=next((word for word in options if word in PROPAGATIONS), ""),
    )


def _long(volume: Reader) -> Mount:
    mount = Mount(
        type=volume.choice("type", TYPES, MOUNT_TYPE_VOLUME),
        source=volume.text("source"),
        target=volume.text("target"),
        read_only=volume.boolean("read_only"),
    )
    tmpfs, bind, named = (volume.section(key) for key in ("tmpfs", "bind", "volume"))
    if tmpfs is not None:
        mount.tmpfs_bytes = tmpfs.size_bytes("size")
        mount.tmpfs_mode = read_mode(tmpfs)
        mount.in_memory = mount.type == MOUNT_TYPE_EPHEMERAL
        tmpfs.done()
    if bind is not None:
        mount.propagation = bind.text("propagation")
        mount.create = bind.boolean("create_host_path")
        bind.pass_over(OF_BINDS)
        bind.done()
    if named is not None:
        mount.no_copy = named.boolean("nocopy")
        named.pass_over({"labels": "give them to the volume itself"})
        named.done({"subpath": "mount the whole volume"})
    volume.pass_over({"consistency": WITHOUT_EFFECT["consistent"]})
    volume.done({"image": "copy its files into the service's own image"})
    return mount


def _resolve(
    mount: Mount, place: Place, path: str, volumes: Mapping[str, str], context: Context
) -> None:
    """Put in the swarm's volume name or the absolute path, or record what is wrong."""
    add = context.problems.add
    if not mount.target.startswith("/"):
        add(place, path, f"target {mount.target!r}", "an absolute path in the container")
    if mount.type == MOUNT_TYPE_BIND:
        if not mount.source:
            add(place, path, "a bind needs a source", "a path on the node")
        mount.source = str(context.path(mount.source, place))
    elif mount.type == MOUNT_TYPE_VOLUME and mount.source:
        if mount.source in volumes:
            mount.source = volumes[mount.source]
        else:
            missing = f"add it under the file's volumes: {mount.source}: {{}}"
            remedy = nearest(mount.source, volumes) or missing
            add(place, path, f"volume {mount.source!r} is not declared", remedy=remedy)
