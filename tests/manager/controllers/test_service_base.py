"""Service controllers handle task changes that arrive late, and skip irrelevant ones."""

import asyncio
import random
from collections.abc import AsyncIterator

import pytest

from swarmpy.core.model.actions import Decision
from swarmpy.core.model.task import occupies_slot
from swarmpy.manager.controllers.dependencies import DependencyController
from swarmpy.manager.controllers.orchestrators import ReplicatedController
from swarmpy.pb.objects_pb2 import Service
from swarmpy.pb.specs_pb2 import DEPENDENCY_CONDITION_STARTED
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_DRAIN,
    NODE_STATE_DOWN,
    NODE_STATE_READY,
    TASK_STATE_ASSIGNED,
    TASK_STATE_RUNNING,
)
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.view import View
from tests.manager.manual_clock import ManualClock, settle
from tests.store.lone_consensus import LoneConsensus
from tests.support.builders import node, service, service_spec, task


class CountingController(ReplicatedController):
    """Counts its reconciliations."""

    reconciliations = 0

    def decide_for(self, view: View, service: Service, now_ms: int) -> Decision:
        self.reconciliations += 1
        return super().decide_for(view, service, now_ms)


@pytest.fixture
async def controller() -> AsyncIterator[CountingController]:
    """Yield a controller that has just created the two tasks of s1."""
    store = LoneConsensus().new_store()
    async with store.update() as tx:
        tx.nodes.create(node("n1"))
        tx.services.create(service("s1", service_spec("web", replicas=2)))
    controller = CountingController(store, ManualClock(), IdSource(random.Random(1)))
    dependencies = DependencyController(store, ManualClock(), IdSource(random.Random(2)))
    running = asyncio.gather(controller.run(), dependencies.run())
    await settle()
    yield controller
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)


async def assign(store: Store, task_id: str) -> None:
    async with store.update() as tx:
        with tx.tasks.edit(task_id) as row:
            row.node_id, row.status.state = "n1", TASK_STATE_ASSIGNED
    await settle()


async def test_a_task_assigned_to_a_draining_node_is_replaced(
    controller: CountingController,
) -> None:
    first, _ = controller.store.view.tasks
    async with controller.store.update() as tx:
        with tx.nodes.edit("n1") as row:
            row.spec.availability = AVAILABILITY_DRAIN
    await settle()
    await assign(controller.store, first.id)
    assert len(controller.store.view.tasks) == 3
    assert not occupies_slot(controller.store.view.tasks.get(first.id))


async def test_creating_and_assigning_tasks_takes_one_reconciliation(
    controller: CountingController,
) -> None:
    for row in list(controller.store.view.tasks):
        await assign(controller.store, row.id)
    assert controller.reconciliations == 1


async def test_a_surplus_task_is_removed(controller: CountingController) -> None:
    async with controller.store.update() as tx:
        tx.tasks.create(task("t3", of=controller.store.view.services.get("s1"), slot=3))
    await settle()
    assert sum(map(occupies_slot, controller.store.view.tasks)) == 2


async def test_a_dependent_service_starts_when_its_dependencys_node_recovers(
    controller: CountingController,
) -> None:
    db = service("s2", service_spec("db"))
    db.spec.stateful.replicas = 1
    web = service("s3", service_spec("shop", replicas=1))
    web.spec.depends_on.add(service="db", condition=DEPENDENCY_CONDITION_STARTED)
    async with controller.store.update() as tx:
        tx.nodes.create(node("n2", state=NODE_STATE_DOWN))
        tx.services.create(db)
        tx.tasks.create(task("t9", of=db, on="n2", state=TASK_STATE_RUNNING))
        tx.services.create(web)
    await settle()
    assert not controller.store.view.tasks.by("service_id", "s3")
    async with controller.store.update() as tx:
        with tx.nodes.edit("n2") as row:
            row.status.state = NODE_STATE_READY
    await settle()
    assert controller.store.view.tasks.by("service_id", "s3")
