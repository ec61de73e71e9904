"""A member with 100,000 entries in its log and no snapshot: its memory, and its start."""

import statistics

from bench.process_usage import rss_mb
from bench.raft.etcd import Etcd
from bench.raft.ours import RaftCluster
from bench.raft.report import row

ENTRIES = 100_000


async def recovery(ours: RaftCluster, etcd: Etcd, restarts: int) -> None:
    """`ours` must be set to take no snapshots; etcd takes its first after 100,000 entries."""
    await ours.fill(ENTRIES)
    await etcd.fill(ENTRIES)
    our_value, etcd_value = (
        statistics.median(map(rss_mb, system.pids())) for system in (ours, etcd)
    )
    row(
        "memory of a member",
        f"{our_value:.0f} MB",
        f"{etcd_value:.0f} MB",
        our_value / etcd_value,
        "<= 1x",
    )
    taken_s = [
        [await system.restart_follower() for _ in range(restarts)] for system in (ours, etcd)
    ]
    our_value, etcd_value = (statistics.median(times_s) for times_s in taken_s)
    row(
        "restart and catch up",
        f"{our_value:.2f} s",
        f"{etcd_value:.2f} s",
        our_value / etcd_value,
        "<= 2 s",
    )
