"""Background tasks run only while the manager is the leader."""

import asyncio
import inspect
import random
import typing
from collections.abc import AsyncIterator, Iterable

import pytest

from swarmpy.core.model.actions import Decision
from swarmpy.errors import NotLeader
from swarmpy.manager.api.handlers import control_handlers
from swarmpy.manager.auth.join import EXPIRED_TOKEN_RETENTION_MS, TokenExpiryController
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.dispatcher.agents import SessionHandler
from swarmpy.manager.dispatcher.attachments import Attachments
from swarmpy.manager.dispatcher.membership import Membership
from swarmpy.manager.dispatcher.streams import AgentStreams
from swarmpy.manager.leader import LeaderState
from swarmpy.manager.manager import RETRY_FIRST_S, Manager
from swarmpy.manager.server import bind_methods, snake_case
from swarmpy.manager.storage.leases.lazy import LeaseHandler
from swarmpy.pb import control_pb2, dispatcher_pb2
from swarmpy.pb.objects_pb2 import JoinToken
from swarmpy.store.ids import IdSource
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange
from tests.manager.fake_quorum import FakeQuorum
from tests.manager.one_manager import leader_context, new_store, put
from tests.manager.stopped_clock import StoppedClock, settle
from tests.manager.two_managers import Loopback


class FailingController(Controller):
    """A controller that counts its runs and fails when `fails` is set."""

    tables = ("nodes",)
    running = 0
    started = 0
    fails = False

    def keys(self, view: View) -> Iterable[str]:
        return ("one",)

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        return ("one",)

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        if FailingController.fails:
            raise AssertionError("a bug in a controller")
        return Decision()

    async def run(self) -> None:
        FailingController.running += 1
        FailingController.started += 1
        try:
            await super().run()
        finally:
            FailingController.running -= 1


class RunningManager:
    def __init__(self, ctx: ManagerContext, quorum: FakeQuorum) -> None:
        self.quorum = quorum
        self.ctx = ctx
        assert isinstance(ctx.clock, StoppedClock)
        self.clock = ctx.clock
        self.manager = Manager(
            store=ctx.store,
            consensus=ctx.consensus,
            transport=Loopback("m1"),
            clock=ctx.clock,
            ids=IdSource(random.Random(3)),
            rng=random.Random(4),
            neighbours=ctx.neighbours,
            controllers=(FailingController,),
        )
        self.task = asyncio.create_task(self.manager.run())


@pytest.fixture
async def running() -> AsyncIterator[RunningManager]:
    FailingController.running = FailingController.started = 0
    FailingController.fails = False
    quorum = FakeQuorum()
    running = RunningManager(await leader_context(quorum=quorum), quorum)
    await settle()
    yield running
    running.task.cancel()
    await asyncio.wait([running.task])
    assert FailingController.running == 0, "no background task outlives its manager"


async def test_background_tasks_start_and_stop_with_leadership(running: RunningManager) -> None:
    assert FailingController.running == 1
    assert isinstance(running.manager.leader_state(), LeaderState)
    running.quorum.set_leader("m2")
    await settle()
    assert FailingController.running == 0
    with pytest.raises(NotLeader):
        running.manager.leader_state()
    running.quorum.set_leader("m1")
    await settle()
    assert (FailingController.running, FailingController.started) == (1, 2)


async def test_a_failed_task_transfers_leadership(running: RunningManager) -> None:
    FailingController.fails = True
    await put(running.ctx.store, nodes=[])
    async with running.ctx.store.update() as tx:
        with tx.nodes.edit("m1") as node:
            node.spec.labels["a"] = "b"
    await settle()
    assert running.quorum.transfers == ["m1"]
    assert FailingController.running == 0


async def test_without_another_manager_tasks_restart_after_a_backoff(
    running: RunningManager,
) -> None:
    FailingController.fails = True
    async with running.ctx.store.update() as tx:
        with tx.nodes.edit("m1") as node:
            node.spec.labels["a"] = "b"
    await settle()
    FailingController.fails = False
    await running.clock.advance(RETRY_FIRST_S + 0.1)
    assert (FailingController.running, FailingController.started) == (1, 2)
    assert running.ctx.is_leader


async def test_every_rpc_has_one_handler_with_matching_types() -> None:
    ctx = await leader_context()
    leader_state = LeaderState(ctx, controllers=())
    handlers_by_service = {
        control_pb2.DESCRIPTOR.services_by_name["Control"]: control_handlers(
            ctx, lambda: leader_state, None
        ),
        dispatcher_pb2.DESCRIPTOR.services_by_name["Dispatcher"]: [
            SessionHandler(ctx, lambda: leader_state),
            Membership(ctx, lambda: leader_state),
            AgentStreams(ctx, lambda: leader_state),
            Attachments(ctx),
            LeaseHandler(ctx, lambda: leader_state.leases),
        ],
    }
    for service, handlers in handlers_by_service.items():
        by_name = {method.name: method for method in bind_methods(service, handlers)}
        assert len(by_name) == len(service.methods)
        for described in service.methods:
            handler = by_name[described.name].handler
            hints = typing.get_type_hints(handler)
            returned = hints.pop("return")
            given = next(hints[name] for name in hints if name not in {"peer", "send"})
            if described.client_streaming:
                (given,) = typing.get_args(given)
            assert given.DESCRIPTOR is described.input_type, described.full_name
            if described.server_streaming:
                assert returned is type(None)
                assert "send" in inspect.signature(handler).parameters
            else:
                assert returned.DESCRIPTOR is described.output_type, described.full_name


@pytest.mark.parametrize(
    ("name", "expected"),
    [("ListNodes", "list_nodes"), ("Watch", "watch"), ("JoinQuorum", "join_quorum")],
)
def test_methods_are_named_after_the_rpcs(name: str, expected: str) -> None:
    assert snake_case(name) == expected


def test_a_token_is_deleted_a_day_after_it_expires() -> None:
    view = View()
    view.join_tokens.put("k1", JoinToken(id="k1", expires_at_ms=1000))
    clock = StoppedClock()
    controller = TokenExpiryController(new_store(clock), clock, IdSource(random.Random(1)))
    assert controller.decide(view, "k1", 2000).requeue_at_ms == 1000 + EXPIRED_TOKEN_RETENTION_MS
    (action,) = controller.decide(view, "k1", 1000 + EXPIRED_TOKEN_RETENTION_MS).actions
    assert action.row_id == "k1"  # type: ignore[union-attr]
    assert not controller.decide(view, "gone", 0).actions
