"""Forwards queries for names outside the cluster to the client's DNS servers, then the host's.

A client's servers are queried from its own network namespace, so its routes and network policies
apply, and their responses are never cached or shared with other clients.

Identical concurrent queries share one upstream request, and the number of requests in flight is
limited.
"""

import asyncio
import random
import socket
from collections.abc import Callable, Collection, Coroutine
from contextlib import suppress
from functools import partial
from typing import Any, Final

import dns.exception
import dns.flags
import dns.message
import dns.rcode
import structlog

from swarmpy.concurrency.task_group import shielded
from swarmpy.core.dns.zone import bare_address
from swarmpy.dataplane.dns.cache import Cache, Key
from swarmpy.dataplane.dns.resolvers import SERVERS_MAX, Resolvers
from swarmpy.dataplane.dns.wire import SIZE_MAX_BYTES, Question
from swarmpy.dataplane.overlay.namespace import inside
from swarmpy.interfaces import Clock, PidLookup
from swarmpy.pb.dispatcher_pb2 import ServiceMember

log = structlog.get_logger()

SERVER_TIMEOUT_S: Final = 1.5
"""Per resolver. Two timeouts must not exceed the client's own, which is 4 s for engines."""
CLIENT_SERVERS_TIMEOUT_S: Final = 3.0
"""For all servers of a client together, which leaves time for the host's resolvers."""
ENGINE_RESOLVER: Final = "127.0.0.11"
"""The engine's resolver in each container. It forwards to this server."""
PID_POLLS: Final = 25
PID_POLL_S: Final = 0.02
"""A container can send a query before the agent has seen it start."""
IN_FLIGHT_MAX: Final = 512
DNS_PORT: Final = 53
DATAGRAM_MAX_BYTES: Final = 65_535
_RETRY_RCODES: Final = frozenset({dns.rcode.SERVFAIL, dns.rcode.REFUSED, dns.rcode.NOTIMP})
_QUERY_ERRORS: Final = (OSError, EOFError, TimeoutError, ValueError, dns.exception.DNSException)

type OpenSocket = Callable[[socket.AddressFamily, socket.SocketKind], socket.socket]
type Response = dns.message.Message | None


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
        self.pid_of: PidLookup | None = None
        """Any thread may replace it."""
        self._clock = clock
        self._resolvers = resolvers
        self._cache = Cache(clock)
        self._rng = rng
        self._own_addresses = own_addresses
        self._port = port
        self._timeout_s = timeout_s
        self._in_flight: dict[tuple[str, Key], asyncio.Future[Response]] = {}
        """By the id of the task whose servers are asked, or "" for the host's resolvers."""

    def cached(self, question: Question) -> Response:
        """Return the cached response, if any."""
        return self._cache.get(_key(question)) if question.client is None else None

    def has_capacity(self, question: Question) -> bool:
        """Return whether the query can be forwarded without exceeding the concurrency limit."""
        key = "" if question.client is None else question.client.task_id, _key(question)
        return len(self._in_flight) < IN_FLIGHT_MAX or key in self._in_flight

    async def forward(self, question: Question) -> Response:
        """Return the upstream response, or None if no resolver responds."""
        key, client = _key(question), question.client
        if client is not None:
            ask = partial(self._try_client_servers, question, client)
            response = await self._shared((client.task_id, key), ask)
            if response is not None or (response := self._cache.get(key)) is not None:
                return response
        return await self._shared(("", key), partial(self._try_resolvers, question))

    async def _shared(
        self, key: tuple[str, Key], ask: Callable[[], Coroutine[Any, Any, Response]]
    ) -> Response:
        """Return the result of `ask`, or of the call with this key that is in flight."""
        pending = self._in_flight.get(key)
        if pending is not None:
            return await shielded(pending)
        pending = asyncio.get_running_loop().create_future()
        self._in_flight[key] = pending
        response = None
        try:
            response = await ask()
            return response
        finally:
            del self._in_flight[key]
            pending.set_result(response)

    async def _try_client_servers(self, question: Question, client: ServiceMember) -> Response:
        """Return the response of the client's servers, or None if the host's must be asked."""
        own = {ENGINE_RESOLVER, *self._own_addresses()}
        servers = [server for server in client.dns_servers if server not in own][:SERVERS_MAX]
        if not servers:
            return None
        query = self._build_query(question)
        open_socket = await self._socket_opener(client)
        if open_socket is None:
            return _leave_to_engine(query, client)
        timeout_s = min(self._timeout_s, CLIENT_SERVERS_TIMEOUT_S / len(servers))
        for server in servers:
            response = await self._query(query, server, timeout_s, open_socket)
            if response is not None and response.rcode() not in _RETRY_RCODES:
                return response
        return None

    async def _socket_opener(self, client: ServiceMember) -> OpenSocket | None:
        """Return a function that opens sockets in the client's namespace; None if it cannot."""
        pid = None
        for _ in range(PID_POLLS):
            pid = None if self.pid_of is None else self.pid_of(client.task_id)
            if pid != 0:
                break
            await self._clock.sleep(PID_POLL_S)
        if not pid:
            return None
        opener = partial(_client_socket, pid, bare_address(client.addresses[0].address))
        try:
            opener(socket.AF_INET, socket.SOCK_DGRAM).close()
        except OSError as error:
            log.debug("client_namespace_not_entered", task=client.task_id, error=repr(error))
            return None
        return opener

    async def _try_resolvers(self, question: Question) -> Response:
        query = self._build_query(question)
        last = None
        for server in self._resolvers.in_order(self._own_addresses()):
            response = await self._query(query, server, self._timeout_s, socket.socket)
            if response is None:
                self._resolvers.record_failure(server)
                continue
            self._resolvers.record_success(server)
            last = response
            if response.rcode() not in _RETRY_RCODES:
                self._cache.put(_key(question), response)
                break
        return last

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

    async def _query(
        self, query: dns.message.Message, server: str, timeout_s: float, open_socket: OpenSocket
    ) -> Response:
        """Return one server's response, or None if it does not respond."""
        family = socket.AF_INET6 if ":" in server else socket.AF_INET
        connect, address = partial(open_socket, family), (server, self._port)
        try:
            async with asyncio.timeout(timeout_s):
                response = await exchange(query, connect(socket.SOCK_DGRAM), address)
                if response.rcode() == dns.rcode.FORMERR:  # the server does not support EDNS
                    query.use_edns(-1)
                    response = await exchange(query, connect(socket.SOCK_DGRAM), address)
                if response.flags & dns.flags.TC:
                    response = await exchange(query, connect(socket.SOCK_STREAM), address)
        except _QUERY_ERRORS as error:
            log.debug("resolver_failed", server=server, error=repr(error))
            return None
        return response


