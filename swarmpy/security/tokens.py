"""Join tokens, which an operator copies from a manager to a new node.

    SWMPY-1-worker-<CA digest>-<token id>-<secret>

The digest (SHA-256 of the CA certificate) lets the new node verify the swarm before it sends the
secret. Numbers are in base 36, so a token is easy to select and needs no quoting. The role is
informational: the managers store the authoritative role with the token id.
"""

import hashlib
import hmac
import re
from dataclasses import dataclass, field
from typing import Final

from swarmpy.errors import TokenRefused
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, NODE_ROLE_WORKER, NodeRole
from swarmpy.store.ids import ALPHABET

SECRET_BYTES: Final = 16
"""Too long to guess, so the hash needs no salt or key stretching."""
LENGTH_MAX: Final = 256

_ROLE_NAMES: Final = {NODE_ROLE_WORKER: "worker", NODE_ROLE_MANAGER: "manager"}
_DIGEST_WIDTH: Final = 50
_SECRET_WIDTH: Final = 25
_PATTERN: Final = re.compile(
    rf"SWMPY-1-(worker|manager)-([0-9a-z]{{{_DIGEST_WIDTH}}})-([0-9a-z]{{1,64}})"
    rf"-([0-9a-z]{{{_SECRET_WIDTH}}})"
)
_REMEDY: Final = "copy the whole token again, or create one on a manager: swarmpy token create"


@dataclass(frozen=True, slots=True)
class Token:
    """A parsed join token."""

    ca_digest: str
    """64 hex digits."""
    token_id: str
    secret: bytes = field(repr=False)
    role: NodeRole.ValueType = NODE_ROLE_WORKER
    """The role in the token's text. It is informational; the managers decide."""


def mint(role: NodeRole.ValueType, ca_digest: str, token_id: str, secret: bytes) -> str:
    """Return the text of a token. `ca_digest` is 64 hex digits, and `secret` is 16 bytes."""
    assert len(secret) == SECRET_BYTES, f"a secret has {SECRET_BYTES} bytes"
    assert len(ca_digest) == 64, "a digest has 64 hex digits"
    digest = _base36(int(ca_digest, 16), _DIGEST_WIDTH)
    encoded_secret = _base36(int.from_bytes(secret, "big"), _SECRET_WIDTH)
    return f"SWMPY-1-{_ROLE_NAMES[role]}-{digest}-{token_id}-{encoded_secret}"


def parse(text: str) -> Token:
    """Parse a join token.

    Raises:
        TokenRefused: it is malformed or incomplete.
    """
    text = text.strip()
    if not text.startswith("SWMPY-"):
        raise TokenRefused("invalid join token: it must start with SWMPY-1", remedy=_REMEDY)
    if not text.startswith("SWMPY-1-"):
        raise TokenRefused(
            "this join token has a newer format than this version of swarmpy supports",
            remedy="install the version of swarmpy that the managers run",
        )
    match = _PATTERN.fullmatch(text) if len(text) <= LENGTH_MAX else None
    if match is None:
        raise TokenRefused("this join token is incomplete", remedy=_REMEDY)
    role_name, digest, token_id, encoded_secret = match.groups()
    try:
        ca_digest = int(digest, 36).to_bytes(32, "big").hex()
        secret = int(encoded_secret, 36).to_bytes(SECRET_BYTES, "big")
    except OverflowError as error:
        raise TokenRefused("this join token is corrupted", remedy=_REMEDY) from error
    role = NODE_ROLE_MANAGER if role_name == "manager" else NODE_ROLE_WORKER
    return Token(ca_digest, token_id, secret, role)


def hash_secret(secret: bytes) -> bytes:
    """Return the SHA-256 of a secret, which is stored in its place."""
    return hashlib.sha256(secret).digest()


def matches(secret: bytes, secret_hash: bytes) -> bool:
    """Compare a secret with a stored hash in constant time."""
    return hmac.compare_digest(hash_secret(secret), secret_hash)


def _base36(number: int, width: int) -> str:
    digits = ""
    while number:
        number, digit = divmod(number, 36)
        digits = ALPHABET[digit] + digits
    return digits.rjust(width, "0")
