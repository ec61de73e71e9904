"""Looks up volumes by name."""

from __future__ import annotations

from swarmpy.core.model.volumes import (
    VolumeLookup,
)
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.store.view import View


def volume_finder(view: View) -> VolumeLookup:
    """Return a function that looks up a volume by name, ignoring those being removed."""

    def find(name: str) -> Volume | None:
        named = sorted(view.volumes.by("name", name), key=lambda volume: volume.spec.name != name)
        return next((volume for volume in named if not volume.removing), None)

    return find
