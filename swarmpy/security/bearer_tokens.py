"""Service account tokens: JSON Web Tokens (RFC 7519) that the cluster CA signs with ES256.

They are verified against the trusted roots, so they follow a CA rotation as certificates do. The
signed text is ASCII, so a token's signature can never be valid for a certificate.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Final

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
lazy from joserfc import jwt
lazy from joserfc.errors import JoseError
lazy from joserfc.jwk import ECKey

from swarmpy.core.auth.rbac import USER_PREFIX
from swarmpy.errors import PermissionDenied
from swarmpy.security.keys import read_key
from swarmpy.security.trust import issuer_name, issuer_of

ISSUER: Final = "https://kubernetes.default.svc.cluster.local"
API_AUDIENCES: Final = (ISSUER, "https://kubernetes.default.svc")
"""The Kubernetes API accepts tokens for these audiences. The first is the default."""
_ALGORITHM: Final = "ES256"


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
    header = {"alg": _ALGORITHM, "kid": issuer_of(ca_certificate_pem), "typ": "JWT"}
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
    return jwt.encode(header, payload, _signing_key(ca_key_pem), [_ALGORITHM])


def verify_token(
    token: str, roots_pem: bytes, now_s: float, audiences: Sequence[str] = API_AUDIENCES
) -> tuple[Claims, str]:
    """Return the claims of a token for one of `audiences`, and the name of the CA that signed it.

    The token's header chooses neither the algorithm nor the key.

    Raises:
        PermissionDenied: it is malformed, forged, expired or for another audience.
    """
    payload, issuer = _verified_payload(token, roots_pem)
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


def _verified_payload(token: str, roots_pem: bytes) -> tuple[dict[str, Any], str]:
    """Return a token's payload, and the name of its signing root. Raises PermissionDenied."""
    for name, key in _public_keys(roots_pem):
        try:
            return jwt.decode(token, key, [_ALGORITHM]).claims, name
        except JoseError, ValueError, TypeError:  # the last two come from malformed headers
            continue
    raise PermissionDenied("the bearer token was not issued by this swarm's current CA")


@lru_cache(maxsize=2)
def _signing_key(ca_key_pem: bytes) -> ECKey:
    return ECKey.import_key(read_key(ca_key_pem))


@lru_cache(maxsize=2)
def _public_keys(roots_pem: bytes) -> list[tuple[str, ECKey]]:
    found = []
    for root in x509.load_pem_x509_certificates(roots_pem):
        key = root.public_key()
        if isinstance(key, ec.EllipticCurvePublicKey):
            found.append((issuer_name(root), ECKey.import_key(key)))
    return found
