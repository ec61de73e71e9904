"""What is no HTTP, or more of it than anybody needs."""

from __future__ import annotations


class Malformed(Exception):
    """Whoever sent it hears `status`; nothing of it may reach the other side."""

    def __init__(self, why: str, status: int = 400) -> None:
        super().__init__(why)
        self.why = why
        self.status = status
