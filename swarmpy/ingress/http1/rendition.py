"""How an answer looks to a client of HTTP/1.1 or 1.0."""

from __future__ import annotations

from functools import lru_cache
from typing import Final

from swarmpy.core.routes.lines import without
from swarmpy.ingress.http1.body import Chunks
from swarmpy.ingress.http1.body_body import CHUNKED, UNTIL_CLOSED
from swarmpy.ingress.http1.response import RECENT_MAX, AnswerHead

_CONNECTION: Final = frozenset({b"connection"})


@lru_cache(RECENT_MAX)
def _closing(lines: bytes) -> bytes:
    """Add that no other answer follows."""
    return without(lines[:-2], _CONNECTION) + b"\r\nConnection: close\r\n"


class Rendition:
    """One answer, on the wire. Only HTTP/1.0, which knows no chunks, gets another body."""

    __slots__ = ("_chunks", "head", "keeps")

    def __init__(self, answer: AnswerHead, lines: bytes, *, keeps: bool, is_old: bool) -> None:
        """`lines` are to be shown, each ended by CR LF; `keeps`: the client may ask again."""
        self._chunks: Chunks | None = None
        if answer.length == CHUNKED and is_old:
            self._chunks = Chunks()
            lines = without(lines[:-2], frozenset({b"transfer-encoding"})) + b"\r\n"
        self.keeps = keeps and answer.length != UNTIL_CLOSED and self._chunks is None
        """The connection can be used again."""
        if not self.keeps:
            lines = _closing(lines)
        elif is_old and not answer.says_keep_alive:
            lines += b"Connection: keep-alive\r\n"
        self.head: bytes = lines + b"\r\n"

    @property
    def changes_body(self) -> bool:
        return self._chunks is not None

    def body(self, data: bytes) -> bytes:
        """Return what to send for a piece of the body."""
        if self._chunks is None or not data:
            return data
        payload: list[bytes] = []
        self._chunks.end_in(data, 0, payload)
        return b"".join(payload)
