"""Task ports with real packets between two hosts, without an engine."""

import asyncio
import socket
from contextlib import closing, contextmanager
from dataclasses import replace

import pytest

from swarmpy.core.network.routing import Listener
from swarmpy.core.network.task_ports import LocalPort, NodePort, Peer, TaskPorts
from swarmpy.dataplane.nftables.desired import Hop, Rules
from swarmpy.dataplane.nftables.kernel import NftablesKernel
from swarmpy.dataplane.overlay.namespace import inside
from swarmpy.dataplane.overlay.wireguard import WIREGUARD_BACKENDS
from tests.dataplane.wireguard.hosts import two_hosts
from tests.support.netns_host import host_namespace, ip

pytestmark = [pytest.mark.hosts, pytest.mark.slow]
PORT = 40000
CANARY = b"secret canary payload." * 100  # larger than the tunnels' MTU


def state(other, *, encrypted):
    """Both hosts have a task at the same UDP port."""
    return TaskPorts(
        local=frozenset({LocalPort("udp", PORT, True, encrypted, 80, ("10.128.0.1",))}),
        remote={NodePort(other.address, "udp", PORT): encrypted},
        peers=frozenset({Peer(other.address, other.address, other.overlay.public_key, True)}),
        has_tunnels=True,
    )


def install(end, ports):
    assert asyncio.run(end.overlay.install_task_ports(ports, repair=True)) == ""


def gets_reply(client_machine, server, address=None):
    with inside(server.machine):
        listening = socket.socket(type=socket.SOCK_DGRAM)
    with inside(client_machine):
        client_socket = socket.socket(type=socket.SOCK_DGRAM)
    with listening, client_socket:
        listening.bind((server.address, PORT))
        for sock in (listening, client_socket):
            sock.settimeout(2)
        try:
            client_socket.sendto(CANARY, address or (server.address, PORT))
            listening.sendto(*listening.recvfrom(4096))
            return client_socket.recv(4096) == CANARY
        except TimeoutError, PermissionError:
            return False


@contextmanager
def two_nodes():
    with two_hosts(WIREGUARD_BACKENDS, WIREGUARD_BACKENDS) as (one, other):
        for end in (one, other):
            assert asyncio.run(end.overlay.claim_task_ports(end.address))
        try:
            yield one, other
        finally:
            for end in (one, other):
                end.overlay.release_task_ports()


@pytest.fixture
def ends():
    with two_nodes() as both:
        yield both


@pytest.mark.parametrize("encrypted", [True, False])
def test_a_port_is_reached_through_its_tunnel_and_not_directly(ends, encrypted):
    one, other = ends
    remote_state = state(one, encrypted=encrypted)
    install(other, remote_state)
    assert not gets_reply(one.machine, other)
    install(other, replace(remote_state, direct=frozenset({one.address})))
    assert gets_reply(one.machine, other)
    install(other, remote_state)
    install(one, state(other, encrypted=encrypted))
    with one.listening() as frames:
        assert gets_reply(one.machine, other)
    assert any(CANARY[:50] in frame for frame in frames) != encrypted


def test_an_encrypted_port_refuses_the_plain_tunnel(ends):
    one, other = ends
    install(other, state(one, encrypted=True))
    install(one, state(other, encrypted=False))
    assert not gets_reply(one.machine, other)


def test_encrypted_traffic_fails_closed_and_is_repaired(ends):
    one, other = ends
    local_state = state(other, encrypted=True)
    install(other, replace(state(one, encrypted=True), direct=frozenset({one.address})))
    install(one, local_state)
    ip("-n", one.machine, "link", "del", "swarmpy-secure")
    assert not gets_reply(one.machine, other)
    ip("netns", "exec", one.machine, "nft", "flush", "ruleset")
    install(one, local_state)
    with one.listening() as frames:
        assert gets_reply(one.machine, other)
    assert not any(CANARY[:50] in frame for frame in frames)


def check_published_port(ends, make_tables):
    """A client of one host's published port reaches the other's task. Shared with IPVS."""
    one, other = ends
    install(other, state(one, encrypted=True))
    install(one, state(other, encrypted=True))
    rules = Rules(published={Listener("udp", 8080): (Hop(other.address, PORT, is_local=False),)})
    with host_namespace() as client:
        ip("-n", client, "link", "del", "eth0")
        ip("-n", client, "link", "add", "eth0", "type", "veth", "peer", "lan", "netns", one.machine)
        for machine, name, number in ((client, "eth0", 2), (one.machine, "lan", 1)):
            ip("-n", machine, "addr", "add", f"198.51.100.{number}/24", "dev", name)
            ip("-n", machine, "link", "set", name, "up")
        with inside(one.machine), closing(make_tables()) as tables:
            tables.write(rules)
        with one.listening() as frames:
            assert gets_reply(client, other, ("198.51.100.1", 8080))
    assert not any(CANARY[:50] in frame for frame in frames)


def test_a_published_port_is_forwarded_through_the_tunnel(ends):
    check_published_port(ends, NftablesKernel)
