"""A downstream HTTP/1.1 connection, which serves one request at a time."""

from socket import SocketType
from typing import Final

from swarmpy.core.routes import refusals
from swarmpy.core.routes.errors import RefusedRequest
from swarmpy.core.routes.filter import LocalReply, refused
from swarmpy.core.routes.headers import Forwarded
from swarmpy.core.routes.refusals import Refusal
from swarmpy.ingress.http1.request_parser import RequestParser
from swarmpy.ingress.http1.response import ResponseEncoder, ResponseHead
from swarmpy.ingress.http1.upstream import Http1Upstream
from swarmpy.ingress.http2.downstream import PREFACE, Http2Downstream
from swarmpy.ingress.worker.connection import Connection
from swarmpy.ingress.worker.exchange import Exchange
from swarmpy.ingress.worker.local_reply import render_reply
from swarmpy.ingress.worker.loop import IN, NEVER
from swarmpy.ingress.worker.pool import QUEUE_TIMEOUT_S
from swarmpy.ingress.worker.protocols import (
    CONTINUE_DELAY_S,
    DOWNLOAD_TIMEOUT_S,
    HEAD_TIMEOUT_S,
    IDLE_TIMEOUT_S,
    UPLOAD_TIMEOUT_S,
)
from swarmpy.ingress.worker.state import WorkerState
from swarmpy.ingress.worker.tls import TlsSession

READ_AHEAD_BYTES: Final = 32 << 10
"""Reading pauses while more than this waits behind the current request."""
LINGER_S: Final = 2.0

_HEAD: Final = 0
_EXCHANGE: Final = 1
_TUNNEL: Final = 2
_CLOSING: Final = 3
"""The connection is closing, and further input is discarded."""


