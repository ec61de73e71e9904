"""Identities and signed recoveries of a swarm with the manager a, and the workers b and c."""

import time

from swarmpy.pb.recovery_pb2 import Recovery, RecoveryPeer
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, NODE_ROLE_WORKER
from swarmpy.security.certificates import Authority, new_key_and_csr
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.security.recovery_proof import sign_recovery

CA = Authority.create("swarm", time.time())
OTHER_CA = Authority.create("swarm", time.time(), "other-ca")
PEERS = [
    RecoveryPeer(id="a", raft_address="127.0.0.1:2377"),
    RecoveryPeer(id="b"),
    RecoveryPeer(id="c"),
]


def identity(node_id, *, is_manager=True, ca=CA, age_s=0):
    key_pem, csr_pem = new_key_and_csr()
    certificate_pem = ca.sign(
        csr_pem,
        node_id=node_id,
        role=NODE_ROLE_MANAGER if is_manager else NODE_ROLE_WORKER,
        cluster_id="swarm",
        ttl_s=86400,
        now_s=time.time() - age_s,
    )
    return NodeIdentity.read(certificate_pem, key_pem, ca.ca_certificate_pem)


def proof(recovery_id, manager_id, *, key_pem=CA.ca_key_pem, host="", **fields):
    recovery = Recovery(
        id=recovery_id,
        at_ms=int(time.time() * 1000),
        manager=RecoveryPeer(id=manager_id, host=host),
        trusted_pem=CA.ca_certificate_pem,
        **fields,
    )
    return sign_recovery(recovery, key_pem)
