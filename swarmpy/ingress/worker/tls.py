"""TLS over memory BIOs, toward clients and upstreams, and certificate selection by SNI.

With memory BIOs, one recv or send handles many records. The certificate map is replaced as a whole,
so rotation needs no restart.
"""

import contextlib
import re
import ssl
import sys
from collections.abc import Callable, Iterable
from functools import lru_cache
from typing import Final

from swarmpy.pb.http_pb2 import ServerCertificate
from swarmpy.security.private_cas import default_context
from swarmpy.security.tls_context import load_certificate

CHALLENGE: Final = "acme-tls/1"
"""The ALPN protocol of the ACME TLS-ALPN-01 challenge (RFC 8737)."""
_CHALLENGE_OFFER: Final = b"\x0a" + CHALLENGE.encode()
HTTP2: Final = "h2"
HTTP1: Final = "http/1.1"
PROTOCOLS: Final = (HTTP2, HTTP1)
CIPHERS: Final = "@SECLEVEL=2:ECDHE+AESGCM:ECDHE+CHACHA20:ECDHE+AES:!SHA1:!AESCCM"
"""For TLS 1.2. Some distributions build Python with a default that has obsolete ciphers."""
CLIENT_CONTEXTS_MAX: Final = 256
_ADDRESS: Final = re.compile(r"\d+(\.\d+){3}")


class Certificates:
    """TLS contexts by host: a name, `*.parent` or an IP address."""

    def __init__(self) -> None:
        self._names: dict[str, ssl.SSLContext] = {}
        self._challenges: dict[str, ssl.SSLContext] = {}
        self._default: ssl.SSLContext | None = None
        """For a client that sends no name, as a browser does for an IP address."""

    def update(self, certificates: Iterable[ServerCertificate]) -> dict[str, str]:
        """Replace the certificates. Return an error for each unusable one, keyed by its hosts."""
        names: dict[str, ssl.SSLContext] = {}
        challenges: dict[str, ssl.SSLContext] = {}
        first: ssl.SSLContext | None = None
        errors: dict[str, str] = {}
        for certificate in certificates:
            is_challenge = bool(certificate.tls_alpn_token)
            try:
                context = self._context(certificate, (CHALLENGE,) if is_challenge else PROTOCOLS)
            except ssl.SSLError as error:
                errors[", ".join(certificate.hosts)] = str(error)
                continue
            for host in certificate.hosts:
                (challenges if is_challenge else names).setdefault(host.lower(), context)
            first = first or (None if is_challenge else context)
        for_address = next((names[host] for host in names if _ADDRESS.fullmatch(host)), None)
        self._names, self._challenges, self._default = names, challenges, for_address or first
        return errors

    def context(self, hello: bytes, local_address: str = "") -> ssl.SSLContext | None:
        """Return the initial context for a ClientHello, or None if there is no certificate."""
        if _CHALLENGE_OFFER in hello and self._challenges:
            return next(iter(self._challenges.values()))
        return self._names.get(local_address.removeprefix("::ffff:"), self._default)

    def _context(self, certificate: ServerCertificate, protocols: Iterable[str]) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        context.set_ciphers(CIPHERS)
        context.options |= ssl.OP_NO_RENEGOTIATION
        context.set_alpn_protocols(list(protocols))
        context.num_tickets = 1  # workers do not share ticket keys, so more are of little use
        load_certificate(context, certificate.key_pem, certificate.chain_pem)
        context.sni_callback = self._on_sni
        return context

    def _on_sni(self, session: ssl.SSLObject, name: str | None, context: ssl.SSLContext) -> None:
        """Switch to the certificate for the SNI name. Challenges use their own certificates."""
        host = (name or "").lower()
        is_challenge = context in self._challenges.values()
        contexts = self._challenges if is_challenge else self._names
        found = contexts.get(host) or contexts.get(f"*.{host.partition('.')[2]}")
        if found is not None:
            session.context = found


READ_BYTES: Final = 65536


