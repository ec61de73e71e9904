"""The search for the path MTU, and its probes on the loopback interface."""

import socket

import pytest

from swarmpy.rpc.path_mtu import PathMtu, Probe, search, send_probe


def black_hole(mtu, sent):
    async def send(size):
        sent.append(size)
        return Probe(size, arrived=size <= mtu)

    return send


@pytest.mark.parametrize("interface", [1500, 9001])
@pytest.mark.parametrize("mtu", [576, 1280, 1399, 1400, 1460, 1499])
@pytest.mark.parametrize("hint", [0, 1300, 1400, 1450])
async def test_the_exact_mtu_of_a_black_hole_is_found(interface, mtu, hint):
    sent = []
    assert await search(black_hole(mtu, sent), interface, hint) == PathMtu(mtu, is_black_hole=True)
    assert len(sent) <= (3 if hint == mtu else 39)


@pytest.mark.parametrize("interface", [1500, 65536])
async def test_a_healthy_path_costs_one_probe(interface):
    sent = []
    assert await search(black_hole(65536, sent), interface) == PathMtu(interface)
    assert len(sent) == 1


async def test_a_limit_that_icmp_or_the_peer_reports_is_no_black_hole():
    async def send(_size):
        return Probe(1400, arrived=True)

    assert await search(send, 1500) == PathMtu(1400)


async def test_a_path_that_drops_everything_or_goes_down_has_no_mtu():
    assert await search(black_hole(0, []), 1500) is None

    async def send(size):
        return Probe(size, arrived=False) if size == 1500 else None

    assert await search(send, 1500) is None


async def test_a_probe_needs_only_a_listening_port():
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        assert await send_probe("127.0.0.1", port, 0, 1400) == Probe(1400, arrived=True)
    assert await send_probe("127.0.0.1", port, 0, 1400) is None
