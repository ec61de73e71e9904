"""Parses the value of --mount."""

from __future__ import annotations

from pathlib import PurePosixPath

import typer

from swarmpy.cli.flags.parse import long_form, size_bytes
from swarmpy.cli.go_flags import BOOLEANS
from swarmpy.pb.types_pb2 import MOUNT_TYPE_BIND, MOUNT_TYPE_TMPFS, MOUNT_TYPE_VOLUME, Mount

_MOUNT_TYPES = {
    "volume": MOUNT_TYPE_VOLUME,
    "bind": MOUNT_TYPE_BIND,
    "tmpfs": MOUNT_TYPE_TMPFS,
}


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


def _long_mount(text: str) -> Mount:
    result = Mount()
    for key, value in long_form(text):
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
                    "volume-nocopy, tmpfs-size= or tmpfs-mode=; set volume drivers with "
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
    if (result.type == MOUNT_TYPE_TMPFS) == bool(result.source):
        raise typer.BadParameter(
            f"invalid mount {text!r}: a volume requires a source, and tmpfs must not have one"
        )
    return result
