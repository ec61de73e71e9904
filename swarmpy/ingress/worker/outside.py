"""Connections to a host outside the swarm, with DNS off the event loop and optional TLS."""

import socket
from typing import Final

from swarmpy.core.routes.auth_address import AuthAddress
from swarmpy.core.routes.request import Request
from swarmpy.ingress.http1.upstream import Http1Upstream, Upstream
from swarmpy.ingress.http2.upstream import UpstreamStream
from swarmpy.ingress.worker.loop import NEVER, Loop
from swarmpy.ingress.worker.pool import Pool
from swarmpy.ingress.worker.protocols import ResponseHandler
from swarmpy.ingress.worker.thread import BackgroundThread
from swarmpy.ingress.worker.tls import UpstreamTls
from swarmpy.pb.http_pb2 import BackendPolicy

REFRESH_S: Final = 30.0
RETRY_S: Final = 2.0
"""The time between two lookups while the name does not resolve."""
ADDRESSES_MAX: Final = 16


class OutsidePool(Pool):
    """The addresses of one host. Requests wait only while none is known."""

    __slots__ = ("_address", "_due_at")

    def __init__(self, address: AuthAddress) -> None:
        super().__init__(address.authority, 1)
        self._address = address
        self._due_at: float = 0.0

    def refresh(self, loop: Loop, resolver: BackgroundThread) -> None:
        """Start a lookup if one is due."""
        if loop.now >= self._due_at:
            lookup = Lookup(loop, self, self._address)
            if resolver.submit(lookup.run, lookup):
                self._due_at = NEVER
                if not self.upstreams:
                    self.update(BackendPolicy(), [], hold=True)

    def set_addresses(self, hosts: list[str], now: float) -> None:
        """Use the result of a lookup. If it has failed, keep the previous addresses."""
        self._due_at = now + (REFRESH_S if hosts else RETRY_S)
        known = {one.id: one for one in self.upstreams}
        port = self._address.port
        tls = UpstreamTls(None, self._address.host) if self._address.is_tls else None
        upstreams = [known.get(host) or Upstream(host, host, port, tls=tls) for host in hosts]
        self.update(BackendPolicy(), upstreams or self.upstreams)
        while self.release_held():
            pass

    def connection(
        self, loop: Loop, upstream: Upstream, handler: ResponseHandler, request: Request
    ) -> Http1Upstream | UpstreamStream:
        return upstream.idle.pop() if upstream.idle else Http1Upstream(loop, upstream)


class Lookup(ResponseHandler):
    """One DNS lookup: `run` is called in a thread, and then `resume` on the event loop."""

    __slots__ = ("_address", "_hosts", "_loop", "_pool")

    def __init__(self, loop: Loop, pool: OutsidePool, address: AuthAddress) -> None:
        self._loop = loop
        self._pool = pool
        self._address = address
        self._hosts: list[str] = []

    def run(self) -> None:
        name = self._address.host.encode()  # a str would import the idna codec
        try:
            found = socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)
        except OSError:
            return
        hosts = sorted({str(entry[4][0]) for entry in found})
        # Many hosts have an IPv6 address but no IPv6 route.
        self._hosts = ([host for host in hosts if ":" not in host] or hosts)[:ADDRESSES_MAX]

    def resume(self) -> None:
        self._pool.set_addresses(self._hosts, self._loop.now)
