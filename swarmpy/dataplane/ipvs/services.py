"""Computes the desired IPVS services, and the steps to reach them from the current ones. Pure.

A VIP forwards every port to its tasks, which IPVS supports only for firewall-mark services. The
mark is the address itself (`chains.py`).

A removed task gets weight 0 and is kept until its connections close, because IPVS drops the packets
of a deleted destination.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from swarmpy.core.model.protocol import UDP
from swarmpy.core.network.routing import Listener
from swarmpy.core.network.session_affinity import AffinityTable
from swarmpy.dataplane.nftables.desired import Rules, hop_targets

ROUND_ROBIN: Final = "wrr"
SOURCE_HASH: Final = "mh"
"""Maglev hashing of the client's address."""


@dataclass(frozen=True, slots=True)
class ServiceKey:
    """Identifies an IPVS virtual service: one port of an address, or every port of a VIP."""

    address: str
    listener: Listener | None = None


type Destination = tuple[str, int]
"""Address and port of a task. Port 0 keeps the port that the client requested."""


@dataclass(frozen=True, slots=True)
class Service:
    """The scheduler and destinations of a virtual service."""

    scheduler: str
    weights: Mapping[Destination, int]
    """A destination with weight 0 gets no new connections."""
    active: Mapping[Destination, int]
    """Active connections per destination. Empty in the desired state."""


type Services = Mapping[ServiceKey, Service]


@dataclass(frozen=True, slots=True)
class Step:
    """One request to the kernel. Without `destination`, it applies to the service itself."""

    verb: str
    """"add", "set" or "del"."""
    key: ServiceKey
    scheduler: str = ""
    destination: Destination | None = None
    weight: int = 1


def desired_services(
    rules: Rules, addresses: Collection[str], scheduler: str = ROUND_ROBIN
) -> Services:
    """Return the desired services for a host with these addresses.

    `scheduler` is used for services without session affinity.
    """

    def service(destinations: Iterable[Destination]) -> Service:
        if isinstance(destinations, AffinityTable):
            return Service(SOURCE_HASH, dict.fromkeys(sorted(set(destinations)), 1), {})
        return Service(scheduler, Counter(sorted(destinations)), {})

    services = {
        ServiceKey(port.address, port.listener): service(targets)
        for port, targets in rules.ports.items()
        if port.address not in rules.external or port.address in addresses
    }
    for listener, hops in rules.published.items():
        shared = service(hop_targets(hops))
        services.update((ServiceKey(address, listener), shared) for address in sorted(addresses))
    for virtual, tasks in rules.virtual.items():
        if tasks:
            services[ServiceKey(virtual.address)] = service((task, 0) for task in tasks)
    return services


def steps(current: Services, new: Services) -> Iterator[Step]:
    """Yield the steps from the kernel's current services to the desired ones."""
    for key, service in new.items():
        yield from _additions(key, current.get(key), service)
    for key, service in current.items():
        yield from _removals(key, service, new.get(key))


def _additions(key: ServiceKey, before: Service | None, service: Service) -> Iterator[Step]:
    if before is None:
        yield Step("add", key, service.scheduler)
    elif before.scheduler != service.scheduler:
        yield Step("set", key, service.scheduler)
    weights = {} if before is None else before.weights
    for destination, weight in service.weights.items():
        if weights.get(destination) != weight:
            yield Step(
                "set" if destination in weights else "add",
                key,
                destination=destination,
                weight=weight,
            )


def _removals(key: ServiceKey, service: Service, after: Service | None) -> Iterator[Step]:
    drains = key.listener is None or key.listener.protocol != UDP
    is_busy = False
    for destination, weight in service.weights.items():
        if after is not None and destination in after.weights:
            continue
        if not drains or not service.active.get(destination):
            yield Step("del", key, destination=destination)
            continue
        is_busy = True
        if weight:
            yield Step("set", key, destination=destination, weight=0)
    if after is None and not is_busy:
        yield Step("del", key)
