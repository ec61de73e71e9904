"""Who waits for an answer, and what a connection to a task tells it.

What an exchange asks of the protocol that its client speaks.
"""

from __future__ import annotations

from typing import Final, Protocol

from swarmpy.core.routes.filter import Reply
from swarmpy.ingress.http1.response import AnswerHead
from swarmpy.ingress.worker.connection import Connection

IDLE_S: Final = 75.0
"""Between two requests of a connection."""
STALL_S: Final = 60.0
"""Without any progress of a body, or of an answer that the client does not take."""


class Front(Protocol):
    """The client's side of an exchange."""

    def show(self, answer: AnswerHead, lines: bytes, came: bytes) -> bool:
        """Send an answer's head with these lines, and what came behind it.

        `came` has the head as well: if nothing is to be changed, it can go on as it is. Say
        whether more may come at once.
        """

    def relay(self, data: bytes) -> bool:
        """Send more of the body; say whether yet more may come at once."""

    def sink(self) -> Connection | None:
        """Return the client's connection if the body can go there as it is."""

    def show_reply(self, reply: Reply, request_id: bytes, *, has_body: bool) -> None:
        """Send what the router itself answers; the exchange is over."""

    def over(self, *, is_whole: bool) -> None:
        """Nothing more comes; `is_whole` says whether nothing is missing."""

    def has_room(self) -> None:
        """More of the request may come."""


class Asker:
    """Who waits for an answer."""

    __slots__ = ("has_answer_body",)

    has_answer_body: bool
    """False for HEAD."""

    def begin(self, answer: AnswerHead, came: bytes) -> bool:
        """Take a head, and all that came, itself first; say whether more may come at once."""
        raise NotImplementedError

    def relay(self, data: bytes) -> bool:
        """Take more of the body, as it is on the wire; say the same."""
        raise NotImplementedError

    def sink(self, size: int) -> Connection | None:
        """Return where as many bytes of the body can go by themselves; None: call `relay`."""
        raise NotImplementedError

    def end(self) -> None:
        """The answer is complete."""
        raise NotImplementedError

    def unanswered(self, why: int) -> None:
        """No byte of an answer will come: one of REFUSED, DROPPED, LATE, WRONG."""
        raise NotImplementedError

    def broken(self) -> None:
        """The answer ends before its end."""
        raise NotImplementedError

    def has_room(self) -> None:
        """More of the request can be sent."""
        raise NotImplementedError

    def go_on(self) -> None:
        """A task may have room for the request now: it waited for one."""
        raise NotImplementedError


REFUSED: Final = 0
"""Nothing of the request could be sent."""
DROPPED: Final = 1
"""The connection was closed."""
LATE: Final = 2
WRONG: Final = 3
"""What came is no HTTP."""
