"""Parses and formats published ports."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

import typer

from swarmpy.cli.flags.parse import long_form
from swarmpy.core.model.protocol import PROTOCOLS, SUPPORTED_PROTOCOLS_TEXT, TCP, format_protocol
from swarmpy.manifest import units
from swarmpy.pb.types_pb2 import (
    PROTOCOL_TCP,
    PUBLISH_MODE_HOST,
    PUBLISH_MODE_MESH,
    PUBLISH_MODE_ROUTED,
    PortConfig,
    Protocol,
)

_PORT = re.compile(
    r"(?:(\d+(?:\.\d+){3}|\[[0-9a-f:.]+\]):)?(?:([\d-]+):)?([\d-]+)(?:/(\w+))?(?:@(\w+))?"
)
_MODES = {
    "mesh": PUBLISH_MODE_MESH,
    "ingress": PUBLISH_MODE_MESH,
    "host": PUBLISH_MODE_HOST,
    "routed": PUBLISH_MODE_ROUTED,
}


def ports(text: str) -> list[PortConfig]:
    """Parse a value of --publish.

    The syntax is `[[ADDRESS:]PUBLISHED:]TARGET[/udp|/sctp][@host|@routed]` or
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
            f"invalid mode {mode!r} in {text!r}: expected mesh, host or routed"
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
            address=(address or "").strip("[]"),
        )
        for published_port, target_port in zip(publish, targets, strict=True)
    ]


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


def format_ports(ports: Iterable[PortConfig]) -> str:
    """Format ports as `8080:80, 53:53/udp, 443:443@host, 80@routed`."""
    return ", ".join(_format_port(port) for port in ports)


def protocol_suffix(protocol: Protocol.ValueType) -> str:
    """Return the protocol suffix of a port: "" for TCP, otherwise "/udp" or "/sctp"."""
    return "" if protocol == PROTOCOL_TCP else f"/{format_protocol(protocol)}"


def _format_port(port: PortConfig) -> str:
    protocol = protocol_suffix(port.protocol)
    if port.mode == PUBLISH_MODE_ROUTED:
        return f"{port.target}{protocol}@routed"
    mode = "@host" if port.mode == PUBLISH_MODE_HOST else ""
    address = f"[{port.address}]:" if ":" in port.address else port.address and f"{port.address}:"
    return f"{address}{port.published or '?'}:{port.target}{protocol}{mode}"
