"""A downstream HTTP/1.1 connection, which serves one request at a time."""

from __future__ import annotations

from socket import SocketType
from typing import Final

from swarmpy.core.routes.errors import Malformed
from swarmpy.core.routes.filter import Reply
from swarmpy.core.routes.headers import Forwarded
from swarmpy.ingress.http1.request_parser import HEAD_MAX_BYTES, Inbound
from swarmpy.ingress.http1.response import AnswerHead, Rendition
from swarmpy.ingress.http2.downstream import PREFACE, Http2Client
from swarmpy.ingress.worker.connection import Connection
from swarmpy.ingress.worker.exchange import Exchange
from swarmpy.ingress.worker.loop import IN, NEVER
from swarmpy.ingress.worker.page import page
from swarmpy.ingress.worker.pool import QUEUE_TIMEOUT_S
from swarmpy.ingress.worker.protocols import IDLE_TIMEOUT_S, STALL_TIMEOUT_S
from swarmpy.ingress.worker.state import Router
from swarmpy.ingress.worker.tls import TlsSession

HEAD_TIMEOUT_S: Final = 10.0
"""Timeout from the first to the last byte of a request head. Protects against slow clients."""
LINGER_S: Final = 2.0

_HEAD: Final = 0
_EXCHANGE: Final = 1
_TUNNEL: Final = 2
_ENDING: Final = 3
"""The connection is closing, and further input is discarded."""


