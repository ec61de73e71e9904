"""Tells what a host has at a path: whether it has files, and whether other hosts share them."""

import asyncio
import hashlib
import os
import re
import stat
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

from swarmpy.core.model.volumes import NETWORK_FILE_SYSTEMS
from swarmpy.pb.storage_pb2 import DataFacts
from swarmpy.runtime.storage.host_paths import path_state

TIMEOUT_S: Final = 3.0
MOUNTS: Final = Path("/proc/self/mountinfo")
BOOT_ID: Final = Path("/proc/sys/kernel/random/boot_id")


def mount_points(mountinfo: str) -> Iterator[tuple[str, str]]:
    """Yield each mount's path, without a final slash, and its type. Source: proc(5)."""
    for line in mountinfo.splitlines():
        fields, _, rest = line.partition(" - ")
        escaped = fields.split(" ")[4].rstrip("/")
        point = re.sub(r"\\([0-7]{3})", lambda match: chr(int(match[1], 8)), escaped)
        yield point, rest.split(" ")[0]


def mount_of(path: str, mountinfo: str) -> tuple[str, str]:
    """Return the mount point and the type of the last mount at or above a resolved path."""
    found, found_kind = "", ""
    for point, kind in mount_points(mountinfo):
        if f"{path}/".startswith(f"{point}/") and len(point) >= len(found):
            found, found_kind = point, kind
    return found or "/", found_kind.removeprefix("fuse.")


def file_system_type(path: str, mountinfo: str) -> str:
    return mount_of(path, mountinfo)[1]


def path_facts(path: str) -> DataFacts:
    """Return what is at a path. This blocks while a network file system does not respond."""
    facts = DataFacts(state=path_state(path))
    try:
        resolved = os.path.realpath(path)
        kind = file_system_type(resolved, MOUNTS.read_text(errors="surrogateescape"))
        facts.shared = kind in NETWORK_FILE_SYSTEMS
        status = Path(resolved).stat()
        # Nodes on one host see the same inode of the same device.
        inode = f"{BOOT_ID.read_text()}:{status.st_dev}:{status.st_ino}"
    except OSError, ValueError:
        return facts
    facts.special = not (stat.S_ISDIR(status.st_mode) or stat.S_ISREG(status.st_mode))
    facts.fingerprint = hashlib.sha256(inode.encode()).hexdigest()[:16]
    return facts


class PathSurveyor[T]:
    """A path on an unresponsive share is `unknown`, and occupies at most one thread."""

    def __init__(self, inspect: Callable[[str], T], unknown: Callable[[], T]) -> None:
        self._inspect = inspect
        self._unknown = unknown
        self._running: dict[str, asyncio.Future[T]] = {}

    async def survey(self, paths: Sequence[str]) -> dict[str, T]:
        loop = asyncio.get_running_loop()
        self._running = {path: one for path, one in self._running.items() if not one.done()}
        for path in set(paths) - self._running.keys():
            self._running[path] = loop.run_in_executor(None, self._inspect, path)
        futures = {path: self._running[path] for path in paths}
        if futures:
            await asyncio.wait(futures.values(), timeout=TIMEOUT_S)
        return {key: x.result() if x.done() else self._unknown() for key, x in futures.items()}
