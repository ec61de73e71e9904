"""Over real gRPC: any manager serves the control API, and only the leader serves agents."""

import asyncio
from typing import Any

import grpc
import pytest

from swarmpy.errors import (
    InvalidInput,
    NoLeader,
    NotFound,
    NotLeader,
    OutcomeUnknown,
    PermissionDenied,
    WrongState,
)
from swarmpy.manager.bootstrap import bootstrap_cluster
from swarmpy.manager.settings import ManagerSettings
from swarmpy.pb.control_pb2 import (
    CreateServiceRequest,
    CreateTokenRequest,
    GetServiceRequest,
    ListNodesRequest,
    WatchRequest,
)
from swarmpy.pb.dispatcher_pb2 import AgentMessage, LogChunk
from swarmpy.pb.types_pb2 import NODE_ROLE_WORKER
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from tests.manager.one_manager import AUTHORITY, hello
from tests.manager.two_managers import control, dispatcher, two_managers
from tests.support import builders

CREATE = CreateServiceRequest(spec=builders.service_spec("web"))


async def test_a_follower_forwards_a_write_to_the_leader() -> None:
    async with two_managers() as managers, managers.channel("m2") as channel:
        calls = control(channel)
        service = await calls.CreateService(CREATE)
        assert service.id in managers.stores["m1"].view.services
        assert await calls.GetService(GetServiceRequest(service="web")) == service


async def test_the_leaders_errors_are_relayed_unchanged() -> None:
    async with two_managers() as managers, managers.channel("m2") as channel:
        calls = control(channel)
        with pytest.raises(NotFound, match="missing") as error, convert_grpc_errors():
            await calls.GetService(GetServiceRequest(service="missing"))
        assert error.value.remedy
        with pytest.raises(InvalidInput), convert_grpc_errors():
            await calls.CreateService(CreateServiceRequest())


async def test_a_follower_relays_a_watch() -> None:
    async with two_managers() as managers, managers.channel("m2") as channel:
        calls = control(channel)
        batches = calls.Watch(WatchRequest(tables=["services"]))
        assert (await batches.read()).resync
        await calls.CreateService(CREATE)
        batch = await batches.read()
        assert [change.service.spec.name for change in batch.changes] == ["web"]
        batches.cancel()


async def test_a_watch_ends_when_leadership_changes() -> None:
    async with two_managers() as managers, managers.channel("m1") as channel:
        batches = control(channel).Watch(WatchRequest())
        assert (await batches.read()).resync
        managers.quorum.set_leader("m2")
        with pytest.raises(NotLeader) as error, convert_grpc_errors():
            await batches.read()
        assert error.value.leader == managers.addresses["m2"]


async def test_a_call_waits_for_a_leader() -> None:
    async with two_managers() as managers, managers.channel("m2") as channel:
        managers.quorum.set_leader(None)
        async with asyncio.TaskGroup() as group:
            call = group.create_task(_create(channel))
            await asyncio.sleep(0.2)
            assert not call.done()
            managers.quorum.set_leader("m1")


async def _create(channel: grpc.aio.Channel) -> None:
    await control(channel).CreateService(CREATE)


async def test_without_a_leader_a_call_times_out_and_counts_reachable_managers() -> None:
    settings = ManagerSettings(leader_wait_s=0.2)
    async with two_managers(settings) as managers, managers.channel("m2") as channel:
        managers.quorum.set_leader(None)
        managers.quorum.unreachable = {"m1"}
        with pytest.raises(NoLeader, match="1 of 2 managers are reachable"), convert_grpc_errors():
            await control(channel).ListNodes(ListNodesRequest())


async def test_a_call_that_was_forwarded_is_never_forwarded_again() -> None:
    async with two_managers() as managers, managers.channel("m2") as channel:
        marked = (("swarmpy-forwarded-by", "m1"),)
        with pytest.raises(NotLeader) as error, convert_grpc_errors():
            await control(channel).ListNodes(ListNodesRequest(), metadata=marked)
        assert error.value.leader == managers.addresses["m1"]


async def test_a_call_finds_the_new_leader_when_the_old_one_is_gone() -> None:
    async with two_managers() as managers, managers.channel("m2") as channel:
        calls = control(channel)
        await calls.ListNodes(ListNodesRequest())
        await managers.servers["m1"].stop(None)
        # The outcome of a write that is sent before the follower sees the disconnection is unknown.
        for to_leader in managers.transports["m2"].channels:
            await to_leader.wait_for_state_change(grpc.ChannelConnectivity.READY)

        async def elect() -> None:
            await asyncio.sleep(0.3)
            managers.quorum.set_leader("m2")

        async with asyncio.TaskGroup() as group:
            group.create_task(elect())
            group.create_task(_create(channel))
        assert len(managers.stores["m2"].view.services) == 1


async def test_an_unknown_outcome_is_relayed_by_the_follower() -> None:
    async with two_managers() as managers, managers.channel("m2") as channel:
        managers.quorum.failing = True
        with pytest.raises(OutcomeUnknown), convert_grpc_errors():
            await control(channel).CreateService(CREATE)


