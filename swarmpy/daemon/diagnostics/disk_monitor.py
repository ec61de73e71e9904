"""Measures how long the disk of the state directory takes to store a write."""

import asyncio
import os
import tempfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Final

import structlog

from swarmpy.concurrency.ticks import next_tick
from swarmpy.core.cluster.slow_disk import SLOW_WRITES, fault_of, is_stalled, slow_write_s
from swarmpy.interfaces import Clock
from swarmpy.pb.gossip_pb2 import SlowDisk
from swarmpy.pb.objects_pb2 import NodeFault

log = structlog.get_logger()

INTERVAL_S: Final = 5.0


def write_probe(directory: Path) -> None:
    """Write and sync a file without a name. A full or damaged disk is reported elsewhere."""
    with suppress(OSError), tempfile.TemporaryFile(dir=directory, buffering=0) as file:
        file.write(b"probe")
        os.fsync(file.fileno())


class DiskMonitor:
    """Its own writes show a stall also while the node has nothing to store, or another waits."""

    def __init__(
        self, directory: Path, clock: Clock, write: Callable[[Path], object] = write_probe
    ) -> None:
        self._directory = directory
        self._clock = clock
        self._write = write
        self._finished_s: tuple[float, ...] = ()
        self._began_s: float | None = None
        """When the write in progress began. The thread sets it and `_finished_s`."""
        self._announced: SlowDisk | None = None
        self.on_change: Callable[[], None] = lambda: None
        """Called at most once in each interval."""

    def slow_disk(self) -> SlowDisk | None:
        """Return the disk if it is slow now."""
        began_s = self._began_s
        pending_s = 0.0 if began_s is None else self._clock.monotonic() - began_s
        write_s = slow_write_s(self._finished_s, pending_s)
        return SlowDisk(path=str(self._directory), write_s=int(write_s)) if write_s else None

    def faults(self) -> list[NodeFault]:
        disk = self.slow_disk()
        return [] if disk is None else [fault_of(disk)]

    async def run(self) -> None:
        """Measure until cancelled."""
        thread = ThreadPoolExecutor(1, "disk monitor")  # a stall can occupy all shared threads
        try:
            write = None
            while True:
                if write is None or write.done():
                    write = asyncio.get_running_loop().run_in_executor(thread, self.measure)
                await next_tick(self._clock, INTERVAL_S)
                self._announce(self.slow_disk())
        finally:
            thread.shutdown(wait=False)

    def measure(self) -> None:
        """Time one write. It blocks."""
        self._began_s = began_s = self._clock.monotonic()
        self._write(self._directory)
        self._finished_s = (*self._finished_s, self._clock.monotonic() - began_s)[-SLOW_WRITES:]
        self._began_s = None

    def _announce(self, disk: SlowDisk | None) -> None:
        before, self._announced = self._announced, disk
        if disk == before:
            return
        self.on_change()
        if disk is None:
            log.info("disk_recovered", path=str(self._directory))
        elif before is None or is_stalled(disk) != is_stalled(before):
            log.warning("disk_slow", path=disk.path, write_s=disk.write_s)
