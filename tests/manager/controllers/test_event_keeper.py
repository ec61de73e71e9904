"""The leader keeps the events below the store's limit, and records what they belong to."""

import asyncio

import pytest

from swarmpy.core.model.events import event_matches, task_event
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.controllers.event_keeper import keep_events
from swarmpy.pb.objects_pb2 import CronJob, Event, Stack
from swarmpy.store.apply import EVENTS_KEPT
from tests.manager.one_manager import leader_context, put
from tests.support.builders import service, service_spec, task


@pytest.fixture
async def ctx():
    ctx = await leader_context()
    web = service("s1", service_spec("shop_web"))
    web.stack_id = "st1"
    await put(ctx.store, stacks=[Stack(id="st1", name="shop")], services=[web])
    return ctx


@pytest.fixture
async def start(ctx):
    running = []
    yield lambda: running.append(asyncio.create_task(keep_events(ctx)))
    for one in running:
        assert not one.done()
        one.cancel()


def selected(ctx, reference):
    return [row.reason for row in ctx.store.view.events if event_matches(row, reference)]


async def test_a_flood_of_repeats_does_not_displace_an_earlier_event(ctx, start):
    await put(ctx.store, events=[Event(id="first", reason="NodeDown")])
    start()
    for first in range(0, 2 * EVENTS_KEPT, 100):
        await put(ctx.store, events=[Event(id=f"e{first + number}") for number in range(100)])
        await ctx.clock.advance(0.1)
    oldest, *_, newest = ctx.store.view.events
    assert (oldest.id, newest.id) == ("first", f"e{2 * EVENTS_KEPT - 1}")


async def test_events_of_an_older_leader_get_the_stack_of_a_service_that_still_exists(ctx, start):
    own = Event(id="e1", object_id="t1", service_name="shop_web", reason="TaskFailed")
    other = Event(id="e2", object_id="t2", service_name="shop_eu_web", reason="TaskEnded")
    await put(ctx.store, events=[own, other])
    start()
    await ctx.clock.advance(1)
    assert selected(ctx, "shop") == ["TaskFailed"]
    assert selected(ctx, "") == ["TaskFailed", "TaskEnded"]


async def test_the_event_of_a_removed_run_belongs_to_its_cron_job_and_its_stack(ctx):
    run = service("s2", service_spec("shop_job-1"))
    run.stack_id, run.cron_job_id = "st1", "c1"
    cron_job, failed = CronJob(id="c1", spec={"name": "shop_job"}), task("t1", of=run)
    await put(ctx.store, cron_jobs=[cron_job], services=[run], tasks=[failed])
    async with ctx.store.update() as tx:
        apply_actions(tx, [task_event(failed, "TaskFailed", "")], ctx.ids, ctx.now_ms)
        tx.tasks.delete("t1")
        tx.services.delete("s2")
    for reference in ("shop", "st1", "shop_job", "shop_job-1", "s2"):
        assert selected(ctx, reference) == ["TaskFailed"]
