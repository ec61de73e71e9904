"""An IPVS virtual IP whose task is on another host of an overlay."""

import socket
from contextlib import closing

import pytest

from swarmpy.core.network.routing import Vip
from swarmpy.dataplane.host import bridge_filter
from swarmpy.dataplane.ipvs.chains import mark_of
from swarmpy.dataplane.ipvs.kernel import IpvsKernel
from swarmpy.dataplane.nftables.desired import Rules
from swarmpy.dataplane.overlay.namespace import inside
from tests.dataplane.namespaces import run
from tests.dataplane.wireguard.hosts import two_hosts

REMOTE = Vip("10.128.0.101", "10.128.0.0/24")
OWN = Vip("10.128.0.102", "10.128.0.0/24")
GATEWAY = "10.128.0.254"
RULE_OF_0_5 = "-t nat -A POSTROUTING -m ipvs --ipvs -j MASQUERADE"
PAYLOAD = bytes(8000)
TIMEOUT_S = 10


def socket_in(host, kind):
    with inside(host.container):
        sock = socket.socket(type=kind)
    sock.settimeout(TIMEOUT_S)
    return sock


def sources_seen(client_host, vip, server_host):
    """Connect by TCP and exchange a large datagram. Return the addresses that the server saw."""
    with (
        socket_in(server_host, socket.SOCK_STREAM) as server,
        socket_in(client_host, socket.SOCK_STREAM) as client,
    ):
        server.listen()
        client.connect((vip.address, server.getsockname()[1]))
        accepted, tcp_source = server.accept()
        accepted.close()
    with (
        socket_in(server_host, socket.SOCK_DGRAM) as server,
        socket_in(client_host, socket.SOCK_DGRAM) as client,
    ):
        server.bind((server_host.inner, 0))
        client.connect((vip.address, server.getsockname()[1]))
        client.send(PAYLOAD)
        data, udp_source = server.recvfrom(len(PAYLOAD))
        server.sendto(data, udp_source)
        assert client.recv(len(PAYLOAD)) == PAYLOAD
    return {tcp_source[0], udp_source[0]}


@pytest.mark.timeout(600)
def test_a_vip_leads_across_an_overlay_after_an_upgrade():
    bridge_filter.load()
    with two_hosts((), ()) as (one, other):
        for host, peer in ((one, other), (other, one)):
            host.start_container(host.install(peer, is_encrypted=False).mtu_bytes)
        with inside(one.machine), closing(IpvsKernel()) as kernel:
            run("sysctl", "-w", "net.bridge.bridge-nf-call-iptables=0")
            run("iptables", *RULE_OF_0_5.split())
            virtual = {REMOTE: (other.inner,), OWN: (one.inner,)}
            kernel.write(Rules(virtual=virtual, own=frozenset({one.inner})))
            assert sources_seen(one, REMOTE, other) == {one.inner}
            assert sources_seen(one, OWN, one) == {GATEWAY}

            # A VIP's mark may match the routing rule of a tunnel or a VPN.
            run("ip", "rule", "add", "fwmark", str(mark_of(REMOTE.address)), "blackhole")
            assert sources_seen(one, REMOTE, other) == {one.inner}
