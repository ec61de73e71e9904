"""A watch starts with the full state, and resyncs a client that falls behind."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from swarmpy.errors import InvalidInput, NotFound
from swarmpy.manager.api.watch import MAX_PENDING_COMMITS, Watch
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.control_pb2 import WatchBatch, WatchRequest
from swarmpy.pb.objects_pb2 import Event, Stack
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from tests.manager.one_manager import leader_context, put
from tests.manager.stopped_clock import settle
from tests.support import builders

WEB = builders.service("s1", builders.service_spec("web"))
OTHER = builders.service("s2", builders.service_spec("other"))


class Watching:
    def __init__(self, ctx: ManagerContext, request: WatchRequest) -> None:
        self.batches: list[WatchBatch] = []
        self.may_read = asyncio.Event()
        self.may_read.set()
        self.task = asyncio.create_task(Watch(ctx).watch(request, self._receive))

    async def _receive(self, batch: WatchBatch) -> None:
        await self.may_read.wait()
        self.batches.append(batch)

    def rows(self, number: int) -> set[str]:
        """Describe the objects of one batch: "task t1", or "-tasks t1" for a removed one."""
        names = set()
        for change in self.batches[number].changes:
            kind = str(change.WhichOneof("row"))
            row = getattr(change, kind)
            names.add(f"-{row.table} {row.id}" if kind == "removed" else f"{kind} {row.id}")
        return names


@pytest.fixture
async def ctx() -> ManagerContext:
    ctx = await leader_context()
    await put(
        ctx.store,
        stacks=[Stack(id="k1", name="shop")],
        services=[WEB, OTHER],
        tasks=[builders.task("t1", of=WEB), builders.task("t2", of=OTHER)],
    )
    return ctx


async def watch(ctx: ManagerContext, **request: object) -> AsyncIterator[Watching]:
    watching = Watching(ctx, WatchRequest(**request))  # type: ignore[arg-type]
    await settle()
    try:
        yield watching
    finally:
        watching.task.cancel()
        await asyncio.wait([watching.task])


async def test_the_first_batch_is_everything_and_later_ones_are_changes(
    ctx: ManagerContext,
) -> None:
    async for watching in watch(ctx, tables=["services", "tasks"]):
        assert watching.batches[0].resync
        assert watching.rows(0) == {"service s1", "service s2", "task t1", "task t2"}
        await put(ctx.store, tasks=[builders.task("t3", of=WEB)], nodes=[builders.node("w1")])
        async with ctx.store.update() as tx:
            tx.tasks.delete("t2")
        await settle()
        assert [watching.rows(number) for number in (1, 2)] == [{"task t3"}, {"-tasks t2"}]
        assert not watching.batches[1].resync
        assert watching.batches[1].index < watching.batches[2].index == ctx.store.index


async def test_a_watch_of_a_service_sees_it_its_tasks_and_their_events(ctx: ManagerContext) -> None:
    async for watching in watch(ctx, service="web"):
        assert watching.rows(0) == {"service s1", "task t1"}
        await put(
            ctx.store,
            tasks=[builders.task("t3", of=WEB), builders.task("t4", of=OTHER)],
            events=[Event(id="e1", object_id="t1"), Event(id="e2", object_id="t2")],
        )
        await settle()
        assert watching.rows(1) == {"task t3", "event e1"}


async def test_a_watch_of_a_stack_includes_services_created_later(ctx: ManagerContext) -> None:
    async for watching in watch(ctx, stack="shop"):
        assert watching.rows(0) == {"stack k1"}
        new = builders.service("s3", builders.service_spec("shop_web"))
        new.stack_id = "k1"
        await put(ctx.store, services=[new], tasks=[builders.task("t9", of=new)])
        await settle()
        assert watching.rows(1) == {"service s3", "task t9"}
        async with ctx.store.update() as tx:
            tx.services.delete("s3")
        async with ctx.store.update() as tx:
            tx.tasks.delete("t9")
        await settle()
        assert watching.rows(2) == {"-services s3"}
        assert watching.rows(3) == {"-tasks t9"}, "even if deleted after its service"


async def test_a_slow_client_is_resynced(ctx: ManagerContext) -> None:
    async for watching in watch(ctx, tables=["tasks"]):
        watching.may_read.clear()
        for number in range(MAX_PENDING_COMMITS + 10):
            async with ctx.store.update() as tx:
                with tx.tasks.edit("t1") as task:
                    task.pending_reason = str(number)
        await put(ctx.store, tasks=[builders.task("t3", of=WEB, state=TASK_STATE_RUNNING)])
        watching.may_read.set()
        await settle(MAX_PENDING_COMMITS)
        assert len(watching.batches) < 30
        resyncs = [n for n, batch in enumerate(watching.batches) if batch.resync]
        assert len(resyncs) == 2
        names = set().union(*(watching.rows(n) for n in range(resyncs[1], len(watching.batches))))
        assert names == {"task t1", "task t2", "task t3"}


@pytest.mark.parametrize("table", ["clusters", "join_tokens", "nonsense"])
async def test_unknown_and_sensitive_tables_cannot_be_watched(
    ctx: ManagerContext, table: str
) -> None:
    with pytest.raises(InvalidInput, match=table):
        await Watch(ctx).watch(WatchRequest(tables=[table]), _never)


async def test_watching_a_missing_service_fails(ctx: ManagerContext) -> None:
    with pytest.raises(NotFound):
        await Watch(ctx).watch(WatchRequest(service="missing"), _never)


async def _never(_message: object) -> None:
    raise AssertionError("nothing should be sent")
