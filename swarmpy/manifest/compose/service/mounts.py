"""Reads a service's mounts: `volumes` in either syntax, `tmpfs`, `x-swarmpy.data`."""

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping
from difflib import get_close_matches
from itertools import islice
from typing import NamedTuple

from swarmpy.core.findings.catalogue.manifest import NO_EFFECT, POSSIBLE_TYPO
from swarmpy.core.model.pod import all_containers, mount_path
from swarmpy.core.validation.container import PROPAGATIONS
from swarmpy.core.validation.mounts import (
    DATA_POLICIES,
    TMPFS_CHOICES,
    TMPFS_DEFAULTS,
    TMPFS_OPTION,
    effective_tmpfs_options,
)
from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.files import read_mode
from swarmpy.manifest.compose.project_files import WrittenBind
from swarmpy.manifest.node_paths import IS_WINDOWS, client_path
from swarmpy.manifest.problems import CANDIDATES_MAX, MESSAGE_MAX_CHARS, suggest_name
from swarmpy.manifest.reader import EXTENSION, Reader, as_text
from swarmpy.manifest.tree import MappingNode, SourcePosition, Value, child, variables_in
from swarmpy.manifest.units import size_bytes
from swarmpy.pb.specs_pb2 import (
    DATA_POLICY_LOCAL,
    DATA_POLICY_UNSPECIFIED,
    ContainerSpec,
    DataPolicy,
    TaskSpec,
)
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
FOR_DESKTOP = "it is for Docker Desktop"
LABELS = {"z": "z", "Z": "Z"}
SHORT_OPTIONS = {"ro", "rw", "nocopy", *filter(None, PROPAGATIONS), *DESKTOP_OPTIONS, *LABELS}
IGNORED_BIND_KEYS = {"recursive": "submounts are always included"}
TMPFS_HAS_NO_DATA = "cannot be set for a tmpfs, which keeps no data"


class _Creation(NamedTuple):
    """What a mount says about creating its source, as in `BindSource`."""

    create: bool
    create_if_new: bool


def read_mounts(
    service: Reader, volumes: Mapping[str, str], context: Context
) -> tuple[list[Mount], dict[str, DataPolicy.ValueType]]:
    """Return the last mount of `volumes` and `tmpfs` for each target, and the data policies.

    `volumes` maps the volume names of the file to their swarm-wide names.
    """
    by_target: dict[str, tuple[Mount, Value, str, _Creation]] = {}
    data: dict[str, DataPolicy.ValueType] = {}
    for path, item in service.items("volumes"):
        mount: Mount | None
        if isinstance(item, MappingNode):
            mount, policy, creation = _long(Reader(item, path, service.problems))
        else:
            mount, policy = _short(item, path, service), DATA_POLICY_UNSPECIFIED
            creation = _Creation(create=True, create_if_new=False)
        if mount is None:
            continue
        target = mount_path(mount.target)
        # An equivalent spelling such as /data/ is otherwise kept: changing it would restart tasks.
        is_respelled = target in by_target and by_target[target][0].target != mount.target
        if is_respelled or ".." in mount.target.split("/"):
            mount.target = target
        by_target[target], data[target] = (mount, item, path, creation), policy
    for mount, item, path, creation in by_target.values():
        text = mount.source
        _resolve(mount, item.place, path, volumes, context)
        if mount.type == MOUNT_TYPE_BIND:
            place = item.place.depending_on(variables_in(child(item, "source")))
            place = place.depending_on(variables_in(child(item, "type")))
            context.binds.append(WrittenBind(mount.source, text, *creation, not mount.read_only))
            context.local_uses.add_mount(client_path(mount.source), place)
        else:
            mount.selinux = ""  # the engine labels volumes by itself
    mounts = [mount for mount, *_ in by_target.values()]
    if service.boolean("use_api_socket") and API_SOCKET not in by_target:
        mounts.append(Mount(type=MOUNT_TYPE_BIND, source=API_SOCKET, target=API_SOCKET))
        what = f"mounts {API_SOCKET} but not your registry logins; pass those as a secret"
        place, path = service.position_of("use_api_socket"), service.path_of("use_api_socket")
        service.problems.warn(place, path, what)
    mounts += [_tmpfs(text, service) for text in tmpfs_items(service).values()]
    return mounts, {path: policy for path, policy in data.items() if policy} | _read_data(service)


def tmpfs_items(service: Reader) -> dict[str, str]:
    """Return the last item of `tmpfs` for each normalized target."""
    return {mount_path(text.partition(":")[0]): text for text in service.string_or_list("tmpfs")}


def _written_data(section: Reader) -> Iterator[tuple[str, str, Reader]]:
    """Yield each key of a container's `x-swarmpy.data`, normalized and as written, and the map."""
    extension = section.section(EXTENSION)
    if extension and (data := extension.section("data")):
        yield from ((mount_path(key), key, data) for key in data.names() if data.has(key))


def _read_data(service: Reader) -> dict[str, DataPolicy.ValueType]:
    found = {}
    for path, key, data in _written_data(service):
        if not path.startswith("/") or path == "/":
            data.error(key, f"found {key!r}", "the absolute path of a mount in the container")
        else:
            found[path] = data.choice(key, DATA_POLICIES, DATA_POLICY_LOCAL)
    return found


