"""Compares `swarmpy volume move` with `tar | ssh` between two test hosts.

Run as root: python -m bench.volume_move [--quick] [--rounds 3]
"""

import contextlib
import os
import shutil
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from statistics import median
from typing import Final

from bench.host_swarm import host_swarm, parse_arguments
from bench.process_usage import rss_mb
from bench.replicas import IMAGE
from bench.report import row, title
from swarmpy import SyncClient
from swarmpy.pb.objects_pb2 import Volume
from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import Host, run, run_detached

MIB: Final = 1 << 20
FILES_PER_DIRECTORY: Final = 500
TIMEOUT_S: Final = 600
SETTLE_S: Final = 2.5
"""A move reads a file again in every pass if it changed in the last 2 s."""
WRITER: Final = "trap exit TERM; while :; do date >>/data/log; sleep 0.1; done"
SSHD_CONFIG: Final = """
HostKey {directory}/key
AuthorizedKeysFile {directory}/key.pub
PidFile {root}/sshd.pid
StrictModes no
UsePAM no
"""
COPY: Final = 'tar -C "$1" --xattrs -Scf - . | ssh -F "$2" "$3" "tar -C $4 --xattrs -xpf -"'


@dataclass(frozen=True, slots=True)
class DataSet:
    files: int
    file_bytes: int

    def __str__(self) -> str:
        size = self.file_bytes
        each = f"{size // MIB} MiB" if size >= MIB else f"{size // 1024} KiB"
        return f"{self.files:,} files of {each}"

    def write(self, directory: Path) -> None:
        block = min(self.file_bytes, MIB)
        for number in range(self.files):
            parent = directory / str(number // FILES_PER_DIRECTORY)
            parent.mkdir(exist_ok=True)
            with (parent / str(number)).open("wb") as file:
                file.writelines(os.urandom(block) for _ in range(self.file_bytes // block))


QUICK: Final = (DataSet(4, 128 * MIB), DataSet(20_000, 8192))
FULL: Final = (DataSet(2, 128 * MIB), DataSet(16, 128 * MIB), DataSet(50_000, 8192))


class Bench:
    """A manager and a worker that both run sshd."""

    def __init__(self, cluster: Cluster, client: SyncClient, ssh_config: Path) -> None:
        self._cluster = cluster
        self._client = client
        self._ssh_config = ssh_config
        ids = {node.status.address: node.id for node in client.nodes().nodes}
        self._node_ids = {host: ids[host.address] for host in cluster.hosts}

    def measure(self, data: DataSet, rounds: int) -> None:
        title(str(data))
        self._swarmpy("volume", "create", "data", "--scope", "pinned")
        create = ("service", "create", "--name", "writer", "--mount", "data:/data")
        self._swarmpy(*create, "--entrypoint", "sh", IMAGE, "--", "-c", WRITER)
        self._scale(0)
        data.write(self._directory(self._ends()[0]))
        copies, durable_copies, moves, peaks = [], [], [], []
        for _ in range(rounds):
            copy_s, durable_s = self._tar_over_ssh()
            copies.append(copy_s)
            durable_copies.append(durable_s)
            with self._sampling_memory(peaks):
                moves.append(self._move())
        row("tar | ssh", f"{median(copies):.2f} s")
        row("tar | ssh, then sync", f"{median(durable_copies):.2f} s")
        row("volume move", f"{median(moves):.2f} s")
        row("move / tar", f"{median(moves) / median(copies):.2f}", "1.5")
        row("move / tar with sync", f"{median(moves) / median(durable_copies):.2f}")
        row("peak RSS of the manager, of the worker", _peaks(peaks), "constant")
        self._scale(1)
        row("volume move with a running writer", f"{self._move():.2f} s")
        move = self._volume().move
        times_ms = (
            move.started_at_ms,
            move.stopped_at_ms,
            move.switched_at_ms,
            move.progressed_at_ms,
        )
        phases = ", ".join(f"{(end - start) / 1e3:.2f} s" for start, end in pairwise(times_ms))
        row("its live copy, stop to switch, switch to healthy", phases)
        self._scale(0)
        self._swarmpy("service", "rm", "writer")
        self._swarmpy("volume", "rm", "--force", "data")
        until(lambda: not self._client.volumes(), TIMEOUT_S, "the volume is removed")

    def _tar_over_ssh(self) -> tuple[float, float]:
        """Return the time of the copy, and the time until it is also on disk."""
        source, target = self._ends()
        copy = target.root / "copy"
        copy.mkdir()
        _settle()
        began_s = time.monotonic()
        arguments = (self._directory(source), self._ssh_config, target.address, copy)
        argv = ("bash", "-o", "pipefail", "-c", COPY, "bash", *map(str, arguments))
        source.exec(*argv, timeout_s=TIMEOUT_S)
        copy_s = time.monotonic() - began_s
        run("sync", "--file-system", str(copy), timeout_s=TIMEOUT_S)
        durable_s = time.monotonic() - began_s
        shutil.rmtree(copy)
        return copy_s, durable_s

    def _move(self) -> float:
        """Return the time of the command, after checking the result against the source."""
        source, target = self._ends()
        before = _listing(self._directory(source))
        _settle()
        began_s = time.monotonic()
        self._swarmpy("volume", "move", "data", self._node_ids[target])
        took_s = time.monotonic() - began_s
        assert _listing(self._directory(target)) == before, "the copy differs"
        until(lambda: not self._volume().copies, TIMEOUT_S, "the source is removed")
        return took_s

    @contextlib.contextmanager
    def _sampling_memory(self, samples: list[list[float]]) -> Iterator[None]:
        daemons = [max(self._cluster.node_pids(host), key=rss_mb) for host in self._cluster.hosts]
        done = threading.Event()

        def sample() -> None:
            while not done.wait(0.05):
                samples.append([rss_mb(pid) for pid in daemons])

        thread = threading.Thread(target=sample)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()

    def _swarmpy(self, *argv: str) -> None:
        self._cluster.swarmpy(self._cluster.hosts[0], *argv, timeout_s=TIMEOUT_S)

    def _scale(self, replicas: int) -> None:
        self._swarmpy("service", "scale", f"writer={replicas}")
        until(lambda: len(self._client.volume("data").tasks) == replicas, TIMEOUT_S, "it scales")

    def _volume(self) -> Volume:
        return self._client.volume("data").volume

    def _ends(self) -> list[Host]:
        """Return the host that has the volume, and the other one."""
        owners = self._volume().node_ids
        return sorted(self._cluster.hosts, key=lambda host: self._node_ids[host] not in owners)

    def _directory(self, host: Host) -> Path:
        return host.root / f"data/volumes/data.{self._volume().id}/_data"


def _settle() -> None:
    os.sync()
    time.sleep(SETTLE_S)


def _listing(directory: Path) -> str:
    """Return the checksum of every file of the data set."""
    script = 'cd "$1"; find . -type f ! -name log -exec cksum {} + | sort'
    return run("sh", "-c", script, "sh", str(directory), timeout_s=TIMEOUT_S)


def _peaks(samples: list[list[float]]) -> str:
    return ", ".join(f"{max(column):.0f} MB" for column in zip(*samples, strict=True))


def start_sshd(all_hosts: list[Host], directory: Path) -> Path:
    """Start sshd on each host with its default ciphers, and return the client's configuration."""
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(directory / "key"))
    (directory / "known_hosts").write_text(f"* {(directory / 'key.pub').read_text()}")
    for host in all_hosts:
        config = host.root / "sshd_config"
        config.write_text(SSHD_CONFIG.format(directory=directory, root=host.root))
        host.exec("mkdir", "-p", "/run/sshd")
        argv = host.inside(shutil.which("sshd") or "/usr/sbin/sshd", "-De", "-f", str(config))
        run_detached(argv, host.root / "sshd.log")
        until((host.root / "sshd.pid").exists, 30, "sshd listens")
    path = directory / "ssh_config"
    path.write_text(
        f"BatchMode yes\nIdentityFile {directory}/key\nUserKnownHostsFile {directory}/known_hosts\n"
    )
    return path


def main() -> None:
    arguments = parse_arguments(__doc__)
    with host_swarm(workers=1) as (cluster, client, directory):
        bench = Bench(cluster, client, start_sshd(cluster.hosts, directory))
        for data in QUICK if arguments.quick else FULL:
            bench.measure(data, arguments.rounds)


if __name__ == "__main__":
    main()
