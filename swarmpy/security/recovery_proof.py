"""Signs and verifies the proof of a recovery, and what nodes say about it.

A host may return after its certificate has expired, or after the recovered swarm has rotated its
CA. TLS then accepts neither side, so these messages carry signatures, and dates are not checked.
"""

import hashlib
from typing import Final

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec

from swarmpy.core.cluster.recoveries import Attestation
from swarmpy.errors import PermissionDenied
from swarmpy.pb.recovery_pb2 import Recovery, RecoveryAttestation, RecoveryProof, RecoveryQuery
from swarmpy.security.certificates import read_certificate, subject_of
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.security.possession import sign_request, verify_possession
from swarmpy.security.trust import split_roots

PROTOCOL: Final = "swarmpy-recovery/1"


def sign_recovery(recovery: Recovery, ca_key_pem: bytes) -> RecoveryProof:
    data = recovery.SerializeToString()
    return RecoveryProof(recovery=data, signature=sign_request(ca_key_pem, _text("proof", data)))


def attest(
    identity: NodeIdentity, proof: RecoveryProof, *, is_override: bool = False
) -> RecoveryAttestation:
    signed = RecoveryAttestation(
        proof=proof, is_override=is_override, certificate_pem=identity.certificate_pem
    )
    signed.signature = sign_request(identity.key_pem, _attested_text(signed))
    return signed


def read_attestation(signed: RecoveryAttestation) -> Attestation:
    """Return the content without verifying it. Raises InvalidInput or DecodeError."""
    node_id = subject_of(read_certificate(signed.certificate_pem)).node_id
    return Attestation(Recovery.FromString(signed.proof.recovery), node_id, signed.is_override)


def verify_attestation(signed: RecoveryAttestation, roots_pem: bytes) -> Attestation:
    """Raises PermissionDenied or InvalidInput unless both the CA and a node have signed it."""
    verify_possession(roots_pem, signed.certificate_pem, _attested_text(signed), signed.signature)
    if not any(_is_signed_by(signed.proof, root) for root in split_roots(roots_pem)):
        raise PermissionDenied("the recovery is not signed by this swarm's CA")
    return read_attestation(signed)


def sign_query(identity: NodeIdentity, server_pem: bytes, stopped_by_id: str) -> RecoveryQuery:
    """Return a query that only the server with this certificate accepts."""
    return RecoveryQuery(
        certificate_pem=identity.certificate_pem,
        signature=sign_request(identity.key_pem, _query_text(server_pem, stopped_by_id)),
        stopped_by_id=stopped_by_id,
    )


def verify_query(query: RecoveryQuery, server_pem: bytes, roots_pem: bytes) -> str:
    """Return the caller's node id. Raises PermissionDenied or InvalidInput."""
    text = _query_text(server_pem, query.stopped_by_id)
    return verify_possession(roots_pem, query.certificate_pem, text, query.signature).node_id


def _is_signed_by(proof: RecoveryProof, root_pem: bytes) -> bool:
    key = read_certificate(root_pem).public_key()
    assert isinstance(key, ec.EllipticCurvePublicKey), "the swarm creates its own CA"
    try:
        key.verify(proof.signature, _text("proof", proof.recovery), ec.ECDSA(hashes.SHA256()))
    except InvalidSignature:
        return False
    return True


def _attested_text(signed: RecoveryAttestation) -> bytes:
    return _text("override" if signed.is_override else "attestation", signed.proof.recovery)


def _query_text(server_pem: bytes, stopped_by_id: str) -> bytes:
    fingerprint = read_certificate(server_pem).fingerprint(hashes.SHA256())
    return _text("query", fingerprint + stopped_by_id.encode())


def _text(purpose: str, data: bytes) -> bytes:
    """Return what is signed. It cannot be taken for a certificate or a certificate request."""
    return f"{PROTOCOL} {purpose} {hashlib.sha256(data).hexdigest()}".encode()
