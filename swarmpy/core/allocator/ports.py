"""Allocates services' published ports: the requested number, or else a free dynamic port.

A routing mesh port listens on every node, so nothing else in the swarm may publish it. A host port
listens only where its tasks run, so services may share one; the scheduler keeps their tasks on
different nodes. A routed port is not published. A service holds its ports until it is deleted.
A loopback port conflicts with nothing here, because each node decides who gets it. A retiring port
is held for its stack: only another service of that stack may publish it too.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import chain
from typing import NamedTuple

from swarmpy.core.model.actions import AllocatePorts
from swarmpy.core.model.events import port_name
from swarmpy.core.model.service import phase
from swarmpy.core.network.reserved_ports import ALWAYS_RESERVED, ReservedPorts
from swarmpy.pb.objects_pb2 import LoadBalancer, Service
from swarmpy.pb.types_pb2 import PUBLISH_MODE_HOST, PUBLISH_MODE_ROUTED, PortConfig, Protocol

DYNAMIC_PORTS = range(30000, 32768)

type PortKey = tuple[Protocol.ValueType, int]
"""Protocol and published port."""


class PortHolder(NamedTuple):
    """The owner of a published port."""

    owner_id: str
    description: str
    """For messages, such as "service web"."""
    on_host: bool = False
    """Whether the port is published only on the nodes that run its tasks."""
    address: str = ""
    """The address that it listens on, or "" for all addresses."""
    is_loopback: bool = False
    """Such a port is only excluded from the dynamic ports."""
    stack_id: str = ""
    is_retiring: bool = False


type PortHolders = dict[PortKey, list[PortHolder]]


def holders_of(services: Iterable[Service], balancers: Iterable[LoadBalancer] = ()) -> PortHolders:
    """Return the owners of all published ports."""
    holders: PortHolders = {}
    for service in services:
        for key, holder in _held(service, service.ports, service.loopback_ports):
            holders.setdefault(key, []).append(holder)
    for balancer in balancers:
        for balanced in balancer.ports:
            description = f"load balancer {balancer.spec.name}"
            if balanced.published:
                holder = PortHolder(balancer.id, description)
                holders.setdefault((balanced.protocol, balanced.published), []).append(holder)
            for address in balanced.addresses:
                holder = PortHolder(balancer.id, description, address=address)
                holders.setdefault((balanced.protocol, balanced.port), []).append(holder)
    return holders


def _holder(service: Service, port: PortConfig) -> PortHolder:
    description = f"service {service.spec.name}"
    on_host = port.mode == PUBLISH_MODE_HOST
    holder = PortHolder(service.id, description, on_host, port.address, stack_id=service.stack_id)
    return holder._replace(is_retiring=True) if phase(service).is_retiring else holder


def _held(
    service: Service, ports: Iterable[PortConfig], loopback: Iterable[PortConfig]
) -> Iterator[tuple[PortKey, PortHolder]]:
    for port in ports:
        yield _key(port), _holder(service, port)
    for port in loopback:
        yield _key(port), _holder(service, port)._replace(is_loopback=True)
    for port in service.retiring_ports:
        yield _key(port), _holder(service, port)._replace(is_retiring=True)


def allocate_ports(
    services: Iterable[Service], holders: PortHolders, reserved: ReservedPorts = ALWAYS_RESERVED
) -> list[AllocatePorts]:
    """Return the updates for services whose ports do not match their spec, and update `holders`.

    On a conflict, the service keeps its previous ports and gets an error that names the owner. If
    two
    services request the same port at once, the older one gets it.
    """
    updates: list[AllocatePorts] = []
    for service in services:
        if not service.removing and not is_allocated(service):
            updates.extend(_allocate(service, holders, reserved))
    return updates


def is_allocated(service: Service) -> bool:
    """Return whether a service has every port that its spec requests."""
    endpoint = service.spec.endpoint
    return (
        service.ports_allocated
        and _satisfy(service.ports, endpoint.ports)
        and _satisfy(service.loopback_ports, endpoint.loopback_ports)
    )


def set_ports(service: Service, allocated: AllocatePorts) -> None:
    """Write an allocation to a service."""
    del service.ports[:], service.loopback_ports[:]
    service.ports.extend(allocated.ports)
    service.loopback_ports.extend(allocated.loopback_ports)
    service.ports_allocated = not allocated.error
    service.allocation_error = allocated.error


def dropped_ports(held: Iterable[PortConfig], requested: Sequence[PortConfig]) -> list[PortConfig]:
    """Return the allocated ports that satisfy none of the requested ones."""
    return [port for port in held if not any(_satisfies(port, one) for one in requested)]


def _satisfy(ports: Sequence[PortConfig], requested: Sequence[PortConfig]) -> bool:
    return len(ports) == len(requested) and all(map(_satisfies, ports, requested, strict=True))


def _satisfies(port: PortConfig, request: PortConfig) -> bool:
    """Return whether an allocated port satisfies a requested one."""
    return (
        (port.name, port.protocol, port.target, port.mode)
        == (request.name, request.protocol, request.target, request.mode)
        and (port.address, port.proxy_protocol, port.snat)
        == (request.address, request.proxy_protocol, request.snat)
        and (port.published != 0 or port.mode == PUBLISH_MODE_ROUTED)
        and request.published in {0, port.published}
    )


def _allocate(
    service: Service, holders: PortHolders, reserved: ReservedPorts
) -> Iterator[AllocatePorts]:
    """Allocate the ports of one service and record them in `holders`."""
    count = len(service.spec.endpoint.ports)
    requested = (*service.spec.endpoint.ports, *service.spec.endpoint.loopback_ports)
    filled: dict[int, PortConfig] = {}
    errors: list[str] = []
    for i in sorted(range(len(requested)), key=lambda i: (requested[i].published == 0, i)):
        owner = conflicting_holder(_key(requested[i]), _holder(service, requested[i]), holders)
        if owner is not None and i < count:
            name = port_name(requested[i].protocol, requested[i].published)
            errors.append(f"port {name} is already published by {owner.description}")
            continue
        port = _with_published_port(requested[i], service, holders, filled.values(), reserved)
        if port is None:
            errors.append(
                f"no port from {DYNAMIC_PORTS[0]} to {DYNAMIC_PORTS[-1]} "
                f"is free for port {requested[i].target}"
            )
        else:
            filled[i] = port
    if errors:
        error = "; ".join(errors)
        if error != service.allocation_error:
            yield AllocatePorts(
                service.id, tuple(service.ports), error, tuple(service.loopback_ports)
            )
        return
    ports = tuple(filled[i] for i in range(len(requested)))
    allocated = AllocatePorts(service.id, ports[:count], loopback_ports=ports[count:])
    _hold(service, allocated, holders)
    yield allocated


def conflicting_holder(
    key: PortKey, requester: PortHolder, holders: PortHolders
) -> PortHolder | None:
    """Return the first other owner that conflicts on this port. Port 0 never conflicts."""
    for holder in holders.get(key, ()) if key[1] else ():
        if (
            holder.owner_id != requester.owner_id
            and not holder.is_loopback
            and not _is_handover(holder, requester)
            and not (requester.on_host and holder.on_host)
            and addresses_overlap(requester.address, holder.address)
        ):
            return holder
    return None


def _is_handover(holder: PortHolder, requester: PortHolder) -> bool:
    """A rollback creates a retiring service again while its successor holds the port."""
    return (holder.is_retiring or requester.is_retiring) and holder.stack_id == requester.stack_id


def addresses_overlap(address: str, other: str) -> bool:
    """Return whether two listen addresses overlap. "" means all addresses."""
    return not address or not other or address == other


def _with_published_port(
    request: PortConfig,
    service: Service,
    holders: PortHolders,
    chosen: Iterable[PortConfig],
    reserved: ReservedPorts,
) -> PortConfig | None:
    """Return the port with a published number: the requested, previous or lowest free one.

    A routed port gets no number.
    """
    port = PortConfig()
    port.CopyFrom(request)
    if request.published or request.mode == PUBLISH_MODE_ROUTED:
        return port
    used = {_key(other) for other in chosen}
    held = (*service.ports, *service.loopback_ports)
    previous = [old.published for old in held if _satisfies(old, request)]
    port.published = free_port(request.protocol, previous, service.id, holders, used, reserved)
    return port if port.published else None


def free_port(
    protocol: Protocol.ValueType,
    previous: Iterable[int],
    owner_id: str,
    holders: PortHolders,
    used: Collection[PortKey],
    reserved: ReservedPorts,
) -> int:
    """Return the first port that is neither in `used` nor held by another owner, or 0 if none is.

    The owner's previous ports are tried first, then the dynamic ports that are not reserved.
    """
    dynamic = (number for number in DYNAMIC_PORTS if not reserved.purpose((protocol, number)))
    for number in chain(previous, dynamic):
        key: PortKey = (protocol, number)
        others = any(holder.owner_id != owner_id for holder in holders.get(key, ()))
        if not others and key not in used:
            return number
    return 0


def _key(port: PortConfig) -> PortKey:
    return port.protocol, port.published


def _hold(service: Service, allocated: AllocatePorts, holders: PortHolders) -> None:
    """Replace the service's entries in `holders` with these ports."""
    for key in {key for key, _ in _held(service, service.ports, service.loopback_ports)}:
        holders[key] = [holder for holder in holders[key] if holder.owner_id != service.id]
    for key, holder in _held(service, allocated.ports, allocated.loopback_ports):
        add_holder(holders, key, holder)


def add_holder(holders: PortHolders, key: PortKey, holder: PortHolder) -> None:
    """Add a holder without modifying the port's list, which `Holdings` may share."""
    holders[key] = [*holders.get(key, ()), holder]
