import pytest

from swarmpy.pb.standby_pb2 import PoolUsage
from swarmpy.runtime.storage.btrfs.sizing import MIB, wanted_bytes


@pytest.mark.parametrize(
    ("stated", "total", "free", "host_free", "wanted"),
    [
        (0, 1024, 900, 50_000, 1024),
        (0, 1024, 600, 50_000, 2048),
        (0, 40_000, 7000, 50_000, 50_000),
        (0, 1024, 0, 1512, 1524),  # half of what the host can spare
        (0, 1024, 0, 640, 1152),
        (0, 1024, 0, 639, 1024),
        (1024, 1024, 0, 50_000, 1024),
        (4096, 1024, 900, 50_000, 4096),
        (4096, 1024, 900, 3000, 1024),
        (256, 1024, 900, 50_000, 1024),
    ],
)
def test_the_size_of_a_pool_in_mib(stated, total, free, host_free, wanted):
    usage = PoolUsage(
        total_bytes=total * MIB, free_bytes=free * MIB, host_free_bytes=host_free * MIB
    )
    assert wanted_bytes(stated * MIB, usage) == wanted * MIB
