"""Compares an incremental `swarmpy volume backup` with plain restic on the volume's directory.

Run as root: python -m bench.volume_backup [--quick] [--rounds 3]
"""

import os
import threading
import time
from collections.abc import Callable
from pathlib import Path
from statistics import median
from typing import Final

from bench.host_swarm import host_swarm, parse_arguments
from bench.process_usage import rss_mb
from bench.replicas import IMAGE
from bench.report import row, title
from bench.volume_move import MIB, SETTLE_S, TIMEOUT_S, WRITER, DataSet
from swarmpy import SyncClient
from swarmpy.pb.backups_pb2 import BackupProgress
from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import run

QUICK: Final = (DataSet(16, 32 * MIB), DataSet(10_000, 8192))
FULL: Final = (DataSet(16, 32 * MIB), DataSet(64, 32 * MIB), DataSet(50_000, 8192))
CHANGED_EVERY: Final = 4
"""Each round rewrites a quarter of every fourth file."""
PASSWORD: Final = "benchmark"


class Bench:
    """One host, and two repositories on its disk: one for SwarmPy and one for plain restic."""

    def __init__(self, cluster: Cluster, client: SyncClient) -> None:
        self._cluster = cluster
        self._client = client
        [self._host] = cluster.hosts
        self._daemon = max(cluster.node_pids(self._host), key=rss_mb)
        client.add_repository(
            "bench", str(self._host.root / "ours"), PASSWORD, state_schedule="off"
        )
        self._restic("plain", "init")

    def measure(self, data: DataSet, rounds: int) -> None:
        title(str(data))
        self._swarmpy("volume", "create", "data", "--scope", "pinned", "--backup", _POLICY)
        create = ("service", "create", "--name", "writer", "--mount", "data:/data")
        self._swarmpy(*create, "--entrypoint", "sh", IMAGE, "--", "-c", WRITER)
        volume_id = self._client.volume("data").volume.id
        directory = self._host.root / f"data/volumes/data.{volume_id}/_data"
        data.write(directory)
        results: list[BackupProgress] = []
        plain, ours, peaks = [], [], [0.0]

        def back_up() -> None:
            results.append(self._client.snapshot_volume("data"))

        for _ in range(rounds + 1):
            plain.append(_timed(lambda: self._restic("plain", "backup", str(directory))))
            ours.append(_timed(lambda: self._sampling_memory(back_up, peaks)))
            expected = {path: hash(path.read_bytes()) for path in sorted(directory.glob("0/*"))[:2]}
            _change(directory, data)
        for path, digest in expected.items():
            name, copy = f"/{path.relative_to(directory)}", self._host.root / "restored"
            snapshot_id = results[-1].snapshot.id
            self._restic("ours", "restore", snapshot_id, "--include", name, "--target", str(copy))
            assert hash((copy / name[1:]).read_bytes()) == digest, "the backup differs"
        row("first backup: restic, SwarmPy", f"{plain[0]:.2f} s, {ours[0]:.2f} s")
        row("incremental: restic", f"{median(plain[1:]):.2f} s")
        row("incremental: SwarmPy", f"{median(ours[1:]):.2f} s")
        row("SwarmPy / restic", f"{median(ours[1:]) / median(plain[1:]):.2f}", "1.2")
        row("pause", f"{median(result.paused_s for result in results[1:]):.2f} s")
        row("peak RSS of the daemon", f"{max(peaks):.0f} MB", "constant")
        self._swarmpy("service", "rm", "writer")
        until(lambda: not self._client.volume("data").tasks, TIMEOUT_S, "the writer stops")
        self._swarmpy("volume", "rm", "--force", "data")
        until(lambda: not self._client.volumes(), TIMEOUT_S, "the volume is removed")

    def _sampling_memory(self, work: Callable[[], None], samples: list[float]) -> None:
        done = threading.Event()

        def sample() -> None:
            while not done.wait(0.05):
                samples.append(rss_mb(self._daemon))

        thread = threading.Thread(target=sample)
        thread.start()
        try:
            work()
        finally:
            done.set()
            thread.join()

    def _restic(self, repository: str, *argv: str) -> None:
        root = self._host.root
        flags = ("--quiet", "--repo", str(root / repository), "--cache-dir", str(root / "cache"))
        run("env", f"RESTIC_PASSWORD={PASSWORD}", "restic", *flags, *argv, timeout_s=TIMEOUT_S)

    def _swarmpy(self, *argv: str) -> None:
        self._cluster.swarmpy(self._host, *argv, timeout_s=TIMEOUT_S)


_POLICY: Final = '{schedule: "@yearly", pause_limit: 60s}'


def _change(directory: Path, data: DataSet) -> None:
    for path in sorted(directory.glob("*/*"))[::CHANGED_EVERY]:
        with path.open("r+b") as file:
            file.write(os.urandom(data.file_bytes // 4))


def _timed(work: Callable[[], None]) -> float:
    os.sync()
    time.sleep(SETTLE_S)
    began_s = time.monotonic()
    work()
    return time.monotonic() - began_s


def main() -> None:
    arguments = parse_arguments(__doc__)
    with host_swarm(workers=0) as (cluster, client, _):
        bench = Bench(cluster, client)
        for data in QUICK if arguments.quick else FULL:
            bench.measure(data, arguments.rounds)


if __name__ == "__main__":
    main()
