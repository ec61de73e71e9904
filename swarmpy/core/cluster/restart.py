"""Tracks the grace periods of nodes that have announced a planned restart."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from swarmpy.pb.objects_pb2 import Node, Volume

RESTART_GRACE_S: Final = 60.0
"""How long a restarting node stays ready without a session."""


@dataclass(frozen=True, slots=True)
class Restart:
    """An announcement, as one leader sees it."""

    announced_ms: int
    """Identifies the announcement. It is another manager's time, so it is never compared."""
    noticed_s: float
    """The leader's monotonic time when it first saw the announcement."""

    def is_expired(self, now_s: float) -> bool:
        return now_s - self.noticed_s >= RESTART_GRACE_S


def next_restarts(
    known: Mapping[str, Restart], nodes: Iterable[Node], now_s: float
) -> dict[str, Restart]:
    """Return the stored announcements by node id. A new one begins its grace period at `now_s`."""
    restarts = {}
    for node in nodes:
        if announced_ms := node.status.restart_announced_ms:
            before = known.get(node.id)
            is_known = before is not None and before.announced_ms == announced_ms
            restarts[node.id] = known[node.id] if is_known else Restart(announced_ms, now_s)
    return restarts


def failed_daemon_grace_s(node_id: str, volumes: Iterable[Volume]) -> float:
    """Return how long a node stays ready after its daemon has failed. It delays no failover."""
    leases = (volume.standby.lease.terms for volume in volumes)
    limits_s = (terms.failover_after_s for terms in leases if terms.source_node_id == node_id)
    return min((RESTART_GRACE_S, *limits_s))
