"""The filter on what a node has and no engine counts, such as GPUs."""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.core.container.devices import ALL
from swarmpy.core.scheduler.filters.base import Filter, Need
from swarmpy.core.scheduler.node_info import NodeTally


class GenericResources(Filter):
    """The node has as many left of what it says it has as the task reserves."""

    name = "generic-resources"

    def asked(self, need: Need) -> bool:
        return bool(need.generic)

    def passes(self, need: Need, on: NodeTally) -> bool:
        return all(_is_free(kind, count, on) for kind, count in need.generic)

    def wish(self, need: Need) -> str:
        return _counted(need.generic)

    def sentence(self, need: Need, on: NodeTally) -> str:
        return "; ".join(
            f"needs {_counted([(kind, count)])}; {_stock(kind, on)}" for kind, count in need.generic
        )

    def help(self, need: Need, on: NodeTally) -> str:
        missing = [(kind, count) for kind, count in need.generic if not _is_free(kind, count, on)]
        if all(_is_there(kind, count, on) for kind, count in missing):
            return f"make room for {_counted(missing)} on {on.name}, or reserve less"
        wanted = " ".join(
            f"--generic-resource {kind}={1 if count >= ALL else count}"
            for kind, count in need.generic
        )
        return f"add a node with swarmpy join {wanted}, or reserve less"


def _is_free(kind: str, count: int, on: NodeTally) -> bool:
    if count >= ALL:
        return kind in on.generic_in_all and kind not in on.generic
    return on.generic.get(kind, 0) + count <= on.generic_in_all.get(kind, 0)


def _is_there(kind: str, count: int, on: NodeTally) -> bool:
    """Say whether the node would have enough if nobody else reserved any."""
    return kind in on.generic_in_all if count >= ALL else count <= on.generic_in_all.get(kind, 0)


def _stock(kind: str, on: NodeTally) -> str:
    if kind not in on.generic_in_all:
        return "the node has none"
    in_all = on.generic_in_all[kind]
    return f"{max(0, in_all - on.generic.get(kind, 0))} of {in_all} are free"


def _counted(generic: Iterable[tuple[str, int]]) -> str:
    return " and ".join(f"{'all' if count >= ALL else count} {kind}" for kind, count in generic)
