"""Proof that a node holds the key of its certificate, for when TLS no longer accepts it.

The node signs its new certificate request with the old key. Replaying the proof only yields
another certificate for the requested key, which only the node holds.
"""

from dataclasses import dataclass

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec

from swarmpy.errors import PermissionDenied
from swarmpy.pb.types_pb2 import NODE_ROLE_UNSPECIFIED
from swarmpy.security.certificates import read_certificate, subject_of
from swarmpy.security.keys import read_key
from swarmpy.security.trust import is_issued_by


@dataclass(frozen=True, slots=True)
class ProvenNode:
    """The holder of a node certificate. It has no role: the certificate's may be out of date."""

    node_id: str
    expires_at_s: float


def sign_request(key_pem: bytes, csr_pem: bytes) -> bytes:
    """Return the signature of a certificate request, made with the node's current key."""
    return read_key(key_pem).sign(csr_pem, ec.ECDSA(hashes.SHA256()))


def verify_possession(
    ca_certificate_pem: bytes, certificate_pem: bytes, csr_pem: bytes, signature: bytes
) -> ProvenNode:
    """Return the node that signed `csr_pem`. The caller checks the validity period.

    Raises:
        PermissionDenied: the certificate is not a node certificate issued by this CA, or the
            signature was not made with its key.
        InvalidInput: the certificate cannot be parsed.
    """
    certificate = read_certificate(certificate_pem)
    if not is_issued_by(certificate, ca_certificate_pem):
        raise PermissionDenied("the certificate was not issued by this swarm's CA")
    subject, key = subject_of(certificate), certificate.public_key()
    if subject.role == NODE_ROLE_UNSPECIFIED or not isinstance(key, ec.EllipticCurvePublicKey):
        raise PermissionDenied("the certificate is not a node certificate")
    try:
        key.verify(signature, csr_pem, ec.ECDSA(hashes.SHA256()))
    except InvalidSignature as error:
        raise PermissionDenied(
            f"the request is not signed with the key of node {subject.node_id}"
        ) from error
    return ProvenNode(subject.node_id, certificate.not_valid_after_utc.timestamp())
