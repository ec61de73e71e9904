"""TLS 1.3 contexts for servers, clients and joining nodes.

They need only a node's three PEM strings, so small processes do not have to import the certificate
code.
"""

import ssl
from collections.abc import Iterable
from typing import Protocol

from swarmpy.system.linux import memory_file


class TlsCredentials(Protocol):
    """A node's certificate, private key and trusted CA certificates, as PEM."""

    @property
    def certificate_pem(self) -> bytes: ...

    @property
    def key_pem(self) -> bytes: ...

    @property
    def ca_certificate_pem(self) -> bytes: ...


def server_context(identity: TlsCredentials, protocols: Iterable[str]) -> ssl.SSLContext:
    """Return a server context that presents `identity` and verifies optional client certificates.

    The listener decides whether a protocol requires a client certificate, because the protocol is
    negotiated in the same handshake.
    """
    context = _context(ssl.PROTOCOL_TLS_SERVER, protocols)
    context.verify_mode = ssl.CERT_OPTIONAL
    context.num_tickets = 0  # connections last for days, so session resumption saves nothing
    _load_credentials(context, identity)
    return context


def client_context(identity: TlsCredentials, protocol: str) -> ssl.SSLContext:
    """Return a client context for connecting to a node of the swarm.

    The caller specifies the expected node with `server_hostname=node_name(node_id)`.
    """
    context = _context(ssl.PROTOCOL_TLS_CLIENT, [protocol])
    _load_credentials(context, identity)
    return context


def anonymous_context(roots_pem: bytes, protocol: str) -> ssl.SSLContext:
    """Return a client context that verifies the server, and presents no certificate."""
    context = _context(ssl.PROTOCOL_TLS_CLIENT, [protocol])
    context.load_verify_locations(cadata=roots_pem.decode())
    return context


def join_context(protocol: str) -> ssl.SSLContext:
    """Return a context without verification, for a joining node that has no CA certificate yet.

    No secret may be sent before `verify_manager` has accepted the server.
    """
    context = _context(ssl.PROTOCOL_TLS_CLIENT, [protocol])
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def _context(side: int, protocols: Iterable[str]) -> ssl.SSLContext:
    context = ssl.SSLContext(side)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.set_alpn_protocols(list(protocols))
    return context


def _load_credentials(context: ssl.SSLContext, identity: TlsCredentials) -> None:
    context.load_verify_locations(cadata=identity.ca_certificate_pem.decode())
    load_certificate(context, identity.key_pem, identity.certificate_pem)


def load_certificate(context: ssl.SSLContext, key_pem: bytes, certificate_pem: bytes) -> None:
    """Load a certificate and its key into a context. Raises SSLError if they do not match."""
    with memory_file(key_pem + b"\n" + certificate_pem) as path:
        context.load_cert_chain(path)
