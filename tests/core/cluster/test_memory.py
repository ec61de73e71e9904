"""The system reserve, and the threshold of memory pressure."""

import pytest

from swarmpy.core.cluster.memory import MIB, default_reserve_bytes, memory_pressure


@pytest.mark.parametrize(
    ("total_mib", "reserve_mib"), [(0, 0), (512, 128), (2048, 256), (8192, 819), (65536, 1024)]
)
def test_the_default_reserve_grows_with_the_host(total_mib, reserve_mib):
    assert default_reserve_bytes(total_mib * MIB) == reserve_mib * MIB


@pytest.mark.parametrize(
    ("available_mib", "total_mib", "before", "expected"),
    [
        (100, 2000, "", ""),
        (99, 2000, "", "only 99 MiB of 2000 MiB of memory are available"),
        (149, 2000, "low", "low"),
        (150, 2000, "low", ""),
        (512, 65536, "", ""),
    ],
)
def test_pressure_ends_above_the_level_at_which_it_began(
    available_mib, total_mib, before, expected
):
    assert memory_pressure(available_mib * MIB, total_mib * MIB, before) == expected
