"""Predicates on a task's observed and desired state."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.model import task as task_model
from swarmpy.pb.types_pb2 import (
    TASK_STATE_ASSIGNED,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_NEW,
    TASK_STATE_ORPHANED,
    TASK_STATE_PENDING,
    TASK_STATE_READY,
    TASK_STATE_REJECTED,
    TASK_STATE_REMOVE,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    TaskState,
)
from tests.support.builders import task

STATES = st.sampled_from(list(TaskState.values()))


@given(now=STATES, following=STATES)
def test_observed_states_only_advance_and_terminal_states_are_final(
    now: TaskState.ValueType, following: TaskState.ValueType
) -> None:
    if task_model.is_valid_transition(now, following):
        assert following >= now
        assert following != TASK_STATE_REMOVE
        assert now <= TASK_STATE_RUNNING or following == now


@given(states=st.lists(STATES, max_size=20))
def test_a_task_reaches_at_most_one_terminal_state(states: list[TaskState.ValueType]) -> None:
    life = TASK_STATE_NEW
    ends = set()
    for state in states:
        if task_model.is_valid_transition(life, state):
            life = state
        if life > TASK_STATE_RUNNING:
            ends.add(life)
    assert len(ends) <= 1


PREDICATES = [
    # observed, desired: terminated, occupies slot, should run, serving, being stopped
    (TASK_STATE_NEW, TASK_STATE_RUNNING, False, True, True, False, False),
    (TASK_STATE_RUNNING, TASK_STATE_RUNNING, False, True, True, True, False),
    (TASK_STATE_RUNNING, TASK_STATE_SHUTDOWN, False, False, False, False, True),
    (TASK_STATE_RUNNING, TASK_STATE_REMOVE, False, False, False, False, True),
    (TASK_STATE_FAILED, TASK_STATE_RUNNING, True, True, True, False, False),
    (TASK_STATE_FAILED, TASK_STATE_COMPLETE, True, True, False, False, False),
    (TASK_STATE_SHUTDOWN, TASK_STATE_SHUTDOWN, True, False, False, False, False),
]


@pytest.mark.parametrize(
    ("observed", "desired", "ended", "keeps", "wants", "counts", "stops"), PREDICATES
)
def test_predicates_follow_from_the_two_states(
    observed: TaskState.ValueType,
    desired: TaskState.ValueType,
    ended: bool,
    keeps: bool,
    wants: bool,
    counts: bool,
    stops: bool,
) -> None:
    row = task(state=observed, desired=desired)
    assert task_model.is_terminated(row) is ended
    assert task_model.is_live(row) is not ended
    assert task_model.occupies_slot(row) is keeps
    assert task_model.should_run(row) is wants
    assert task_model.is_serving(row) is counts
    assert task_model.is_being_stopped(row) is stops


@pytest.mark.parametrize(
    ("state", "failed", "completed"),
    [
        (TASK_STATE_FAILED, True, False),
        (TASK_STATE_REJECTED, True, False),
        (TASK_STATE_COMPLETE, False, True),
        (TASK_STATE_SHUTDOWN, False, False),
        (TASK_STATE_ORPHANED, False, False),
    ],
)
def test_only_a_task_that_exited_on_its_own_failed_or_completed(
    state: TaskState.ValueType, failed: bool, completed: bool
) -> None:
    row = task(state=state)
    assert task_model.has_failed(row) is failed
    assert task_model.has_completed(row) is completed


@pytest.mark.parametrize(
    ("state", "has_node"),
    [(TASK_STATE_PENDING, False), (TASK_STATE_ASSIGNED, True), (TASK_STATE_READY, True)],
)
def test_a_task_has_a_node_from_assigned_on(state: TaskState.ValueType, has_node: bool) -> None:
    assert task_model.has_node(task(state=state)) is has_node


@pytest.mark.parametrize(
    ("reported_ms", "expected_ms"),
    [(1500, 1500), (10, 1000), (99_999, 2000)],
    ids=["right clock", "slow clock", "fast clock"],
)
def test_a_time_from_a_wrong_agent_clock_is_clamped(reported_ms: int, expected_ms: int) -> None:
    row = task(state=TASK_STATE_RUNNING)
    row.created_at_ms, row.updated_at_ms, row.status.since_ms = 1000, 2000, reported_ms
    assert task_model.since_ms(row) == expected_ms


def test_a_task_that_never_ran_has_no_run_time() -> None:
    row = task(state=TASK_STATE_REJECTED)
    row.status.since_ms = 5000
    assert task_model.ran_ms(row) == 0
    row.status.started_at_ms = 2000
    assert task_model.ran_ms(row) == 3000
