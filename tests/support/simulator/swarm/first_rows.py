"""Writes the initial state of a simulated swarm: the cluster object and its nodes.

Joining by token needs real TLS, which cannot run in virtual time. tests/e2e covers it.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from cryptography.hazmat.primitives.asymmetric import ec

from swarmpy.core.cluster.keyring import KEY_BYTES, first_ring
from swarmpy.manager.bootstrap import DEFAULT_SPEC
from swarmpy.pb.objects_pb2 import Cluster, ManagerStatus, Node, NodeStatus
from swarmpy.pb.specs_pb2 import NodeSpec
from swarmpy.pb.types_pb2 import AVAILABILITY_ACTIVE, NODE_STATE_UNKNOWN
from swarmpy.security.keys import pem_of_key
from swarmpy.store.store import Store
from tests.support.simulator.swarm.machine import CLUSTER_ID
from tests.support.simulator.swarm.workload_specs import TAINT

if TYPE_CHECKING:
    from tests.support.simulator.swarm.simulated_host import SimulatedHost

CA_KEY_PEM = pem_of_key(ec.derive_private_key(1, ec.SECP256R1()))
"""The CA signs the tokens of pods. It is fixed, so that a seed always gives the same run."""
CA_CERTIFICATE_PEM = b"""\
-----BEGIN CERTIFICATE-----
MIIBGjCBwaADAgECAgEBMAoGCCqGSM49BAMCMBcxFTATBgNVBAMMDHNpbXVsYXRl
ZC1jYTAeFw0yMDAxMDEwMDAwMDBaFw00OTAxMDEwMDAwMDBaMBcxFTATBgNVBAMM
DHNpbXVsYXRlZC1jYTBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABGsX0fLhLEJH
+Lzm5WOkQPJ3A32BLeszoPShOUXYmMKWT+NC4v4af5uO5+tKfA+eFivOM1drMV7O
y7ZAaDe/UfUwCgYIKoZIzj0EAwIDSAAwRQIhALYmDsLRzUdhoUCxTk1jk1+ynyUj
niIOeGPpzJwP96ojAiBNsUWwMVucuUPK7pAGa/sXfFH6cECNhvV1WX+IMCAD3w==
-----END CERTIFICATE-----
"""


async def write_first_rows(store: Store, hosts: Iterable[SimulatedHost]) -> None:
    """Create the cluster and its nodes in one transaction. The first host is the first manager."""
    first_manager, *others = hosts
    keys = first_ring(bytes(KEY_BYTES), int(first_manager.clock.now() * 1000))
    cluster = Cluster(id=CLUSTER_ID, spec=DEFAULT_SPEC, gossip_keys=keys)
    cluster.ca_certificate_pem, cluster.ca_key_pem = CA_CERTIFICATE_PEM, CA_KEY_PEM
    async with store.update() as tx:
        tx.clusters.create(cluster)
        tx.nodes.create(_node_object(first_manager, first_manager.manager_status()))
        for host in others:
            tx.nodes.create(_node_object(host, None))
        with tx.nodes.edit(first_manager.name if not others else others[-1].name) as last:
            last.spec.taints.append(TAINT)


async def write_node_row(store: Store, host: SimulatedHost) -> None:
    """Add a worker to the swarm, unless it is already a member."""
    async with store.update() as tx:
        if tx.view.nodes.find(host.name) is None:
            tx.nodes.create(_node_object(host, None))


def _node_object(host: SimulatedHost, manager: ManagerStatus | None) -> Node:
    role = host.identity().role
    return Node(
        id=host.name,
        spec=NodeSpec(role=role, availability=AVAILABILITY_ACTIVE),
        status=NodeStatus(state=NODE_STATE_UNKNOWN, address=host.name),
        role=role,
        manager=manager,
    )
