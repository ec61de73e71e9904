"""The kernel's socket statistics show which side of an accepted connection sent data last."""

import socket
import time

from swarmpy.dataplane.connections import server_sockets

TICK_S = 0.03
"""Longer than the resolution of the kernel's timestamps."""


async def test_the_statistics_follow_a_request_and_its_response() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = listener.getsockname()
        with socket.create_connection(address) as client, listener.accept()[0] as server:

            async def after(sender: socket.socket, receiver: socket.socket):
                time.sleep(TICK_S)
                sender.sendall(b"x")
                receiver.recv(1)
                found = (await server_sockets(0)).connections
                assert client.getsockname()[1] not in {one.port for one in found}
                [own] = [one for one in found if (one.address, one.port) == address]
                assert own.client_port == client.getsockname()[1]
                return own.segments_in, own.segments_out, own.received_ago_s < own.sent_ago_s

            assert await after(client, server) == (1, 0, True)
            assert await after(server, client) == (1, 1, False)
            assert await after(client, server) == (2, 1, True)
            server.setblocking(False)
            server.send(bytes(32 << 20))
            found = (await server_sockets(0)).connections
            assert any(one.unsent_bytes for one in found if one.port == address[1])


async def is_idle(port: int) -> bool:
    return port in (await server_sockets(0)).idle_ports


async def test_a_port_is_idle_only_while_it_listens_and_has_no_client() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = listener.getsockname()
        assert await is_idle(address[1])
        with socket.create_connection(address) as client:
            assert not await is_idle(address[1])
            with listener.accept()[0]:
                client.shutdown(socket.SHUT_WR)
                assert not await is_idle(address[1])
        assert await is_idle(address[1])
    assert not await is_idle(address[1])


async def test_a_port_is_not_idle_during_a_handshake() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        # The server's side then stays in SYN_RECV until the client sends data.
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_DEFER_ACCEPT, 30)
        address = listener.getsockname()
        with socket.create_connection(address):
            found = await server_sockets(0)
    assert address[1] not in {*found.idle_ports, *(one.port for one in found.connections)}
