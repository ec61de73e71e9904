"""Tells tasks who really asked: what only the router may say, so that it can be believed."""

from __future__ import annotations


class Forwarded:
    """The header lines that are the same for all requests of one connection to one host."""

    __slots__ = (
        "_authority",
        "_client",
        "_lines",
        "_scheme",
        "client",
        "client_port",
        "is_tls",
        "port",
    )

    def __init__(self, client: str, client_port: int, port: int, *, is_tls: bool) -> None:
        """`port` is the one that the client reached."""
        self.client = client
        self.client_port = client_port
        self.port = port
        self.is_tls = is_tls
        self._client = client.encode()
        self._scheme = b"https" if is_tls else b"http"
        self._authority = b""
        self._lines = b""

    def lines(self, authority: bytes) -> bytes:
        """Return them, each ended by CR LF. `authority` is the Host header."""
        if authority != self._authority:
            client, scheme = self._client, self._scheme
            # RFC 7239, 6: an address with colons stands in brackets and quotes.
            node = b'"[%b]"' % client if ":" in self.client else client
            self._lines = (
                b"X-Forwarded-For: %b\r\nX-Forwarded-Proto: %b\r\nX-Forwarded-Host: %b\r\n"
                b"X-Forwarded-Port: %d\r\nX-Real-IP: %b\r\n"
                b'Forwarded: for=%b;host="%b";proto=%b\r\n'
            ) % (client, scheme, authority, self.port, client, node, authority, scheme)
            self._authority = authority
        return self._lines
