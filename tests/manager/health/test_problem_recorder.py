"""The start and the end of a problem are events."""

import asyncio
from dataclasses import replace

import pytest

from swarmpy.core.status.problem_events import ENDED, STARTED, OpenProblems, start_event
from swarmpy.manager.health import problem_recorder
from swarmpy.pb.monitoring_pb2 import HealthProblem
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN, NODE_STATE_READY
from tests.manager.one_manager import leader_context, put
from tests.support import builders


class InlineExecutor:
    calls = 0

    async def __call__(self, work):
        self.calls += 1
        return work()


@pytest.fixture
async def ctx():
    ctx = replace(await leader_context(), executor=InlineExecutor())
    await put(ctx.store, nodes=[builders.node("w1")])
    running = asyncio.create_task(problem_recorder.ProblemRecorder(ctx).run())
    yield ctx
    assert not running.done()
    running.cancel()


async def run_for(ctx, seconds):
    for _ in range(seconds // 10):
        await ctx.clock.advance(10)


async def set_state(ctx, state, seconds):
    async with ctx.store.update() as tx:
        with tx.nodes.edit("w1") as node:
            node.status.state = state
    await run_for(ctx, seconds)


def recorded(ctx):
    return [row.reason for row in ctx.store.view.events if row.problem == "NodeDown"]


async def test_a_short_recovery_does_not_end_a_problem(ctx):
    for _ in range(3):
        await set_state(ctx, NODE_STATE_DOWN, 30)
        await set_state(ctx, NODE_STATE_READY, 30)
    assert recorded(ctx) == [STARTED]
    await run_for(ctx, 90)
    assert recorded(ctx) == [STARTED, ENDED]


async def test_an_idle_swarm_is_seldom_checked_and_writes_nothing(ctx):
    await run_for(ctx, 3000)
    ctx.executor.calls = 0
    index = ctx.store.index
    await run_for(ctx, 1800)
    assert 1 <= ctx.executor.calls <= 3
    assert ctx.store.index == index
    await set_state(ctx, NODE_STATE_DOWN, 20)
    assert recorded(ctx) == [STARTED]


def test_a_problem_that_flaps_all_night_leaves_few_events():
    problem = HealthProblem(kind="service", id="s1", reason="TasksFailing")
    problems, stored = OpenProblems(()), []
    for minute in range(8 * 60):
        present = [] if minute % 5 else [start_event(problem, "")]
        for event in problems.observe(present, stored, minute * 60_000):
            event.created_at_ms = minute * 60_000
            stored.append(event)
            problems.mark_recorded([event])
    assert [event.reason for event in stored] == [STARTED, ENDED] * 4 + [STARTED]


@pytest.mark.parametrize("kind", ["repository", "receiver"])
def test_an_event_has_no_cause_that_only_administrators_may_read(kind):
    problem = HealthProblem(kind=kind, reason="Failed", cause="private.example refuses")
    assert "private.example" not in str(start_event(problem, ""))
