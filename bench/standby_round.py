"""Compares a standby round with `btrfs send | ssh` between two test hosts.

Run as root: python -m bench.standby_round [--quick] [--rounds 3]
"""

import os
import time
from pathlib import Path
from statistics import median
from typing import Final

from bench.host_swarm import host_swarm, parse_arguments
from bench.process_usage import rss_mb
from bench.replicas import IMAGE
from bench.report import row, title
from bench.volume_move import MIB, TIMEOUT_S, start_sshd
from swarmpy import SyncClient
from swarmpy.pb.standby_pb2 import StandbySnapshot
from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import Host

QUICK_MIB: Final = (32, 128)
FULL_MIB: Final = (32, 128, 512)
POLL_S: Final = 0.02
REWRITE: Final = 'dd if="$1" of="$2/file" bs=1M conv=notrunc,fsync status=none'
SEND: Final = """
btrfs -q subvolume snapshot -r "$1/plain" "$1/plain-$5"
btrfs -q send ${6:+-p "$1/plain-$6"} "$1/plain-$5" |
    ssh -F "$2" "$3" "btrfs -q receive $4 && sync -f $4"
"""


class Bench:
    """A manager and a worker that both run sshd, and a volume on one of them."""

    def __init__(self, cluster: Cluster, client: SyncClient, directory: Path, every_s: int) -> None:
        self._cluster, self._client, self._change = cluster, client, directory / "change"
        self._ssh_config = start_sshd(cluster.hosts, directory)
        self._sent = 0
        manager = cluster.hosts[0]
        policy = f"{{every: {every_s}s, pool_size: 4G}}"
        cluster.swarmpy(manager, "volume", "create", "data", "--scope=pinned", "--standby", policy)
        create = ("service", "create", "--name", "user", "--mount", "data:/data")
        cluster.swarmpy(manager, *create, IMAGE)
        until(lambda: self._snapshot().id, TIMEOUT_S, "the standby has a copy")
        [owner] = client.volume("data").volume.node_ids
        address = next(node.status.address for node in client.nodes().nodes if node.id == owner)
        self._source, self._standby = sorted(cluster.hosts, key=lambda h: h.address != address)
        self._live = self._source.exec(
            "sh", "-c", f"echo {_pool(self._source)}/live/*/data"
        ).strip()
        self._source.exec("btrfs", "subvolume", "create", f"{_pool(self._source)}/plain")
        self._send_over_ssh()

    def measure(self, size_mib: int, rounds: int) -> None:
        title(f"{size_mib} MiB changed")
        plain, own, peaks = [], [], []
        for _ in range(rounds):
            with self._change.open("wb") as file:
                file.writelines(os.urandom(MIB) for _ in range(size_mib))
            own.append(self._round(size_mib, peaks))
            self._rewrite(f"{_pool(self._source)}/plain")
            plain.append(self._send_over_ssh())
        row("btrfs send | ssh", f"{median(plain):.2f} s")
        row("standby round", f"{median(own):.2f} s")
        row("round / send", f"{median(own) / median(plain):.2f}", "1.5")
        peak = ", ".join(f"{max(column):.0f} MB" for column in zip(*peaks, strict=True))
        row("peak RSS of the source, of the standby", peak, "constant")

    def _round(self, size_mib: int, peaks: list[list[float]]) -> float:
        """Change the volume just after a round, and return the duration of the next."""
        ends = (self._source, self._standby)
        daemons = [max(self._cluster.node_pids(host), key=rss_mb) for host in ends]
        earlier = self._snapshot().id
        until(lambda: self._snapshot().id != earlier, TIMEOUT_S, "a round ends")
        earlier = self._snapshot().id
        self._rewrite(self._live)
        deadline_s = time.monotonic() + TIMEOUT_S
        while (snapshot := self._snapshot()).id == earlier:
            assert time.monotonic() < deadline_s, "no round has succeeded"
            peaks.append([rss_mb(pid) for pid in daemons])
            time.sleep(POLL_S)
        took_s = time.time() - snapshot.taken_at_ms / 1000
        assert snapshot.sent_bytes >= size_mib * MIB, "the change took longer than the interval"
        copy = f"{_pool(self._standby)}/snapshots/{snapshot.id}/data"
        assert _checksum(self._standby, copy) == _checksum(self._source, self._live)
        return took_s

    def _send_over_ssh(self) -> float:
        self._sent += 1
        target = (self._standby.address, _pool(self._standby))
        numbers = (self._sent, self._sent - 1 or "")
        arguments = map(str, (_pool(self._source), self._ssh_config, *target, *numbers))
        began_s = time.monotonic()
        self._source.exec("bash", "-eo", "pipefail", "-c", SEND, "bash", *arguments)
        return time.monotonic() - began_s

    def _rewrite(self, directory: str) -> None:
        self._source.exec("sh", "-c", REWRITE, "sh", str(self._change), directory)

    def _snapshot(self) -> StandbySnapshot:
        return self._client.volume("data").volume.standby.snapshot


def _pool(host: Host) -> Path:
    return next(host.root.glob("data/swarmpy-pools/*/mnt"))


def _checksum(host: Host, directory: str) -> str:
    return host.exec("cksum", f"{directory}/file").split()[0]


def main() -> None:
    arguments = parse_arguments(__doc__)
    with host_swarm(workers=1) as (cluster, client, directory):
        bench = Bench(cluster, client, directory, 6 if arguments.quick else 15)
        for size_mib in QUICK_MIB if arguments.quick else FULL_MIB:
            bench.measure(size_mib, arguments.rounds)


if __name__ == "__main__":
    main()
