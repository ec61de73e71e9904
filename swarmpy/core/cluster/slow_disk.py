"""Decides when the disk of a node's state directory is slow, and describes it.

Nodes announce a slow disk by gossip too, because it can keep the managers from storing anything.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from swarmpy.pb.gossip_pb2 import GossipEndpoint, SlowDisk
from swarmpy.pb.objects_pb2 import NodeFault

SLOW_DISK: Final = "SlowDisk"
SLOW_S: Final = 1.0
"""Raft's minimum election timeout. With slower writes, managers may not elect a leader."""
SLOW_WRITES: Final = 3
"""So many writes in a row must be slow. An image pull often delays one."""
STALLED_S: Final = 10.0
REMEDY: Final = (
    "check that disk and what else uses it, with dmesg and iostat -x 1 on that host; "
    "the node continues by itself, and a restart does not help"
)
ANNOUNCEMENTS: Final = "slow-disk"


def slow_write_s(finished_s: Sequence[float], pending_s: float) -> float:
    """Return how long a write takes on a slow disk, or 0 if the disk is not slow.

    `finished_s` are the durations of the latest writes, and `pending_s` that of the current one.
    """
    if pending_s >= STALLED_S:
        return pending_s
    latest_s = finished_s[-SLOW_WRITES:]
    is_slow = len(latest_s) == SLOW_WRITES and min(latest_s) >= SLOW_S
    return latest_s[-1] if is_slow else 0.0


def is_stalled(disk: SlowDisk | None) -> bool:
    return disk is not None and disk.write_s >= STALLED_S


def describe(disk: SlowDisk) -> str:
    state = "stalled" if is_stalled(disk) else "slow"
    return f"the disk of {disk.path} is {state}: a write has taken {disk.write_s} s"


def fault_of(disk: SlowDisk) -> NodeFault:
    return NodeFault(
        reason=SLOW_DISK, cause=describe(disk), remedy=REMEDY, blocks_tasks=is_stalled(disk)
    )


def announcement(node_id: str, disk: SlowDisk) -> GossipEndpoint:
    return GossipEndpoint(network_id=ANNOUNCEMENTS, task_id=node_id, slow_disk=disk)


def announced(endpoints: Iterable[GossipEndpoint]) -> dict[str, SlowDisk]:
    """Return the slow disks among gossiped endpoints, by node id."""
    return {one.owner_id: one.slow_disk for one in endpoints if one.network_id == ANNOUNCEMENTS}
