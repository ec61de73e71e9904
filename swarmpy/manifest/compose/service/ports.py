"""Reads a service's `ports`: "8080:80", "8000-8002:9000-9002/udp", or a mapping."""

from collections.abc import Mapping
from dataclasses import dataclass
from ipaddress import ip_address

from swarmpy.core.findings.catalogue.manifest import PORT_IGNORED
from swarmpy.core.model.protocol import PROTOCOLS, SUPPORTED_PROTOCOLS_TEXT, TCP
from swarmpy.core.network.loopback import loopback_address
from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.reader import EXTENSION, Reader, as_text
from swarmpy.manifest.tree import MappingNode, Scalar, SourcePosition, Value, canonical_text
from swarmpy.manifest.units import port_range
from swarmpy.pb.specs_pb2 import EndpointSpec
from swarmpy.pb.types_pb2 import (
    PROTOCOL_SCTP,
    PROTOCOL_TCP,
    PUBLISH_MODE_HOST,
    PUBLISH_MODE_MESH,
    PUBLISH_MODE_ROUTED,
    PortConfig,
)

MODES = {
    "ingress": PUBLISH_MODE_MESH,
    "mesh": PUBLISH_MODE_MESH,
    "host": PUBLISH_MODE_HOST,
    "routed": PUBLISH_MODE_ROUTED,
}
ANY_ADDRESS = ("", "0.0.0.0", "[::]", "::")  # noqa: S104
ANY_PORT = ("", "0")
SHORT_SYNTAX = "[[ADDRESS:]PUBLISHED:]TARGET[/" + "|".join(PROTOCOLS) + "]"


@dataclass(frozen=True, slots=True)
class _PortRange:
    """One item of `ports`."""

    settings: PortConfig
    pairs: list[tuple[int, int]]
    """(published, target) for each port; a published port of 0 is assigned by the swarm."""
    host: str
    host_place: SourcePosition

    @property
    def bare_host(self) -> str:
        return self.host.strip("[]")


def read_ports(service: Reader, context: Context) -> EndpointSpec:
    """Return one config per port. Of equal address, ports and protocol, the last one is kept."""
    ports: dict[tuple[str, int, int, int], PortConfig] = {}
    loopback: dict[tuple[str, int, int, int], PortConfig] = {}
    for path, item in service.items("ports"):
        if isinstance(item, MappingNode):
            entry = _long(Reader(item, path, service.problems))
        else:
            entry = _short(item, path, service)
        if entry is None:
            continue
        context.budget.charge(item.place, 5 * len(entry.pairs))
        host = "127.0.0.1" if entry.host == "localhost" else entry.bare_host
        address = host and loopback_address(host)
        if not address:
            _bind(entry, path, service)
        elif entry.settings.mode == PUBLISH_MODE_ROUTED:
            entry.pairs[:] = [(0, target) for _, target in entry.pairs]
        else:
            _add_loopback(entry, address, loopback, path, service)
            continue
        host = "" if entry.host in ANY_ADDRESS else entry.bare_host
        for published, target in entry.pairs:
            config = PortConfig(target=target, published=published)
            config.MergeFrom(entry.settings)
            ports[host, published, target, config.protocol] = config
    return EndpointSpec(ports=ports.values(), loopback_ports=loopback.values())


def _add_loopback(
    entry: _PortRange,
    address: str,
    ports: dict[tuple[str, int, int, int], PortConfig],
    path: str,
    service: Reader,
) -> None:
    """Add the ports of an entry on a loopback address, or warn why they are not published."""
    protocol, reason = entry.settings.protocol, ""
    if service.text("network_mode") == "host":
        reason = "a container on the host's network listens on the node itself; remove it"
    elif protocol == PROTOCOL_SCTP:
        reason = "SCTP does not work on a loopback address; use another address"
    for published, target in () if reason else entry.pairs:
        key = (address, published, 0 if published else target, protocol)
        if key in ports and ports[key].target != target:
            reason = f"port {published} already leads to {ports[key].target}; use another port"
            continue
        ports[key] = config = PortConfig(target=target, published=published)
        config.MergeFrom(entry.settings)
        config.address, config.mode = address, PUBLISH_MODE_HOST
    if reason:
        service.problems.warn(entry.host_place, path, f"is not published: {reason}", PORT_IGNORED)


def _short(item: Value, path: str, service: Reader) -> _PortRange | None:
    if not isinstance(item, Scalar):
        as_text(item, path, service.problems)  # records the error
        return None
    numbers, _, protocol = canonical_text(item).partition("/")
    protocol = protocol.lower() or TCP
    address, _, target = numbers.rpartition(":")
    host, _, published = address.rpartition(":")
    pairs = _pairs(published, target)
    if protocol not in PROTOCOLS or pairs is None:
        detail = (
            ""
            if protocol in PROTOCOLS
            else f"protocol {protocol!r} is not {SUPPORTED_PROTOCOLS_TEXT}"
        )
        service.problems.add(item.place, path, f"found {item.text!r}", SHORT_SYNTAX, detail)
        return None
    return _PortRange(PortConfig(protocol=PROTOCOLS[protocol]), pairs, host, item.place)


def _bind(entry: _PortRange, path: str, service: Reader) -> None:
    """Apply the host address."""
    if entry.host in ANY_ADDRESS:
        return
    try:
        entry.settings.address = str(ip_address(entry.bare_host))
    except ValueError:
        expected = f"an IP address, or {SHORT_SYNTAX}"
        service.problems.add(entry.host_place, path, f"found {entry.host!r}", expected)


def _pairs(published: str, target: str) -> list[tuple[int, int]] | None:
    """Return (published, target) for each port of two ranges; None if they are invalid."""
    targets = port_range(target)
    if targets is None:
        return None
    if published in ANY_PORT:
        return [(0, port) for port in targets]
    publish = port_range(published)
    if publish is None or len(targets) not in {1, len(publish)}:
        return None
    if len(targets) == 1:  # every port of the range forwards to the one target
        return [(port, targets[0]) for port in publish]
    return list(zip(publish, targets, strict=True))


def _long(port: Reader) -> _PortRange | None:
    target = port.integer("target", least=1, most=65535)
    published = port.scalar("published", "a port", str, "")
    pairs = _pairs(published, str(target))
    if pairs is None and target:
        port.error("published", f"found {published!r}", "a port from 1 to 65535")
    if not port.has("target"):
        port.error("target", "is missing", "the port inside the container")
    settings = PortConfig(
        name=port.text("name"),
        protocol=_keyword(port, "protocol", PROTOCOLS, PROTOCOL_TCP),
        mode=_keyword(port, "mode", MODES, PUBLISH_MODE_MESH),
    )
    port.warn_ignored({"app_protocol": "ports forward any application protocol"}, harmless=True)
    host, place = port.text("host_ip"), port.position_of("host_ip")
    extension = port.section(EXTENSION)
    if extension is not None:
        settings.proxy_protocol = extension.boolean("proxy_protocol")
        settings.snat = extension.boolean("snat")
        extension.done()
    port.done()
    return _PortRange(settings, pairs, host, place) if pairs else None


def _keyword[T](port: Reader, key: str, choices: Mapping[str, T], default: T) -> T:
    """Like `Reader.choice`, but case-insensitive, and an empty string means the default."""
    expected = "one of " + ", ".join(choices)
    return port.scalar(
        key, expected, lambda text: choices.get(text.lower()) if text else default, default
    )
