"""What the parts of one pod's manifest know of the rest of it."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from swarmpy.kubernetes.decode.context import Context
from swarmpy.pb.specs_pb2 import ConfigSpec, ContainerSpec, VolumeSpec


@dataclass(frozen=True, slots=True)
class PodScope:
    context: Context
    owner: str
    """What the object that the pod is of is called in the swarm."""
    namespace: str
    labels: Mapping[str, str]
    annotations: Mapping[str, str]
    claims: Mapping[str, str] = field(default_factory=dict)
    """volumeClaimTemplates of a StatefulSet -> what they are called in the swarm."""
    volumes: list[VolumeSpec] = field(default_factory=list)
    """That the pod itself declares."""
    configs: list[ConfigSpec] = field(default_factory=list)
    """Likewise: what it is told of itself as files."""
    later: list[Callable[[Mapping[str, ContainerSpec]], None]] = field(default_factory=list)
    """What is asked of containers by name, answered when all are read."""
