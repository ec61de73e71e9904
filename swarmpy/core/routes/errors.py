"""The error for HTTP messages that are invalid or exceed a limit."""

from __future__ import annotations


class MalformedMessage(Exception):
    """The client receives `status`, and the message must not be forwarded."""

    def __init__(self, reason: str, status: int = 400) -> None:
        super().__init__(reason)
        self.reason = reason
        self.status = status
