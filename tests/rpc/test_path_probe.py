"""Port probes on the loopback interface."""

import socket

from swarmpy.pb.dispatcher_pb2 import ProbeTarget
from swarmpy.rpc.path_probe import SocketPathProber


async def test_an_open_port_reports_the_connection_time() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = f"127.0.0.1:{server.getsockname()[1]}"
        result = await SocketPathProber().try_port(ProbeTarget(address=address, purpose="api"))
    assert (result.address, result.purpose, result.error) == (address, "api", "")
    assert 0 <= result.stream_s < 2


async def test_a_closed_port_reports_an_error() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = f"127.0.0.1:{server.getsockname()[1]}"
    result = await SocketPathProber().try_port(ProbeTarget(address=address))
    assert (result.HasField("stream_s"), result.error) == (False, "nobody listens there")


async def test_an_invalid_address_reports_an_error() -> None:
    result = await SocketPathProber().try_port(ProbeTarget(address="nowhere"))
    assert "invalid address" in result.error
