"""Turns an engine error that repeats into a fault of the node. Its callers only retry."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from swarmpy.core.container.step import RETRY_MAX_S
from swarmpy.core.model.node import ENGINE_ERROR
from swarmpy.pb.objects_pb2 import NodeFault

FAILURES_MIN: Final = 3
DURATION_MIN_S: Final = 10.0
RESOLVED_AFTER_S: Final = RETRY_MAX_S + 10
"""A success alone resolves nothing, because the call may have been for another container."""
FORGOTTEN_AFTER_S: Final = 120.0
"""Longer than a retry's delay and a call's timeout together."""
REMEDY: Final = "see the engine's log on that host: journalctl -u docker; the node keeps retrying"


@dataclass(slots=True)
class _Series:
    """The failures with one message."""

    action: str
    first_s: float
    last_s: float
    failures: int = 0
    lifetime_s: float = FORGOTTEN_AFTER_S


class RepeatedErrors:
    def __init__(self, monotonic: Callable[[], float]) -> None:
        self._monotonic = monotonic
        self._by_message: dict[str, _Series] = {}

    def record_failure(self, action: str, message: str) -> None:
        self._expire()
        now_s = self._monotonic()
        series = self._by_message.setdefault(message, _Series(action, now_s, now_s))
        series.failures += 1
        series.last_s = now_s
        series.lifetime_s = FORGOTTEN_AFTER_S

    def record_success(self, action: str) -> None:
        for series in self._by_message.values():
            if series.action == action:
                series.lifetime_s = RESOLVED_AFTER_S

    def clear(self) -> None:
        self._by_message.clear()

    def faults(self) -> list[NodeFault]:
        """Return the oldest error that still repeats, if there is one."""
        self._expire()
        for message, series in self._by_message.items():
            if series.failures >= FAILURES_MIN and series.last_s - series.first_s >= DURATION_MIN_S:
                cause = f"a call to the engine keeps failing: {message}"
                return [NodeFault(reason=ENGINE_ERROR, cause=cause, remedy=REMEDY)]
        return []

    def _expire(self) -> None:
        now_s = self._monotonic()
        self._by_message = {
            message: series
            for message, series in self._by_message.items()
            if now_s - series.last_s < series.lifetime_s
        }
