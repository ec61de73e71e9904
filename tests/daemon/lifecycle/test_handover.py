"""The handover protocol, on real Unix sockets."""

import asyncio
import contextlib
import socket

import pytest

from swarmpy.daemon.lifecycle import handover
from swarmpy.daemon.lifecycle.handover import Predecessor
from swarmpy.listening_sockets import ListeningSockets


class FakeGossip:
    def __init__(self):
        self.is_running = True
        self.resumed = asyncio.Event()

    async def suspend(self):
        self.is_running = False

    def resume(self):
        self.is_running = True
        self.resumed.set()


@contextlib.asynccontextmanager
async def previous_daemon(state_dir, ports=1, timeout_s=60):
    """Yield its task, its gossip and its listening sockets."""
    sockets, gossip = ListeningSockets(), FakeGossip()
    with contextlib.ExitStack() as stack:
        servers = [
            sockets.track(stack.enter_context(socket.create_server(("127.0.0.1", 0))))
            for _ in range(ports)
        ]
        listener = stack.enter_context(handover.listen(state_dir))
        async with asyncio.TaskGroup() as group:
            serving = handover.serve_successors(listener, sockets, gossip, timeout_s)
            yield group.create_task(serving), gossip, servers


async def connect(state_dir):
    sockets = ListeningSockets()
    return await asyncio.to_thread(Predecessor.connect, state_dir, sockets), sockets


async def test_the_next_daemon_accepts_a_connection_that_was_queued_before(tmp_path):
    state_dir = tmp_path / ("long" * 40)
    state_dir.mkdir()
    async with previous_daemon(state_dir, handover.DESCRIPTORS_MAX + 1) as (task, gossip, servers):
        addresses = [server.getsockname() for server in servers]
        client = socket.create_connection(addresses[-1])
        predecessor, sockets = await connect(state_dir)
        await predecessor.take_gossip_port()
        predecessor.finish()
        assert (await task, gossip.is_running) == (True, False)
    assert all(sockets.is_inherited(socket.SOCK_STREAM, *address) for address in addresses)
    assert sockets.take(socket.SOCK_DGRAM, *addresses[-1]) is None
    with client, sockets.take(socket.SOCK_STREAM, *addresses[-1]) as server:
        sockets.close_unused()
        with server.accept()[0] as accepted:
            assert accepted.getpeername() == client.getsockname()
        assert sockets.descriptors() == [server.fileno()]
    assert list(state_dir.iterdir()) == []
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(addresses[0])


async def test_gossip_resumes_when_a_successor_exits_and_another_one_takes_over(tmp_path):
    async with previous_daemon(tmp_path) as (task, gossip, _):
        first, sockets = await connect(tmp_path)
        await first.take_gossip_port()
        assert not gossip.is_running
        first.close()
        sockets.close_unused()
        await gossip.resumed.wait()
        second, sockets = await connect(tmp_path)
        sockets.close_unused()
        second.finish()
        assert await task


async def test_the_previous_daemon_gives_up_without_a_successor(tmp_path):
    async with previous_daemon(tmp_path, timeout_s=0) as (task, _, _):
        assert not await task


def test_a_stale_socket_file_is_no_predecessor(tmp_path, monkeypatch):
    assert Predecessor.connect(tmp_path, ListeningSockets()) is None
    monkeypatch.chdir(tmp_path)
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as stale:
        stale.bind(handover.SOCKET_NAME)
    assert Predecessor.connect(tmp_path, ListeningSockets()) is None


async def test_another_version_of_the_protocol_is_refused(tmp_path):
    with handover.listen(tmp_path) as listener:
        connecting = asyncio.create_task(connect(tmp_path))
        connection, _ = await asyncio.get_running_loop().sock_accept(listener)
        with connection, pytest.raises(ConnectionError, match="swarmpy-handover/2"):  # noqa: PT012
            connection.send(b"swarmpy-handover/2")
            await connecting


def test_the_messages_that_other_versions_rely_on_do_not_change():
    messages = handover.GREETING, handover.SOCKETS, handover.END, handover.GOSSIP, handover.DONE
    assert b" ".join(messages) == b"swarmpy-handover/1 sockets end gossip done"
    assert handover.SOCKET_NAME == "handover.sock"
