"""Reads a service's mounts: `volumes` ("data:/var/lib" or a mapping), `tmpfs`, `volumes_from`."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping
from graphlib import CycleError, TopologicalSorter

from swarmpy.core.validation.container import PROPAGATIONS
from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.files import read_mode
from swarmpy.manifest.compose.project_files import WrittenBind
from swarmpy.manifest.compose.service.container_names import unknown_container
from swarmpy.manifest.problems import suggest_name
from swarmpy.manifest.reader import Reader, as_text
from swarmpy.manifest.text_file import from_system
from swarmpy.manifest.tree import MappingNode, SourcePosition, Value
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
REFUSED_TYPES = {
    "cluster": "use a volume with a driver, or with driver_opts for NFS",
    "image": "copy its files into the service's own image",
    "npipe": "use a bind mount of a Unix socket: nodes run Linux",
}
API_SOCKET = "/var/run/docker.sock"
SHORT_SYNTAX = "[SOURCE:]TARGET[:ro|rw]"
DESKTOP_OPTIONS = ("cached", "consistent", "delegated")
IGNORED_OPTIONS = {
    **dict.fromkeys(DESKTOP_OPTIONS, "it is for Docker Desktop"),
    **dict.fromkeys(("z", "Z"), "set the SELinux label of the files on the node"),
}
SHORT_OPTIONS = {"ro", "rw", "nocopy", *filter(None, PROPAGATIONS), *IGNORED_OPTIONS}
IGNORED_BIND_KEYS = {
    "recursive": "submounts are always included",
    "selinux": IGNORED_OPTIONS["z"],
}
TMPFS_DEFAULTS = {"noexec", "nosuid", "nodev"}
"""Options that the engine applies by default."""


def read_mounts(service: Reader, volumes: Mapping[str, str], context: Context) -> list[Mount]:
    """Return the mounts of `volumes` and `tmpfs`, keeping the last one for each target.

    `volumes` maps the volume names of the file to their swarm-wide names.
    """
    by_target: dict[str, tuple[Mount, Value, str]] = {}
    for path, item in service.items("volumes"):
        if isinstance(item, MappingNode):
            mount: Mount | None = _long(Reader(item, path, service.problems))
        else:
            mount = _short(item, path, service)
        if mount is None:
            continue
        target = _normalized(mount.target)
        # An equivalent spelling such as /data/ is otherwise kept: changing it would restart tasks.
        is_respelled = target in by_target and by_target[target][0].target != mount.target
        if is_respelled or ".." in mount.target.split("/"):
            mount.target = target
        by_target[target] = mount, item, path
    for mount, item, path in by_target.values():
        text = mount.source
        _resolve(mount, item.place, path, volumes, context)
        if mount.type == MOUNT_TYPE_BIND:
            creates = mount.create or not isinstance(item, MappingNode)
            context.binds.append(WrittenBind(mount.source, text, creates))
    tmpfs = {_normalized(text.partition(":")[0]): text for text in service.string_or_list("tmpfs")}
    mounts = [mount for mount, _, _ in by_target.values()]
    if service.boolean("use_api_socket") and API_SOCKET not in by_target:
        mounts.append(Mount(type=MOUNT_TYPE_BIND, source=API_SOCKET, target=API_SOCKET))
        what = f"mounts {API_SOCKET} but not your registry logins; pass those as a secret"
        place, path = service.position_of("use_api_socket"), service.path_of("use_api_socket")
        service.problems.warn(place, path, what)
    return mounts + [_tmpfs(text, service) for text in tmpfs.values()]


def _normalized(target: str) -> str:
    return posixpath.normpath(re.sub("^/+", "/", target))


def _read_volumes_from(service: Reader, services: Mapping[str, ContainerSpec]) -> dict[str, bool]:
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


def apply_volumes_from(
    containers: Mapping[str, ContainerSpec], sections: Mapping[str, Reader], context: Context
) -> None:
    """Copy mounts along `volumes_from`. A service's own mount wins over one with its target."""
    sources = {name: _read_volumes_from(section, containers) for name, section in sections.items()}
    try:
        order = list(TopologicalSorter(sources).static_order())
    except CycleError as error:
        cycle = error.args[1][::-1]
        what = f"circular reference: {' -> '.join(cycle)}"
        sections[cycle[0]].error("volumes_from", what, remedy="remove one of them")
        return
    for name in filter(sources.get, order):
        mounts = containers[name].mounts
        targets = {_normalized(mount.target) for mount in mounts}
        for source, is_read_only in sources[name].items():
            context.budget.charge(sections[name].place, 5 * len(containers[source].mounts))
            for mount in containers[source].mounts:
                if _normalized(mount.target) not in targets:
                    targets.add(_normalized(mount.target))
                    mounts.append(mount)
                    # The engine refuses a read-only anonymous volume.
                    is_anonymous = mount.type == MOUNT_TYPE_VOLUME and not mount.source
                    mounts[-1].read_only |= is_read_only and not is_anonymous


