"""Which nodes a service with devices is restricted to."""

import pytest

from swarmpy.core.model.binds import all_constraints, sources_only_on
from swarmpy.core.storage.binds.plan import without_node_ids
from swarmpy.pb.binds_pb2 import PATH_STATE_PRESENT as PRESENT
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from tests.core.storage.binds.test_plan import (
    GLOBAL,
    STABLE,
    World,
    created,
    notes,
    on,
    service,
    warnings,
)

USB = ", devices: ['/dev/ttyUSB0:/dev/stick']"
STICK = service("", USB)


@pytest.fixture
def world(tmp_path):
    return World(tmp_path)


def attach(world, *names):
    for name, paths in world.paths.items():
        paths.pop("/dev/ttyUSB0", None)
        if name in names:
            paths["/dev/ttyUSB0"] = PRESENT


def run_on(world, name):
    task = Task(service_name="shop_web", node_id=name, desired_state=TASK_STATE_RUNNING)
    task.status.state = TASK_STATE_RUNNING
    world.tasks = [task]


def nodes(spec):
    return list(spec.services[0].task.containers[0].device_node_ids)


@pytest.mark.parametrize(
    ("holders", "more", "expected", "warned"),
    [
        (["n2"], "", ["n2"], ""),
        (["n1", "n3"], "", ["n1", "n3"], ""),
        (["n1", "n2", "n3"], "", [], ""),
        ([], "", [], "n1, n2, n3"),
        (["n2"], on("n1"), [], "n1"),
        (["n2"], GLOBAL, [], "n1, n3"),
        (["n2"], ", deploy: {mode: global, placement: {constraints: [node.id == n2]}}", [], ""),
    ],
)
def test_a_new_service(world, holders, more, expected, warned):
    attach(world, *holders)
    plan = world.plan(service("", USB + more))
    assert nodes(plan.spec) == expected
    assert [f"cannot start on {warned};" in one for one in warnings(plan)] == [True] * bool(warned)
    assert notes(plan) == [f"shop_web will run on {', '.join(expected)}, for /dev/ttyUSB0"] * bool(
        expected
    )
    assert nodes(without_node_ids(plan.spec)) == []


def test_a_new_directory_is_created_beside_the_device_which_is_not_data(world):
    attach(world, "n3")
    plan = world.plan(service("'./data:/d'", USB))
    task = plan.spec.services[0].task
    assert created(plan) == {STABLE: ["n3"]}
    assert (all_constraints(task), sources_only_on("n3", [task])) == (
        ["node.id in (n3)"] * 2,
        [STABLE],
    )


def test_a_running_service_of_an_earlier_release_is_restricted_with_its_next_update(world):
    attach(world, "n2")
    world.run(world.load(STICK).spec)
    run_on(world, "n2")
    assert nodes(world.plan(STICK).spec) == []
    assert nodes(world.plan(service("", USB + ", environment: {V: '2'}")).spec) == ["n2"]


@pytest.mark.parametrize(
    ("holders", "expected"), [(["n1", "n2"], "n2"), ([], "n2"), (["n1"], "n1")]
)
def test_a_running_service_moves_only_with_its_device(world, holders, expected):
    attach(world, "n2")
    world.deploy(STICK)
    run_on(world, "n2")
    attach(world, *holders)
    plan = world.plan(STICK)
    assert (nodes(plan.spec), bool(warnings(plan))) == ([expected], not holders)


def test_a_service_waits_for_a_silent_node_that_had_its_device(world):
    attach(world, "n2")
    world.deploy(STICK)
    del world.paths["n2"]
    assert nodes(world.plan(STICK).spec) == ["n2"]
