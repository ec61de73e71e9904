import pytest

from swarmpy.agent.disk_pressure import disk_pressure
from swarmpy.core.storage.standby.sizing import MIB, host_room_bytes, wanted_bytes
from swarmpy.pb.standby_pb2 import PoolUsage


@pytest.mark.parametrize(
    ("stated", "total", "free", "room", "wanted"),
    [
        (0, 1024, 900, 50_000, 1024),
        (0, 1024, 600, 50_000, 2048),
        (0, 40_000, 7000, 50_000, 50_000),
        (0, 1024, 0, 1000, 1524),  # half of what the host can spare
        (0, 1024, 0, 128, 1152),
        (0, 1024, 0, 127, 1024),
        (1024, 1024, 0, 50_000, 1024),
        (4096, 1024, 900, 50_000, 4096),
        (4096, 1024, 900, 3000, 1024),
        (256, 1024, 900, 50_000, 1024),
    ],
)
def test_the_size_of_a_pool_in_mib(stated, total, free, room, wanted):
    usage = PoolUsage(total_bytes=total * MIB, free_bytes=free * MIB, room_bytes=room * MIB)
    assert wanted_bytes(stated * MIB, usage) == wanted * MIB


@pytest.mark.parametrize("disk", [4096, 20_000, 1_000_000])
def test_a_pool_that_grows_without_end_causes_no_disk_pressure(disk):
    size, free = 0, disk * MIB // 2
    while True:
        usage = PoolUsage(total_bytes=size, room_bytes=host_room_bytes(free, disk * MIB))
        if not (step := wanted_bytes(0, usage) - size):
            break
        size, free = size + step, free - step
    assert size
    assert not disk_pressure(free, disk * MIB, "/", "")
    assert free - 640 * MIB < max(disk // 10, 1024) * MIB  # it leaves only its reserve