async def test_a_pending_write_is_not_retried_when_leadership_is_lost() -> None:
    async with two_managers() as managers, managers.channel("m1") as channel:
        managers.quorum.proposing = asyncio.Event()
        async with asyncio.TaskGroup() as group:
            call = group.create_task(_create_with_unknown_outcome(channel))
            while not managers.stores["m1"].is_writing:
                await asyncio.sleep(0.01)
            managers.quorum.set_leader("m2")
            await asyncio.sleep(0.1)
            assert not call.done(), "only the Raft log can tell the outcome"
            managers.quorum.proposing.set()
        assert len(managers.stores["m2"].view.services) == 0


async def test_a_follower_that_stops_does_not_report_a_forwarded_write_as_done() -> None:
    async with two_managers() as managers, managers.channel("m2") as channel:
        managers.quorum.proposing = asyncio.Event()
        forwarder = managers.managers["m2"]._forwarder
        async with asyncio.TaskGroup() as group:
            group.create_task(_create_with_unknown_outcome(channel))
            while not managers.stores["m1"].is_writing:
                await asyncio.sleep(0.01)
            await forwarder.close()
        managers.quorum.proposing.set()


async def _create_with_unknown_outcome(channel: grpc.aio.Channel) -> None:
    with pytest.raises(OutcomeUnknown), convert_grpc_errors():
        await control(channel).CreateService(CREATE)


@pytest.mark.parametrize("at", ["m1", "m2"])
@pytest.mark.parametrize(
    "who", ["worker:w1", "manager:w1", "manager:stranger"], ids=["worker", "demoted", "removed"]
)
async def test_a_non_manager_is_denied_before_forwarding(at: str, who: str) -> None:
    async with two_managers() as managers, managers.channel(at, who) as channel:
        request = CreateTokenRequest(role=NODE_ROLE_WORKER)
        with pytest.raises(PermissionDenied) as error, convert_grpc_errors():
            await control(channel).CreateToken(request)
        assert "promote" in error.value.remedy
        assert len(managers.stores["m1"].view.join_tokens) == 0


async def test_an_agent_opens_a_session_with_the_leader() -> None:
    async with two_managers() as managers, managers.channel("m1") as channel:
        session = dispatcher(channel).Session(metadata=(("who", "worker:w1"),))
        await session.write(AgentMessage(hello=hello("w1")))
        welcome, assignments = await session.read(), await session.read()
        assert welcome.welcome.node_id == "w1"
        assert assignments.HasField("assignments")
        await session.done_writing()
        await read_to_eof(session)
        assert await session.code() == grpc.StatusCode.OK


@pytest.mark.parametrize("at", ["follower", "deposed leader"])
async def test_a_session_ends_with_the_leaders_address(at: str) -> None:
    async with two_managers() as managers:
        target, leader = ("m2", "m1") if at == "follower" else ("m1", "m2")
        async with managers.channel(target) as channel:
            session = dispatcher(channel).Session(metadata=(("who", "worker:w1"),))
            if at == "deposed leader":
                await session.write(AgentMessage(hello=hello("w1")))
                await session.read()
                managers.quorum.set_leader("m2")
            with pytest.raises(NotLeader) as error, convert_grpc_errors():
                await read_to_eof(session)
            assert error.value.leader == managers.addresses[leader]


async def test_unrequested_logs_are_rejected_immediately() -> None:
    async with two_managers() as managers, managers.channel("m1") as channel:
        publish = dispatcher(channel).PublishLogs(metadata=(("who", "worker:w1"),))
        await publish.write(LogChunk(request_id="unknown"))
        with pytest.raises(NotFound), convert_grpc_errors():
            await publish


async def test_a_second_swarm_in_one_store_is_refused() -> None:
    async with two_managers() as managers:
        with pytest.raises(WrongState, match="already"):
            await bootstrap_cluster(
                managers.stores["m1"],
                AUTHORITY,
                cluster_id="c2",
                node_id="m1",
                hello=hello("m1", manager=True),
                gossip_key=bytes(32),
                now_ms=0,
            )


@pytest.mark.slow
async def test_forwarded_calls_end_when_their_leader_is_deposed_and_unreachable():
    async with two_managers() as managers, managers.channel("m2") as channel:
        managers.quorum.proposing = asyncio.Event()  # m1 never responds
        async with asyncio.timeout(20), asyncio.TaskGroup() as group:
            call = group.create_task(_create_with_unknown_outcome(channel))
            while not managers.stores["m1"].is_writing:
                await asyncio.sleep(0.01)
            managers.quorum.set_leader("m2")
            await asyncio.sleep(1.5)
            assert not call.done(), "a deposed leader that is still reachable reports the outcome"
            managers.quorum.unreachable = {"m1"}
        assert len(managers.stores["m2"].view.services) == 0, "the write was not repeated"


async def read_to_eof(call: Any) -> None:
    while await call.read() is not grpc.aio.EOF:  # type: ignore[attr-defined]
        pass
