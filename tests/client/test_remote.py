"""A remote client uses mutual TLS with the identity that it is given."""

import time
from pathlib import Path

import pytest

from swarmpy.client.client import Client
from swarmpy.client.transport.identity import read_identity
from swarmpy.errors import DaemonUnreachable
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER
from swarmpy.security.certificates import Authority, new_key_and_csr
from swarmpy.security.node_identity import NodeIdentity
from tests.client.served import ServedSwarm
from tests.support.simulator.swarm.machine import CLUSTER_ID


def issue(authority: Authority, node_id: str) -> NodeIdentity:
    key, csr = new_key_and_csr()
    certificate = authority.sign(
        csr,
        node_id=node_id,
        role=NODE_ROLE_MANAGER,
        cluster_id=CLUSTER_ID,
        ttl_s=3600,
        now_s=time.time(),
    )
    return NodeIdentity.read(certificate, key, authority.ca_certificate_pem)


def install_authority(swarm: ServedSwarm) -> Authority:
    """Give the swarm a CA that can issue certificates for TLS, which checks the real time."""
    authority = Authority.create(CLUSTER_ID, time.time())
    with swarm.edit("clusters", CLUSTER_ID) as cluster:
        cluster.ca_certificate_pem = authority.ca_certificate_pem
        cluster.ca_key_pem = authority.ca_key_pem
    return authority


def advertise(swarm: ServedSwarm, **api_addresses: str) -> None:
    """List these nodes as managers, at the addresses that clients then fail over to."""
    swarm.freeze()
    swarm.call(swarm.simulation.stop, "w1")  # a simulated node cannot change its role
    for name, address in api_addresses.items():
        with swarm.edit("nodes", name) as node:
            node.manager.api_address = address


async def test_a_client_connects_only_to_its_own_swarm(swarm: ServedSwarm, tmp_path: Path) -> None:
    own = issue(install_authority(swarm), "m1")
    outsider = issue(Authority.create(CLUSTER_ID, time.time()), "m1")
    parts = (own.key_pem, own.certificate_pem, own.ca_certificate_pem)
    (tmp_path / "node.pem").write_bytes(b"".join(parts))
    assert read_identity(tmp_path) == own
    with swarm.listening(own) as endpoint:
        advertise(swarm, m1=endpoint.address)
        async with await Client.connect(endpoint.address, identity=tmp_path) as client:
            assert len((await client.nodes()).nodes) == 2
        with pytest.raises(DaemonUnreachable):
            await Client.connect(endpoint.address, identity=outsider)
