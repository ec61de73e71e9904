"""Clients leave a manager that does not respond, keep one that is busy, and resume log streams."""

from __future__ import annotations

import asyncio
import contextlib
import time

import pytest

from swarmpy.client import connection
from swarmpy.client.client import Client
from swarmpy.client.connection import Connection
from swarmpy.client.dialing import dial_local
from swarmpy.errors import NoLeader, NotFound, NotLeader, OutcomeUnknown, TimedOut
from swarmpy.pb.control_pb2 import LogsResponse
from swarmpy.pb.dispatcher_pb2 import LogLine
from tests.client.fake_control import FakeControl, serving
from tests.client.served import served
from tests.client.specs import web

pytestmark = pytest.mark.slow


def client_of(tmp_path, *names: str) -> Client:
    return Client(Connection(names, lambda name: dial_local(f"unix:{tmp_path}/{name}.sock")))


@contextlib.asynccontextmanager
async def black_hole(path, target):
    """Relay a socket; while the event is set, data is discarded and connections stay open."""
    drops = asyncio.Event()

    async def copy(reader, writer) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while data := await reader.read(65536):
                if not drops.is_set():
                    writer.write(data)

    async def relay(reader, writer) -> None:
        from_target, to_target = await asyncio.open_unix_connection(target)
        await asyncio.gather(copy(reader, to_target), copy(from_target, writer))

    async with await asyncio.start_unix_server(relay, path):
        yield drops


async def test_calls_fail_over_and_a_write_in_flight_is_not_repeated(control, tmp_path):
    other = FakeControl()
    async with (
        serving(control, tmp_path / "behind.sock"),
        serving(other, tmp_path / "other.sock"),
        black_hole(tmp_path / "first.sock", tmp_path / "behind.sock") as drops,
        client_of(tmp_path, "first", "other") as client,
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


async def test_a_manager_with_a_blocked_event_loop_keeps_its_clients(tmp_path):
    class Busy(FakeControl):
        async def CreateService(self, request, context):  # noqa: N802
            time.sleep(7)
            return await super().CreateService(request, context)

    other = FakeControl()
    with served(Busy(), tmp_path / "busy.sock"):
        async with (
            serving(other, tmp_path / "other.sock"),
            client_of(tmp_path, "busy", "other") as client,
        ):
            await client.create_service(web())
    assert other.calls == []


class Slow(FakeControl):
    async def CreateService(self, request, context):  # noqa: N802
        await asyncio.sleep(1)
        return await super().CreateService(request, context)


async def test_moving_to_another_manager_does_not_cancel_a_write_in_flight(tmp_path):
    first, other = Slow(), FakeControl()
    first.failures["ListNodes"] = [NoLeader.counted(1, 3)]
    async with (
        serving(first, tmp_path / "first.sock"),
        serving(other, tmp_path / "other.sock"),
        client_of(tmp_path, "first", "other") as client,
    ):
        await asyncio.gather(client.create_service(web()), client.nodes())
    assert other.calls == ["ListNodes"]


async def test_a_write_that_times_out_reports_that_it_may_have_been_applied(tmp_path, monkeypatch):
    monkeypatch.setattr(connection, "CALL_S", 0.2)
    async with serving(Slow(), tmp_path / "slow.sock"), client_of(tmp_path, "slow") as client:
        with pytest.raises(TimedOut) as caught:
            await client.create_service(web())
    assert "may have been applied" in caught.value.remedy


async def test_followed_logs_resume_after_a_leader_change_and_end_with_the_service(tmp_path):
    lines = [LogLine(task_id="t1", at_ms=7, data=data) for data in (b"one", b"two")]
    attempts = [(lines[:1], NotLeader.ask("")), (lines, NotLeader.ask("")), ([], NotFound("web"))]

    class Interrupted(FakeControl):
        async def Logs(self, request, context):  # noqa: N802
            sent, error = attempts.pop(0)
            if sent:
                yield LogsResponse(lines=sent)
            raise error

    async with serving(Interrupted(), tmp_path / "m.sock"), client_of(tmp_path, "m") as client:
        seen = [
            line async for response in client.logs("web", follow=True) for line in response.lines
        ]
    assert seen == lines
    assert attempts == []
