"""The error for HTTP messages that are invalid or exceed a limit."""

from __future__ import annotations


class Malformed(Exception):
    """The client receives `status`, and the message must not be forwarded."""

    def __init__(self, why: str, status: int = 400) -> None:
        super().__init__(why)
        self.why = why
        self.status = status
