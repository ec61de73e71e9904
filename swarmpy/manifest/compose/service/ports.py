"""Published ports: "8080:80", "8000-8002:9000-9002/udp", or a mapping."""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import ip_address

from swarmpy.core.model.protocol import KNOWN, PROTOCOLS, TCP
from swarmpy.manifest.reader import EXTENSION, Reader, as_text
from swarmpy.manifest.tree import Fields, Place, Value
from swarmpy.manifest.units import port_range
from swarmpy.pb.types_pb2 import (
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
EVERYWHERE = ("", "0.0.0.0", "[::]", "::")  # noqa: S104  # what people write for all addresses
CHOSEN = ("", "0")
SHAPE = "[[ADDRESS:]PUBLISHED:]TARGET[/" + "|".join(PROTOCOLS) + "]"


def read_ports(service: Reader) -> list[PortConfig]:
    ports: list[PortConfig] = []
    for path, item in service.items("ports"):
        if isinstance(item, Fields):
            ports.extend(_long(Reader(item, path, service.problems)))
        else:
            ports.extend(_short(item, path, service))
    return ports


def _short(item: Value, path: str, service: Reader) -> Iterator[PortConfig]:
    text = as_text(item, path, service.problems)
    if text is None:
        return
    where, slash, protocol = text.partition("/")
    address, _, target = where.rpartition(":")
    host, _, published = address.rpartition(":")
    fault = f"protocol {protocol!r} is not {KNOWN}" if protocol not in PROTOCOLS else ""
    pairs = _pairs(published, target)
    if (slash and fault) or pairs is None:
        service.problems.add(item.place, path, f"found {text!r}", SHAPE, slash and fault)
        return
    for one_published, one_target in pairs:
        config = PortConfig(
            protocol=PROTOCOLS[protocol or TCP], target=one_target, published=one_published
        )
        _bind(config, host, item.place, path, service)
        yield config


def _bind(config: PortConfig, host: str, place: Place, path: str, service: Reader) -> None:
    """Let a port answer at one address; one that is no other node's is not published."""
    if host in EVERYWHERE:
        return
    try:
        address = ip_address("127.0.0.1" if host == "localhost" else host.strip("[]"))
    except ValueError:
        service.problems.add(place, path, f"found {host!r}", f"an IP address, or {SHAPE}")
        return
    if not address.is_loopback:
        config.address = str(address)
        return
    config.mode, config.published = PUBLISH_MODE_ROUTED, 0
    service.problems.warn(place, path, f"is not published: {host} is not the swarm's")


def _pairs(published: str, target: str) -> list[tuple[int, int]] | None:
    """Return (published, target) for each port, 0 for one to be chosen; None when unclear."""
    targets = port_range(target)
    if targets is None:
        return None
    if published in CHOSEN:
        return [(0, port) for port in targets]
    publish = port_range(published)
    if publish is None or len(targets) not in {1, len(publish)}:
        return None
    if len(targets) == 1:  # each of the range leads there
        return [(port, targets[0]) for port in publish]
    return list(zip(publish, targets, strict=True))


def _long(port: Reader) -> Iterator[PortConfig]:
    target = port.integer("target", least=1)
    published = port.text("published")
    pairs = _pairs(published, str(target))
    if pairs is None and target:
        port.fault("published", f"found {published!r}", "a port from 1 to 65535")
    if not port.has("target"):
        port.fault("target", "is missing", "the port inside the container")
    config = PortConfig(
        name=port.text("name"),
        protocol=port.choice("protocol", PROTOCOLS, PROTOCOL_TCP),
        mode=port.choice("mode", MODES, PUBLISH_MODE_MESH),
    )
    port.pass_over({"app_protocol": "a port passes on whatever is sent to it"})
    host, place = port.text("host_ip"), port.place_of("host_ip")
    extension = port.section(EXTENSION)
    if extension is not None:
        config.proxy_protocol = extension.boolean("proxy_protocol")
        config.snat = extension.boolean("snat")
        extension.done()
    port.done()
    for one_published, one_target in pairs or ():
        config.published, config.target = one_published, one_target
        _bind(config, host, place, port.path, port)
        yield config
