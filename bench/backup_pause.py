"""Measures how long a backup pauses PostgreSQL under writes, by size and file system.

    scripts/sandbox .venv/bin/python -m bench.backup_pause [--gb 1 10] [--on plain xfs btrfs]

`plain` is the file system of the temporary directory. The others are made in a file there.
The upload follows the pause and takes most of the time, so it omits large files without --upload.
"""

import argparse
import json
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import pairwise
from pathlib import Path
from typing import Final

from bench.report import row, title
from swarmpy import SyncClient
from swarmpy.errors import SwarmPyError
from tests.e2e import hosts
from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import Host, run
from tests.e2e.postgres_image import import_postgres, postgres_bin

TIMEOUT_S: Final = 1800
PAGE_BYTES: Final = 8192
VOLUME: Final = "bench_data"
CLIENTS: Final = 4
TABLE: Final = """
create table accounts (id int, balance int, filler char(500)) with (fillfactor = 10);
insert into accounts select id, 0, '' from generate_series(1, {rows}) id;
alter table accounts add primary key (id);
"""
"""One row on each page. Such a table is quick to fill and to upload, and a pause does not depend
on what the pages contain."""
UPDATE: Final = """\\set id random(1, {rows})
update accounts set balance = balance + 1 where id = :id;
"""
SETTINGS: Final = ("-cwal_level=minimal", "-cmax_wal_senders=0", "-cshared_buffers=16MB")
"""Filling the table writes no log. The small cache makes updates reach the files within seconds."""
RESTIC_WITHOUT_LARGE_FILES: Final = """#!/bin/sh
case " $* " in *" backup "*) set -- "$@" --exclude-larger-than=1M ;; esac
exec {restic} "$@"
"""
CONNECTION: Final = ("--username=postgres", "postgres")


class Bench:
    """One host with a database, and a repository outside the database's file system."""

    def __init__(self, cluster: Cluster, client: SyncClient, options: argparse.Namespace) -> None:
        self._cluster = cluster
        self._client = client
        self._options = options
        [self._host] = cluster.hosts

    def measure(self, gigabytes: float) -> None:
        rows = int(gigabytes * 1e9 / PAGE_BYTES)
        repository = str(self._host.root / "repository")
        self._client.add_repository("bench", repository, "benchmark", state_schedule="off")
        self._deploy()
        self._sql(TABLE.format(rows=rows))
        self._sql("checkpoint")
        size_bytes = int(self._sql("select pg_database_size('postgres')"))
        row("size of the database", f"{size_bytes / 1e9:.1f} GB")
        if self._options.fragment:
            self._fragment()
        with self._writes(rows):
            for number in range(1, self._options.rounds + 1):
                time.sleep(self._options.interval)
                self._back_up(number)
        self._report_writes()
        print(self._cluster.swarmpy(self._host, "status", check=False).stdout)

    def _deploy(self) -> None:
        service = {
            "image": "postgres:test",
            "command": ["/entrypoint", *SETTINGS],
            "ports": ["5432:5432"],
            "volumes": ["data:/data"],
            "healthcheck": {"test": "pg_isready -h 127.0.0.1", "interval": "10s"},
        }
        backup = {"schedule": "@yearly", "pause_limit": self._options.pause_limit}
        stack = {
            "services": {"db": service},
            "volumes": {"data": {}},
            "x-swarmpy": {"backup": backup},
        }
        file = self._host.root / "compose.yaml"
        file.write_text(json.dumps(stack))
        deploy = ("stack", "deploy", "-c", str(file), "bench")
        self._cluster.swarmpy(self._host, *deploy, timeout_s=TIMEOUT_S)

    def _fragment(self) -> None:
        """Overwrite every other page of a cloned table, which can split its extents."""
        self._client.snapshot_volume(VOLUME)
        self._sql("update accounts set balance = 1 where id % 2 = 0")
        self._sql("checkpoint")

    def _back_up(self, number: int) -> None:
        began_s = time.monotonic()
        try:
            pause = f"{self._client.snapshot_volume(VOLUME).paused_s:.2f} s"
        except SwarmPyError as error:
            pause = error.message
        elapsed_s = time.monotonic() - began_s
        figures = f"{pause}, {elapsed_s:.0f} s, {os.getloadavg()[0]:.1f}"
        row(f"backup {number}: pause, duration, load average", figures)

    @contextmanager
    def _writes(self, rows: int) -> Iterator[None]:
        script = self._host.root / "update.sql"
        script.write_text(UPDATE.format(rows=rows))
        command = self._command(
            "pgbench",
            "--no-vacuum",
            f"--client={CLIENTS}",
            f"--rate={self._options.rate}",
            "--time=86400",
            f"--file={script}",
            "--log",
            f"--log-prefix={self._host.root}/commits",
        )
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as writer:
            try:
                yield
                assert writer.poll() is None, "pgbench has ended early"
            finally:
                writer.terminate()

    def _report_writes(self) -> None:
        """The clients' view includes any stall outside the pauses."""
        [log] = self._host.root.glob("commits.*")
        lines = map(str.split, log.read_text().splitlines()[:-1])
        times_s = sorted(int(fields[4]) + int(fields[5]) / 1e6 for fields in lines)
        longest_s = max(later - earlier for earlier, later in pairwise(times_s))
        row("commits per second", f"{len(times_s) / (times_s[-1] - times_s[0]):.0f}")
        row("longest time without a commit", f"{longest_s:.2f} s")

    def _sql(self, statements: str) -> str:
        return run(*self._command("psql", "-Atc", statements), timeout_s=TIMEOUT_S)

    def _command(self, program: str, *arguments: str) -> list[str]:
        path = str(postgres_bin() / program)
        return self._host.inside(path, f"--host={self._host.address}", *arguments, *CONNECTION)


