"""Finds and creates a node's pools, and enlarges them while tasks write. Methods block."""

import threading
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import Final

import structlog

from swarmpy.errors import SwarmPyError, WrongState
from swarmpy.runtime.storage.btrfs.pool import Marker, Pool

log = structlog.get_logger()

GROWTH_CHECK_S: Final = 0.2
GROWTH_RETRY_S: Final = 5.0


class Pools:
    """The pools in one directory. Nodes that share an engine share it, so each pool has a node."""

    def __init__(self, root: Path, node_id: str) -> None:
        self.root = root
        self._node_id = node_id
        self._lock = threading.Lock()
        self._watchers: dict[Path, threading.Thread] = {}
        self._closed = threading.Event()

    def volume_ids(self) -> list[str]:
        return sorted({owner for path in self.root.glob("*.*") if (owner := self._owner(path))})

    def find(self, volume_id: str) -> Pool | None:
        """Return a volume's pool, which may be unmounted or have lost its storage."""
        # An adopted pool has the name of another volume, so the name only decides the order.
        paths = sorted(self.root.glob("*.*"), key=lambda path: (path.stem != volume_id, path))
        return next((Pool(path) for path in paths if self._owner(path) == volume_id), None)

    def open(self, volume_id: str) -> Pool | None:
        """Return a volume's pool, mounted, or None if it has none. Raises WrongState."""
        pool = self.find(volume_id)
        return pool if pool is not None and self.mount(pool) else None

    def mount(self, pool: Pool) -> bool:
        """Mount a pool, and return False if it does not exist. Raises WrongState."""
        if not pool.has_storage():
            return False
        pool.mount()
        with self._lock:
            if pool.path not in self._watchers:
                thread = threading.Thread(
                    target=self._watch, args=(pool,), name="pool", daemon=True
                )
                thread.start()
                self._watchers[pool.path] = thread
        return True

    def create(self, volume_id: str, pool_bytes: int) -> Pool:
        """Create the pool of a volume for which `open` finds none."""
        paths = (self.root / f"{volume_id}.{number}" for number in count(1))
        pool = self.find(volume_id)
        if pool is None:
            self.root.mkdir(mode=0o700, exist_ok=True)
            pool = Pool(next(filter(_claim, paths)))
        pool.create(Marker(volume_id, self._node_id, pool_bytes))
        self.mount(pool)
        return pool

    def adopt(self, pool: Pool, volume_id: str) -> None:
        """Give a volume that has no pool the one of an earlier volume or node id."""
        if self.find(volume_id) is None:
            pool.write_marker(Marker(volume_id, self._node_id, pool.marker().pool_bytes))
            log.info("pool_adopted", path=str(pool.path), volume_id=volume_id)

    def close(self) -> None:
        """Stop enlarging the pools. They stay mounted."""
        self._closed.set()
        with self._lock:
            threads = list(self._watchers.values())
        for thread in threads:
            thread.join()

    def _owner(self, path: Path) -> str:
        """Return the volume of a pool of this node, or "". Without a marker, its name tells."""
        pool = Pool(path)
        try:
            marker = pool.marker()
        except WrongState:
            return path.stem if pool.has_storage() else ""
        return marker.volume_id if marker.node_id == self._node_id else ""

    def _watch(self, pool: Pool) -> None:
        """A pool must grow between rounds too, and without a manager.

        Each pool has its own thread, because enlarging one takes seconds under heavy writes.
        """
        delay_s = GROWTH_CHECK_S
        while not self._closed.wait(delay_s):
            with self._lock:
                if not pool.path.exists():
                    del self._watchers[pool.path]
                    return
            try:
                pool.grow()
                delay_s = GROWTH_CHECK_S
            except (OSError, SwarmPyError) as error:
                if pool.path.exists():
                    log.warning("pool_not_enlarged", path=str(pool.path), error=str(error))
                delay_s = GROWTH_RETRY_S


def _claim(path: Path) -> bool:
    with suppress(FileExistsError):
        path.mkdir(mode=0o700)
        return True
    return False
