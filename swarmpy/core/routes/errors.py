"""The errors for HTTP messages that are invalid or exceed a limit."""

from swarmpy.core.routes.refusals import Refusal


class MalformedMessage(Exception):
    """The message must not be forwarded."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason


class RefusedRequest(Exception):
    """The request must not be forwarded, and the client is told why."""

    def __init__(self, refusal: Refusal) -> None:
        super().__init__(refusal.reason)
        self.refusal = refusal
