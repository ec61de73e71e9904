"""Session affinity by rendezvous hashing."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.network.session_affinity import SLOTS, affinity_table

TASKS = st.sets(st.integers(0, 50), min_size=2, max_size=12)


@given(TASKS)
def test_only_clients_of_a_removed_task_move(tasks: set[int]) -> None:
    left = min(tasks)
    before, after = affinity_table(tasks), affinity_table(tasks - {left})
    assert all(was in (now, left) for was, now in zip(before, after, strict=True))


@pytest.mark.slow
@given(TASKS)
def test_every_task_gets_a_share_of_clients(tasks: set[int]) -> None:
    shares = [affinity_table(tasks).count(task) for task in tasks]
    assert sum(shares) == SLOTS
    assert min(shares) > SLOTS / len(tasks) / 4
