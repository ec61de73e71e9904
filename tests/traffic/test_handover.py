"""The handover protocol, on real Unix sockets."""

import asyncio
import contextlib
import socket

import pytest

from swarmpy.system.listening_sockets import ListeningSockets
from swarmpy.traffic import handover
from swarmpy.traffic.channel import listen
from swarmpy.traffic.handover import Predecessor


@contextlib.asynccontextmanager
async def previous_process(state_dir, ports=1):
    """Yield its task, its requests to end gossip, and its listening sockets."""
    sockets, gossip = ListeningSockets(), asyncio.Queue()
    with contextlib.ExitStack() as stack:
        servers = [
            sockets.track(stack.enter_context(socket.create_server(("127.0.0.1", 0))))
            for _ in range(ports)
        ]
        listener = stack.enter_context(
            listen(state_dir / handover.SOCKET_NAME, socket.SOCK_SEQPACKET)
        )

        async def serve():
            with (await asyncio.get_running_loop().sock_accept(listener))[0] as connection:
                return await handover.serve_successor(connection, sockets, lambda: gossip.put(1))

        async with asyncio.TaskGroup() as group:
            yield group.create_task(serve()), gossip, servers


async def connect(state_dir):
    sockets = ListeningSockets()
    return await asyncio.to_thread(Predecessor.connect, state_dir, sockets), sockets


async def test_the_next_process_accepts_a_connection_that_was_queued_before(tmp_path):
    state_dir = tmp_path / ("long" * 40)
    state_dir.mkdir()
    async with previous_process(state_dir, handover.DESCRIPTORS_MAX + 1) as (task, gossip, servers):
        addresses = [server.getsockname() for server in servers]
        client = socket.create_connection(addresses[-1])
        predecessor, sockets = await connect(state_dir)
        await predecessor.take_gossip_port()
        predecessor.finish()
        assert (await task, gossip.qsize()) == (True, 1)
    assert all(sockets.is_inherited(socket.SOCK_STREAM, *address) for address in addresses)
    assert sockets.take(socket.SOCK_DGRAM, *addresses[-1]) is None
    with client, sockets.take(socket.SOCK_STREAM, *addresses[-1]) as server:
        sockets.close_unused()
        with server.accept()[0] as accepted:
            assert accepted.getpeername() == client.getsockname()
        assert sockets.descriptors() == [server.fileno()]
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(addresses[0])


async def test_a_successor_that_exits_has_not_taken_over(tmp_path):
    async with previous_process(tmp_path) as (task, _, _):
        predecessor, sockets = await connect(tmp_path)
        predecessor.close()
        sockets.close_unused()
        assert not await task


def test_a_stale_socket_file_is_no_predecessor(tmp_path, monkeypatch):
    assert Predecessor.connect(tmp_path, ListeningSockets()) is None
    monkeypatch.chdir(tmp_path)
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as stale:
        stale.bind(handover.SOCKET_NAME)
    assert Predecessor.connect(tmp_path, ListeningSockets()) is None


async def test_another_version_of_the_protocol_is_refused(tmp_path):
    with listen(tmp_path / handover.SOCKET_NAME, socket.SOCK_SEQPACKET) as listener:
        connecting = asyncio.create_task(connect(tmp_path))
        connection, _ = await asyncio.get_running_loop().sock_accept(listener)
        with connection, pytest.raises(ConnectionError, match="swarmpy-handover/2"):  # noqa: PT012
            connection.send(b"swarmpy-handover/2")
            await connecting


def test_the_messages_that_other_versions_rely_on_do_not_change():
    messages = handover.GREETING, handover.SOCKETS, handover.END, handover.GOSSIP, handover.DONE
    assert b" ".join(messages) == b"swarmpy-handover/1 sockets end gossip done"
    assert handover.SOCKET_NAME == "handover.sock"
