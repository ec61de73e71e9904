"""Says what became of each object of a manifest, in kubectl's words."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from swarmpy.kubernetes.decode.asked import AskedObject
from swarmpy.pb.control_pb2 import StackChange

MISSING = "not found"
WORDS = {
    "created": "created",
    "updated": "configured",
    "unchanged": "unchanged",
    "removed": "deleted",
    "missing": MISSING,
}


def results(
    objects: Iterable[AskedObject], changes: Iterable[StackChange]
) -> Iterator[tuple[str, str]]:
    """Yield ("deployment.apps/web", "created") for each object. What became of it is what became of
    the first thing that it is in the swarm; or it was changed, if another one was.
    """
    actions = {(change.kind, change.name): change.action for change in changes}
    for one in objects:
        parts = [(part.kind, part.name) for part in one.parts]
        first, *others = [actions[part] for part in parts if part in actions] or ["unchanged"]
        is_changed = first == "unchanged" and set(others) - {"unchanged"}
        yield f"{one.kind}/{one.name}", WORDS["updated" if is_changed else first]
