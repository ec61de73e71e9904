"""The node's DNS server, with one listener on the gateway address of each network."""

import asyncio
import errno
import random
import socket
from collections.abc import Callable, Collection
from pathlib import Path
from typing import Final

import dns.exception
import dns.rcode
import structlog

from swarmpy.concurrency.task_group import TaskGroup, uninterrupted
from swarmpy.concurrency.ticks import next_tick
from swarmpy.core.dns.zone import Zone
from swarmpy.core.model.protocol import UDP
from swarmpy.core.network.reserved_ports import DNS_SERVER_PORT
from swarmpy.dataplane.dns.forward import DNS_PORT, Forwarder
from swarmpy.dataplane.dns.identify import TIMEOUTS_S, identify_server
from swarmpy.dataplane.dns.listener import Listener
from swarmpy.dataplane.dns.resolvers import RESOLV_CONF, Resolvers
from swarmpy.dataplane.dns.responder import Responder
from swarmpy.dataplane.dns.wire import SIZE_TCP_BYTES, Question, encode_error, encode_forwarded
from swarmpy.dataplane.host.dns_redirect import Redirect
from swarmpy.errors import Unavailable
from swarmpy.interfaces import Clock, PidLookup
from swarmpy.observe.port_holder import port_holder
from swarmpy.system.listening_sockets import ListeningSockets

log = structlog.get_logger()

STOPPED_ERROR: Final = "the DNS server has stopped"
REPAIR_INTERVAL_S: Final = 1.0
"""A check of the redirect costs one netlink message if the host's ruleset is unchanged."""


class DnsServer:
    """Runs on one event loop. It binds port 53 only if it cannot use a `Redirect`."""

    def __init__(  # noqa: PLR0913  its dependencies are injected
        self,
        swarm: str,
        clock: Clock,
        rng: random.Random,
        *,
        resolv_conf: Path = RESOLV_CONF,
        port: int = DNS_PORT,
        upstream_port: int = DNS_PORT,
        sockets: ListeningSockets | None = None,
    ) -> None:
        """`swarm` distinguishes it from other swarms' servers. `rng` must be unpredictable."""
        self._swarm = swarm
        self._clock = clock
        self._port = port
        self._sockets = sockets or ListeningSockets()
        self._responder = Responder(swarm)
        self._forwarder = Forwarder(
            Resolvers(clock, resolv_conf),
            clock,
            rng,
            lambda: [handler.address for handler in self._handlers.values()],
            port=upstream_port,
        )
        self._handlers: dict[str, _NetworkHandler] = {}
        self._group: TaskGroup | None = None
        self._opening = asyncio.Lock()
        """Held while a listener is opened or the redirect changes, so that `run` outlives that."""
        self._redirect: Redirect | None = None
        self._redirect_error = ""
        self._redirected = asyncio.Event()

    async def run(self) -> None:
        """Serve the networks added by `serve`, until cancelled."""
        async with TaskGroup() as group:
            self._group = group
            try:
                await self._redirected.wait()
                while True:
                    await next_tick(self._clock, REPAIR_INTERVAL_S)
                    async with self._opening:
                        if self._needs_repair():
                            await self._change_redirect(self._write_redirect)
            finally:
                self._group = None
                async with self._opening:
                    if self._redirect is not None:  # first, so that a successor gets every query
                        await self._change_redirect(self._redirect.close)
                    await self.keep(())

    def _needs_repair(self) -> bool:
        assert self._redirect is not None, "a redirect has been written"
        has_changed = self._redirect.kernel_changes.take(self._clock.monotonic())
        return has_changed or bool(self._redirect_error)

    def install(self, book: Zone, pid_of: PidLookup | None = None) -> None:
        """Replace the zone from which queries are answered."""
        self._forwarder.pid_of = pid_of
        self._responder.zone = book

    async def serve(self, network_id: str, address: str) -> str:
        """Listen on a network's gateway address.

        Return "" if this server or another node of the same swarm listens there, and an error
        message otherwise.
        """
        if network_id in self._handlers:
            return ""  # a gateway never changes, but an agent that has just started may not know it
        if self._group is None:
            return STOPPED_ERROR
        is_inherited = any(
            self._sockets.is_inherited(socket.SOCK_DGRAM, address, port)
            for port in (self._port, DNS_SERVER_PORT)
        )
        if is_inherited and self._responder.zone is None:
            return ""  # the previous process answers until this one knows the names
        handler = _NetworkHandler(
            network_id, address, self._responder, self._forwarder, self._group
        )
        async with self._opening:
            if self._port == DNS_PORT and await self._open_redirected(network_id, handler):
                return ""
            return await self._open_or_share(network_id, handler, self._port)

    async def _open_redirected(self, network_id: str, handler: _NetworkHandler) -> bool:
        """Return whether the network is now served through a redirect."""
        if not await self._change_redirect(self._write_redirect):
            return False
        self._redirected.set()
        if await self._open_or_share(network_id, handler, DNS_SERVER_PORT):
            return False
        await self._change_redirect(self._write_redirect)  # `run` repeats it after a failure
        return True

    async def _change_redirect(self, change: Callable[[], None]) -> bool:
        """Run a change in a thread, and return whether it succeeded."""
        try:
            await uninterrupted(asyncio.get_running_loop().run_in_executor(None, change))
        except (Unavailable, OSError) as error:
            if str(error) != self._redirect_error:
                log.warning("dns_redirect_not_written", error=str(error))
            self._redirect_error = str(error)
            return False
        self._redirect_error = ""
        return True

    def _write_redirect(self) -> None:
        if self._redirect is None:
            self._redirect = Redirect()
        handlers = self._handlers.copy().values()  # the event loop may remove one meanwhile
        self._redirect.apply({one.address for one in handlers if one.port == DNS_SERVER_PORT})

    async def _open_or_share(self, network_id: str, handler: _NetworkHandler, port: int) -> str:
        address = handler.address
        # Another node may close the port between the failed bind and the query, so both repeat.
        for timeout_s in TIMEOUTS_S:
            try:
                await handler.open(port, self._sockets)
                break
            except OSError as error:
                if error.errno != errno.EADDRINUSE:
                    return _describe_bind_error(address, port, error)
                swarm = await identify_server(address, port, timeout_s)
                if swarm == self._swarm:
                    return ""
                if swarm is not None or timeout_s == TIMEOUTS_S[-1]:
                    return _describe_bind_error(address, port, error)
        log.info("dns_listening", network=network_id, address=address, port=port)
        self._handlers[network_id] = handler
        return ""

    async def keep(self, network_ids: Collection[str]) -> None:
        """Stop listening on all networks except these."""
        for network_id in self._handlers.keys() - set(network_ids):
            self._close_network(network_id)
        if self._redirected.is_set() and self._group is not None:
            async with self._opening:
                await self._change_redirect(self._write_redirect)

    def serves(self, network_id: str, address: str) -> bool:
        """Return whether this server listens on the address."""
        handler = self._handlers.get(network_id)
        return handler is not None and handler.address == address

    def _close_network(self, network_id: str) -> None:
        if (handler := self._handlers.pop(network_id, None)) is not None:
            handler.close()