def finish_mounts(task: TaskSpec, service: Reader) -> None:
    """Check the paths of `x-swarmpy.data` and order the mounts, once a task has all of them."""
    sections = {task.containers[0].name: service}
    if extension := service.section(EXTENSION):
        sections |= dict(
            (*extension.sections("containers"), *extension.sections("init_containers"))
        )
    for container in all_containers(task):
        # An export writes these under `tmpfs`, which is read last.
        container.mounts.sort(key=lambda mount: bool(mount.tmpfs_options))
        if container.name in sections:
            _check_data_paths(container, sections[container.name])


def _check_data_paths(container: ContainerSpec, section: Reader) -> None:
    mounts = {mount_path(mount.target): mount for mount in container.mounts}
    sources = {mount.source: path for path, mount in mounts.items()}
    for path, key, data in _written_data(section):
        if path in mounts and mounts[path].type == MOUNT_TYPE_TMPFS:
            data.error(key, TMPFS_HAS_NO_DATA, remedy="remove it")
        elif path not in mounts and path.startswith("/"):
            near = [sources[path]] if path in sources else _similar_paths(path, mounts)
            if near:
                what = f"no mount has this path in the container; did you mean {near[0]!r}?"
                data.problems.warn(data.position_of(key), data.path_of(key), what, POSSIBLE_TYPO)


def _similar_paths(path: str, known: Iterable[str]) -> list[str]:
    """Return the path that `path` may be a misspelling of, or else those that contain it."""
    candidates = list(islice(known, CANDIDATES_MAX))
    near = get_close_matches(path[:MESSAGE_MAX_CHARS].lower(), candidates, n=1, cutoff=0.8)
    return near or [other for other in candidates if path.startswith(f"{other}/")]


def _tmpfs(text: str, service: Reader) -> Mount:
    """Parse a `tmpfs` item such as "/run:size=64m,mode=755,exec"."""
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
        elif option in TMPFS_DEFAULTS or TMPFS_OPTION.fullmatch(option):
            mount.tmpfs_options.append(option)
        else:
            service.error("tmpfs", f"found {option!r}", TMPFS_CHOICES)
    mount.tmpfs_options[:] = effective_tmpfs_options(mount.tmpfs_options)
    return mount


def _short(item: Value, path: str, service: Reader) -> Mount | None:
    text = as_text(item, path, service.problems)
    if text is None:
        return None
    drive = text[:2] if IS_WINDOWS and re.match(r"[A-Za-z]:[\\/][^:]*:/", text) else ""
    rest = text.removeprefix(drive)
    parts = rest.split(":")
    options = parts.pop().split(",") if len(parts) == 3 else []
    is_path = any(option.startswith("/") for option in options)  # as in C:/data:/data
    if len(parts) > 2 or is_path or not all(parts) or re.search(r"(?:^|:)[A-Za-z]:\\", rest):
        is_windows = re.search(r"(?:^|:)[A-Za-z]:[\\/]", text)
        remedy = "use a Linux path or a named volume: nodes run Linux" if is_windows else ""
        service.problems.add(item.place, path, f"found {text!r}", SHORT_SYNTAX, remedy)
        return None
    for option in sorted(set(options) & set(DESKTOP_OPTIONS)):
        what = f"{option!r} has no effect: {FOR_DESKTOP}"
        service.problems.warn(item.place, path, what, NO_EFFECT, harmless=True)
    for option in sorted(set(options) - SHORT_OPTIONS - {""}):
        service.problems.warn(
            item.place, path, f"unknown option {option!r} has no effect", NO_EFFECT
        )
    last_first = options[::-1]
    source = drive + parts[0] if len(parts) == 2 else ""
    return Mount(
        type=MOUNT_TYPE_BIND if drive or source.startswith((".", "/", "~")) else MOUNT_TYPE_VOLUME,
        source=source,
        target=parts[-1],
        read_only=next((option == "ro" for option in last_first if option in {"ro", "rw"}), False),
        no_copy="nocopy" in options,
        selinux=next((option for option in last_first if option in LABELS), ""),
        propagation=next(
            (option for option in last_first if option and option in PROPAGATIONS), ""
        ),
    )


def _long(volume: Reader) -> tuple[Mount, DataPolicy.ValueType, _Creation]:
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
        mount.selinux = bind.choice("selinux", LABELS, "")
        bind.warn_ignored(IGNORED_BIND_KEYS)
        bind.done()
    if named is not None:
        mount.no_copy = named.boolean("nocopy")
        named.warn_ignored({"labels": "set them on the top-level volume"})
        sub_path = posixpath.normpath(named.text("subpath"))
        mount.sub_path = "" if sub_path == "." else sub_path
        named.done()
    policy = DATA_POLICY_UNSPECIFIED
    if extension := volume.section(EXTENSION):
        policy = extension.choice("data", DATA_POLICIES, policy)
        if policy and mount.type == MOUNT_TYPE_TMPFS:
            extension.error("data", TMPFS_HAS_NO_DATA, remedy="remove it")
        extension.done()
    volume.warn_ignored({"consistency": FOR_DESKTOP}, harmless=True)
    volume.done({"image": REFUSED_TYPES["image"]})
    has_default = bind is None or not bind.has("create_host_path")
    return mount, policy, _Creation(create=mount.create, create_if_new=has_default)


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
            mount.source = context.mount_source(mount.source, place, path)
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
