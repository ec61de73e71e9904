"""HTTP basic authentication. Hashing is slow by design, so it runs off the loop and is cached."""

import base64
import binascii
from collections.abc import Callable
from functools import cache
from hashlib import sha256
from typing import TYPE_CHECKING, Final

from swarmpy.core.routes import refusals
from swarmpy.core.routes.filter import Filter, LocalReply, refused
from swarmpy.core.routes.headers import remove_headers
from swarmpy.core.routes.request import Request
from swarmpy.errors import InvalidInput
from swarmpy.pb.http_pb2 import BasicAuth

if TYPE_CHECKING:
    from passlib.context import CryptContext

CACHE_SIZE: Final = 4096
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


class Deferred(LocalReply):
    """Not a response: run `work`, which takes up to a second, then apply the filter again."""

    __slots__ = ("work",)

    def __init__(self, work: Callable[[], None]) -> None:
        super().__init__(0)
        self.work = work


class BasicAuthFilter(Filter):
    """Requires a user name and password (RFC 7617)."""

    __slots__ = ("_cache", "_realm", "_removes_header", "_users")

    def __init__(self, spec: BasicAuth) -> None:
        """Raises InvalidInput if a user is not in htpasswd format."""
        self._realm = (spec.realm or "swarmpy").replace('"', "'").encode()
        self._removes_header = not spec.keep_header
        self._users = dict(_user(line) for line in spec.users)
        self._cache: dict[bytes, bool] = {}
        """Maps the digest of the credentials to whether they are valid."""

    def apply(self, request: Request, now: float) -> LocalReply | None:
        credentials = _credentials(request.lines)
        if credentials is not None:
            digest = sha256(credentials).digest()
            is_valid = self._cache.get(digest)
            if is_valid is None:
                return Deferred(lambda: self._check(credentials, digest))
            if is_valid:
                if self._removes_header:
                    request.lines = remove_headers(request.lines, frozenset({_AUTHORIZATION}))
                return None
        return refused(
            refusals.PASSWORD,
            b'WWW-Authenticate: Basic realm="%b", charset="UTF-8"\r\n' % self._realm,
        )

    def _check(self, credentials: bytes, digest: bytes) -> None:
        if digest in self._cache:  # a page's requests arrive together
            return
        name, _, password = credentials.partition(b":")
        stored = self._users.get(name)
        # Hash for unknown users too, so that timing does not reveal which users exist.
        try:
            is_valid = _hashes().verify(password, stored or next(iter(self._users.values())))
        except ValueError:  # too long, or contains bytes that the hash does not allow
            is_valid = False
        if len(self._cache) >= CACHE_SIZE:
            self._cache.clear()
        self._cache[digest] = is_valid and stored is not None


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
