"""From `kill -9` of the leader to the next commit, with default timeouts."""

import statistics

from bench.raft.etcd import Etcd
from bench.raft.ours import RaftCluster
from bench.raft.report import row


async def failover(ours: RaftCluster, etcd: Etcd, kills: int) -> None:
    ours_s: list[float] = []
    etcd_s: list[float] = []
    for _ in range(kills):
        ours_s.append(await ours.fail_over())
        etcd_s.append(await etcd.fail_over())
    ratio = statistics.median(ours_s) / statistics.median(etcd_s)
    row(f"{kills} kills of the leader", _format(ours_s), _format(etcd_s), ratio, "<= 1.5 s, <= 1x")


def _format(times_s: list[float]) -> str:
    middle = statistics.median(times_s)
    return f"median {middle:.2f} s ({min(times_s):.2f} to {max(times_s):.2f})"
