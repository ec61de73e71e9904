"""Which hosts may send to the VXLAN port."""

import contextlib
import socket

import pytest

from swarmpy.daemon.roles.host_network import vxlan_senders
from swarmpy.dataplane.host.kernel import HostKernel
from swarmpy.dataplane.host.vxlan_filter import KEEP_S, Senders, tunnel_remotes
from swarmpy.interfaces.gossip import GossipSnapshot, MemberStatus
from swarmpy.pb.gossip_pb2 import (
    GOSSIP_STATE_DEAD,
    GOSSIP_STATE_LEFT,
    GossipEndpoint,
    GossipMember,
)
from tests.dataplane.stages import CLIENT, NODE, OTHER


def test_every_address_of_a_member_is_a_sender_until_it_leaves():
    members = {
        "a": MemberStatus(GossipMember(address="[fd00::1]:7947"), GOSSIP_STATE_DEAD, 0, True),
        "b": MemberStatus(GossipMember(address="10.0.0.2:7947"), GOSSIP_STATE_LEFT, 0, True),
    }
    endpoints = {("net", "task"): GossipEndpoint(vxlan_address="10.1.0.1")}
    snapshot = GossipSnapshot(members, endpoints, 0, 0, 0, {}, {"a": "fd00::9", "b": "10.2.0.2"})
    assert vxlan_senders(snapshot) == {"fd00::1", "fd00::9", "10.1.0.1"}


def test_an_address_expires_unless_gossip_or_a_tunnel_has_it():
    senders = Senders(["inherited"], lambda: {"remote"})
    assert senders.admitted(["member"], 0) == {"inherited", "member", "remote"}
    assert senders.admitted(["member"], KEEP_S) == {"member", "remote"}
    assert senders.admitted([], 2 * KEEP_S) == {"remote"}


def test_only_an_upgrade_waits_for_gossip_before_it_filters():
    assert Senders(None, set).admitted([], 0) == set()
    upgraded = Senders(None, lambda: {"remote"})
    assert upgraded.admitted(["member"], 0) is None
    assert upgraded.admitted(["member"], KEEP_S) == {"member", "remote"}


def arrives(stage, sender, vxlan_id=4097, port=7948, receiver="node", address=NODE):
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with (
        stage.hosts[receiver].socket(socket.SOCK_DGRAM, family=family) as server,
        stage.hosts[sender].socket(socket.SOCK_DGRAM, family=family) as client,
    ):
        server.bind((address, port))
        server.settimeout(0.5)
        client.sendto(b"\x08\0\0\0" + (vxlan_id << 8).to_bytes(4, "big"), (address, port))
        with contextlib.suppress(TimeoutError):
            return bool(server.recv(8))
    return False


@pytest.mark.system
async def test_the_kernel_accepts_only_nodes_and_other_users_of_vxlan(stage):
    node = stage.hosts["node"]
    node.ip("link", "del", "swarmpy-nodes")  # the test needs its port
    for number, name in enumerate(("node", "other", "client"), 1):
        stage.hosts[name].ip("addr", "add", f"fd00::{number}/64", "dev", "eth0", "nodad")
    node.run("iptables", "-t", "nat", "-A", "POSTROUTING", "-o", "eth0", "-j", "MASQUERADE")
    assert arrives(stage, "client")
    assert arrives(stage, "a", receiver="other", address=OTHER)
    with node.entered(), contextlib.closing(HostKernel()) as kernel:
        kernel.filter_vxlan([OTHER, "fd00::2", "not an address"], 0)
    with node.entered(), contextlib.closing(HostKernel()) as restarted:
        restarted.filter_vxlan([], 0)
        node.run("nft", "delete table inet swarmpy-vxlan")
        restarted.filter_vxlan([], 0)
        assert not arrives(stage, "a", receiver="other", address=OTHER)
        for address in (NODE, "fd00::1"):
            assert not arrives(stage, "client", address=address)
            assert any(arrives(stage, "other", address=address) for _ in range(5))
        for vxlan_id in (4094, 1 << 16):
            assert not arrives(stage, "client", vxlan_id)
        assert arrives(stage, "client", vxlan_id=4093)
        assert arrives(stage, "client", port=4789)
        node.ip(*f"link add own type vxlan id 5000 dstport 7948 remote {CLIENT}".split())
        assert tunnel_remotes() == {CLIENT}
        restarted.remove()
        assert arrives(stage, "client")
