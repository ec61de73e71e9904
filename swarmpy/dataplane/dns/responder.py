"""Decides whether to answer a DNS query from the zone, refuse it, or forward it upstream."""

from __future__ import annotations

import dns.exception
import dns.rcode

from swarmpy.core.dns.answer import answer
from swarmpy.core.dns.records import Answer
from swarmpy.core.dns.zone import Book
from swarmpy.dataplane.dns.wire import (
    SIZE_TCP_BYTES,
    Question,
    instead,
    read,
    refusal,
    write,
    write_text,
)

WHO = "swarmpy"
"""A TXT query for this name in class CH returns the swarm that the server belongs to."""


class Responder:
    """Answers queries from the most recent zone."""

    def __init__(self, swarm: str) -> None:
        """`swarm` distinguishes this swarm from others that use the same engine."""
        self.book: Book | None = None
        """None until the node has received its services. Any thread may replace it."""
        self._swarm = swarm

    def respond(
        self, data: bytes, network_id: str, source: str, *, is_datagram: bool = True
    ) -> bytes | Question | None:
        """Return the response, a `Question` to forward upstream, or None to drop the query."""
        question = read(data)
        if not isinstance(question, Question):
            return question
        max_bytes = question.size_bytes if is_datagram else SIZE_TCP_BYTES
        if question.is_about_us:
            return self._who(question, max_bytes)
        book = self.book
        if book is None:  # upstream would return NXDOMAIN for service names
            return question if "." in question.name else refusal(question, dns.rcode.SERVFAIL)
        asker = book.asker(network_id, source)
        if asker is None:
            return refusal(question, dns.rcode.REFUSED)
        said = answer(book, asker, question.name, question.kind)
        return question if said is None else _written(question, said, max_bytes)

    def _who(self, question: Question, max_bytes: int) -> bytes:
        if question.name.lower() != WHO or question.kind != "TXT":
            return refusal(question, dns.rcode.REFUSED)
        return write_text(question, self._swarm, max_bytes)


def _written(question: Question, said: Answer, max_bytes: int) -> bytes | Question:
    try:
        return instead(question, said.instead) if said.instead else write(question, said, max_bytes)
    except dns.exception.DNSException:  # a service name may be invalid in DNS, such as "a..b"
        return refusal(question, dns.rcode.SERVFAIL)
