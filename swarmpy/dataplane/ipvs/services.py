"""What IPVS is told, as values, and how to get there from what it has. Pure.

A virtual address leads to its tasks on every port, which IPVS does for packets with a mark and for
no others: the mark is the address itself (`chains.py`).

A task that has left gets no new connections (weight 0) and is kept while it has old ones: IPVS
drops the packets of whoever it has forgotten.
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
    """One virtual service: a port of an address, or every port of a virtual one."""

    address: str
    listener: Listener | None = None


Back: TypeAlias = tuple[str, int]
"""Address and port of a task; port 0: the one that was asked for."""


@dataclass(frozen=True, slots=True)
class Service:
    """How one is spread, and over whom."""

    scheduler: str
    weights: Mapping[Back, int]
    """0: no new connections."""
    open: Mapping[Back, int]
    """Connections that each has; of what is wanted, nothing."""


Services: TypeAlias = Mapping[Front, Service]


@dataclass(frozen=True, slots=True)
class Step:
    """One request to the kernel; without `back`, about the service itself."""

    verb: str
    """"add", "set" or "del"."""
    front: Front
    scheduler: str = ""
    back: Back | None = None
    weight: int = 1


def wanted(rules: Rules, addresses: Collection[str], scheduler: str = IN_TURN) -> Services:
    """Return the services on a machine with these addresses.

    `scheduler` is for those that do not ask for a client to meet the same task each time.
    """

    def service(backs: Iterable[Back]) -> Service:
        if isinstance(backs, ByClient):
            return Service(BY_CLIENT, dict.fromkeys(sorted(set(backs)), 1), {})
        return Service(scheduler, Counter(sorted(backs)), {})

    services = {
        Front(one.address, one.listener): service(targets)
        for one, targets in rules.ports.items()
        if one.address not in rules.external or one.address in addresses
    }
    for listener, hops in rules.published.items():
        everywhere = service(ways(hops))
        services.update((Front(address, listener), everywhere) for address in sorted(addresses))
    for virtual, tasks in rules.virtual.items():
        if tasks:
            services[Front(virtual.address)] = service((task, 0) for task in tasks)
    return services


def steps(found: Services, new: Services) -> Iterator[Step]:
    """Yield what leads from what the kernel has to what it shall have."""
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
