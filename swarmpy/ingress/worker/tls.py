"""TLS as a change of bytes: OpenSSL between two buffers, so that one read or send does it all.

Which certificate a client is shown: one map, replaced whole, so that nothing restarts.
"""

from __future__ import annotations

import contextlib
import ssl
from collections.abc import Iterable
from typing import Final

from swarmpy.pb.http_pb2 import ServerCertificate
from swarmpy.security.tls_context import show

CHALLENGE: Final = "acme-tls/1"
"""What an ACME server speaks to see whether a name is ours (RFC 8737)."""
_CHALLENGE_OFFER: Final = b"\x0a" + CHALLENGE.encode()
HTTP2: Final = "h2"
PROTOCOLS: Final = (HTTP2, "http/1.1")


class Certificates:
    """Contexts by name: exact ones, and `*.parent` by what is after the first dot."""

    def __init__(self) -> None:
        self._names: dict[str, ssl.SSLContext] = {}
        self._challenges: dict[str, ssl.SSLContext] = {}
        self._first: ssl.SSLContext | None = None

    def follow(self, certificates: Iterable[ServerCertificate]) -> dict[str, str]:
        """Show these from now on; return name -> why for each that cannot be shown."""
        names: dict[str, ssl.SSLContext] = {}
        challenges: dict[str, ssl.SSLContext] = {}
        first: ssl.SSLContext | None = None
        wrong: dict[str, str] = {}
        for one in certificates:
            is_challenge = bool(one.tls_alpn_token)
            try:
                context = self._context(one, (CHALLENGE,) if is_challenge else PROTOCOLS)
            except ssl.SSLError as error:
                wrong[", ".join(one.hosts)] = str(error)
                continue
            for host in one.hosts:
                (challenges if is_challenge else names).setdefault(host.lower(), context)
            first = first or (None if is_challenge else context)
        self._names, self._challenges, self._first = names, challenges, first
        return wrong

    def context(self, hello: bytes) -> ssl.SSLContext | None:
        """Return what to begin a handshake with, whose first bytes are given; None: nothing."""
        if _CHALLENGE_OFFER in hello and self._challenges:
            return next(iter(self._challenges.values()))
        return self._first

    def _context(self, certificate: ServerCertificate, protocols: Iterable[str]) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        context.options |= ssl.OP_NO_RENEGOTIATION
        context.set_alpn_protocols(list(protocols))
        context.num_tickets = 1  # workers do not share them, so few are of use
        show(context, certificate.key_pem, certificate.chain_pem)
        context.sni_callback = self._on_name
        return context

    def _on_name(self, session: ssl.SSLObject, name: str | None, context: ssl.SSLContext) -> None:
        """Show who names a host that host's certificate, of the same kind."""
        host = (name or "").lower()
        is_challenge = context in self._challenges.values()
        known = self._challenges if is_challenge else self._names
        found = known.get(host) or known.get(f"*.{host.partition('.')[2]}")
        if found is not None:
            session.context = found


READ_BYTES: Final = 65536


class TlsSession:
    """The server's side of one connection."""

    __slots__ = ("_incoming", "_outgoing", "_read", "_tls")

    def __init__(self, context: ssl.SSLContext) -> None:
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        self._read = self._tls.read

    def is_agreed(self, data: bytes) -> bool:
        """Go on with the handshake; say whether it is done. Raises SSLError; see `said` anyway."""
        self._incoming.write(data)
        try:
            self._tls.do_handshake()
        except ssl.SSLWantReadError:
            return False
        return True

    @property
    def protocol(self) -> str:
        """What the client chose by ALPN; "" when it did not say."""
        return self._tls.selected_alpn_protocol() or ""

    def opened(self, data: bytes) -> bytes:
        """Return what whole records hold, with those from before; b"" when none is whole yet.

        What TLS has to say to that goes with the next answer. Raises SSLError, also when the client
        says that it ends.
        """
        incoming = self._incoming
        incoming.write(data)
        plain = b""
        try:
            while more := self._read(READ_BYTES):
                plain += more
                if not incoming.pending:
                    return plain
        except ssl.SSLWantReadError:
            return plain
        if not plain:
            raise ssl.SSLZeroReturnError
        return plain  # the end is told again by the next read

    def sealed(self, data: bytes) -> bytes:
        """Return what to send for `data`."""
        try:
            self._tls.write(data)
        except ssl.SSLError:
            return b""  # what came has broken it, which `opened` has told
        return self._outgoing.read()

    @property
    def has_more_to_say(self) -> bool:
        return bool(self._outgoing.pending)

    def said(self) -> bytes:
        """Return what TLS itself has to send."""
        return self._outgoing.read()

    def farewell(self) -> bytes:
        """Return what tells the client that the end is one, and no cut."""
        with contextlib.suppress(ssl.SSLError):
            self._tls.unwrap()
        return self._outgoing.read()
