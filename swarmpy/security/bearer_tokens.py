"""Service account tokens: JSON Web Tokens (RFC 7519) that the cluster CA signs with ES256.

They are verified against the trusted roots, so they follow a CA rotation as certificates do. The
signed text is ASCII, so a token's signature can never be valid for a certificate.
"""

import base64
import json
import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, utils

from swarmpy.core.auth.rbac import USER_PREFIX
from swarmpy.errors import PermissionDenied
from swarmpy.security.keys import read_key
from swarmpy.security.trust import issuer_name, issuer_of

ISSUER: Final = "https://kubernetes.default.svc.cluster.local"
API_AUDIENCES: Final = (ISSUER, "https://kubernetes.default.svc")
"""The Kubernetes API accepts tokens for these audiences. The first is the default."""
_FORMAT: Final = re.compile(r"([\w-]{1,256}\.[\w-]{1,16384})\.([\w-]{86})", re.ASCII)
_COORDINATE_BYTES: Final = 32
_ALGORITHM: Final = ec.ECDSA(hashes.SHA256())
_read_key = lru_cache(maxsize=2)(read_key)


@dataclass(frozen=True, slots=True, kw_only=True)
class Claims:
    """What a token states. It has the same claims as in Kubernetes."""

    id: str
    """In the format of a certificate's serial number, and revoked in the same way."""
    namespace: str
    account_name: str
    account_id: str
    audiences: tuple[str, ...]
    issued_at_s: int
    expires_at_s: int
    task_name: str = ""
    task_id: str = ""
    """If set, the token is valid only until this task ends."""


def sign_token(claims: Claims, ca_certificate_pem: bytes, ca_key_pem: bytes) -> str:
    header = {"alg": "ES256", "kid": issuer_of(ca_certificate_pem), "typ": "JWT"}
    private: dict[str, Any] = {
        "namespace": claims.namespace,
        "serviceaccount": {"name": claims.account_name, "uid": claims.account_id},
    }
    if claims.task_id:
        private["pod"] = {"name": claims.task_name, "uid": claims.task_id}
    payload = {
        "aud": claims.audiences,
        "exp": claims.expires_at_s,
        "iat": claims.issued_at_s,
        "iss": ISSUER,
        "jti": claims.id,
        "kubernetes.io": private,
        "sub": f"{USER_PREFIX}{claims.namespace}:{claims.account_name}",
    }
    text = ".".join(
        _encode(json.dumps(part, separators=(",", ":")).encode()) for part in (header, payload)
    )
    numbers = utils.decode_dss_signature(_read_key(ca_key_pem).sign(text.encode(), _ALGORITHM))
    return f"{text}.{_encode(b''.join(number.to_bytes(_COORDINATE_BYTES) for number in numbers))}"


def verify_token(
    token: str, roots_pem: bytes, now_s: float, audiences: Sequence[str] = API_AUDIENCES
) -> tuple[Claims, str]:
    """Return the claims of a token for one of `audiences`, and the name of the CA that signed it.

    Nothing in a token is parsed before its signature is verified, and its header is never used.

    Raises:
        PermissionDenied: it is malformed, forged, expired or for another audience.
    """
    parts = _FORMAT.fullmatch(token)
    issuer = "" if parts is None else _signer(parts[1], _decode(parts[2]), roots_pem)
    if parts is None or not issuer:
        raise PermissionDenied("the bearer token was not issued by this swarm's current CA")
    payload = json.loads(_decode(parts[1].partition(".")[2]))
    private = payload["kubernetes.io"]
    claims = Claims(
        id=payload["jti"],
        namespace=private["namespace"],
        account_name=private["serviceaccount"]["name"],
        account_id=private["serviceaccount"]["uid"],
        audiences=tuple(payload["aud"]),
        issued_at_s=payload["iat"],
        expires_at_s=payload["exp"],
        task_name=private.get("pod", {}).get("name", ""),
        task_id=private.get("pod", {}).get("uid", ""),
    )
    if claims.expires_at_s <= now_s:
        raise PermissionDenied(f"token {claims.id} has expired")
    if set(audiences).isdisjoint(claims.audiences):
        raise PermissionDenied(f"token {claims.id} is for another audience")
    return claims, issuer


def _signer(text: str, signature: bytes, roots_pem: bytes) -> str:
    """Return the name of the root that made a signature, or "" if none did."""
    halves = signature[:_COORDINATE_BYTES], signature[_COORDINATE_BYTES:]
    der = utils.encode_dss_signature(*map(int.from_bytes, halves))
    for name, key in _public_keys(roots_pem):
        try:
            key.verify(der, text.encode(), _ALGORITHM)
        except InvalidSignature:
            continue
        return name
    return ""


@lru_cache(maxsize=2)
def _public_keys(roots_pem: bytes) -> list[tuple[str, ec.EllipticCurvePublicKey]]:
    roots = x509.load_pem_x509_certificates(roots_pem)
    keys = ((issuer_name(root), root.public_key()) for root in roots)
    return [(name, key) for name, key in keys if isinstance(key, ec.EllipticCurvePublicKey)]


def _encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def _decode(text: str) -> bytes:
    return base64.urlsafe_b64decode(text + "==")