def _attach_disk(host: Host, file_system: str, gigabytes: float) -> None:
    """Put the engine's data on a new file system, which is removed with the host."""
    image = str(host.root / "disk.img")
    run("truncate", f"--size={int(3 * gigabytes) + 6}G", image)
    run(f"mkfs.{file_system}", "-q", image)
    device = run("losetup", "--find", "--show", "--direct-io=on", image).strip()
    try:
        (host.root / "data").mkdir()
        host.exec("mount", device, str(host.root / "data"))
    finally:
        run("losetup", "--detach", device)  # takes effect at the unmount


def measure(file_system: str, gigabytes: float, options: argparse.Namespace) -> None:
    title(f"{gigabytes:g} GB on {file_system}")
    try:
        [host] = hosts.create(1)
        if file_system != "plain":
            _attach_disk(host, file_system, gigabytes)
        host.start_engine()
        import_postgres([host], host.root)
        cluster = Cluster([host])
        cluster.init(host)
        until(lambda: cluster.all_ready(host), 60, "the node is ready")
        with SyncClient.connect(f"unix://{cluster.state_dir(host)}/swarmpy.sock") as client:
            Bench(cluster, client, options).measure(gigabytes)
    finally:
        hosts.down()


def _omit_large_files(directory: Path) -> None:
    wrapper = directory / "restic"
    wrapper.write_text(RESTIC_WITHOUT_LARGE_FILES.format(restic=shutil.which("restic")))
    wrapper.chmod(0o755)
    os.environ["PATH"] = f"{directory}:{os.environ['PATH']}"


def main() -> None:
    file_systems = ["plain", "xfs", "btrfs"]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--gb", type=float, nargs="+", default=[1, 10])
    parser.add_argument("--on", choices=file_systems, nargs="+", default=file_systems)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--rate", type=int, default=300, help="updates per second")
    parser.add_argument("--interval", type=float, default=20, help="seconds before each backup")
    parser.add_argument("--pause-limit", default="10s")
    parser.add_argument("--upload", action="store_true", help="let restic read all files")
    parser.add_argument("--fragment", action="store_true", help="first overwrite every other page")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        if not options.upload:
            _omit_large_files(Path(directory))
        for gigabytes in options.gb:
            for file_system in options.on:
                measure(file_system, gigabytes, options)


if __name__ == "__main__":
    main()
