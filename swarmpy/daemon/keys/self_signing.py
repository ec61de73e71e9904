"""Lets a manager sign its own certificate with the CA key in its stored state.

Managers with expired certificates cannot connect to each other, so there is no leader to ask.
The stored state may be out of date: a manager that was removed while it was off still signs.
That gains it nothing, because the other managers check membership, not only the certificate.
"""

from swarmpy.daemon.keys.offline import new_store
from swarmpy.errors import StorageCorrupt, WrongState
from swarmpy.manager.auth.join import CERTIFICATE_TTL_S
from swarmpy.manager.auth.permission import require_member
from swarmpy.manager.dispatcher.session import effective_role
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER
from swarmpy.raft.storage.offline import OfflineStorage
from swarmpy.security.certificates import Authority, new_key_and_csr, read_certificate
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.security.trust import issuer_of, root_names
from swarmpy.store.view import View


def sign_from_log(offline: OfflineStorage, identity: NodeIdentity, now_s: float) -> NodeIdentity:
    """Return a new identity, signed with the CA key in the Raft log and snapshots. Blocks.

    The files are read, not the running store: that applies the log only once there is a leader.

    Raises:
        StorageCorrupt: the files cannot be read, or were compacted meanwhile.
        WrongState, PermissionDenied: as `sign_from_state`.
    """
    store = new_store()
    try:
        offline.read_into(store)
    except OSError as error:
        raise StorageCorrupt(f"cannot read {offline.directory}: {error}") from error
    return sign_from_state(store.view, identity, now_s)


def sign_from_state(view: View, identity: NodeIdentity, now_s: float) -> NodeIdentity:
    """Return a new key and manager certificate for the same node.

    Raises:
        WrongState: the state has no current CA key, the node is not a manager, or the clock is
            outside the validity of the CA.
        PermissionDenied: the node was removed.
    """
    if not len(view.clusters):
        raise WrongState("this manager has not received the swarm's state yet")
    if effective_role(require_member(view, identity.node_id)) != NODE_ROLE_MANAGER:
        raise WrongState("this node was demoted to a worker")
    cluster = view.cluster
    # The stored state may lag behind what the agent received during a CA rotation.
    ca_name = issuer_of(cluster.ca_certificate_pem)
    is_successor = ca_name == cluster.ca_rotation.new_name and ca_name in root_names(
        identity.ca_certificate_pem
    )
    if ca_name != issuer_of(identity.certificate_pem) and not is_successor:
        raise WrongState("the stored CA key is older than this node's certificate")
    ca = read_certificate(cluster.ca_certificate_pem)
    if not ca.not_valid_before_utc.timestamp() <= now_s <= ca.not_valid_after_utc.timestamp():
        raise WrongState("this host's clock is outside the validity of the swarm's CA")
    key_pem, csr_pem = new_key_and_csr()
    certificate_pem = Authority(cluster.ca_certificate_pem, cluster.ca_key_pem).sign(
        csr_pem,
        node_id=identity.node_id,
        role=NODE_ROLE_MANAGER,
        cluster_id=cluster.id,
        ttl_s=cluster.spec.node_certificate_ttl_s or CERTIFICATE_TTL_S,
        now_s=now_s,
    )
    return NodeIdentity.read(certificate_pem, key_pem, identity.ca_certificate_pem)
