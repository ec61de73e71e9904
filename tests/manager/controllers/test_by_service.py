"""The loops that keep services hear of tasks late, and of many that they need not look at."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator

import pytest

from swarmpy.core.model.actions import Decision
from swarmpy.core.model.task import keeps_slot
from swarmpy.ids import IdSource
from swarmpy.manager.controllers.orchestrators import ReplicatedLoop
from swarmpy.pb.objects_pb2 import Service
from swarmpy.pb.specs_pb2 import DEPENDENCY_CONDITION_STARTED
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_DRAIN,
    NODE_STATE_DOWN,
    NODE_STATE_READY,
    TASK_STATE_ASSIGNED,
    TASK_STATE_RUNNING,
)
from swarmpy.store.store import Store
from swarmpy.store.view import View
from swarmpy.testing.builders import node, service, service_spec, task
from tests.manager.hand_clock import HandClock, settle
from tests.store.lone_consensus import LoneConsensus


class Loop(ReplicatedLoop):
    """Counts its looks."""

    looks = 0

    def decide_for(self, view: View, service: Service, now_ms: int) -> Decision:
        self.looks += 1
        return super().decide_for(view, service, now_ms)


@pytest.fixture
async def loop() -> AsyncIterator[Loop]:
    """Give a loop that has just made the two tasks of s1."""
    store = LoneConsensus().new_store()
    async with store.update() as tx:
        tx.nodes.create(node("n1"))
        tx.services.create(service("s1", service_spec("web", replicas=2)))
    loop = Loop(store, HandClock(), IdSource(random.Random(1)))
    running = asyncio.create_task(loop.run())
    await settle()
    yield loop
    running.cancel()


async def assign(store: Store, task_id: str) -> None:
    async with store.update() as tx:
        with tx.tasks.edit(task_id) as row:
            row.node_id, row.status.state = "n1", TASK_STATE_ASSIGNED
    await settle()


async def test_a_task_moves_on_that_was_given_a_node_while_this_was_being_drained(
    loop: Loop,
) -> None:
    first, _ = loop.store.view.tasks
    async with loop.store.update() as tx:
        with tx.nodes.edit("n1") as row:
            row.spec.availability = AVAILABILITY_DRAIN
    await settle()
    await assign(loop.store, first.id)
    assert len(loop.store.view.tasks) == 3
    assert not keeps_slot(loop.store.view.tasks.get(first.id))


async def test_a_service_is_looked_at_once_to_make_its_tasks_and_give_them_nodes(
    loop: Loop,
) -> None:
    for row in list(loop.store.view.tasks):
        await assign(loop.store, row.id)
    assert loop.looks == 1


async def test_a_task_too_many_goes(loop: Loop) -> None:
    async with loop.store.update() as tx:
        tx.tasks.create(task("t3", of=loop.store.view.services.get("s1"), slot=3))
    await settle()
    assert sum(map(keeps_slot, loop.store.view.tasks)) == 2


async def test_who_waits_for_a_task_on_a_node_that_is_down_starts_when_the_node_is_back(
    loop: Loop,
) -> None:
    db = service("s2", service_spec("db"))
    db.spec.stateful.replicas = 1
    web = service("s3", service_spec("shop", replicas=1))
    web.spec.depends_on.add(service="db", condition=DEPENDENCY_CONDITION_STARTED)
    async with loop.store.update() as tx:
        tx.nodes.create(node("n2", state=NODE_STATE_DOWN))
        tx.services.create(db)
        tx.tasks.create(task("t9", of=db, on="n2", state=TASK_STATE_RUNNING))
        tx.services.create(web)
    await settle()
    assert not loop.store.view.tasks.by("service_id", "s3")
    async with loop.store.update() as tx:
        with tx.nodes.edit("n2") as row:
            row.status.state = NODE_STATE_READY
    await settle()
    assert loop.store.view.tasks.by("service_id", "s3")
