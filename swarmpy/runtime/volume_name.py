"""Maps swarm volumes to their names on a node."""

from __future__ import annotations

from swarmpy.core.model.volumes import engine_name
from swarmpy.pb.objects_pb2 import Volume


def volume_name(volume: Volume) -> str:
    """Return the engine's name for a volume."""
    return engine_name(volume)


def volume_id(name: str) -> str:
    """Return the id in the name of a pinned or slot volume, or "" if the name has no such part."""
    _, dot, suffix = name.rpartition(".")
    return suffix if dot else ""
