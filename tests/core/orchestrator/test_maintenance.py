import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.model.actions import SetMaintenance
from swarmpy.core.model.events import RecordEvent
from swarmpy.core.orchestrator.maintenance import reconcile
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED, VolumeSpec
from tests.core.pick import pick
from tests.support.builders import node

STARTS_MS, ENDS_MS = 1000, 5000


@pytest.mark.parametrize(
    ("now_ms", "was_open", "becomes", "next_ms"),
    [
        (0, False, None, STARTS_MS),
        (STARTS_MS, False, True, ENDS_MS),
        (2000, True, None, ENDS_MS),
        (ENDS_MS, True, False, None),
        (9000, False, None, None),
    ],
    ids=["before", "it begins", "during", "it ends", "after"],
)
def test_a_window_opens_and_closes_at_its_times(
    now_ms: int, was_open: bool, becomes: bool | None, next_ms: int | None
) -> None:
    row = node("n1")
    row.spec.maintenance.starts_at_ms = STARTS_MS
    row.spec.maintenance.ends_at_ms = ENDS_MS
    row.in_maintenance = was_open
    decision = reconcile(row, now_ms)
    expected = [] if becomes is None else [SetMaintenance("n1", becomes)]
    assert pick(decision, SetMaintenance) == expected
    assert len(pick(decision, RecordEvent)) == len(expected)
    assert decision.requeue_at_ms == next_ms


def test_a_window_that_is_cleared_is_closed() -> None:
    row = node("n1")
    row.in_maintenance = True
    assert pick(reconcile(row, 2000), SetMaintenance) == [SetMaintenance("n1", False)]


def test_opening_a_window_warns_about_local_data() -> None:
    row = node("n1")
    row.spec.maintenance.ends_at_ms = ENDS_MS
    data = Volume(node_ids=["n1"], spec=VolumeSpec(name="data", scope=VOLUME_SCOPE_PINNED))
    reasons = [one.event.reason for one in pick(reconcile(row, 2000, [data]), RecordEvent)]
    assert reasons == ["MaintenanceBegan", "DataStays"]
    row.in_maintenance = True
    assert not pick(reconcile(row, 2000, [data]), RecordEvent)


@given(
    starts_ms=st.integers(0, 9), ends_ms=st.integers(0, 9), now_ms=st.integers(0, 9),
    was_open=st.booleans(),
)  # fmt: skip
def test_the_window_is_open_exactly_between_its_times_and_converges(
    starts_ms: int, ends_ms: int, now_ms: int, was_open: bool
) -> None:
    row = node("n1")
    row.spec.maintenance.starts_at_ms, row.spec.maintenance.ends_at_ms = starts_ms, ends_ms
    row.in_maintenance = was_open
    for change in pick(reconcile(row, now_ms), SetMaintenance):
        row.in_maintenance = change.is_open
    assert row.in_maintenance == (starts_ms <= now_ms < ends_ms)
    assert not reconcile(row, now_ms).actions
