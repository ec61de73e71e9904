"""Decides whether to answer a DNS query from the zone, refuse it, or forward it upstream."""

from dataclasses import replace

import dns.exception
import dns.rcode

from swarmpy.core.dns.answer import answer
from swarmpy.core.dns.records import Answer, ClientScope
from swarmpy.core.dns.zone import Zone
from swarmpy.dataplane.dns.wire import (
    SIZE_TCP_BYTES,
    Question,
    cname_query,
    encode_answer,
    encode_error,
    encode_txt,
    parse_query,
)

IDENTITY_NAME = "swarmpy"
"""A TXT query for this name in class CH returns the swarm that the server belongs to."""


class Responder:
    """Answers queries from the most recent zone."""

    def __init__(self, swarm: str) -> None:
        """`swarm` distinguishes this swarm from others that use the same engine."""
        self.zone: Zone | None = None
        """None until the node has received its services. Any thread may replace it."""
        self._swarm = swarm

    def respond(
        self, data: bytes, network_id: str, source: str, *, is_datagram: bool = True
    ) -> bytes | Question | None:
        """Return the response, a `Question` to forward upstream, or None to drop the query."""
        question = parse_query(data)
        if not isinstance(question, Question):
            return question
        max_bytes = question.size_bytes if is_datagram else SIZE_TCP_BYTES
        if question.is_chaos:
            return self._identify(question, max_bytes)
        zone = self.zone
        if zone is None:  # upstream would return NXDOMAIN for service names
            return question if "." in question.name else encode_error(question, dns.rcode.SERVFAIL)
        scope = zone.client_scope(network_id, source)
        if scope is None:
            return encode_error(question, dns.rcode.REFUSED)
        return _resolve(zone, scope, question, max_bytes)

    def _identify(self, question: Question, max_bytes: int) -> bytes:
        if question.name.lower() != IDENTITY_NAME or question.record_type != "TXT":
            return encode_error(question, dns.rcode.REFUSED)
        return encode_txt(question, self._swarm, max_bytes)


def _resolve(
    zone: Zone, scope: ClientScope, question: Question, max_bytes: int
) -> bytes | Question:
    result = answer(zone, scope, question.name, question.record_type)
    if result is None and not scope.forwards:
        return encode_error(question, dns.rcode.REFUSED)
    response = question if result is None else _encode(question, result, max_bytes)
    if isinstance(response, Question) and scope.task and scope.task.member.dns_servers:
        return replace(response, client=scope.task.member)
    return response


def _encode(question: Question, result: Answer, max_bytes: int) -> bytes | Question:
    try:
        return (
            cname_query(question, result.cname)
            if result.cname
            else encode_answer(question, result, max_bytes)
        )
    except dns.exception.DNSException:  # a service name may be invalid in DNS, such as "a..b"
        return encode_error(question, dns.rcode.SERVFAIL)
