"""Parses the value of --mount."""

from itertools import filterfalse
from pathlib import PurePosixPath

import typer

from swarmpy.cli.flags.base import merge
from swarmpy.cli.flags.parse import long_form, size_bytes
from swarmpy.cli.go_flags import BOOLEANS
from swarmpy.core.model.pod import mount_path
from swarmpy.core.validation.mounts import DATA_POLICIES, effective_tmpfs_options
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_BIND, MOUNT_TYPE_TMPFS, MOUNT_TYPE_VOLUME, Mount

_MOUNT_TYPES = {
    "volume": MOUNT_TYPE_VOLUME,
    "bind": MOUNT_TYPE_BIND,
    "tmpfs": MOUNT_TYPE_TMPFS,
}


def apply_mount(container: ContainerSpec, text: str) -> None:
    """Add a mount. It replaces the mount with the same target, and that path's data policy."""
    added = mount(text)
    merge(container.mounts, [added], lambda one: one.target)
    container.data.pop(mount_path(added.target), None)
    if policy := _data_option(text):
        container.data[mount_path(added.target)] = DATA_POLICIES[policy]


def _data_option(text: str) -> str:
    return dict(long_form(text)).get("data", "")


def mount(text: str) -> Mount:
    """Parse `SOURCE:TARGET[:ro]` or `type=...,source=...,target=...[,readonly]`."""
    return _long_mount(text) if "=" in text else _short_mount(text)


def _short_mount(text: str) -> Mount:
    source, _, rest = text.partition(":")
    target, _, mode = rest.partition(":")
    if not source or mode not in {"", "ro", "rw"}:
        raise typer.BadParameter(
            f"invalid mount {text!r}: expected a value such as data:/var/lib/data or /etc:/etc:ro"
        )
    kind = MOUNT_TYPE_BIND if source.startswith("/") else MOUNT_TYPE_VOLUME
    return _checked_mount(
        Mount(type=kind, source=source, target=target, read_only=mode == "ro"), text
    )


def _is_read_separately(option: tuple[str, str]) -> bool:
    key, value = option
    return key == "tmpfs-opt" or (key == "data" and value in DATA_POLICIES)


def _long_mount(text: str) -> Mount:
    tmpfs_options = (value for key, value in long_form(text) if key == "tmpfs-opt")
    result = Mount(tmpfs_options=effective_tmpfs_options(tmpfs_options))
    for key, value in filterfalse(_is_read_separately, long_form(text)):
        match key:
            case "type" if value in _MOUNT_TYPES:
                result.type = _MOUNT_TYPES[value]
            case "source" | "src":
                result.source = value
            case "target" | "destination" | "dst":
                result.target = value
            case "readonly" | "ro" if not value or value in BOOLEANS:
                result.read_only = BOOLEANS.get(value, True)
            case "bind-propagation":
                result.propagation = value
            case "volume-nocopy" if not value or value in BOOLEANS:
                result.no_copy = BOOLEANS.get(value, True)
            case "tmpfs-size":
                result.tmpfs_bytes = size_bytes(value)
            case "tmpfs-mode" if value and not set(value) - set("01234567"):
                result.tmpfs_mode = int(value, 8)
            case _:
                raise typer.BadParameter(
                    f"invalid option '{key}={value}' in {text!r}: expected "
                    "type=volume|bind|tmpfs, source=, target=, readonly, bind-propagation=, "
                    "volume-nocopy, tmpfs-size=, tmpfs-mode=, tmpfs-opt= or "
                    "data=local|shared|disposable|files; set volume drivers with "
                    "`swarmpy volume create`"
                )
    return _checked_mount(result, text)


def _checked_mount(result: Mount, text: str) -> Mount:
    if not PurePosixPath(result.target).is_absolute():
        raise typer.BadParameter(
            f"invalid mount {text!r}: the target must be an absolute path in the container"
        )
    if result.type == MOUNT_TYPE_BIND and not PurePosixPath(result.source).is_absolute():
        raise typer.BadParameter(
            f"invalid mount {text!r}: a bind source must be an absolute path on the node"
        )
    may_be_anonymous = result.type == MOUNT_TYPE_VOLUME and _data_option(text)
    if (result.type == MOUNT_TYPE_TMPFS) == bool(result.source) and not may_be_anonymous:
        raise typer.BadParameter(
            f"invalid mount {text!r}: a volume requires a source, and tmpfs must not have one"
        )
    return result
