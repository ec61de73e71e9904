"""What an exchange asks of the protocol that its client speaks."""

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
