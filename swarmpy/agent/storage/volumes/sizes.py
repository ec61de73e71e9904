"""Measures this node's copies of volumes when the leader asks for their sizes."""

import asyncio
from collections.abc import Sequence
from typing import Final

from swarmpy.core.storage.volumes.sizes import MEASURE_S, volume_at
from swarmpy.errors import NotFound, SwarmPyError
from swarmpy.interfaces import Clock, Runtime
from swarmpy.pb.volume_sizes_pb2 import SizeQuery, VolumeSize

OUT_OF_TIME: Final = f"not all files could be counted within {MEASURE_S:g} s"
OVERRUN_S: Final = 1.0
"""How long to wait beyond a time limit, for a disk or an engine that does not respond."""


class VolumeMeter:
    """Runs one measurement at a time. A request that has waited for one takes its results."""

    def __init__(self, runtime: Runtime, clock: Clock) -> None:
        self._runtime = runtime
        self._clock = clock
        self._lock = asyncio.Lock()
        self._waiting: dict[object, dict[str, VolumeSize]] = {}
        """For each request in progress, the sizes by volume id that were found since it arrived."""

    async def measure(self, queries: Sequence[SizeQuery]) -> dict[str, VolumeSize]:
        """Return a size for each query, by volume id."""
        request = object()
        known = self._waiting[request] = {}
        try:
            async with self._lock:
                sizes = await self._measure_all([q for q in queries if q.volume_id not in known])
                for results in self._waiting.values():
                    results.update(sizes)
        finally:
            del self._waiting[request]
        return {query.volume_id: known[query.volume_id] for query in queries}

    async def _measure_all(self, queries: Sequence[SizeQuery]) -> dict[str, VolumeSize]:
        """Give each volume an equal share of the time, and then the rest to the large ones."""
        deadline_s = self._clock.monotonic() + MEASURE_S
        sizes = {query.volume_id: VolumeSize(error=OUT_OF_TIME) for query in queries}
        for _ in range(2):
            unfinished = [query for query in queries if sizes[query.volume_id].error == OUT_OF_TIME]
            for index, query in enumerate(unfinished):
                share_s = (deadline_s - self._clock.monotonic()) / (len(unfinished) - index)
                if share_s <= 0:
                    return sizes
                size = await self._measure_one(query, share_s)
                if not size.error or size.size_bytes >= sizes[query.volume_id].size_bytes:
                    sizes[query.volume_id] = size
        return sizes

    async def _measure_one(self, query: SizeQuery, limit_s: float) -> VolumeSize:
        try:
            async with asyncio.timeout(limit_s + OVERRUN_S):
                return await self._size(query, limit_s)
        except TimeoutError:
            return VolumeSize(error=OUT_OF_TIME)
        except NotFound:
            return VolumeSize()
        except SwarmPyError as error:
            return VolumeSize(error=error.message)
        except OSError as error:
            return VolumeSize(error=str(error))

    async def _size(self, query: SizeQuery, limit_s: float) -> VolumeSize:
        snapshots = self._runtime.volume_snapshots
        if query.has_pool:
            pools = await snapshots.list_pools()
            file_bytes = sum(pool.size_bytes for pool in pools if pool.volume_id == query.volume_id)
            if file_bytes:
                return VolumeSize(size_bytes=file_bytes, is_pool=True)
        data = query.data
        if query.standby_snapshot_id:  # on a btrfs host, a pool has no file
            data = str(await snapshots.directory(query.volume_id, query.standby_snapshot_id))
        usage = await self._runtime.volume_data.usage(volume_at(data), limit_s)
        return VolumeSize(
            size_bytes=usage.size_bytes, error="" if usage.is_complete else OUT_OF_TIME
        )