def _client_socket(
    pid: int, address: str, family: socket.AddressFamily, kind: socket.SocketKind
) -> socket.socket:
    """Return a socket in the network namespace of a process.

    Raises:
        OSError: permission is denied, or the namespace lacks the client's `address`, as it does if
            the pid was reused or is one of another host.
    """
    with inside(f"/proc/{pid}/ns/net"), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as check:
        check.bind((address, 0))
        return socket.socket(family, kind)


def _leave_to_engine(query: dns.message.Message, client: ServiceMember) -> Response:
    """Return REFUSED, so that the engine asks the client's servers from within the container.

    It tries only three servers, and the gateway of each network comes first. With that many
    networks, return None.
    """
    if len(client.addresses) >= SERVERS_MAX:
        return None
    response = dns.message.make_response(query)
    response.set_rcode(dns.rcode.REFUSED)
    return response


async def exchange(
    query: dns.message.Message, sock: socket.socket, server: tuple[str, int]
) -> dns.message.Message:
    """Return the response to a query, and close the socket. The caller limits the time.

    `dns.asyncquery` is not used, because it loads DNSSEC, QUIC and zone transfers on every node.

    Raises:
        OSError, EOFError, DNSException: the server is unreachable, or its stream is invalid.
    """
    loop = asyncio.get_running_loop()
    with sock:
        sock.setblocking(False)
        await loop.sock_connect(sock, server)  # a connected UDP socket reports a closed port
        if sock.type == socket.SOCK_DGRAM:
            await loop.sock_sendall(sock, query.to_wire())
            while True:
                wire = await loop.sock_recv(sock, DATAGRAM_MAX_BYTES)
                with suppress(Exception):  # an invalid datagram must not end the query
                    return _parse_response(query, wire)
        await loop.sock_sendall(sock, query.to_wire(prepend_length=True))
        size = int.from_bytes(await _read_exactly(sock, 2))
        return _parse_response(query, await _read_exactly(sock, size))


def _parse_response(query: dns.message.Message, wire: bytes) -> dns.message.Message:
    response = dns.message.from_wire(wire, ignore_trailing=True)
    if not query.is_response(response):
        raise dns.exception.FormError
    return response


async def _read_exactly(sock: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        part = await asyncio.get_running_loop().sock_recv(sock, size - len(data))
        if not part:
            raise EOFError
        data += part
    return data


def _key(question: Question) -> Key:
    original = question.message.question[0]
    return question.name.lower(), int(original.rdtype), _wants_dnssec(question)


def _wants_dnssec(question: Question) -> bool:
    return bool(question.message.ednsflags & dns.flags.DO)
