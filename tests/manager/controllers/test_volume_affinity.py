"""A task is scheduled on the node that has its volumes, or reports why it is pending."""

import pytest

from swarmpy.pb.objects_pb2 import Task, Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED, VOLUME_SCOPE_SLOT, VolumeSpec
from swarmpy.pb.types_pb2 import AVAILABILITY_DRAIN, NODE_STATE_DOWN, NODE_STATE_READY
from tests.manager.controllers.test_placement import Manager, manager
from tests.manager.manual_clock import settle
from tests.manager.one_manager import put
from tests.support import builders

__all__ = ["manager"]

DATA = Volume(id="v-data", spec=VolumeSpec(name="data", scope=VOLUME_SCOPE_SLOT))


def slot_volume(on: str) -> Volume:
    row = Volume(id="v0", service_id="s1", slot=1, node_ids=[on], spec=DATA.spec)
    row.spec.name = "data-db-0"
    return row


def db_task(task_id: str = "t1") -> Task:
    spec = builders.stateful_spec("db")
    spec.task.containers[0].mounts.add(source="data", target="/data")
    row = builders.task(task_id, of=builders.service("s1", spec))
    row.name = "db-0"
    return row


async def test_the_first_task_binds_its_volume_to_a_node(manager: Manager) -> None:
    await put(manager.store, nodes=[builders.node("a")], volumes=[DATA], tasks=[db_task()])
    await settle()
    [own] = [row for row in manager.store.view.volumes if row.service_id]
    assert (own.spec.name, list(own.node_ids)) == ("data-db-0", ["a"])
    assert dict(manager.task("t1").volumes) == {"data": own.id}


async def test_a_later_task_is_scheduled_on_its_volumes_node(manager: Manager) -> None:
    nodes = [builders.node(name) for name in ("a", "b", "c")]
    await put(manager.store, nodes=nodes, volumes=[DATA, slot_volume("b")], tasks=[db_task()])
    await settle()
    assert manager.task("t1").node_id == "b"


async def test_a_task_is_scheduled_on_a_node_with_its_volume_driver(manager: Manager) -> None:
    nodes = [builders.node("a"), builders.node("b")]
    nodes[0].description.plugins.append("volume/local")
    nodes[1].description.plugins.extend(["volume/local", "volume/nfs"])
    remote = Volume(id="v-data", spec=VolumeSpec(name="data", driver="nfs"))
    tasks = [db_task(f"t{n}") for n in range(4)]
    await put(manager.store, nodes=nodes, volumes=[remote], tasks=tasks)
    await settle()
    assert manager.nodes_of_tasks() == {"b": 4}


@pytest.mark.parametrize(
    ("where", "reason"),
    [
        ("down", "volume data-db-0 is on node b, which is down: its heartbeats have stopped; "
         "restart b, or, if it rejoined as a new node, run `swarmpy volume reattach data-db-0 "
         "NODE` (`swarmpy volume ls` shows which nodes hold the data); if it is permanently lost, "
         "follow the steps of: swarmpy node what-if b"),
        ("drained", "volume data-db-0 is on node b, which is drained: its tasks are moved to "
         "other nodes; swarmpy node update --availability active b"),
        ("maintained", "volume data-db-0 is on node b, which is in maintenance: it is drained "
         "until the window ends; swarmpy node maintenance --clear b"),
        ("gone", "volume data-db-0 is on node b, which is no longer in the swarm; "
         "add its host again, which keeps the data: swarmpy machine add --replace b USER@HOST; "
         "if it is permanently lost, follow the steps of: swarmpy node what-if b; "
         "if it rejoined as a new node, run `swarmpy volume reattach data-db-0 NODE` "
         "(`swarmpy volume ls` shows which nodes hold the data)"),
    ],
)  # fmt: skip
async def test_a_task_that_waits_for_its_volumes_node_reports_a_remedy(
    manager: Manager, where: str, reason: str
) -> None:
    b = builders.node("b", state=NODE_STATE_DOWN if where == "down" else NODE_STATE_READY)
    if where == "drained":
        b.spec.availability = AVAILABILITY_DRAIN
    b.in_maintenance = where == "maintained"
    nodes = [builders.node("a"), *([b] if where != "gone" else [])]
    await put(manager.store, nodes=nodes, volumes=[DATA, slot_volume("b")], tasks=[db_task()])
    await settle()
    assert manager.task("t1").pending_reason == reason


async def test_one_task_with_a_pinned_volume_is_scheduled_before_the_others(
    manager: Manager,
) -> None:
    pinned = Volume(id="v-data", spec=VolumeSpec(name="data", scope=VOLUME_SCOPE_PINNED))
    tasks = [db_task(f"t{n}") for n in range(4)]
    for slot, task in enumerate(tasks, start=1):
        task.slot, task.name = slot, ""
    await put(manager.store, volumes=[pinned], tasks=tasks)
    await settle()
    waiting = [task.pending_reason for task in manager.store.view.tasks]
    assert sum("has no node until db.1 is scheduled" in reason for reason in waiting) == 3
    await put(manager.store, nodes=[builders.node(name) for name in ("a", "b", "c")])
    await settle()
    [node_id] = manager.store.view.volumes.get("v-data").node_ids
    assert manager.nodes_of_tasks() == {node_id: 4}