class TlsSession:
    """One side of a connection."""

    __slots__ = ("_incoming", "_outgoing", "_read", "_tls", "on_close_notify")

    def __init__(self, context: ssl.SSLContext, server_name: bytes | None = None) -> None:
        """The context determines the side. A client sends `server_name`."""
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        is_server = context.protocol == ssl.PROTOCOL_TLS_SERVER
        self._tls = context.wrap_bio(self._incoming, self._outgoing, is_server, server_name)
        self._read = self._tls.read
        self.on_close_notify: Callable[[], None] | None = None
        """Called if the peer's last data and its close_notify arrive together."""

    def handshake(self, data: bytes) -> bool:
        """Advance the handshake. Return whether it is done.

        Raises SSLError. Send `pending_output` in either case.
        """
        self._incoming.write(data)
        try:
            self._tls.do_handshake()
        except ssl.SSLWantReadError:
            return False
        return True

    @property
    def protocol(self) -> str:
        """The protocol negotiated by ALPN, or ""."""
        return self._tls.selected_alpn_protocol() or ""

    def decrypt(self, data: bytes) -> bytes:
        """Return the plaintext of all complete records, or b"" if there is none yet.

        Any TLS output that this causes is sent with the next write. Raises SSLError, also on
        close_notify.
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
        if self.on_close_notify is not None:
            self.on_close_notify()
        return plain  # the next read reports the end again

    def encrypt(self, data: bytes) -> bytes:
        """Return the TLS records for `data`."""
        try:
            self._tls.write(data)
        except ssl.SSLError:
            return b""  # the session is broken, which `decrypt` has already reported
        return self._outgoing.read()

    @property
    def has_pending_output(self) -> bool:
        return bool(self._outgoing.pending)

    def pending_output(self) -> bytes:
        """Return handshake messages and alerts that are waiting to be sent."""
        return self._outgoing.read()

    def close_notify(self) -> bytes:
        """Return the close_notify alert, which distinguishes a clean close from truncation."""
        with contextlib.suppress(ssl.SSLError):
            self._tls.unwrap()
        return self._outgoing.read()


class UpstreamTls:
    """The TLS settings of an upstream."""

    __slots__ = ("_ca_pem", "_server_name")

    def __init__(self, ca_pem: str | None, server_name: str) -> None:
        """An empty `ca_pem` accepts any certificate, and None stands for the system's CAs."""
        self._ca_pem = None if ca_pem is None else sys.intern(ca_pem)  # all replicas have the same
        self._server_name = server_name.encode()  # a str would import the idna codec

    def connect(self, protocol: str, preamble: bytes = b"") -> TlsConnect:
        """Start a handshake that offers `protocol`. Raises SSLError if the CA is unusable."""
        context = _client_context(self._ca_pem, protocol, checks_name=bool(self._server_name))
        return TlsConnect(TlsSession(context, self._server_name or None), preamble)


@lru_cache(CLIENT_CONTEXTS_MAX)
def _client_context(ca_pem: str | None, protocol: str, *, checks_name: bool) -> ssl.SSLContext:
    context = default_context() if ca_pem is None else _task_context(ca_pem)
    context.check_hostname = checks_name and context.verify_mode == ssl.CERT_REQUIRED
    context.set_alpn_protocols([protocol])
    return context


def _task_context(ca_pem: str) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    if ca_pem:
        context.load_verify_locations(cadata=ca_pem.encode("ascii", "ignore").decode())
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # it may be the task's own
    else:
        context.verify_mode = ssl.CERT_NONE
        context.set_ciphers("DEFAULT:@SECLEVEL=1")  # appliances keep old keys and ciphers
    return context


class TlsConnect:
    """The client's side of a handshake."""

    __slots__ = ("error", "output", "session")

    def __init__(self, session: TlsSession, preamble: bytes) -> None:
        """`preamble` is sent first, without encryption."""
        self.session = session
        self.output = bytearray(preamble)
        """What has yet to be sent."""
        self.error: str = ""
        """Why the handshake has failed."""
        self.receive(b"")

    def receive(self, data: bytes) -> bool:
        """Advance the handshake, and return whether it is done. Raises SSLError."""
        try:
            is_done = self.session.handshake(data)
        except ssl.SSLCertVerificationError as error:
            self.error = f"its certificate is not valid or not trusted: {error.verify_message}"
            raise
        except ssl.SSLError as error:
            self.error = (
                f"{error.reason or 'the server sent an alert'}; check that the port expects TLS, "
                "and whether it needs backend_tls.server_name or protocol: grpc"
            )
            raise
        self.output += self.session.pending_output()
        return is_done
