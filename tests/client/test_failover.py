"""Clients leave a manager that does not respond, keep one that is busy, and resume log streams."""

import asyncio
import contextlib
import time

import pytest

from swarmpy.client.client import Client
from swarmpy.client.transport import connection
from swarmpy.client.transport.connection import Connection
from swarmpy.client.transport.dialing import dial_local
from swarmpy.errors import NoLeader, NotLeader, OutcomeUnknown, TimedOut
from swarmpy.pb.dispatcher_pb2 import LogLine
from tests.client.served import served
from tests.client.specs import web

pytestmark = pytest.mark.slow


def client_of(tmp_path, *names: str) -> Client:
    return Client(Connection(names, lambda name: dial_local(f"unix:{tmp_path}/{name}.sock")))


@contextlib.asynccontextmanager
async def black_hole(path, target):
    """Relay a socket; while the event is set, data is discarded and connections stay open."""
    drops, writers = asyncio.Event(), []

    async def copy(reader, writer) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while data := await reader.read(65536):
                if not drops.is_set():
                    writer.write(data)

    async def relay(reader, writer) -> None:
        from_target, to_target = await asyncio.open_unix_connection(target)
        writers.extend((writer, to_target))
        await asyncio.gather(copy(reader, to_target), copy(from_target, writer))

    async with await asyncio.start_unix_server(relay, path):
        yield drops
        for writer in writers:  # the server waits for them, and gRPC for a reply that was dropped
            writer.close()


@pytest.fixture
def first(swarm, tmp_path):
    with swarm.listening(tmp_path / "first.sock") as endpoint:
        yield endpoint


@pytest.fixture
def other(tmp_path):
    """A manager with an event loop of its own."""
    with served() as swarm, swarm.listening(tmp_path / "other.sock") as endpoint:
        yield endpoint


async def test_calls_fail_over_and_a_write_in_flight_is_not_repeated(first, other, tmp_path):
    async with (
        black_hole(tmp_path / "relay.sock", tmp_path / "first.sock") as drops,
        client_of(tmp_path, "relay", "other") as client,
        contextlib.aclosing(client.watch(["nodes"])) as watch,
        asyncio.timeout(25),
    ):
        await anext(watch)
        drops.set()
        written, listed, changes = await asyncio.gather(
            client.create_service(web()), client.nodes(), anext(watch), return_exceptions=True
        )
        assert isinstance(written, OutcomeUnknown)
        assert len(listed.nodes) == 2
        assert changes.resync
        assert sorted(other.calls) == ["ListNodes", "Watch"]


async def test_a_manager_with_a_blocked_event_loop_keeps_its_clients(first, other, tmp_path):
    async def block(handler, request, context):
        time.sleep(7)
        return await handler(request, context)

    first.wrappers["CreateService"] = block
    async with client_of(tmp_path, "first", "other") as client:
        await client.create_service(web())
    assert other.calls == []


def hold_calls(endpoint, method):
    """Make the calls of a method wait. Return the event that releases them."""
    released = asyncio.Event()

    async def hold(handler, request, context):
        await released.wait()
        return await handler(request, context)

    endpoint.wrappers[method] = hold
    return released


async def test_a_manager_without_a_leader_is_reported_instead_of_an_unreachable_one(first):
    first.failures["ListNodes"] = [NoLeader.counted(1, 2)]
    address = first.address.replace("unix://", "unix:")
    missing = [f"{address}.{number}" for number in range(9)]
    async with Client(Connection([address, *missing], dial_local, patience_s=0.5)) as client:
        with pytest.raises(NoLeader):
            await client.nodes()


async def test_moving_to_another_manager_does_not_cancel_a_write_in_flight(
    swarm, first, other, tmp_path
):
    released = hold_calls(first, "CreateService")
    first.failures["ListNodes"] = [NoLeader.counted(1, 3)]

    async def move_on(client):
        while "CreateService" not in first.calls:
            await asyncio.sleep(0.01)
        await client.nodes()
        swarm.call(released.set)

    async with client_of(tmp_path, "first", "other") as client:
        await asyncio.gather(client.create_service(web()), move_on(client))
    assert other.calls == ["ListNodes"]
    assert swarm.only("services").spec.name == "web"


async def test_a_write_that_times_out_reports_that_it_may_have_been_applied(
    first, tmp_path, monkeypatch
):
    monkeypatch.setattr(connection, "CALL_S", 0.2)
    hold_calls(first, "CreateService")
    async with client_of(tmp_path, "first") as client:
        with pytest.raises(TimedOut) as caught:
            await client.create_service(web())
    assert "may have been applied" in caught.value.remedy


async def test_followed_logs_resume_after_a_leader_change_and_end_with_the_service(
    swarm, endpoint, client, monkeypatch
):
    await client.create_service(web(replicas=1))
    task = swarm.only("tasks")
    printed = [b"one"]

    async def logs(task_id, _options):
        """Unlike those of `FakeRuntime`, these lines keep their time when they are read again."""
        for data in printed:
            yield LogLine(task_id=task_id, node_id=task.node_id, at_ms=7, data=data)
        await asyncio.Event().wait()

    monkeypatch.setattr(swarm.simulation.hosts[task.node_id].runtime, "logs", logs)
    seen = []
    async for response in client.logs("web", follow=True):
        for line in response.lines:
            seen.append(line.data)
            printed[:] = [b"one", b"two"]
            endpoint.break_calls(NotLeader.ask(""))
            if line.data == b"two":
                await client.remove_service("web")
    assert seen == [b"one", b"two"]
    assert endpoint.calls.count("Logs") == 3
