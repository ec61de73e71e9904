"""The interfaces between an exchange and its downstream and upstream connections."""

from typing import Final, Protocol

from swarmpy.core.routes.filter import LocalReply
from swarmpy.ingress.http1.response import ResponseHead
from swarmpy.ingress.worker.connection import Connection
from swarmpy.pb import http_pb2

HEAD_TIMEOUT_S: Final = 60.0
"""Timeout for a handshake, and from the first to the last byte of a request head."""
IDLE_TIMEOUT_S: Final = 300.0
"""Timeout between two requests on a downstream connection."""
UPLOAD_TIMEOUT_S: Final = 60.0
"""Timeout for a client that stops sending its body."""
DOWNLOAD_TIMEOUT_S: Final = 3600.0
"""Timeout for a client that stops reading the response, as a paused video does."""
CONTINUE_DELAY_S: Final = 0.5
"""How long a task has to answer "Expect: 100-continue" before the router does."""


class Downstream(Protocol):
    """The client side of an exchange."""

    def send_response(self, response: ResponseHead, lines: bytes, received: bytes) -> bool:
        """Send a response with `lines` as its head. Return False to pause the upstream.

        `received` holds the original head and the start of the body, so that an unmodified response
        can be forwarded as is.
        """

    def relay(self, data: bytes) -> bool:
        """Send more of the response body. Return False to pause the upstream."""

    def sink(self) -> Connection | None:
        """Return the client's connection if the body can be spliced to it unchanged."""

    def send_local_reply(self, reply: LocalReply, request_id: bytes, *, has_body: bool) -> None:
        """Send a local reply and finish the exchange."""

    def on_complete(self, *, is_complete: bool) -> None:
        """Finish the exchange. `is_complete` is False if the response was truncated."""

    def resume_request(self) -> None:
        """Resume reading the request."""


class ResponseHandler:
    """Receives the events of an upstream request."""

    __slots__ = ("has_response_body",)

    has_response_body: bool
    """False for HEAD."""

    def on_response(self, response: ResponseHead, received: bytes) -> bool:
        """Handle a response head. `received` starts with the head. Return False to pause."""
        raise NotImplementedError

    def relay(self, data: bytes) -> bool:
        """Handle more of the body, in wire format. Return False to pause."""
        raise NotImplementedError

    def sink(self, size: int) -> Connection | None:
        """Return a connection to splice `size` body bytes to, or None to use `relay`."""
        raise NotImplementedError

    def on_response_end(self) -> None:
        """Called when the response is complete."""
        raise NotImplementedError

    def on_no_response(self, reason: int, detail: str = "") -> None:
        """Called if no response will arrive. `reason` is below; `detail` is for the access log."""
        raise NotImplementedError

    def awaits_connection(self) -> bool:
        """Return whether to keep waiting for an upstream that has not accepted the connection."""
        return False

    def on_truncated(self) -> None:
        """Called when the response is truncated."""
        raise NotImplementedError

    def resume_request(self) -> None:
        """Called when the upstream can accept more of the request."""
        raise NotImplementedError

    def resume(self) -> None:
        """Continue a request that was waiting for upstream capacity or for a filter."""
        raise NotImplementedError


REFUSED: Final = 0
"""No part of the request could be sent."""
DROPPED: Final = 1
"""The connection was closed."""
TIMED_OUT: Final = 2
INVALID_RESPONSE: Final = 3
"""The response is not valid HTTP."""
CAUSES: Final = {
    REFUSED: "could not connect to the task",
    DROPPED: "the task closed the connection before its response was complete",
    TIMED_OUT: "the task did not respond in time",
    INVALID_RESPONSE: "the task sent an invalid response",
}
GATEWAY_ERROR_OF: Final[dict[int, int]] = {
    REFUSED: http_pb2.GATEWAY_ERROR_REFUSED,
    DROPPED: http_pb2.GATEWAY_ERROR_DROPPED,
    INVALID_RESPONSE: http_pb2.GATEWAY_ERROR_INVALID_RESPONSE,
}