class Http1Downstream(Connection):
    """Starts an exchange for each request and writes its response to the client."""

    __slots__ = (
        "_encoder",
        "_exchange",
        "_parser",
        "_reserved",
        "_state",
        "_waiting_since",
        "router",
    )

    def __init__(
        self, router: WorkerState, sock: SocketType, forwarded: Forwarded, tls: TlsSession | None
    ) -> None:
        super().__init__(router.loop, sock, tls)
        self.router = router
        self.deadline = router.loop.now + HEAD_TIMEOUT_S
        self._waiting_since: float = router.loop.now
        self._parser = RequestParser(forwarded, sock.getsockname)
        self._reserved: list[Http1Upstream] = []
        self._state: int = _HEAD
        self._exchange: Exchange | None = None
        self._encoder: ResponseEncoder | None = None

    def _await_client(self, timeout_s: float) -> None:
        self._waiting_since = self.loop.now
        self.deadline = self.loop.now + timeout_s

    def waiting_since(self) -> float:
        is_queued = self._exchange is not None and self._exchange.is_waiting
        return NEVER if is_queued or self.deadline == NEVER else self._waiting_since

    def exchanges(self) -> list[Exchange]:
        return [] if self._exchange is None else [self._exchange]

    def buffered_bytes(self) -> int:
        exchange_bytes = 0 if self._exchange is None else self._exchange.buffered_bytes()
        return super().buffered_bytes() + self._parser.buffered_bytes() + exchange_bytes

    # --- requests

    def on_deferred(self) -> None:
        if self.is_closed or self._unsent is not None:
            return
        if self._state == _CLOSING:
            self._shut_down()
        elif self._state == _HEAD:
            self._on_head(b"")  # a pipelined request is already buffered

    def on_data(self, data: bytes) -> None:
        parser = self._parser
        if self._state == _HEAD and self._unsent is None:
            self._on_head(data)
        elif self._state == _TUNNEL:
            self._forward(data)
        elif self._state == _CLOSING:
            return
        elif parser.is_complete:  # a pipelined request waits for the current response
            parser.buffer += data
            self._read_ahead()
        else:
            self._on_body(data)

    def _read_ahead(self) -> None:
        self.read(more=len(self._parser.buffer) <= READ_AHEAD_BYTES)

    def _on_head(self, data: bytes) -> None:
        parser = self._parser
        is_first = parser.partial is None
        try:
            request = parser.request(data)
            if request is None:
                if is_first and parser.partial is not None:
                    self._await_client(HEAD_TIMEOUT_S)
                self.read(more=True)
                return
            body = b"" if parser.is_complete else parser.body(b"")
        except RefusedRequest as error:
            if is_first and data.startswith(PREFACE):
                other = Http2Downstream(self.router, self._socket, parser.forwarded, self.tls)
                other.take_over(self)
                other.on_data(data)
            else:
                self.refuse(error.refusal)
            return
        self._state = _EXCHANGE
        self.deadline = NEVER
        exchange = self._exchange = Exchange(self.router, request, self, self._reserved)
        exchange.is_request_complete = parser.is_complete
        can_continue = exchange.start(body)
        if not (can_continue and parser.is_complete):
            self._continue(exchange, can_continue=can_continue)

    def _on_body(self, data: bytes) -> None:
        exchange = self._exchange
        assert exchange is not None
        try:
            data = self._parser.body(data)
        except RefusedRequest as error:
            self.refuse(error.refusal)
            return
        exchange.is_request_complete = self._parser.is_complete
        self._continue(exchange, can_continue=exchange.send_body(data))

    def _continue(self, exchange: Exchange, *, can_continue: bool) -> None:
        """Wait for more of the request, for upstream capacity, or for the response."""
        if self._exchange is not exchange:
            return  # the exchange has already finished
        if exchange.is_waiting:
            self.deadline = self.loop.now + QUEUE_TIMEOUT_S
        elif exchange.is_request_complete:
            if not self.has_unsent:
                self.deadline = NEVER  # the upstream timeout applies now
        elif can_continue:
            self._await_client(CONTINUE_DELAY_S if exchange.owes_continue else UPLOAD_TIMEOUT_S)
        else:
            self.deadline = NEVER
        if not exchange.is_request_complete:
            self.read(more=can_continue)

    def _forward(self, data: bytes) -> None:
        assert self._exchange is not None
        if not self._exchange.send_body(data):
            self.read(more=False)

    def resume_request(self) -> None:
        """Resume reading: the upstream can accept more of the request."""
        if self._state == _TUNNEL:
            self.read(more=True)
        elif self._exchange is not None:
            self._continue(self._exchange, can_continue=True)

    # --- responses

    def send_response(self, response: ResponseHead, lines: bytes, received: bytes) -> bool:
        """Send the response head and any body received so far. Return False to pause."""
        parser = self._parser
        if response.status == 101:
            self._state = _TUNNEL
            self.deadline = NEVER
            self.read(more=True)
            if parser.buffer:
                self._forward(parser.buffer)
                parser.buffer = b""
            return self._write_response(received)
        if response.status < 200:
            return parser.is_http10 or self._write_response(received)
        keeps = self._can_keep_alive()
        if keeps and not parser.is_http10 and response.can_pass_through(lines):
            return self._write_response(received)
        encoder = self._encoder = ResponseEncoder(
            response, lines, keep_alive=keeps, is_http10=parser.is_http10
        )
        parser.keep_alive = encoder.keep_alive
        return self._write_response(encoder.head + encoder.body(received[response.size :]))

    def relay(self, data: bytes) -> bool:
        """Send more of the response body. Return False to pause."""
        return self._write_response(data if self._encoder is None else self._encoder.body(data))

    def sink(self) -> Connection | None:
        """Return this connection if the body can be spliced to it unchanged."""
        is_changed = self._encoder is not None and self._encoder.changes_body
        return None if is_changed or self.tls is not None else self

    def send_local_reply(self, reply: LocalReply, request_id: bytes, *, has_body: bool) -> None:
        """Send a local reply and finish the exchange."""
        parser = self._parser
        parser.keep_alive = self._can_keep_alive()
        self._write_response(
            render_reply(reply, request_id, has_body=has_body, keep_alive=parser.keep_alive)
        )
        self.on_complete(is_complete=True)

    def _can_keep_alive(self) -> bool:
        parser = self._parser
        return parser.keep_alive and parser.is_complete and not self.router.is_draining

    def _write_response(self, data: bytes) -> bool:
        if self.write(data):
            return True
        self._await_client(DOWNLOAD_TIMEOUT_S)
        return False

    def on_complete(self, *, is_complete: bool) -> None:
        """Finish the exchange, then wait for the next request or close."""
        self._exchange = None
        self._encoder = None
        if not is_complete:
            self.close()  # lets the client detect the truncated response
        elif self._state == _TUNNEL or not self._parser.keep_alive:
            self._close_after_flush()
        else:
            self._state = _HEAD
            self._await_client(IDLE_TIMEOUT_S if self._unsent is None else DOWNLOAD_TIMEOUT_S)
            if self._parser.buffer or self._events != IN:
                self._read_ahead()
            if self._parser.buffer:
                self.loop.deferred.append(self)

    # --- closing

    def drain(self) -> None:
        """Close now if idle, or else after the current request."""
        self._parser.keep_alive = False
        if self._state == _HEAD and not self._has_input():
            self._close_after_flush()

    def _has_input(self) -> bool:
        return self._parser.partial is not None or bool(self._parser.buffer)

    def refuse(self, refusal: Refusal) -> None:
        """Send an error for a malformed request, unless a response has started. Then close."""
        exchange = self._exchange
        self._exchange = None
        if exchange is not None:
            exchange.abort()
        if exchange is None or not exchange.status:
            request_id = self.router.refuse(refusal, self._parser.forwarded.client)
            self._write_response(
                render_reply(refused(refusal), request_id, has_body=True, keep_alive=False)
            )
        self._parser.is_complete = False  # more of the request may be on its way
        self._close_after_flush()

    def _close_after_flush(self) -> None:
        """Close once everything is sent."""
        self._state = _CLOSING
        self.loop.deferred.append(self)

    def _shut_down(self) -> None:
        if not self.finish():
            self._await_client(DOWNLOAD_TIMEOUT_S)
        elif self._parser.is_complete and not self._has_input():
            self.close()
        else:
            # Linger: closing with unread input sends a reset, and the client loses the response.
            self._await_client(LINGER_S)
            self.read(more=True)

    def on_drained(self) -> None:
        if self._state == _CLOSING:
            self._shut_down()
        elif self._exchange is not None:
            self.deadline = NEVER
            self._exchange.resume_response()
        else:
            self._await_client(IDLE_TIMEOUT_S)
            if self._parser.buffer:
                self.loop.deferred.append(self)

    def on_progress(self) -> None:
        self._await_client(DOWNLOAD_TIMEOUT_S)

    def on_end(self) -> None:
        exchange = self._exchange
        self._exchange = None
        if exchange is not None:
            exchange.abort()
        self.close()

    def on_deadline(self) -> None:
        exchange = self._exchange
        if exchange is not None and exchange.is_waiting:
            if exchange.on_queue_timeout():
                self.deadline = self.loop.now + QUEUE_TIMEOUT_S
        elif exchange is not None and exchange.is_sending and not self.has_unsent:
            self.deadline = NEVER  # it has left the queue, so the upstream timeout applies now
        elif self.has_unsent:
            self.on_end()
        elif self._state == _HEAD and self._has_input():
            self.refuse(refusals.HEAD_TIMEOUT)
        elif self._state == _EXCHANGE and exchange is not None:
            self._on_body_overdue(exchange)
        else:
            self.on_end()

    def _on_body_overdue(self, exchange: Exchange) -> None:
        self.deadline = self._waiting_since + UPLOAD_TIMEOUT_S
        if exchange.owes_continue:
            exchange.send_continue()
        elif self.deadline <= self.loop.now:
            self.refuse(refusals.BODY_TIMEOUT)

    def close(self) -> None:
        while self._reserved:
            self._reserved.pop().close()
        super().close()
