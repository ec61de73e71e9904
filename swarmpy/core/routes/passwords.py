"""HTTP basic authentication. Hashing is slow by design, so it runs off the loop and is cached."""

from __future__ import annotations

import base64
import binascii
from collections.abc import Callable
from functools import cache
from hashlib import sha256
from typing import TYPE_CHECKING, Final

from swarmpy.core.routes.filter import Filter, Reply
from swarmpy.core.routes.headers import without
from swarmpy.core.routes.request import Request
from swarmpy.errors import InvalidInput
from swarmpy.pb.http_pb2 import BasicAuth

if TYPE_CHECKING:
    from passlib.context import CryptContext

KNOWN_MAX: Final = 4096
_AUTHORIZATION: Final = b"authorization"


@cache
def _hashes() -> CryptContext:
    from passlib.context import CryptContext  # noqa: PLC0415  slow to import

    return CryptContext(["bcrypt", "sha256_crypt", "sha512_crypt", "apr_md5_crypt"])


def load_hash_backends() -> None:
    """Import all that checking a password needs, for a process that cannot import later."""
    for scheme in _hashes().schemes():
        handler = _hashes().handler(scheme)
        if hasattr(handler, "get_backend"):
            handler.get_backend()


class Later(Reply):
    """Not a response: run `work`, which takes up to a second, then apply the filter again."""

    __slots__ = ("work",)

    def __init__(self, work: Callable[[], None]) -> None:
        super().__init__(0)
        self.work = work


class PasswordFilter(Filter):
    """Requires a user name and password (RFC 7617)."""

    __slots__ = ("_known", "_realm", "_takes_header", "_users")

    def __init__(self, spec: BasicAuth) -> None:
        """Raises InvalidInput if a user is not in htpasswd format."""
        self._realm = (spec.realm or "swarmpy").replace('"', "'").encode()
        self._takes_header = not spec.keep_header
        self._users = dict(_user(line) for line in spec.users)
        self._known: dict[bytes, bool] = {}
        """Maps the digest of the credentials to whether they are valid."""

    def apply(self, request: Request, now: float) -> Reply | None:
        sent = _credentials(request.lines)
        if sent is not None:
            digest = sha256(sent).digest()
            is_right = self._known.get(digest)
            if is_right is None:
                return Later(lambda: self._check(sent, digest))
            if is_right:
                if self._takes_header:
                    request.lines = without(request.lines, frozenset({_AUTHORIZATION}))
                return None
        return Reply(401, b'WWW-Authenticate: Basic realm="%b", charset="UTF-8"\r\n' % self._realm)

    def _check(self, sent: bytes, digest: bytes) -> None:
        name, _, password = sent.partition(b":")
        stored = self._users.get(name)
        # Hash for unknown users too, so that timing does not reveal which users exist.
        try:
            is_right = _hashes().verify(password, stored or next(iter(self._users.values())))
        except ValueError:  # too long, or contains bytes that the hash does not allow
            is_right = False
        if len(self._known) >= KNOWN_MAX:
            self._known.clear()
        self._known[digest] = is_right and stored is not None


def _credentials(lines: bytes) -> bytes | None:
    for line in lines.split(b"\r\n"):
        name, _, value = line.partition(b":")
        if name.lower() == _AUTHORIZATION:
            scheme, _, encoded = value.strip(b" \t").partition(b" ")
            if scheme.lower() != b"basic":
                return None
            try:
                return base64.b64decode(encoded.strip(), validate=True)
            except binascii.Error:
                return None
    return None


def _user(line: str) -> tuple[bytes, str]:
    name, _, stored = line.partition(":")
    if not name or _hashes().identify(stored) is None:
        raise InvalidInput(
            f"user {name!r} has an unsupported password hash,"
            " expected bcrypt, SHA-256 or SHA-512 crypt, or APR1",
            remedy="generate the entry with: htpasswd -nB NAME",
        )
    return name.encode(), stored
