"""The allocator and the scheduler, on a real store without Raft."""

import asyncio
import random
from collections import Counter
from collections.abc import AsyncIterator

import pytest

from swarmpy.manager.controllers.registry import PLACEMENT_CONTROLLERS
from swarmpy.pb.objects_pb2 import Cluster, NetworkPolicy, Service, Task
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_ACTIVE,
    AVAILABILITY_PAUSE,
    TASK_STATE_ASSIGNED,
    TASK_STATE_NEW,
    TASK_STATE_PENDING,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
)
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.transaction import Transaction
from tests.core.scheduler.placement_builders import mesh, network, node, service, task
from tests.manager.manual_clock import ManualClock, settle


class Manager:
    """A store with the placement controllers and a commit counter."""

    def __init__(self) -> None:
        self.clock = ManualClock()
        self.ids = IdSource(random.Random(1))
        self.store = Store(self.clock, self.ids, guarded=True)
        self.store.connect(self._propose)
        self.commits = 0
        self.controllers = [
            controller(self.store, self.clock, self.ids) for controller in PLACEMENT_CONTROLLERS
        ]

    async def _propose(self, entry: bytes) -> int:
        await asyncio.sleep(0)
        self.commits += 1
        self.store.apply(self.commits, entry)
        return self.commits

    def task(self, task_id: str) -> Task:
        return self.store.view.tasks.get(task_id)

    def nodes_of_tasks(self) -> Counter[str]:
        return Counter(
            row.node_id for row in self.store.view.tasks if row.status.state == TASK_STATE_ASSIGNED
        )

    async def end(self, task_id: str) -> None:
        async with self.store.update() as tx:
            with tx.tasks.edit(task_id) as row:
                row.status.state = TASK_STATE_SHUTDOWN
        await settle()


@pytest.fixture
async def manager() -> AsyncIterator[Manager]:
    harness = Manager()
    async with asyncio.TaskGroup() as group:
        running = [group.create_task(controller.run()) for controller in harness.controllers]
        yield harness
        for running_task in running:
            running_task.cancel()


def create(tx: Transaction, *rows: Service | Task) -> None:
    for row in rows:
        if isinstance(row, Task):
            tx.tasks.create(row)
        else:
            tx.services.create(row)


def new(task_id: str, *, cpus: float = 0, on: str = "", network_name: str = "") -> Task:
    row = task(task_id, state=TASK_STATE_NEW, cpus=cpus, on=on)
    if network_name:
        row.spec.networks.add(network=network_name)
    return row


async def test_fifty_tasks_are_allocated_and_placed_in_a_few_transactions(
    manager: Manager,
) -> None:
    async with manager.store.update() as tx:
        for i in range(5):
            tx.nodes.create(node(f"n{i}"))
        tx.networks.create(network("back"))
        create(
            tx, service("web", mesh(80)), *(new(f"t{i}", network_name="back") for i in range(50))
        )
    await settle()
    assert manager.nodes_of_tasks() == {f"n{i}": 10 for i in range(5)}
    assert manager.store.view.services.get("web").ports_allocated
    assert len({row.addresses[0].address for row in manager.store.view.tasks}) == 50
    assert manager.commits <= 4


async def test_more_tasks_than_fit_into_one_entry_are_placed_in_turn(manager: Manager) -> None:
    async with manager.store.update() as tx:
        tx.nodes.create(node("a"))
        create(tx, service("web"), *(new(f"t{i}") for i in range(1200)))
    for _ in range(5):
        await manager.clock.advance(0.001)
    assert manager.nodes_of_tasks() == {"a": 1200}


async def test_a_pending_task_is_scheduled_when_resources_are_freed(manager: Manager) -> None:
    async with manager.store.update() as tx:
        tx.nodes.create(node("a", cpus=1))
        create(tx, service("web"), new("t1", cpus=1), new("t2", cpus=1))
    await settle()
    assert manager.task("t1").node_id == "a"
    assert manager.task("t2").status.state == TASK_STATE_PENDING
    assert manager.task("t2").pending_reason == (
        "no suitable node; needs 1.0 cpus (missing on 1 of 1); "
        "closest match is host-a: free up 1.0 cpus on host-a, or reserve less"
    )
    await manager.end("t1")
    assert manager.task("t2").node_id == "a"
    assert manager.task("t2").pending_reason == ""


async def test_unschedulable_tasks_record_one_event_per_service(manager: Manager) -> None:
    async with manager.store.update() as tx:
        tx.nodes.create(node("a", cpus=1))
        create(tx, service("web"), *(new(f"t{i}", cpus=2) for i in range(3)))
    await settle()
    async with manager.store.update() as tx:
        create(tx, new("t3", cpus=2))
    await settle()
    [event] = manager.store.view.events
    assert (event.object_id, event.reason) == ("t0", "NoNode")
    assert event.message == manager.task("t3").pending_reason


