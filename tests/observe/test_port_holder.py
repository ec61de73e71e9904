"""Finding the program that is using a port."""

import os
import socket
from pathlib import Path

import pytest

from swarmpy.observe.port_holder import port_holder


@pytest.mark.parametrize("family", [socket.AF_INET, socket.AF_INET6])
@pytest.mark.parametrize(
    ("kind", "protocol"), [(socket.SOCK_STREAM, "tcp"), (socket.SOCK_DGRAM, "udp")]
)
def test_the_program_using_a_port_is_found(
    family: socket.AddressFamily, kind: socket.SocketKind, protocol: str
) -> None:
    with socket.socket(family, kind) as sock:
        sock.bind(("", 0))
        if kind == socket.SOCK_STREAM:
            sock.listen()
        name = Path("/proc/self/comm").read_text().strip()
        assert port_holder(sock.getsockname()[1], protocol) == f"{name} (pid {os.getpid()})"


def test_a_free_port_gives_the_generic_description() -> None:
    with socket.socket() as sock:
        sock.bind(("", 0))
        free = sock.getsockname()[1]
    assert port_holder(free) == "another program"
