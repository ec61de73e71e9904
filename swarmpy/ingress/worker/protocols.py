"""The interfaces between an exchange and its downstream and upstream connections."""

from __future__ import annotations

from typing import Final, Protocol

from swarmpy.core.routes.filter import Reply
from swarmpy.ingress.http1.response import AnswerHead
from swarmpy.ingress.worker.connection import Connection

IDLE_TIMEOUT_S: Final = 75.0
"""Timeout between two requests on a downstream connection."""
STALL_TIMEOUT_S: Final = 60.0
"""Timeout for a client that stops sending its body or stops reading the response."""


class Front(Protocol):
    """The client side of an exchange."""

    def show(self, answer: AnswerHead, lines: bytes, came: bytes) -> bool:
        """Send a response with `lines` as its head. Return False to pause the upstream.

        `received` holds the original head and the start of the body, so that an unmodified response
        can be forwarded as is.
        """

    def relay(self, data: bytes) -> bool:
        """Send more of the response body. Return False to pause the upstream."""

    def sink(self) -> Connection | None:
        """Return the client's connection if the body can be spliced to it unchanged."""

    def show_reply(self, reply: Reply, request_id: bytes, *, has_body: bool) -> None:
        """Send a local reply and finish the exchange."""

    def over(self, *, is_whole: bool) -> None:
        """Finish the exchange. `is_complete` is False if the response was truncated."""

    def has_room(self) -> None:
        """Resume reading the request."""


class Asker:
    """Receives the events of an upstream request."""

    __slots__ = ("has_answer_body",)

    has_answer_body: bool
    """False for HEAD."""

    def begin(self, answer: AnswerHead, came: bytes) -> bool:
        """Handle a response head. `received` starts with the head. Return False to pause."""
        raise NotImplementedError

    def relay(self, data: bytes) -> bool:
        """Handle more of the body, in wire format. Return False to pause."""
        raise NotImplementedError

    def sink(self, size: int) -> Connection | None:
        """Return a connection to splice `size` body bytes to, or None to use `relay`."""
        raise NotImplementedError

    def end(self) -> None:
        """Called when the response is complete."""
        raise NotImplementedError

    def unanswered(self, why: int) -> None:
        """Called if no response will arrive. `reason` is one of the constants below."""
        raise NotImplementedError

    def broken(self) -> None:
        """Called when the response is truncated."""
        raise NotImplementedError

    def has_room(self) -> None:
        """Called when the upstream can accept more of the request."""
        raise NotImplementedError

    def go_on(self) -> None:
        """Continue a request that was waiting for upstream capacity or for a filter."""
        raise NotImplementedError


REFUSED: Final = 0
"""No part of the request could be sent."""
DROPPED: Final = 1
"""The connection was closed."""
LATE: Final = 2
WRONG: Final = 3
"""The response is not valid HTTP."""
