"""Maps swarm volumes to their names on a node."""

from __future__ import annotations

from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_NODE


def volume_name(volume: Volume) -> str:
    """Return the engine's name for a volume.

    A node-scoped volume keeps its own name, as in Swarm. Other volumes are unique in the swarm and
    get their id as a suffix, so that there are no collisions between nodes that share an engine or
    with an earlier volume of the same name.
    """
    if volume.spec.scope == VOLUME_SCOPE_NODE:
        return volume.spec.name
    return f"{volume.spec.name}.{volume.id}"


def volume_id(name: str) -> str:
    """Return the id in the name of a pinned or slot volume, or "" if the name has no such part."""
    _, dot, suffix = name.rpartition(".")
    return suffix if dot else ""
