"""A node whose disk is nearly full reports disk pressure and receives no new tasks."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.agent.disk_pressure import GIB, disk_pressure
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from tests.core.scheduler.placement_builders import node, task
from tests.core.scheduler.test_filters import run_filter


@pytest.mark.parametrize(
    ("free_gib", "total_gib", "before", "message"),
    [
        (5, 4000, "", ""),
        (4, 40, "", ""),
        (3.9, 40, "", "3.9 GiB of 40.0 GiB are free at /d"),
        (0.9, 5, "", "0.9 GiB of 5.0 GiB are free at /d"),
        (1, 5, "", ""),
        (5.5, 100, "full", "full"),
        (6, 100, "full", ""),
        (4, 100, "full", "full"),
    ],
    ids=[
        "large", "a tenth", "less", "less than a GiB", "a GiB", "a little more is not enough",
        "a fifth more is", "it stays full",
    ],
)  # fmt: skip
def test_pressure(free_gib: float, total_gib: float, before: str, message: str) -> None:
    assert disk_pressure(int(free_gib * GIB), int(total_gib * GIB), "/d", before) == message


@given(st.integers(0, 100 * GIB), st.integers(0, 100 * GIB))
def test_the_result_is_stable(free: int, more: int) -> None:
    first = disk_pressure(free, free + more, "/d", "")
    assert disk_pressure(free, free + more, "/d", first) == first


def test_disk_reservations_cannot_exceed_capacity() -> None:
    on, waiting, other = node("a"), task("t"), task("o", on="a", state=TASK_STATE_RUNNING)
    on.description.resources.disk_bytes = 10 * GIB
    waiting.spec.reservations.disk_bytes = 4 * GIB
    other.spec.reservations.disk_bytes = 7 * GIB
    assert run_filter("disk-reservations", waiting, on)[1:3] == (
        True,
        "needs 4 GiB of disk; 10 GiB of 10 GiB are free",
    )
    _, passed, message, remedy = run_filter("disk-reservations", waiting, on, other)
    assert not passed
    assert message == "needs 4 GiB of disk; 3 GiB of 10 GiB are free"
    assert remedy == "free up 4 GiB of disk on host-a, or reserve less"


def test_no_task_is_scheduled_under_disk_pressure() -> None:
    on = node("a")
    assert run_filter("disk", task("t"), on)[1:3] == (True, "has free disk space")
    on.status.disk_pressure = "0.5 GiB of 20.0 GiB are free at /d"
    _, passed, message, remedy = run_filter("disk", task("t"), on)
    assert not passed
    assert message == "its disk is full: 0.5 GiB of 20.0 GiB are free at /d"
    assert "free up disk space on" in remedy
