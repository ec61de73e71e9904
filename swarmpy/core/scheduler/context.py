"""The inputs to scheduling other than nodes and tasks: services and cluster settings."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from swarmpy.pb.objects_pb2 import Service
from swarmpy.pb.types_pb2 import PLACEMENT_STRATEGY_SPREAD, PlacementStrategy


@dataclass(frozen=True, slots=True)
class SchedulingContext:
    """The services and cluster settings that a scheduling decision depends on."""

    strategy: PlacementStrategy.ValueType = PLACEMENT_STRATEGY_SPREAD
    """The default for services that do not set a strategy."""
    services: Mapping[str, Service] = field(default_factory=dict)
    """Keyed by id. Affinity terms select services by name or labels."""


EMPTY_CONTEXT = SchedulingContext()
