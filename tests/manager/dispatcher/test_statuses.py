"""Task statuses are stored in batches, and only from the node that runs the task."""

import asyncio

import pytest

from swarmpy.manager.dispatcher.session import Session
from swarmpy.manager.dispatcher.statuses import STATUSES_PER_TRANSACTION, StatusBatcher
from swarmpy.pb.dispatcher_pb2 import TaskReport
from swarmpy.pb.objects_pb2 import TaskStatus
from swarmpy.pb.types_pb2 import (
    NODE_ROLE_WORKER,
    TASK_STATE_ASSIGNED,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_NEW,
    TASK_STATE_ORPHANED,
    TASK_STATE_PENDING,
    TASK_STATE_PREPARING,
    TASK_STATE_REMOVE,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    TASK_STATE_STARTING,
    TaskState,
)
from tests.manager.fake_agent import Swarm
from tests.manager.one_manager import put
from tests.manager.stopped_clock import settle
from tests.support import builders

BATCH_S = 0.06


async def add_task(
    swarm: Swarm, task_id: str, on: str, state: TaskState.ValueType = TASK_STATE_ASSIGNED
) -> None:
    await put(swarm.ctx.store, tasks=[builders.task(task_id, on=on, state=state)])


def state_of(swarm: Swarm, task_id: str) -> TaskState.ValueType:
    return swarm.ctx.store.view.tasks.get(task_id).status.state


async def test_reports_of_all_agents_within_50_ms_are_one_commit(swarm: Swarm) -> None:
    for number, node in enumerate(["w1", "w2"] * 5):
        await add_task(swarm, f"t{number}", node)
    first, other = await swarm.connect("w1"), await swarm.connect("w2")
    first.report("t0", TASK_STATE_STARTING, sequence=1)  # the first is stored at once
    await settle()
    before = swarm.ctx.store.index
    for number in range(10):
        agent = first if number % 2 == 0 else other
        agent.report(f"t{number}", TASK_STATE_PREPARING, sequence=10 + number)
        agent.report(f"t{number}", TASK_STATE_RUNNING, sequence=20 + number)
    await swarm.clock.advance(BATCH_S)
    assert swarm.ctx.store.index == before + 1
    assert {state_of(swarm, f"t{number}") for number in range(10)} == {TASK_STATE_RUNNING}
    assert first.last("acknowledged").sequence == 28
    assert other.last("acknowledged").sequence == 29


async def test_nothing_is_acknowledged_before_it_is_stored(swarm: Swarm) -> None:
    await add_task(swarm, "t1", "w1")
    agent = await swarm.connect("w1")
    acknowledged_at_commit = []
    observe = swarm.ctx.store.observers.append
    observe(lambda _: acknowledged_at_commit.append("acknowledged" in agent.kinds()))
    agent.report("t1", TASK_STATE_RUNNING, sequence=1)
    await swarm.clock.advance(BATCH_S)
    assert acknowledged_at_commit == [False]
    assert "acknowledged" in agent.kinds()


async def test_a_report_about_another_nodes_task_is_refused(swarm: Swarm) -> None:
    await add_task(swarm, "t1", "w2")
    intruder, owner = await swarm.connect("w1"), await swarm.connect("w2")
    intruder.report("t1", TASK_STATE_FAILED, sequence=1)
    owner.report("t1", TASK_STATE_STARTING, sequence=1)
    await swarm.clock.advance(BATCH_S)
    assert state_of(swarm, "t1") == TASK_STATE_STARTING


@pytest.mark.parametrize(
    ("stored", "reported", "after"),
    [
        pytest.param(
            TASK_STATE_RUNNING, TASK_STATE_STARTING, TASK_STATE_RUNNING, id="earlier state"
        ),
        pytest.param(
            TASK_STATE_FAILED, TASK_STATE_SHUTDOWN, TASK_STATE_FAILED, id="already terminal"
        ),
        pytest.param(
            TASK_STATE_ASSIGNED, TASK_STATE_NEW, TASK_STATE_ASSIGNED, id="manager-only: new"
        ),
        pytest.param(
            TASK_STATE_ASSIGNED, TASK_STATE_PENDING, TASK_STATE_ASSIGNED, id="manager-only: pending"
        ),
        pytest.param(TASK_STATE_RUNNING, TASK_STATE_REMOVE, TASK_STATE_RUNNING, id="only desired"),
        pytest.param(
            TASK_STATE_RUNNING, TASK_STATE_ORPHANED, TASK_STATE_RUNNING, id="manager-only: orphaned"
        ),
        pytest.param(
            TASK_STATE_RUNNING, TASK_STATE_COMPLETE, TASK_STATE_COMPLETE, id="later state"
        ),
    ],
)
async def test_states_only_advance(
    swarm: Swarm,
    stored: TaskState.ValueType,
    reported: TaskState.ValueType,
    after: TaskState.ValueType,
) -> None:
    await add_task(swarm, "t1", "w1", stored)
    agent = await swarm.connect("w1")
    agent.report("t1", reported, sequence=7)
    await swarm.clock.advance(BATCH_S)
    assert state_of(swarm, "t1") == after
    assert agent.last("acknowledged").sequence == 7, "so that the agent stops resending it"


async def test_a_report_about_a_deleted_task_is_acknowledged(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    agent.report("gone", TASK_STATE_RUNNING, sequence=3)
    await swarm.clock.advance(BATCH_S)
    assert agent.last("acknowledged").sequence == 3


async def test_a_batch_that_conflicts_is_retried(swarm: Swarm) -> None:
    await add_task(swarm, "t1", "w1")
    agent = await swarm.connect("w1")
    store = swarm.ctx.store
    async with asyncio.TaskGroup() as group:
        agent.report("t1", TASK_STATE_RUNNING, sequence=1)

        async def shut_down() -> None:
            async with store.update() as tx:
                with tx.tasks.edit("t1") as task:
                    task.desired_state = TASK_STATE_SHUTDOWN

        group.create_task(shut_down())
    await swarm.clock.advance(2 * BATCH_S)
    task = store.view.tasks.get("t1")
    assert (task.status.state, task.desired_state) == (TASK_STATE_RUNNING, TASK_STATE_SHUTDOWN)
    assert agent.last("acknowledged").sequence == 1


async def test_one_transaction_is_bounded(swarm: Swarm) -> None:
    many = STATUSES_PER_TRANSACTION + 1
    await put(
        swarm.ctx.store,
        tasks=[builders.task(f"t{n}", on="w1", state=TASK_STATE_ASSIGNED) for n in range(many)],
    )
    statuses, session = StatusBatcher(swarm.ctx), Session("w1", NODE_ROLE_WORKER)
    statuses.report(
        session,
        [
            TaskReport(task_id=f"t{n}", status=TaskStatus(state=TASK_STATE_RUNNING), sequence=n)
            for n in range(many)
        ],
    )
    before = swarm.ctx.store.index
    swarm.run(statuses.run())
    await settle()
    assert swarm.ctx.store.index == before + 2
    assert state_of(swarm, f"t{many - 1}") == TASK_STATE_RUNNING
