"""Parses DNS queries and encodes responses. Malformed input never raises.

Source: RFC 1035 (messages), RFC 6891 (EDNS), RFC 8482 (ANY queries).
"""

from __future__ import annotations

import random
import struct
from dataclasses import dataclass
from typing import Final

import dns.exception
import dns.flags
import dns.message
import dns.name
import dns.opcode
import dns.rcode
import dns.rdata
import dns.rdataclass
import dns.rdatatype
import dns.rrset

from swarmpy.core.dns.records import TTL_S, AddressRecord, Answer, PointerRecord, Record

SIZE_PLAIN_BYTES: Final = 512
"""The UDP payload size that every client accepts."""
SIZE_MAX_BYTES: Final = 1232
"""The largest UDP response, whatever the client advertises. Larger ones may be fragmented
or lost.
"""
SIZE_TCP_BYTES: Final = 65535

_HEADER_BYTES: Final = 12
_RESPONSE: Final = 0x8000
_RECURSION_WANTED: Final = 0x0100
_OPCODE: Final = 0x7800
_NOT_ASKED: Final = frozenset({dns.rdatatype.AXFR, dns.rdatatype.IXFR})


@dataclass(frozen=True, slots=True)
class Question:
    """A parsed query."""

    name: str
    """Without the trailing dot."""
    kind: str
    """"A", "AAAA", ..."""
    message: dns.message.Message
    behind: dns.message.Message | None = None
    """The client's original query, if `name` is the CNAME target of the name in it."""

    @property
    def is_about_us(self) -> bool:
        """Whether the query is about the server itself (class CH)."""
        return self.message.question[0].rdclass == dns.rdataclass.CH

    @property
    def size_bytes(self) -> int:
        """The largest UDP response that the client accepts."""
        if self.message.edns < 0:
            return SIZE_PLAIN_BYTES
        return max(SIZE_PLAIN_BYTES, min(self.message.payload, SIZE_MAX_BYTES))


def read(data: bytes) -> Question | bytes | None:
    """Return the parsed query, an error response, or None if the message must be dropped."""
    if len(data) < _HEADER_BYTES or data[2] & 0x80:
        return None
    try:
        message = dns.message.from_wire(data, ignore_trailing=True)
    except (dns.exception.DNSException, ValueError):
        return _only_a_header(data, dns.rcode.FORMERR)
    if (refused := _refused(data, message)) is not None:
        return refused
    asked = message.question[0]
    kind = "A" if asked.rdtype == dns.rdatatype.ANY else dns.rdatatype.to_text(asked.rdtype)
    return Question(asked.name.to_text(omit_final_dot=True), kind, message)


def instead(question: Question, name: str) -> Question:
    """Return the query for a CNAME target, whose response also answers `question`."""
    asked = question.message
    query = dns.message.make_query(
        name, asked.question[0].rdtype, use_edns=asked.edns >= 0, payload=asked.payload
    )
    return Question(name, question.kind, query, asked)


def _refused(data: bytes, message: dns.message.Message) -> bytes | None:
    """Return an error response if the message is not a supported query."""
    if message.opcode() != dns.opcode.QUERY:
        return _only_a_header(data, dns.rcode.NOTIMP)
    if len(message.question) != 1:
        return _only_a_header(data, dns.rcode.FORMERR)
    asked = message.question[0]
    if message.edns > 0:
        return refusal(Question("", "", message), dns.rcode.BADVERS)
    known_class = asked.rdclass in (dns.rdataclass.IN, dns.rdataclass.CH)
    if not known_class or asked.rdtype in _NOT_ASKED:
        return refusal(Question("", "", message), dns.rcode.REFUSED)
    return None


def write(question: Question, answer: Answer, max_bytes: int) -> bytes:
    """Encode an authoritative answer. Records are shuffled, since most clients use the first.

    A response that does not fit is truncated and has TC set.
    """
    response = _response(question)
    response.flags |= dns.flags.AA
    asked = question.message.question[0].name
    if answer.records:
        response.answer.append(_records(asked, answer.records))
    if not answer.exists:
        response.set_rcode(dns.rcode.NXDOMAIN)
    for name, record in answer.further:
        response.additional.append(_records(dns.name.from_text(name), (record,)))
    return fitting(response, max_bytes)


def write_text(question: Question, text: str, max_bytes: int) -> bytes:
    """Encode a class CH response with a single TXT record."""
    response = _response(question)
    name = question.message.question[0].name
    quoted = dns.rdata.from_text(dns.rdataclass.CH, dns.rdatatype.TXT, f'"{text}"')
    response.answer.append(dns.rrset.from_rdata(name, 0, quoted))
    return fitting(response, max_bytes)


def refusal(question: Question, rcode: dns.rcode.Rcode) -> bytes:
    """Encode an error response."""
    response = _response(question)
    response.set_rcode(rcode)
    return response.to_wire()


def passed_on(question: Question, found: dns.message.Message, max_bytes: int) -> bytes:
    """Encode an upstream response as the response to the client's query."""
    response = _response(question)
    response.set_rcode(found.rcode())
    if question.behind is not None:
        alias = question.behind.question[0].name
        name = question.message.question[0].name.to_text()
        response.answer = [dns.rrset.from_text(alias, TTL_S, "IN", "CNAME", name)]
    response.answer += list(found.answer)
    response.authority = list(found.authority)
    response.additional = list(found.additional)
    return fitting(response, max_bytes)


def fitting(response: dns.message.Message, max_bytes: int) -> bytes:
    """Encode as much of the response as fits.

    A client should retry a truncated response over TCP, but many use the records they received.
    """
    while True:
        try:
            return response.to_wire(max_size=max_bytes)
        except dns.exception.TooBig:
            pass
        if response.additional:
            response.additional = []
        elif response.authority:
            response.authority = []
        else:
            response.flags |= dns.flags.TC
            kept = [rdata for rrset in response.answer for rdata in rrset]
            if len(kept) < 2 or len(response.answer) > 1:
                response.answer = []
                continue
            only = response.answer[0]
            shorter = dns.rrset.RRset(only.name, only.rdclass, only.rdtype)
            for rdata in random.sample(kept, len(kept) * 3 // 4):
                shorter.add(rdata, only.ttl)
            response.answer = [shorter]


def _response(question: Question) -> dns.message.Message:
    response = dns.message.make_response(
        question.behind or question.message, recursion_available=True, our_payload=SIZE_MAX_BYTES
    )
    response.flags &= ~dns.flags.CD
    return response


def _records(name: dns.name.Name, records: tuple[Record, ...]) -> dns.rrset.RRset:
    texts = [_text(record) for record in records]
    return dns.rrset.from_text_list(name, TTL_S, "IN", _kind(records[0]), texts)


def _kind(record: Record) -> str:
    match record:
        case AddressRecord():
            return "AAAA" if ":" in record.address else "A"
        case PointerRecord():
            return "PTR"
        case _:
            return "SRV"


def _text(record: Record) -> str:
    match record:
        case AddressRecord():
            return record.address
        case PointerRecord():
            return f"{record.name}."
        case _:
            return f"0 1 {record.port} {record.name}."


def _only_a_header(data: bytes, rcode: dns.rcode.Rcode) -> bytes:
    number, flags = struct.unpack("!HH", data[:4])
    flags = _RESPONSE | flags & (_OPCODE | _RECURSION_WANTED) | rcode
    return struct.pack("!HHHHHH", number, flags, 0, 0, 0, 0)
