"""A node is assigned what its tasks need, and nothing that only other nodes need."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.manager.dispatcher.assignments import (
    Assignments,
    add_tasks,
    assignments_for,
    diff_assignments,
    full_set,
    only_adds,
)
from swarmpy.manager.dispatcher.balancers import Balancers
from swarmpy.pb.dispatcher_pb2 import Assignment, AssignmentDiff, NewestFile
from swarmpy.pb.objects_pb2 import Config, Network, NetworkAddress, Secret, Task
from swarmpy.pb.specs_pb2 import ConfigSpec, NetworkSpec, SecretSpec
from swarmpy.pb.types_pb2 import (
    FILE_CHANGE_LIVE,
    TASK_STATE_ASSIGNED,
    TASK_STATE_FAILED,
    TASK_STATE_RUNNING,
    FileReference,
    TaskState,
)
from swarmpy.store.view import View
from tests.support import builders

NO_BALANCERS = Balancers()


def view_with(*tasks: Task) -> View:
    view = View()
    view.secrets.put("x1", Secret(id="x1", spec=SecretSpec(name="key", data=b"canary")))
    view.configs.put("c1", Config(id="c1", spec=ConfigSpec(name="conf")))
    view.networks.put("n1", Network(id="n1", spec=NetworkSpec(name="net")))
    for task in tasks:
        view.tasks.put(task.id, task)
    return view


def task_with_references(
    task_id: str, on: str, state: TaskState.ValueType = TASK_STATE_ASSIGNED
) -> Task:
    task = builders.task(task_id, on=on, state=state)
    task.spec.containers[0].secrets.append(FileReference(id="x1", name="key"))
    task.spec.containers[0].configs.append(FileReference(id="c1", name="conf"))
    task.addresses.append(NetworkAddress(network_id="n1", address="10.0.0.2/24"))
    return task


def test_a_node_holds_what_its_tasks_refer_to() -> None:
    assignments = assignments_for("w1", view_with(task_with_references("t1", "w1")), NO_BALANCERS)
    assert set(assignments) == {
        ("tasks", "t1"),
        ("configs", "c1"),
        ("secrets", "x1"),
        ("networks", "n1"),
    }


def test_a_node_without_a_task_that_needs_it_never_holds_a_secret() -> None:
    assignments = assignments_for(
        "w2",
        view_with(task_with_references("t1", "w1"), builders.task("t2", on="w2")),
        NO_BALANCERS,
    )
    assert ("secrets", "x1") not in assignments


def test_a_secret_is_removed_when_its_last_task_has_finished() -> None:
    before = assignments_for(
        "w1", view_with(task_with_references("t1", "w1", TASK_STATE_RUNNING)), NO_BALANCERS
    )
    after = assignments_for(
        "w1", view_with(task_with_references("t1", "w1", TASK_STATE_FAILED)), NO_BALANCERS
    )
    diff = diff_assignments(before, after, 4)
    assert diff is not None
    assert ("secrets", "x1") in {(removed.table, removed.id) for removed in diff.removed}
    assert (diff.applies_to, diff.results_in) == (4, 5)


def test_a_live_reference_gets_the_newest_version() -> None:
    task = builders.task("t1", on="w1", state=TASK_STATE_RUNNING)
    live = FileReference(name="conf", on_change=FILE_CHANGE_LIVE)
    task.spec.containers[0].configs.append(live)
    view = view_with(task)
    before = assignments_for("w1", view, NO_BALANCERS)
    assert ("configs", "c1") in before
    view.configs.put("c2", Config(id="c2", spec=ConfigSpec(name="conf.2"), number=2))
    after = assignments_for("w1", view, NO_BALANCERS)
    diff = diff_assignments(before, after, 4)
    assert diff is not None
    assert {entry.WhichOneof("item") for entry in diff.changed} == {"config", "newest"}
    assert [(removed.table, removed.id) for removed in diff.removed] == [("configs", "c1")]
    newest = after["newest", "configs/conf"]
    assert isinstance(newest, NewestFile)
    assert newest.row_id == "c2"


@pytest.mark.parametrize("field", ["version", "updated_at_ms"])
def test_store_metadata_changes_cause_no_diff(field: str) -> None:
    before, after = task_with_references("t1", "w1"), task_with_references("t1", "w1")
    setattr(after, field, 7)
    assert diff_assignments({("tasks", "t1"): before}, {("tasks", "t1"): after}, 1) is None


def _assignments(numbers: dict[int, int]) -> Assignments:
    return {
        ("tasks", f"t{n}"): builders.task(f"t{n}", on="w1", slot=slot)
        for n, slot in numbers.items()
    }


TASKS = st.dictionaries(st.integers(0, 8), st.integers(1, 3))


@given(before=TASKS, after=TASKS)
def test_applying_a_set_and_a_diff_gives_the_current_assignments(
    before: dict[int, int], after: dict[int, int]
) -> None:
    agent: dict[tuple[str, str], Assignment] = {}
    for item in full_set(_assignments(before), 1).items:
        agent["tasks", item.task.id] = item
    diff = diff_assignments(_assignments(before), _assignments(after), 1)
    if diff is not None:
        for item in diff.changed:
            agent["tasks", item.task.id] = item
        for removed in diff.removed:
            del agent[removed.table, removed.id]
    expected = _assignments(after)
    for task in expected.values():
        assert isinstance(task, Task)
        task.offline_restart_ban = ""
    assert {key: item.task for key, item in agent.items()} == expected


@given(
    st.lists(st.tuples(st.integers(0, 5), st.sampled_from(["w1", "w2"])), max_size=8),
    st.lists(st.integers(0, 9), max_size=8),
)
def test_incremental_additions_match_a_full_recomputation(
    before: list[tuple[int, str]], added: list[int]
) -> None:
    tasks = {f"t{number}": task_with_references(f"t{number}", on) for number, on in before}
    assignments = assignments_for("w1", view_with(*tasks.values()), NO_BALANCERS)
    newer = [task_with_references(f"t{number}", "w1", TASK_STATE_RUNNING) for number in added]
    tasks.update((task.id, task) for task in newer)
    after = view_with(*tasks.values())
    expected = [task.id for task in newer if ("tasks", task.id) not in assignments]
    assert only_adds("w1", newer)
    diff = AssignmentDiff()
    add_tasks(assignments, newer, after, NO_BALANCERS, diff)
    assert assignments == assignments_for("w1", after, NO_BALANCERS)
    named = [entry.task.id for entry in diff.changed if entry.HasField("task")]
    assert sorted(named) == sorted(set(expected))


@pytest.mark.parametrize(
    "task",
    [None, task_with_references("t", "w2"), task_with_references("t", "w1", TASK_STATE_FAILED)],
    ids=["deleted", "another node's", "ended"],
)
def test_a_change_that_can_remove_assignments_is_not_incremental(task: Task | None) -> None:
    assert not only_adds("w1", [task])