def _tmpfs(text: str, service: Reader) -> Mount:
    """Parse a `tmpfs` item such as "/run:size=64m,mode=755"."""
    target, _, option_list = text.partition(":")
    mount = Mount(type=MOUNT_TYPE_TMPFS, target=target)
    for option in filter(None, option_list.split(",")):
        key, _, value = option.partition("=")
        size = size_bytes(value)
        if key == "size" and size is not None:
            mount.tmpfs_bytes = size
        elif key == "mode" and re.fullmatch("0*[0-7]{1,4}", value):
            mount.tmpfs_mode = int(value, 8)
        elif key in {"size", "mode"}:
            service.error("tmpfs", f"found {option!r}", "size=64m or mode=1777")
        elif option in {"ro", "rw"}:
            mount.read_only = option == "ro"
        elif option not in TMPFS_DEFAULTS:
            place, path = service.position_of("tmpfs"), service.path_of("tmpfs")
            service.problems.warn(
                place, path, f"{option!r} has no effect: only size, mode and ro are supported"
            )
    return mount


def _short(item: Value, path: str, service: Reader) -> Mount | None:
    text = as_text(item, path, service.problems)
    if text is None:
        return None
    parts = text.split(":")
    options = parts.pop().split(",") if len(parts) == 3 else []
    is_path = any(option.startswith("/") for option in options)  # as in C:/data:/data
    if len(parts) > 2 or is_path or not all(parts) or re.search(r"(?:^|:)[A-Za-z]:\\", text):
        is_windows = re.search(r"(?:^|:)[A-Za-z]:[\\/]", text)
        remedy = "use a Linux path or a named volume: nodes run Linux" if is_windows else ""
        service.problems.add(item.place, path, f"found {text!r}", SHORT_SYNTAX, remedy)
        return None
    for option in sorted(set(options) & IGNORED_OPTIONS.keys()):
        what = f"{option!r} has no effect: {IGNORED_OPTIONS[option]}"
        service.problems.warn(item.place, path, what, harmless=option in DESKTOP_OPTIONS)
    for option in sorted(set(options) - SHORT_OPTIONS - {""}):
        service.problems.warn(item.place, path, f"unknown option {option!r} has no effect")
    last_first = options[::-1]
    source = parts[0] if len(parts) == 2 else ""
    return Mount(
        type=MOUNT_TYPE_BIND if source.startswith((".", "/", "~")) else MOUNT_TYPE_VOLUME,
        source=source,
        target=parts[-1],
        read_only=next((option == "ro" for option in last_first if option in {"ro", "rw"}), False),
        no_copy="nocopy" in options,
        propagation=next(
            (option for option in last_first if option and option in PROPAGATIONS), ""
        ),
    )


def _long(volume: Reader) -> Mount:
    mount = Mount(
        type=volume.choice("type", TYPES, MOUNT_TYPE_VOLUME, REFUSED_TYPES),
        source=volume.text("source"),
        target=volume.text("target"),
        read_only=volume.boolean("read_only"),
    )
    tmpfs, bind, named = (volume.section(key) for key in ("tmpfs", "bind", "volume"))
    if tmpfs is not None:
        mount.tmpfs_bytes = tmpfs.size_bytes("size")
        mount.tmpfs_mode = read_mode(tmpfs) or 0
        mount.in_memory = mount.type == MOUNT_TYPE_EPHEMERAL
        tmpfs.done()
    if bind is not None:
        mount.propagation = bind.text("propagation")
        mount.create = bind.boolean("create_host_path")
        bind.warn_ignored(IGNORED_BIND_KEYS)
        bind.done()
    if named is not None:
        mount.no_copy = named.boolean("nocopy")
        named.warn_ignored({"labels": "set them on the top-level volume"})
        sub_path = posixpath.normpath(named.text("subpath"))
        mount.sub_path = "" if sub_path == "." else sub_path
        named.done()
    volume.warn_ignored({"consistency": IGNORED_OPTIONS["consistent"]}, harmless=True)
    volume.done({"image": REFUSED_TYPES["image"]})
    return mount


def _resolve(
    mount: Mount, place: SourcePosition, path: str, volumes: Mapping[str, str], context: Context
) -> None:
    """Validate a mount, and resolve its source to a swarm-wide volume name or an absolute path."""
    add = context.problems.add
    if not mount.target.startswith("/"):
        add(place, path, f"target {mount.target!r}", "an absolute path in the container")
    if mount.type == MOUNT_TYPE_BIND:
        if not mount.source:
            add(place, path, "a bind needs a source", "a path on the node")
        if not context.is_text_only:
            mount.source = from_system(str(context.path(mount.source, place)))
        elif mount.source.startswith("/"):
            mount.source = posixpath.normpath(mount.source)
        else:
            remedy = "to mount the project's files, use swarmpy stack deploy"
            add(
                place,
                path,
                f"source {mount.source!r}",
                "an absolute path on the node",
                remedy=remedy,
            )
    elif mount.type == MOUNT_TYPE_VOLUME and mount.source:
        if mount.source in volumes:
            mount.source = volumes[mount.source]
        else:
            missing = f"add it to the top-level volumes: {mount.source}: {{}}"
            remedy = suggest_name(mount.source, volumes) or missing
            add(place, path, f"volume {mount.source!r} is not declared", remedy=remedy)
