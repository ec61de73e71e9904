"""Building tasks from a service, or as the replacement of another task."""

import pytest

from swarmpy.core.model.slots import occupied_slots, slots_of
from swarmpy.core.orchestrator.task_factory import can_create_tasks, is_current, new_task, successor
from swarmpy.pb.types_pb2 import (
    PUBLISH_MODE_HOST,
    PUBLISH_MODE_MESH,
    TASK_STATE_PENDING,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    PortConfig,
    PublishMode,
)
from tests.support.builders import service, service_spec, task, task_spec

PORT = PortConfig(target=80, published=8080)
type Ports = list[tuple[int, int, PublishMode.ValueType]]


def test_a_new_task_copies_the_service_spec() -> None:
    owner = service(spec=service_spec("web", ports=[PORT]), spec_version=7)
    owner.job_iteration = 3
    owner.spec.endpoint.drain_s = 4
    created = new_task(owner, slot=2, start_after_ms=500)
    assert not created.id
    assert created.spec == owner.spec.task
    assert (created.service_id, created.service_name, created.slot) == ("s1", "web", 2)
    assert (created.spec_version, created.job_iteration) == (7, 3)
    assert list(created.ports) == [PORT]
    assert (created.start_after_ms, created.drain_s) == (500, 4)
    assert (created.status.state, created.desired_state) == (TASK_STATE_PENDING, TASK_STATE_RUNNING)
    assert is_current(owner, created)


def test_a_task_fills_a_slot_or_a_node_and_never_both() -> None:
    with pytest.raises(AssertionError):
        new_task(service())
    with pytest.raises(AssertionError):
        new_task(service(), slot=1, node_id="n1")


def test_a_successor_keeps_the_spec_and_slot_but_not_the_node() -> None:
    old = task(of=service(spec_version=4), slot=3, on="n1", state=TASK_STATE_RUNNING)
    old.stop_first = True
    replacement = successor(old, start_after_ms=900)
    assert (replacement.slot, replacement.node_id, replacement.spec_version) == (3, "", 4)
    assert replacement.spec == old.spec
    assert replacement.start_after_ms == 900
    assert not replacement.stop_first
    assert replacement.status.state == TASK_STATE_PENDING


def test_a_successor_on_a_global_slot_stays_on_its_node() -> None:
    assert successor(task(slot=0, on="n1")).node_id == "n1"


@pytest.mark.parametrize(
    ("task_ports", "service_ports", "current"),
    [
        ([(80, 8080, PUBLISH_MODE_MESH)], [(80, 9090, PUBLISH_MODE_MESH)], True),
        ([(80, 8080, PUBLISH_MODE_MESH)], [(81, 8080, PUBLISH_MODE_MESH)], False),
        ([(80, 8080, PUBLISH_MODE_HOST)], [(80, 9090, PUBLISH_MODE_HOST)], False),
    ],
    ids=["other mesh port", "other target", "other host port"],
)
def test_ports_that_a_container_is_bound_to_make_it_outdated(
    task_ports: Ports, service_ports: Ports, current: bool
) -> None:
    def ports(rows: Ports) -> list[PortConfig]:
        return [PortConfig(target=t, published=p, mode=m) for t, p, m in rows]

    created = new_task(service(spec=service_spec(ports=ports(task_ports))), slot=1)
    assert is_current(service(spec=service_spec(ports=ports(service_ports))), created) is current


def test_a_task_is_current_by_its_spec_and_not_its_version() -> None:
    old = task(of=service(spec_version=1))
    assert is_current(service(spec_version=3), old)
    assert not is_current(
        service(spec=service_spec(task=task_spec("other:1")), spec_version=3), old
    )


def test_no_task_is_created_before_ports_are_allocated_or_during_removal() -> None:
    owner = service(spec=service_spec(ports=[PortConfig(target=80)]))
    assert not can_create_tasks(owner), "the port is not allocated yet"
    owner.ports[0].published = 30000
    assert can_create_tasks(owner)
    owner.removing = True
    assert not can_create_tasks(owner)


def test_slots_are_keyed_by_number_or_node_and_list_their_occupants() -> None:
    rows = [
        task("t1", slot=2, on="n1", desired=TASK_STATE_SHUTDOWN),
        task("t2", slot=2, on="n2"),
        task("t3", slot=1, desired=TASK_STATE_SHUTDOWN),
        task("t4", slot=0, on="n1"),
    ]
    slots = slots_of(rows)
    assert [slot.key for slot in slots] == [(0, "n1"), (1, ""), (2, "")]
    assert [task.id for task in slots[2].holders] == ["t2"]
    assert set(occupied_slots(rows)) == {(0, "n1"), (2, "")}
