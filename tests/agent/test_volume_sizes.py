"""A node measures within its time limit, and once for requests that overlap."""

import asyncio
from pathlib import Path
from types import SimpleNamespace

from swarmpy.agent.storage.volumes.sizes import OUT_OF_TIME, VolumeMeter
from swarmpy.core.storage.volumes.sizes import MEASURE_S
from swarmpy.interfaces.volume_data import Usage
from swarmpy.pb.storage_pb2 import StoredPool
from swarmpy.pb.volume_sizes_pb2 import SizeQuery, VolumeSize
from tests.support.fakes.virtual_loop import run


class SlowDisk:
    """Counts 1,000 bytes in a second. It never responds for "stuck"."""

    def __init__(self, sizes):
        self.sizes, self.measured = sizes, []

    async def usage(self, volume, limit_s):
        self.measured.append(name := volume.engine_name)
        if name == "stuck":
            await asyncio.Event().wait()
        counted = min(self.sizes[name], int(limit_s * 1000))
        await asyncio.sleep(counted / 1000)
        return Usage(counted, is_complete=counted == self.sizes[name])

    async def list_pools(self):
        return [StoredPool(volume_id="in-file", size_bytes=5000), StoredPool(volume_id="on-btrfs")]

    async def directory(self, volume_id, snapshot_id):
        return Path("/pools", volume_id, snapshot_id)


def simulate(scenario, sizes):
    async def main(_rng):
        disk, clock = SlowDisk(sizes), SimpleNamespace(monotonic=asyncio.get_running_loop().time)
        runtime = SimpleNamespace(volume_data=disk, volume_snapshots=disk)
        await scenario(VolumeMeter(runtime, clock), disk)

    run(main, 1)


def queries(*names):
    return [SizeQuery(volume_id=name, data=name) for name in names]


def test_overlapping_requests_share_a_measurement_and_a_later_one_is_fresh():
    async def scenario(meter, disk):
        first, second = await asyncio.gather(
            meter.measure(queries("a", "b")), meter.measure(queries("b", "c"))
        )
        assert (list(first), list(second), disk.measured) == (["a", "b"], ["b", "c"], list("abc"))
        disk.sizes["a"] = 7
        assert (await meter.measure(queries("a")))["a"].size_bytes == 7

    simulate(scenario, dict.fromkeys("abc", 1000))


def test_a_large_volume_gets_the_time_that_the_small_ones_leave():
    async def scenario(meter, _disk):
        sizes = await meter.measure(queries("large", *"abcdefghi"))
        assert sizes["large"] == VolumeSize(size_bytes=15_000)

    simulate(scenario, {"large": 15_000, **dict.fromkeys("abcdefghi", 10)})


def test_huge_and_unresponsive_volumes_are_incomplete_and_delay_no_other():
    async def scenario(meter, _disk):
        async with asyncio.timeout(MEASURE_S + 2):
            sizes = await meter.measure(queries("stuck", "huge", "small"))
        assert [size.error for size in sizes.values()] == [OUT_OF_TIME, OUT_OF_TIME, ""]
        assert (sizes["huge"].size_bytes > 0, sizes["small"].size_bytes) == (True, 10)

    simulate(scenario, {"huge": 10**9, "small": 10})


def test_a_pool_counts_with_its_file_or_else_with_its_newest_snapshot():
    async def scenario(meter, _disk):
        names = ("in-file", "on-btrfs")
        sizes = await meter.measure(
            [SizeQuery(volume_id=name, has_pool=True, standby_snapshot_id="s") for name in names]
        )
        assert sizes["in-file"] == VolumeSize(size_bytes=5000, is_pool=True)
        assert sizes["on-btrfs"] == VolumeSize(size_bytes=30)

    simulate(scenario, {"/pools/on-btrfs/s": 30})
