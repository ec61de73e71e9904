"""Allocates services' published ports: the requested number, or else a free dynamic port.

A routing mesh port listens on every node, so nothing else in the swarm may publish it. A host port
listens only where its tasks run, so services may share one; the scheduler keeps their tasks on
different nodes. A routed port is not published. A service holds its ports until it is deleted.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from itertools import chain
from typing import NamedTuple, TypeAlias

from swarmpy.core.model.actions import AllocatePorts
from swarmpy.core.model.events import port_name
from swarmpy.pb.objects_pb2 import LoadBalancer, Service
from swarmpy.pb.types_pb2 import PUBLISH_MODE_HOST, PUBLISH_MODE_ROUTED, PortConfig, Protocol

DYNAMIC = range(30000, 32768)

Key: TypeAlias = tuple[Protocol.ValueType, int]
"""Protocol and published port."""


class Holder(NamedTuple):
    """The owner of a published port."""

    owner_id: str
    called: str
    """For messages, such as "service web"."""
    on_host: bool = False
    """Whether the port is published only on the nodes that run its tasks."""
    address: str = ""
    """The address that it listens on, or "" for all addresses."""


Holders: TypeAlias = dict[Key, list[Holder]]


def holders_of(services: Iterable[Service], balancers: Iterable[LoadBalancer] = ()) -> Holders:
    """Return the owners of all published ports."""
    holders: Holders = {}
    for service in services:
        for port in service.ports:
            holders.setdefault(_key(port), []).append(_holder(service, port))
    for balancer in balancers:
        for balanced in balancer.ports:
            called = f"load balancer {balancer.spec.name}"
            if balanced.published:
                holder = Holder(balancer.id, called)
                holders.setdefault((balanced.protocol, balanced.published), []).append(holder)
            for address in balanced.addresses:
                holder = Holder(balancer.id, called, address=address)
                holders.setdefault((balanced.protocol, balanced.port), []).append(holder)
    return holders


def _holder(service: Service, port: PortConfig) -> Holder:
    called = f"service {service.spec.name}"
    on_host = port.mode == PUBLISH_MODE_HOST
    return Holder(service.id, called, on_host, port.address)


def allocate_ports(services: Iterable[Service], holders: Holders) -> list[AllocatePorts]:
    """Return the updates for services whose ports do not match their spec, and update `holders`.

    On a conflict, the service keeps its previous ports and gets an error that names the owner. If
    two
    services request the same port at once, the older one gets it.
    """
    written: list[AllocatePorts] = []
    for service in services:
        if not service.removing and not is_allocated(service):
            written.extend(_allocate(service, holders))
    return written


def is_allocated(service: Service) -> bool:
    """Return whether a service has every port that its spec requests."""
    wanted = service.spec.endpoint.ports
    return (
        service.ports_allocated
        and len(wanted) == len(service.ports)
        and all(_fulfils(port, ask) for port, ask in zip(service.ports, wanted, strict=True))
    )


def _fulfils(port: PortConfig, ask: PortConfig) -> bool:
    """Return whether an allocated port satisfies a requested one."""
    return (
        (port.name, port.protocol, port.target, port.mode)
        == (ask.name, ask.protocol, ask.target, ask.mode)
        and (port.address, port.proxy_protocol, port.snat)
        == (ask.address, ask.proxy_protocol, ask.snat)
        and (port.published != 0 or port.mode == PUBLISH_MODE_ROUTED)
        and ask.published in {0, port.published}
    )


def _allocate(service: Service, holders: Holders) -> Iterator[AllocatePorts]:
    """Allocate the ports of one service and record them in `holders`."""
    asked = service.spec.endpoint.ports
    filled: dict[int, PortConfig] = {}
    errors: list[str] = []
    for i in sorted(range(len(asked)), key=lambda i: (asked[i].published == 0, i)):
        owner = in_the_way(_key(asked[i]), _holder(service, asked[i]), holders)
        if owner is not None:
            name = port_name(asked[i].protocol, asked[i].published)
            errors.append(f"port {name} is already published by {owner.called}")
            continue
        port = _filled(asked[i], service, holders, filled.values())
        if port is None:
            errors.append(
                f"no port from {DYNAMIC[0]} to {DYNAMIC[-1]} is free for port {asked[i].target}"
            )
        else:
            filled[i] = port
    if errors:
        error = "; ".join(errors)
        if error != service.allocation_error:
            yield AllocatePorts(service.id, tuple(service.ports), error)
        return
    ports = tuple(filled[i] for i in range(len(asked)))
    _hold(service, ports, holders)
    yield AllocatePorts(service.id, ports)


def in_the_way(key: Key, asking: Holder, holders: Holders) -> Holder | None:
    """Return the first other owner that conflicts on this port. Port 0 never conflicts."""
    for holder in holders.get(key, ()) if key[1] else ():
        if (
            holder.owner_id != asking.owner_id
            and not (asking.on_host and holder.on_host)
            and share_address(asking.address, holder.address)
        ):
            return holder
    return None


def share_address(one: str, other: str) -> bool:
    """Return whether two listen addresses overlap. "" means all addresses."""
    return not one or not other or one == other


def _filled(
    ask: PortConfig, service: Service, holders: Holders, chosen: Iterable[PortConfig]
) -> PortConfig | None:
    """Return the port with a published number: the requested, previous or lowest free one.

    A routed port gets no number.
    """
    port = PortConfig()
    port.CopyFrom(ask)
    if ask.published or ask.mode == PUBLISH_MODE_ROUTED:
        return port
    used = {_key(other) for other in chosen}
    before = [old.published for old in service.ports if _fulfils(old, ask)]
    port.published = free_port(ask.protocol, before, service.id, holders, used)
    return port if port.published else None


def free_port(
    protocol: Protocol.ValueType,
    before: Iterable[int],
    owner_id: str,
    holders: Holders,
    used: Collection[Key],
) -> int:
    """Return the first port that is neither in `used` nor held by another owner, or 0 if none is.

    The owner's previous ports are tried first, then the dynamic range.
    """
    for number in chain(before, DYNAMIC):
        key: Key = (protocol, number)
        others = any(holder.owner_id != owner_id for holder in holders.get(key, ()))
        if not others and key not in used:
            return number
    return 0


def _key(port: PortConfig) -> Key:
    return port.protocol, port.published


def _hold(service: Service, ports: Iterable[PortConfig], holders: Holders) -> None:
    """Replace the service's entries in `holders` with these ports."""
    for key in {_key(port) for port in service.ports}:
        holders[key] = [holder for holder in holders[key] if holder.owner_id != service.id]
    for port in ports:
        holders.setdefault(_key(port), []).append(_holder(service, port))
