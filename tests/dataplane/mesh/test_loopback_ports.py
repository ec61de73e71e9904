"""The proxy for loopback ports listens on exactly the requested address, and shares no port."""

import asyncio
import socket
from contextlib import asynccontextmanager

import pytest

from swarmpy.core.network.routing import Endpoint, Listener, RoutingTable
from swarmpy.daemon.clock import SystemClock
from swarmpy.dataplane.mesh.ports import SOCKETS, family_of
from swarmpy.system.listening_sockets import ListeningSockets
from swarmpy.traffic.servers import create_proxy


@asynccontextmanager
async def proxy():
    router = create_proxy("loopback", "", SystemClock(), ListeningSockets())
    await router.start()
    try:
        yield router
    finally:
        await router.close()


def new_socket(protocol, address):
    sock = socket.socket(family_of(address), SOCKETS[protocol][0])
    sock.settimeout(10)
    return sock


def greet(protocol, address, port, task):
    """Send a greeting through a port, and return the task's reply."""
    with new_socket(protocol, address) as client:
        client.connect((address, port))
        client.send(b"hello")
        if protocol == "udp":
            data, sender = task.recvfrom(10)
            task.sendto(data.upper(), sender)
        else:
            with task.accept()[0] as accepted:
                accepted.send(accepted.recv(10).upper())
        return client.recv(10)


@pytest.mark.parametrize("protocol", ["tcp", "udp"])
@pytest.mark.parametrize("address", ["127.0.0.1", "127.7.7.7", "::1"])
async def test_a_port_is_open_on_its_address_only(protocol, address):
    with new_socket(protocol, "127.7.7.8") as task:
        task.bind(("127.7.7.8", 0))
        port = task.getsockname()[1]  # the proxy could not listen on all addresses with it
        if protocol == "tcp":
            task.listen()
        endpoints = (Endpoint("127.7.7.8", port, "t1"),)
        table = RoutingTable({Listener(protocol, port, address): endpoints})
        async with proxy() as first, proxy() as second:
            assert not await first.install(table)
            assert await asyncio.to_thread(greet, protocol, address, port, task) == b"HELLO"
            errors = await second.install(table)
            assert f"on {address} is in use" in errors[protocol, port]