async def test_pending_tasks_are_scheduled_when_a_node_becomes_active(manager: Manager) -> None:
    async with manager.store.update() as tx:
        create(tx, service("web"), new("t1"), new("t2", on="b"))
    await settle()
    assert manager.task("t1").pending_reason == "the swarm has no nodes"
    async with manager.store.update() as tx:
        tx.nodes.create(node("b", availability=AVAILABILITY_PAUSE))
    await settle()
    assert not manager.nodes_of_tasks()
    async with manager.store.update() as tx:
        with tx.nodes.edit("b") as row:
            row.spec.availability = AVAILABILITY_ACTIVE
    await settle()
    assert manager.nodes_of_tasks() == {"b": 2}


async def test_an_exhausted_network_records_one_event_and_reuses_freed_addresses(
    manager: Manager,
) -> None:
    async with manager.store.update() as tx:
        tx.nodes.create(node("a"))
        tx.networks.create(network("back", requested="10.5.0.0/26"))
        create(tx, service("web"), *(new(f"t{i}", network_name="back") for i in range(63)))
    await settle()
    waiting = [row.id for row in manager.store.view.tasks if row.status.state == TASK_STATE_NEW]
    assert waiting == ["t61", "t62"]
    assert "all 61 assignable addresses" in manager.task("t61").pending_reason
    await manager.end("t0")
    assert manager.task("t61").addresses[0].address == "10.5.0.1/26"
    assert manager.task("t62").status.state == TASK_STATE_NEW
    assert [event.reason for event in manager.store.view.events] == ["NoAddress"]


async def test_a_port_is_reallocated_when_its_service_is_deleted(manager: Manager) -> None:
    async with manager.store.update() as tx:
        create(tx, service("old", mesh(80)), service("new", mesh(80)))
    await settle()
    assert manager.store.view.services.get("new").allocation_error == (
        "port 80/tcp is already published by service old"
    )
    async with manager.store.update() as tx:
        tx.services.delete("old")
    await settle()
    assert manager.store.view.services.get("new").ports_allocated
    assert manager.store.view.services.get("new").allocation_error == ""


async def test_subnets_are_allocated_from_the_clusters_address_pools(manager: Manager) -> None:
    async with manager.store.update() as tx:
        cluster = Cluster(id="c")
        cluster.spec.address_pools.append("192.168.0.0/16")
        tx.clusters.create(cluster)
        tx.networks.create(network("back"))
    await settle()
    assert manager.store.view.networks.get("id-back").subnet == "192.168.0.0/24"


async def test_a_network_gets_no_subnet_that_overlaps_a_host_subnet(
    manager: Manager,
) -> None:
    host = node("a")
    host.description.subnets.add(subnet="10.9.0.0/24", interface="eth0")
    async with manager.store.update() as tx:
        cluster = Cluster(id="c")
        cluster.spec.address_pools.append("10.9.0.0/24")
        tx.clusters.create(cluster)
        tx.nodes.create(host)
        tx.networks.create(network("back"))
    await settle()
    assert not manager.store.view.networks.get("id-back").subnet
    async with manager.store.update() as tx:
        with tx.nodes.edit("a") as row:
            row.description.subnets[0].subnet = "10.9.0.0/25"
    await settle()
    assert not manager.store.view.networks.get("id-back").subnet
    async with manager.store.update() as tx:
        with tx.nodes.edit("a") as row:
            del row.description.subnets[:]
    await settle()
    assert manager.store.view.networks.get("id-back").subnet == "10.9.0.0/24"


async def test_nothing_is_written_in_a_steady_state(manager: Manager) -> None:
    async with manager.store.update() as tx:
        tx.nodes.create(node("a", cpus=1))
        tx.networks.create(network("back"))
        create(tx, service("web", mesh()), new("t1", cpus=1), new("t2", cpus=1))
    await settle()
    written = manager.commits
    async with manager.store.update() as tx:
        with tx.nodes.edit("a") as row:
            row.spec.labels["a"] = "b"
    await settle()
    assert manager.commits == written + 1, "only the test's own"


@pytest.mark.parametrize("change", ["no policy", "a repair", "it already runs there"])
async def test_a_new_service_with_a_policy_waits_for_a_node_that_enforces_it(manager, change):
    lacking, first = node("a"), new("t1")
    lacking.description.policy_obstacle = "no module"
    async with manager.store.update() as tx:
        tx.nodes.create(lacking)
        tx.network_policies.create(NetworkPolicy(id="p", spec={"name": "deny"}))
        create(tx, service(first.service_id), first)
        if change == "it already runs there":
            create(tx, task("t0", state=TASK_STATE_RUNNING, on="a"))
    await settle()
    if change != "it already runs there":
        assert "network policy" in manager.task("t1").pending_reason
        async with manager.store.update() as tx:
            if change == "no policy":
                tx.network_policies.delete("p")
            else:
                with tx.nodes.edit("a") as row:
                    row.description.policy_obstacle = ""
        await settle()
    assert manager.task("t1").node_id == "a"
