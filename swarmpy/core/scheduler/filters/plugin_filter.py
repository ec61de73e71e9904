"""The filter on the plugins of a node's engine."""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.core.scheduler.filters.base import Filter, Need
from swarmpy.core.scheduler.node_info import NodeTally


class Plugins(Filter):
    """The engine has the drivers that the task's logs and volumes need, or does not say."""

    name = "plugins"

    def asked(self, need: Need) -> bool:
        return bool(need.plugins)

    def passes(self, need: Need, on: NodeTally) -> bool:
        return not _missing(need, on)

    def wish(self, need: Need) -> str:
        return _shown(need.plugins)

    def sentence(self, need: Need, on: NodeTally) -> str:
        missing = _missing(need, on)
        return f"needs {self.wish(need)}; " + (
            f"its engine has no {_shown(missing)}" if missing else "its engine has it"
        )

    def help(self, need: Need, on: NodeTally) -> str:
        return f"install {_shown(_missing(need, on))} on {on.name}, or choose another driver"


def _missing(need: Need, on: NodeTally) -> frozenset[str]:
    has = on.node.description.plugins
    return need.plugins.difference(has) if has else frozenset()


def _shown(plugins: Iterable[str]) -> str:
    """Return "log driver journald and volume driver nfs"."""
    return " and ".join(name.replace("/", " driver ", 1) for name in sorted(plugins))
