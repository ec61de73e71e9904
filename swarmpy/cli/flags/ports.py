"""Parses and formats published ports."""

import re
from collections.abc import Iterable, Sequence

import typer

from swarmpy.cli.flags.parse import long_form
from swarmpy.core.model.protocol import PROTOCOLS, SUPPORTED_PROTOCOLS_TEXT, TCP
from swarmpy.core.network.ports import PortRun, port_runs, protocol_suffix
from swarmpy.manifest import units
from swarmpy.pb.types_pb2 import (
    PUBLISH_MODE_HOST,
    PUBLISH_MODE_MESH,
    PUBLISH_MODE_ROUTED,
    PortConfig,
)

_PORT = re.compile(
    r"(?:(\d+(?:\.\d+){3}|\[[0-9a-f:.]+\]):)?(?:([\d-]+):)?([\d-]+)(?:/(\w+))?(?:@(\w+))?"
)
LOOPBACK = "loopback"
_SUFFIXES = {PUBLISH_MODE_HOST: "@host", PUBLISH_MODE_ROUTED: "@routed"}
_MODES = {
    LOOPBACK: PUBLISH_MODE_HOST,
    "mesh": PUBLISH_MODE_MESH,
    "ingress": PUBLISH_MODE_MESH,
    "host": PUBLISH_MODE_HOST,
    "routed": PUBLISH_MODE_ROUTED,
}


def ports(text: str) -> list[PortConfig]:
    """Parse a value of --publish.

    The syntax is `[[ADDRESS:]PUBLISHED:]TARGET[/udp|/sctp][@host|@loopback|@routed]` or
    `published=...,target=...,protocol=...,mode=...`. Ports may be ranges of equal length.
    """
    match = _PORT.fullmatch(_short_form(text) if "=" in text else text)
    if match is None:
        raise typer.BadParameter(
            f"invalid port {text!r}: expected a value such as 8080:80, 53:53/udp or 80@host"
        )
    address, published, target, protocol, mode = match.groups()
    if (protocol or TCP).lower() not in PROTOCOLS:
        raise typer.BadParameter(
            f"invalid protocol {protocol!r} in {text!r}: expected {SUPPORTED_PROTOCOLS_TEXT}"
        )
    if (mode or "mesh").lower() not in _MODES:
        raise typer.BadParameter(
            f"invalid mode {mode!r} in {text!r}: expected mesh, host, loopback or routed"
        )
    targets = _port_range(target, text)
    publish = _port_range(published, text) if published else [0] * len(targets)
    if len(publish) != len(targets):
        raise typer.BadParameter(f"invalid port {text!r}: both ranges must have the same length")
    return [
        PortConfig(
            published=published_port,
            target=target_port,
            protocol=PROTOCOLS[(protocol or TCP).lower()],
            mode=_MODES[(mode or "mesh").lower()],
            address=(address or "").strip("[]") or ("127.0.0.1" if is_loopback(text) else ""),
        )
        for published_port, target_port in zip(publish, targets, strict=True)
    ]


def is_loopback(text: str) -> bool:
    """Return whether a value of --publish belongs to a service's loopback ports."""
    return (_short_form(text) if "=" in text else text).lower().endswith(f"@{LOOPBACK}")


def _short_form(text: str) -> str:
    given = dict(long_form(text))
    known = {key: given.pop(key, "") for key in ("published", "target", "protocol", "mode")}
    if given:
        raise typer.BadParameter(
            f"unknown option {min(given)!r} in {text!r}: expected one of {', '.join(known)}"
        )
    published = "" if known["published"] in {"", "0"} else f"{known['published']}:"
    return f"{published}{known['target']}/{known['protocol'] or TCP}@{known['mode'] or 'mesh'}"


def _port_range(digits: str, argument: str) -> Sequence[int]:
    found = units.port_range(digits)
    if found is None:
        raise typer.BadParameter(f"invalid port {argument!r}: expected a number from 1 to 65535")
    return found


def format_ports(ports: Iterable[PortConfig], loopback: Iterable[PortConfig] = ()) -> str:
    """Format ports as `8080:80, 53:53/udp, 8000-8009:8000-8009, 443:443@host, 80@routed`."""
    texts = [_format_run(run, _SUFFIXES.get(run.first.mode, "")) for run in port_runs(ports)]
    return ", ".join(texts + [_format_run(run, f"@{LOOPBACK}") for run in port_runs(loopback)])


def _format_run(run: PortRun, mode: str) -> str:
    published = "" if run.first.mode == PUBLISH_MODE_ROUTED else f"{run.listen_address}:"
    return f"{published}{run.target}{protocol_suffix(run.first.protocol)}{mode}"
