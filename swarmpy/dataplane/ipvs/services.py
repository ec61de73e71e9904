"""Computes the desired IPVS services, and the steps to reach them from the current ones. Pure.

A VIP forwards every port to its tasks, which IPVS supports only for firewall-mark services. The
mark is the address itself (`chains.py`).

A removed task gets weight 0 and is kept until its connections close, because IPVS drops the packets
of a deleted destination.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final, TypeAlias

from swarmpy.core.model.protocol import UDP
from swarmpy.core.network.routing import Listener
from swarmpy.core.network.session_affinity import ByClient
from swarmpy.dataplane.nftables.wanted import Rules, ways

IN_TURN: Final = "wrr"
BY_CLIENT: Final = "mh"
"""Maglev hashing of the client's address."""


@dataclass(frozen=True, slots=True)
class Front:
    """Identifies an IPVS virtual service: one port of an address, or every port of a VIP."""

    address: str
    listener: Listener | None = None


Back: TypeAlias = tuple[str, int]
"""Address and port of a task. Port 0 keeps the port that the client requested."""


@dataclass(frozen=True, slots=True)
class Service:
    """The scheduler and destinations of a virtual service."""

    scheduler: str
    weights: Mapping[Back, int]
    """A destination with weight 0 gets no new connections."""
    open: Mapping[Back, int]
    """Active connections per destination. Empty in the desired state."""


Services: TypeAlias = Mapping[Front, Service]


@dataclass(frozen=True, slots=True)
class Step:
    """One request to the kernel. Without `destination`, it applies to the service itself."""

    verb: str
    """"add", "set" or "del"."""
    front: Front
    scheduler: str = ""
    back: Back | None = None
    weight: int = 1


def wanted(rules: Rules, addresses: Collection[str], scheduler: str = IN_TURN) -> Services:
    """Return the desired services for a host with these addresses.

    `scheduler` is used for services without session affinity.
    """

    def service(backs: Iterable[Back]) -> Service:
        if isinstance(backs, ByClient):
            return Service(BY_CLIENT, dict.fromkeys(sorted(set(backs)), 1), {})
        return Service(scheduler, Counter(sorted(backs)), {})

    services = {
        Front(port.address, port.listener): service(targets)
        for port, targets in rules.ports.items()
        if port.address not in rules.external or port.address in addresses
    }
    for listener, hops in rules.published.items():
        everywhere = service(ways(hops))
        services.update((Front(address, listener), everywhere) for address in sorted(addresses))
    for virtual, tasks in rules.virtual.items():
        if tasks:
            services[Front(virtual.address)] = service((task, 0) for task in tasks)
    return services


def steps(found: Services, new: Services) -> Iterator[Step]:
    """Yield the steps from the kernel's current services to the desired ones."""
    for front, service in new.items():
        yield from _joining(front, found.get(front), service)
    for front, service in found.items():
        yield from _leaving(front, service, new.get(front))


def _joining(front: Front, before: Service | None, service: Service) -> Iterator[Step]:
    if before is None:
        yield Step("add", front, service.scheduler)
    elif before.scheduler != service.scheduler:
        yield Step("set", front, service.scheduler)
    weights = {} if before is None else before.weights
    for back, weight in service.weights.items():
        if weights.get(back) != weight:
            yield Step("set" if back in weights else "add", front, back=back, weight=weight)


def _leaving(front: Front, service: Service, after: Service | None) -> Iterator[Step]:
    waits = front.listener is None or front.listener.protocol != UDP
    is_busy = False
    for back, weight in service.weights.items():
        if after is not None and back in after.weights:
            continue
        if not waits or not service.open.get(back):
            yield Step("del", front, back=back)
            continue
        is_busy = True
        if weight:
            yield Step("set", front, back=back, weight=0)
    if after is None and not is_busy:
        yield Step("del", front)
