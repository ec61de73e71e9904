"""The authenticated identity of the caller of a gRPC call or a cluster port connection."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache
from typing import Any, NamedTuple
from urllib.parse import unquote

import grpc
from cryptography import x509

from swarmpy.core.auth.credentials import credential_id
from swarmpy.errors import PermissionDenied
from swarmpy.pb.types_pb2 import (
    NODE_ROLE_MANAGER,
    NODE_ROLE_UNSPECIFIED,
    NODE_ROLE_WORKER,
    NodeRole,
)
from swarmpy.security.certificates import read_certificate, subject_of
from swarmpy.security.trust import issuer_name


class PeerCertificate(NamedTuple):
    """The fields that decide whether a certificate or token is still accepted. Empty: unknown."""

    account_id: str = ""
    serial: str = ""
    issuer: str = ""
    """The name of the CA."""
    expires_at_s: int = 0
    """Set for accounts only."""
    task_id: str = ""
    """Set for the token of a task, which is valid only until that task ends."""

    def encode(self) -> str:
        """Return the form that is passed in call metadata."""
        return "/".join(map(str, self))

    @classmethod
    def decode(cls, text: str) -> PeerCertificate:
        account_id, serial, issuer, expiry, task_id, *_ = *text.split("/"), "", "", "", ""
        return cls(account_id, serial, issuer, int(expiry) if expiry.isdecimal() else 0, task_id)


@dataclass(frozen=True, slots=True)
class Peer:
    """A node, an account, or (with `local`) a client of this node's Unix socket."""

    node_id: str
    """Empty for local callers."""
    role: NodeRole.ValueType
    cluster_id: str
    local: bool = False
    account_id: str = ""
    """Set for an account instead of a node. The account's roles define its permissions."""
    certificate: PeerCertificate = field(default_factory=PeerCertificate, compare=False, repr=False)
    source: str = field(default="", compare=False, repr=False)
    """The address that a gRPC call came from, if it is known."""

    @property
    def is_manager(self) -> bool:
        return self.role == NODE_ROLE_MANAGER


NODE_ID_KEY = "swarmpy_node_id"
ROLE_KEY = "swarmpy_role"
CLUSTER_ID_KEY = "swarmpy_cluster_id"
"""The `auth_context()` keys that the in-memory transport sets instead of a certificate."""

LOCAL = Peer("", NODE_ROLE_MANAGER, "", local=True)
"""A caller that can open the Unix socket (mode 0600) owns this node and is fully trusted."""


def peer_of(context: grpc.aio.ServicerContext[Any, Any]) -> Peer:
    """Return the caller as authenticated by the transport. Request metadata is ignored.

    Raises:
        PermissionDenied: the caller is unauthenticated or uses a TLS version before 1.3.
    """
    auth = context.auth_context()
    if certificates := auth.get("x509_pem_cert"):
        if b"TLSv1.3" not in auth.get("ssl_tls_version", ()):
            raise PermissionDenied("this swarm requires TLS 1.3")
        peer = _peer_of_pem(bytes(next(iter(certificates))))
        source = unquote(str(context.peer())).partition(":")[2]  # "ipv6:%5B::1%5D:PORT"
        return replace(peer, source=source.rpartition(":")[0].strip("[]"))
    if "transport_security_type" not in auth and NODE_ID_KEY in auth:
        return replace(_peer_in_memory(auth), source=str(context.peer()).removeprefix("memory:"))
    if str(context.peer()).startswith("unix:"):
        return LOCAL
    raise PermissionDenied("this call requires a client certificate")


def peer_of_certificate(certificate: x509.Certificate) -> Peer:
    """Return the node, or the account, of a certificate whose signature TLS has checked."""
    subject, issuer = subject_of(certificate), issuer_name(certificate)
    if subject.role == NODE_ROLE_UNSPECIFIED:
        serial, expiry = credential_id(certificate.serial_number), certificate.not_valid_after_utc
        presented = PeerCertificate(subject.node_id, serial, issuer, int(expiry.timestamp()))
        return replace(account_peer(subject.node_id, subject.cluster_id), certificate=presented)
    return Peer(
        subject.node_id,
        subject.role,
        subject.cluster_id,
        certificate=PeerCertificate(issuer=issuer),
    )


def account_peer(account_id: str, cluster_id: str) -> Peer:
    return Peer("", NODE_ROLE_UNSPECIFIED, cluster_id, account_id=account_id)


@lru_cache(maxsize=1024)
def _peer_of_pem(pem: bytes) -> Peer:
    return peer_of_certificate(read_certificate(pem))


def _peer_in_memory(auth: Mapping[str, Iterable[bytes]]) -> Peer:
    """Return the identity asserted by the in-memory transport.

    A real gRPC connection cannot reach this: gRPC sets `transport_security_type` for every
    connection, encrypted or not, and callers cannot add or remove keys.
    """
    node_id, role, cluster_id = (
        b"".join(auth.get(key, ())).decode() for key in (NODE_ID_KEY, ROLE_KEY, CLUSTER_ID_KEY)
    )
    if role == NodeRole.Name(NODE_ROLE_UNSPECIFIED):  # as in the certificate of an account
        return account_peer(node_id, cluster_id)
    is_manager = role.lower().endswith("manager")
    return Peer(node_id, NODE_ROLE_MANAGER if is_manager else NODE_ROLE_WORKER, cluster_id)
