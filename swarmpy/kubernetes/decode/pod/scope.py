"""What the parts of one pod's manifest know of the rest of it.

How an object names a ConfigMap or a Secret of its namespace.

A port that is given by its number, or by what somebody calls it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from swarmpy.kubernetes.decode.context import Context
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.scalars import as_integer
from swarmpy.pb.specs_pb2 import ConfigSpec, ContainerSpec, VolumeSpec
from swarmpy.pb.types_pb2 import FileReference


def read_port(item: Reader, key: str) -> tuple[int, str]:
    """Return (number, "") or (0, name); (0, "") when nothing is said."""
    text = item.text(key)
    number = as_integer(text)
    if number is None:
        return 0, text
    if not 1 <= number <= 65535:
        item.fault(key, f"found {text}", "a port from 1 to 65535, or the name of one")
        return 1, ""
    return number, ""


def stored(namespace: str, name: str) -> str:
    """Return what an object of a namespace is called in the swarm."""
    return f"{namespace}_{name}"


def read_reference(item: Reader, namespace: str, key: str = "name") -> FileReference:
    """Return the config or secret that `item` names under `key`."""
    name = item.text(key)
    if not name:
        item.fault(key, "is missing", "the name of a ConfigMap or Secret", "write it")
    return FileReference(name=stored(namespace, name))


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