class Client(Connection):
    """Starts an exchange for each request and writes its response to the client."""

    __slots__ = ("_exchange", "_inbound", "_rendition", "_state", "router")

    def __init__(
        self, router: Router, sock: SocketType, forwarded: Forwarded, tls: TlsSession | None
    ) -> None:
        super().__init__(router.loop, sock, tls)
        self.router = router
        self.deadline = router.loop.now + HEAD_TIMEOUT_S
        self._inbound = Inbound(forwarded)
        self._state: int = _HEAD
        self._exchange: Exchange | None = None
        self._rendition: Rendition | None = None

    # --- requests

    def on_turn(self) -> None:
        if self.is_closed or self._unsent is not None:
            return
        if self._state == _ENDING:
            self._part()
        elif self._state == _HEAD:
            self._on_head(b"")  # a pipelined request is already buffered

    def on_data(self, data: bytes) -> None:
        inbound = self._inbound
        if self._state == _HEAD and self._unsent is None:
            self._on_head(data)
        elif self._state == _TUNNEL:
            self._send_on(data)
        elif self._state == _ENDING:
            return
        elif inbound.is_whole:  # a pipelined request waits for the current response
            inbound.rest += data
            self._read_ahead()
        else:
            self._on_body(data)

    def _read_ahead(self) -> None:
        self.read(more=len(self._inbound.rest) <= HEAD_MAX_BYTES)

    def _on_head(self, data: bytes) -> None:
        inbound = self._inbound
        is_first = not inbound.rest
        try:
            request = inbound.request(data)
            if request is None:
                if is_first or not data:
                    self.deadline = self.loop.now + HEAD_TIMEOUT_S
                return
            body = b"" if inbound.is_whole else inbound.body(b"")
        except Malformed as wrong:
            if is_first and data.startswith(PREFACE):
                other = Http2Client(self.router, self._socket, inbound.forwarded, self.tls)
                other.take_over(self)
                other.on_data(data)
            else:
                self._refuse(wrong)
            return
        self._state = _EXCHANGE
        self.deadline = NEVER
        exchange = self._exchange = Exchange(self.router, request, self)
        exchange.is_asked = inbound.is_whole
        may_go_on = exchange.start(body)
        if not (may_go_on and inbound.is_whole):
            self._go_on(exchange, may_go_on=may_go_on)

    def _on_body(self, data: bytes) -> None:
        exchange = self._exchange
        assert exchange is not None
        try:
            data = self._inbound.body(data)
        except Malformed as wrong:
            self._refuse(wrong)
            return
        exchange.is_asked = self._inbound.is_whole
        self._go_on(exchange, may_go_on=exchange.more(data))

    def _go_on(self, exchange: Exchange, *, may_go_on: bool) -> None:
        """Wait for more of the request, for upstream capacity, or for the response."""
        if self._exchange is not exchange:
            return  # the exchange has already finished
        if exchange.is_waiting:
            self.deadline = self.loop.now + QUEUE_TIMEOUT_S
        elif exchange.is_asked:
            if not self.has_unsent:
                self.deadline = NEVER  # the upstream timeout applies now
        else:
            self.deadline = self.loop.now + STALL_TIMEOUT_S if may_go_on else NEVER
        if not exchange.is_asked:
            self.read(more=may_go_on)

    def _send_on(self, data: bytes) -> None:
        assert self._exchange is not None
        if not self._exchange.more(data):
            self.read(more=False)

    def has_room(self) -> None:
        """Resume reading: the upstream can accept more of the request."""
        if self._state == _TUNNEL:
            self.read(more=True)
        elif self._exchange is not None:
            self._go_on(self._exchange, may_go_on=True)

    # --- responses

    def show(self, answer: AnswerHead, lines: bytes, came: bytes) -> bool:
        """Send the response head and any body received so far. Return False to pause."""
        inbound = self._inbound
        if answer.status == 101:
            self._state = _TUNNEL
            self.deadline = NEVER
            self.read(more=True)
            if inbound.rest:
                self._send_on(inbound.rest)
                inbound.rest = b""
            return self._sent(came)
        if answer.status < 200:
            return inbound.is_old or self._sent(came)
        keeps = self._may_keep()
        if keeps and not inbound.is_old and answer.goes_as_it_is(lines):
            return self._sent(came)
        shown = self._rendition = Rendition(answer, lines, keeps=keeps, is_old=inbound.is_old)
        inbound.keeps = shown.keeps
        return self._sent(shown.head + shown.body(came[answer.size :]))

    def relay(self, data: bytes) -> bool:
        """Send more of the response body. Return False to pause."""
        return self._sent(data if self._rendition is None else self._rendition.body(data))

    def sink(self) -> Connection | None:
        """Return this connection if the body can be spliced to it unchanged."""
        is_changed = self._rendition is not None and self._rendition.changes_body
        return None if is_changed or self.tls is not None else self

    def show_reply(self, reply: Reply, request_id: bytes, *, has_body: bool) -> None:
        """Send a local reply and finish the exchange."""
        inbound = self._inbound
        inbound.keeps = self._may_keep()
        self._sent(page(reply, request_id, has_body=has_body, keeps=inbound.keeps))
        self.over(is_whole=True)

    def _may_keep(self) -> bool:
        inbound = self._inbound
        return inbound.keeps and inbound.is_whole and not self.router.is_draining

    def _sent(self, data: bytes) -> bool:
        if self.write(data):
            return True
        self.deadline = self.loop.now + STALL_TIMEOUT_S
        return False

    def over(self, *, is_whole: bool) -> None:
        """Finish the exchange, then wait for the next request or close."""
        self._exchange = None
        self._rendition = None
        if not is_whole:
            self.close()  # lets the client detect the truncated response
        elif self._state == _TUNNEL or not self._inbound.keeps:
            self._leave()
        else:
            self._state = _HEAD
            self.deadline = self.loop.now + IDLE_TIMEOUT_S
            if self._inbound.rest or self._events != IN:
                self._read_ahead()
            if self._inbound.rest:
                self.loop.turn_ended.append(self)

    # --- closing

    def leave_if_idle(self) -> None:
        """Close now if idle, or else after the current request."""
        self._inbound.keeps = False
        if self._state == _HEAD and not self._inbound.rest:
            self._leave()

    def _refuse(self, wrong: Malformed) -> None:
        """Send an error for a malformed request, unless a response has started. Then close."""
        exchange = self._exchange
        self._exchange = None
        if exchange is not None:
            exchange.give_up()
        if exchange is None or not exchange.status:
            self.router.malformed += 1
            reply = Reply(wrong.status)
            self._sent(page(reply, self.router.next_id(), has_body=True, keeps=False))
        self._leave()

    def _leave(self) -> None:
        """Close once everything is sent."""
        self._state = _ENDING
        self.loop.turn_ended.append(self)

    def _part(self) -> None:
        if not self.finish():
            self.deadline = self.loop.now + STALL_TIMEOUT_S
        elif self._inbound.is_whole and not self._inbound.rest:
            self.close()
        else:
            # Linger: closing with unread input sends a reset, and the client loses the response.
            self.deadline = self.loop.now + LINGER_S
            self.read(more=True)

    def on_drained(self) -> None:
        if self._state == _ENDING:
            self._part()
        elif self._exchange is not None:
            self.deadline = NEVER
            self._exchange.take_more()
        elif self._inbound.rest:
            self.loop.turn_ended.append(self)

    def on_progress(self) -> None:
        self.deadline = self.loop.now + STALL_TIMEOUT_S

    def on_end(self) -> None:
        exchange = self._exchange
        self._exchange = None
        if exchange is not None:
            exchange.give_up()
        self.close()

    def on_deadline(self) -> None:
        exchange = self._exchange
        if exchange is not None and exchange.is_waiting:
            exchange.wait_no_more()
        elif self._state == _HEAD and self._inbound.rest:
            self._refuse(Malformed("timed out reading the request head", 408))
        elif self._state == _EXCHANGE and not self.has_unsent:
            self._refuse(Malformed("timed out reading the request body", 408))
        else:
            self.on_end()
