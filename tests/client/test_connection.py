"""Writes are applied at most once, reads are retried, and the client follows the leader."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import grpc
import pytest

from swarmpy.client.client import Client
from swarmpy.client.transport.connection import Connection
from swarmpy.client.transport.dialing import dial_local
from swarmpy.errors import (
    DaemonUnreachable,
    EngineUnavailable,
    NoLeader,
    NotLeader,
    OutcomeUnknown,
    SwarmPyError,
    Unavailable,
)
from tests.client.served import Endpoint, ServedSwarm
from tests.client.specs import web
from tests.support.timeouts import running_timeout


@pytest.mark.parametrize(
    "error",
    [NotLeader.ask(""), NoLeader.counted(1, 3), OutcomeUnknown("it is not known"), Unavailable("")],
    ids=lambda error: type(error).__name__,
)
async def test_a_read_is_retried_when_the_managers_are_unavailable(
    client: Client, endpoint: Endpoint, error: SwarmPyError
) -> None:
    endpoint.failures["ListNodes"] = [error, error]
    assert len((await client.nodes()).nodes) == 2
    assert endpoint.calls == ["ListNodes"] * 3


@pytest.mark.parametrize(
    "error",
    [NotLeader.ask(""), NoLeader.counted(1, 3)],
    ids=lambda error: type(error).__name__,
)
async def test_a_write_is_retried_when_nothing_was_written(
    client: Client, endpoint: Endpoint, error: SwarmPyError
) -> None:
    endpoint.failures["CreateService"] = [error]
    await client.create_service(web())
    assert endpoint.calls == ["GetCapabilities", "CreateService", "CreateService"]


async def test_a_write_with_an_unknown_outcome_is_not_retried(
    client: Client, endpoint: Endpoint
) -> None:
    endpoint.failures["CreateService"] = [OutcomeUnknown("leadership was lost meanwhile")]
    with pytest.raises(OutcomeUnknown, match="leadership was lost"):
        await client.create_service(web())
    assert endpoint.calls == ["GetCapabilities", "CreateService"]


async def test_a_write_whose_connection_breaks_may_have_happened(
    client: Client, endpoint: Endpoint
) -> None:
    endpoint.failures["CreateService"] = [Unavailable("socket closed")]
    with pytest.raises(OutcomeUnknown, match="socket closed") as caught:
        await client.create_service(web())
    assert "check" in caught.value.remedy
    assert endpoint.calls == ["GetCapabilities", "CreateService"]


async def test_an_unavailable_engine_is_not_retried(client: Client, endpoint: Endpoint) -> None:
    endpoint.failures["ListNodes"] = [EngineUnavailable("no docker here")]
    with pytest.raises(EngineUnavailable):
        await client.nodes()
    assert endpoint.calls == ["ListNodes"]


async def test_retries_time_out(endpoint: Endpoint) -> None:
    endpoint.failures["ListNodes"] = [NoLeader.counted(1, 3) for _ in range(100)]
    target = endpoint.address.replace("unix://", "unix:")
    async with Client(Connection([target], dial_local, patience_s=1)) as client:
        with pytest.raises(NoLeader, match="1 of 3 managers"):
            await client.nodes()
    assert 1 < len(endpoint.calls) < 20


@pytest.mark.parametrize("is_up", [False, True], ids=["lost", "cut off"])
async def test_other_managers_are_suggested_before_a_recovery(
    endpoint: Endpoint, tmp_path: Path, is_up: bool
) -> None:
    endpoint.failures["ListNodes"] = [NoLeader.counted(1, 3) for _ in range(100)]
    target = endpoint.address if is_up else f"unix://{tmp_path}/none.sock"
    connection = Connection(["m1:2378"], lambda _: grpc.aio.insecure_channel(target), patience_s=0)
    async with Client(connection) as client:
        with pytest.raises(NoLeader if is_up else DaemonUnreachable) as caught:
            await client.nodes()
    remedy = caught.value.remedy
    assert remedy.index("SWARMPY_HOST") < remedy.index("--force-new-cluster")


async def test_a_missing_socket_fails_immediately(tmp_path: Path) -> None:
    with pytest.raises(DaemonUnreachable, match=r"none\.sock") as caught:
        async with running_timeout(2):
            await Client.connect(f"unix://{tmp_path}/none.sock")
    assert "swarmpy init" in caught.value.remedy


async def test_a_stale_socket_file_fails_immediately(tmp_path: Path) -> None:
    path = tmp_path / "dead.sock"
    path.write_bytes(b"")
    with pytest.raises(DaemonUnreachable, match=r"dead\.sock"):
        async with running_timeout(2):
            await Client.connect(f"unix://{path}")


async def test_the_client_reconnects_to_a_restarted_daemon(
    swarm: ServedSwarm, tmp_path: Path
) -> None:
    path = tmp_path / "s.sock"
    with swarm.listening(path) as endpoint:
        client = await Client.connect(endpoint.address)
    async with client, asyncio.timeout(5), asyncio.TaskGroup() as group:
        listing = group.create_task(client.nodes())
        await asyncio.sleep(0)
        with swarm.listening(path):
            assert len((await listing).nodes) == 2


@pytest.fixture
async def two_managers(
    swarm: ServedSwarm, tmp_path: Path
) -> AsyncIterator[tuple[Client, Endpoint, Endpoint]]:
    """Two addresses that are dialled by name, after one that is unreachable."""

    def dial(name: str) -> grpc.aio.Channel:
        return dial_local(f"unix:{tmp_path}/{name}.sock")

    with (
        swarm.listening(tmp_path / "follower.sock") as follower,
        swarm.listening(tmp_path / "leader.sock") as leader,
    ):
        async with Client(Connection(["away", "follower"], dial)) as client:
            yield client, follower, leader


async def test_the_next_address_is_tried_when_one_is_unreachable(
    two_managers: tuple[Client, Endpoint, Endpoint],
) -> None:
    client, follower, _ = two_managers
    await client.create_service(web())
    assert follower.calls == ["GetCapabilities", "CreateService"]


async def test_the_reported_leader_is_followed_and_remembered(
    two_managers: tuple[Client, Endpoint, Endpoint],
) -> None:
    client, follower, leader = two_managers
    follower.failures["CreateService"] = [NotLeader.ask("leader")]
    await client.create_service(web())
    await client.nodes()
    assert follower.calls == ["GetCapabilities", "CreateService"]
    assert leader.calls == ["CreateService", "ListNodes"]


async def test_a_watch_resyncs_after_losing_its_manager(
    client: Client, swarm: ServedSwarm, endpoint: Endpoint
) -> None:
    config = await client.create_config("motd", b"hello")
    seen = []
    async for changes in client.watch(["configs"]):
        seen.append((changes.resync, len(changes.rows)))
        if len(seen) == 1:
            endpoint.break_calls(NotLeader.ask(""))
        elif len(seen) == 2:
            swarm.delete("configs", config.id)
        else:
            assert [gone.table for gone in changes.removed] == ["configs"]
            break
    assert seen == [(True, 1), (True, 1), (False, 0)]


async def test_closing_a_watch_cancels_it_on_the_manager(
    client: Client, endpoint: Endpoint
) -> None:
    watch = client.watch()
    await anext(watch)
    assert endpoint.active["Watch"] == 1
    await watch.aclose()
    async with asyncio.timeout(30):
        while endpoint.active["Watch"]:
            await asyncio.sleep(0.01)
