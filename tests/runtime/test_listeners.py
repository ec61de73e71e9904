"""Listening sockets are read from procfs."""

import os
import socket

from swarmpy.core.container.state import Container
from swarmpy.pb.types_pb2 import PortBinding
from swarmpy.runtime.listeners import container_listeners, process_listeners


async def test_a_loopback_listener_is_not_reachable():
    this_process = Container("t", "", running=True, pid=os.getpid())
    with socket.create_server(("127.0.0.1", 0)) as local, socket.create_server(("", 0)) as other:
        found = await container_listeners(this_process)
        assert local.getsockname()[1] in found.loopback - found.reachable
        assert other.getsockname()[1] in found.reachable


async def test_a_process_of_another_container_is_not_read():
    remote = Container("t", "no-such-container", running=True, pid=os.getpid())
    assert await container_listeners(remote) is None


async def test_a_process_listens_on_the_host_port_of_its_target():
    with socket.socket() as sock:
        sock.bind(("127.0.0.1", 0))
        binding = PortBinding(target=80, host_port=sock.getsockname()[1])
        process = Container("t", "", running=True, ports=(binding,))
        assert (await process_listeners(process)).reachable == set()
        sock.listen()
        assert (await process_listeners(process)).reachable == {80}