class _NetworkHandler:
    """Handles the queries of the containers on one network."""

    def __init__(
        self,
        network_id: str,
        address: str,
        responder: Responder,
        forwarder: Forwarder,
        group: TaskGroup,
    ) -> None:
        self.address = address
        self.port = 0
        self._network_id = network_id
        self._responder = responder
        self._forwarder = forwarder
        self._group = group
        self._listener: Listener | None = None

    async def open(self, port: int, sockets: ListeningSockets) -> None:
        """Start listening. Raises OSError."""
        self._listener = await Listener.open((self.address, port), self, self._group, sockets)
        self.port = port

    def close(self) -> None:
        if self._listener is not None:
            self._listener.close()

    def datagram(self, data: bytes, source: str, reply: Callable[[bytes], None]) -> None:
        result = self._responder.respond(data, self._network_id, source)
        if isinstance(result, Question):
            if (response := self._forwarder.cached(result)) is not None:
                reply(encode_forwarded(result, response, result.size_bytes))
            elif self._forwarder.has_capacity(result):
                self._group.create_task(self._forward_and_reply(result, reply))
            else:
                reply(encode_error(result, dns.rcode.SERVFAIL))
        elif result is not None:
            reply(result)

    async def _forward_and_reply(self, question: Question, reply: Callable[[bytes], None]) -> None:
        reply(await self._forward(question, question.size_bytes))

    async def stream(self, data: bytes, source: str) -> bytes | None:
        result = self._responder.respond(data, self._network_id, source, is_datagram=False)
        if not isinstance(result, Question):
            return result
        if (response := self._forwarder.cached(result)) is not None:
            return encode_forwarded(result, response, SIZE_TCP_BYTES)
        if not self._forwarder.has_capacity(result):
            return encode_error(result, dns.rcode.SERVFAIL)
        return await self._forward(result, SIZE_TCP_BYTES)

    async def _forward(self, question: Question, max_bytes: int) -> bytes:
        response = await self._forwarder.forward(question)
        if response is not None:
            try:
                return encode_forwarded(question, response, max_bytes)
            except (dns.exception.DNSException, ValueError) as error:
                log.warning("dns_response_not_relayed", name=question.name, error=repr(error))
        return encode_error(question, dns.rcode.SERVFAIL)


def _describe_bind_error(address: str, port: int, error: OSError) -> str:
    """Return a one-line error message for a port that could not be opened."""
    match error.errno:
        case errno.EADDRINUSE:
            return f"port {port} on {address} is in use by {port_holder(port, UDP)}"
        case errno.EACCES | errno.EPERM:
            return f"port {port} on {address} requires root or the CAP_NET_BIND_SERVICE capability"
        case errno.EADDRNOTAVAIL:
            return f"{address} is not an address of this host"
        case _:
            return f"port {port} on {address} cannot be opened: {error.strerror}"
