"""Forwards queries for names outside the cluster to the host's resolvers.

Identical concurrent queries share one upstream request, and the number of requests in flight is
limited.
"""

from __future__ import annotations

import asyncio
import random
import socket
from collections.abc import Callable, Collection
from typing import Final

import dns.asyncquery
import dns.exception
import dns.flags
import dns.message
import dns.rcode
import structlog

from swarmpy.dataplane.dns.cache import Cache, Key
from swarmpy.dataplane.dns.resolvers import Resolvers
from swarmpy.dataplane.dns.wire import SIZE_MAX_BYTES, Question
from swarmpy.interfaces import Clock

log = structlog.get_logger()

SERVER_TIMEOUT_S: Final = 1.5
"""Per resolver. Two timeouts must not exceed the client's own, which is 4 s for engines."""
IN_FLIGHT_MAX: Final = 512
DNS_PORT: Final = 53
_RETRY_RCODES: Final = frozenset({dns.rcode.SERVFAIL, dns.rcode.REFUSED, dns.rcode.NOTIMP})


class Forwarder:
    """Must be used from a single event loop."""

    def __init__(
        self,
        resolvers: Resolvers,
        clock: Clock,
        rng: random.Random,
        own_addresses: Callable[[], Collection[str]] = tuple,
        *,
        port: int = DNS_PORT,
        timeout_s: float = SERVER_TIMEOUT_S,
    ) -> None:
        """`own_addresses` are never used as resolvers. `rng` must be unpredictable."""
        self._resolvers = resolvers
        self._cache = Cache(clock)
        self._rng = rng
        self._own_addresses = own_addresses
        self._port = port
        self._timeout_s = timeout_s
        self._in_flight: dict[Key, asyncio.Future[dns.message.Message | None]] = {}

    def cached(self, question: Question) -> dns.message.Message | None:
        """Return the cached response, if any."""
        return self._cache.get(_key(question))

    def has_capacity(self, question: Question) -> bool:
        """Return whether the query can be forwarded without exceeding the concurrency limit."""
        return len(self._in_flight) < IN_FLIGHT_MAX or _key(question) in self._in_flight

    async def forward(self, question: Question) -> dns.message.Message | None:
        """Return the upstream response, or None if no resolver responds."""
        key = _key(question)
        pending = self._in_flight.get(key)
        if pending is not None:
            return await asyncio.shield(pending)
        pending = asyncio.get_running_loop().create_future()
        self._in_flight[key] = pending
        response = None
        try:
            response = await self._try_resolvers(question)
            if response is not None:
                self._cache.put(key, response)
            return response
        finally:
            del self._in_flight[key]
            pending.set_result(response)

    async def _try_resolvers(self, question: Question) -> dns.message.Message | None:
        query = self._build_query(question)
        response = None
        for server in self._resolvers.in_order(self._own_addresses()):
            try:
                async with asyncio.timeout(self._timeout_s):
                    response = await self._query_resolver(query, server)
            except (OSError, EOFError, TimeoutError, dns.exception.DNSException) as error:
                log.debug("resolver_failed", server=server, error=repr(error))
                self._resolvers.record_failure(server)
                continue
            self._resolvers.record_success(server)
            if response.rcode() not in _RETRY_RCODES:
                break
        return response

    def _build_query(self, question: Question) -> dns.message.QueryMessage:
        """Build a new query, so that nothing else from the client's message leaves the node."""
        original = question.message.question[0]
        query = dns.message.make_query(
            original.name,
            original.rdtype,
            original.rdclass,
            use_edns=0,
            payload=SIZE_MAX_BYTES,
            want_dnssec=_wants_dnssec(question),
        )
        query.id = self._rng.getrandbits(16)
        return query

    async def _query_resolver(self, query: dns.message.Message, server: str) -> dns.message.Message:
        response = await self._query_udp(query, server)
        if response.rcode() == dns.rcode.FORMERR:  # the resolver does not support EDNS
            query.use_edns(-1)
            response = await self._query_udp(query, server)
        if response.flags & dns.flags.TC:
            response = await dns.asyncquery.tcp(query, server, self._timeout_s, self._port)
        return response

    async def _query_udp(self, query: dns.message.Message, server: str) -> dns.message.Message:
        """Return the response over UDP, ignoring datagrams that do not match the query."""
        loop = asyncio.get_running_loop()
        family = socket.AF_INET6 if ":" in server else socket.AF_INET
        with socket.socket(family, socket.SOCK_DGRAM) as sock:
            sock.setblocking(False)
            sock.connect((server, self._port))  # a connected socket reports a closed port
            await loop.sock_sendall(sock, query.to_wire())
            while True:
                data = await loop.sock_recv(sock, 65535)
                try:
                    response = dns.message.from_wire(data, ignore_trailing=True)
                except (dns.exception.DNSException, ValueError):
                    continue
                if query.is_response(response):
                    return response


def _key(question: Question) -> Key:
    original = question.message.question[0]
    return question.name.lower(), int(original.rdtype), _wants_dnssec(question)


def _wants_dnssec(question: Question) -> bool:
    return bool(question.message.ednsflags & dns.flags.DO)
