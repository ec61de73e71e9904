"""The inputs to scheduling other than nodes and tasks: services and cluster settings."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field

from swarmpy.core.model.volumes import VolumeLookup, no_volume
from swarmpy.pb.objects_pb2 import Service, Stack, Task
from swarmpy.pb.types_pb2 import PLACEMENT_STRATEGY_SPREAD, PlacementStrategy


@dataclass(frozen=True, slots=True)
class StackLookup:
    """What colocation.py reads, by id. With the defaults, no stack is colocated."""

    find_stack: Callable[[str], Stack | None] = lambda _id: None
    find_service: Callable[[str], Service | None] = lambda _id: None
    services_of: Callable[[str], Iterable[Service]] = lambda _id: ()
    tasks_of: Callable[[str], Iterable[Task]] = lambda _id: ()
    find_volume: VolumeLookup = no_volume
    neighbors: Callable[[Service], Iterable[Service]] = lambda _service: ()
    """Returns at least the sites of a proxy, or the proxies of a site."""

    def planned(self, stack: Stack, services: Iterable[Service], find: VolumeLookup) -> StackLookup:
        """Return the lookup for one stack, as it will be with these services."""
        own = {row.id: row for row in services}

        def neighbors(service: Service) -> list[Service]:
            return [*own.values(), *(x for x in self.neighbors(service) if x.stack_id != stack.id)]

        return StackLookup(
            lambda _: stack, own.get, lambda _: own.values(), self.tasks_of, find, neighbors
        )


@dataclass(frozen=True, slots=True)
class SchedulingContext:
    """The services and cluster settings that a scheduling decision depends on."""

    strategy: PlacementStrategy.ValueType = PLACEMENT_STRATEGY_SPREAD
    """The default for services that do not set a strategy."""
    services: Mapping[str, Service] = field(default_factory=dict)
    """Keyed by id. Affinity terms select services by name or labels."""
    stacks: StackLookup = field(default_factory=StackLookup)


EMPTY_CONTEXT = SchedulingContext()
