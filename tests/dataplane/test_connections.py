"""The kernel's socket statistics show which side of an accepted connection sent data last."""

from __future__ import annotations

import socket
import time

from swarmpy.dataplane.connections import accepted_connections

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
                found = await accepted_connections(0)
                assert client.getsockname()[1] not in {one.port for one in found}
                [own] = [one for one in found if (one.address, one.port) == address]
                assert own.client_port == client.getsockname()[1]
                return own.segments_in, own.segments_out, own.received_ago_s < own.sent_ago_s

            assert await after(client, server) == (1, 0, True)
            assert await after(server, client) == (1, 1, False)
            assert await after(client, server) == (2, 1, True)
            server.setblocking(False)
            server.send(bytes(32 << 20))
            assert any(
                one.unsent_bytes for one in await accepted_connections(0) if one.port == address[1]
            )
