"""Parses DNS queries and encodes responses. Malformed input never raises.

Source: RFC 1035 (messages), RFC 6891 (EDNS), RFC 8482 (ANY queries).
"""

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

from swarmpy.core.dns.records import TTL_S, AddressRecord, Answer, PointerRecord, Record, TextRecord
from swarmpy.pb.dispatcher_pb2 import ServiceMember

SIZE_PLAIN_BYTES: Final = 512
"""The UDP payload size that every client accepts."""
SIZE_MAX_BYTES: Final = 1232
"""The largest UDP response, whatever the client advertises. Larger ones may be fragmented
or lost.
"""
SIZE_TCP_BYTES: Final = 65535

_HEADER_BYTES: Final = 12
_RESPONSE: Final = 0x8000
_RECURSION_DESIRED: Final = 0x0100
_OPCODE: Final = 0x7800
_ZONE_TRANSFERS: Final = frozenset({dns.rdatatype.AXFR, dns.rdatatype.IXFR})


@dataclass(frozen=True, slots=True)
class Question:
    """A parsed query."""

    name: str
    """Without the trailing dot."""
    record_type: str
    """"A", "AAAA", ..."""
    message: dns.message.Message
    original: dns.message.Message | None = None
    """The client's original query, if `name` is the CNAME target of the name in it."""
    client: ServiceMember | None = None
    """The task that has asked, if it has DNS servers of its own."""

    @property
    def is_chaos(self) -> bool:
        """Whether the query is about the server itself (class CH)."""
        return self.message.question[0].rdclass == dns.rdataclass.CH

    @property
    def size_bytes(self) -> int:
        """The largest UDP response that the client accepts."""
        if self.message.edns < 0:
            return SIZE_PLAIN_BYTES
        return max(SIZE_PLAIN_BYTES, min(self.message.payload, SIZE_MAX_BYTES))


def parse_query(data: bytes) -> Question | bytes | None:
    """Return the parsed query, an error response, or None if the message must be dropped."""
    if len(data) < _HEADER_BYTES or data[2] & 0x80:
        return None
    try:
        message = dns.message.from_wire(data, ignore_trailing=True)
    except dns.exception.DNSException, ValueError:
        return _header_only(data, dns.rcode.FORMERR)
    if (refused := _reject_unsupported(data, message)) is not None:
        return refused
    requested = message.question[0]
    kind = "A" if requested.rdtype == dns.rdatatype.ANY else dns.rdatatype.to_text(requested.rdtype)
    return Question(requested.name.to_text(omit_final_dot=True), kind, message)


def cname_query(question: Question, name: str) -> Question:
    """Return the query for a CNAME target, whose response also answers `question`."""
    requested = question.message
    query = dns.message.make_query(
        name, requested.question[0].rdtype, use_edns=requested.edns >= 0, payload=requested.payload
    )
    return Question(name, question.record_type, query, requested)


def _reject_unsupported(data: bytes, message: dns.message.Message) -> bytes | None:
    """Return an error response if the message is not a supported query."""
    if message.opcode() != dns.opcode.QUERY:
        return _header_only(data, dns.rcode.NOTIMP)
    if len(message.question) != 1:
        return _header_only(data, dns.rcode.FORMERR)
    requested = message.question[0]
    if message.edns > 0:
        return encode_error(Question("", "", message), dns.rcode.BADVERS)
    known_class = requested.rdclass in (dns.rdataclass.IN, dns.rdataclass.CH)
    if not known_class or requested.rdtype in _ZONE_TRANSFERS:
        return encode_error(Question("", "", message), dns.rcode.REFUSED)
    return None


def encode_answer(question: Question, answer: Answer, max_bytes: int) -> bytes:
    """Encode an authoritative answer. Records are shuffled, since most clients use the first.

    A response that does not fit is truncated and has TC set.
    """
    response = _response(question)
    response.flags |= dns.flags.AA
    requested = question.message.question[0].name
    if answer.records:
        response.answer.append(_records(requested, answer.records))
    if not answer.exists:
        response.set_rcode(dns.rcode.NXDOMAIN)
    for name, record in answer.additional:
        response.additional.append(_records(dns.name.from_text(name), (record,)))
    return encode_truncated(response, max_bytes)


def encode_txt(question: Question, text: str, max_bytes: int) -> bytes:
    """Encode a class CH response with a single TXT record."""
    response = _response(question)
    name = question.message.question[0].name
    quoted = dns.rdata.from_text(dns.rdataclass.CH, dns.rdatatype.TXT, f'"{text}"')
    response.answer.append(dns.rrset.from_rdata(name, 0, quoted))
    return encode_truncated(response, max_bytes)


def encode_error(question: Question, rcode: dns.rcode.Rcode) -> bytes:
    """Encode an error response."""
    response = _response(question)
    response.set_rcode(rcode)
    return response.to_wire()


def encode_forwarded(question: Question, upstream: dns.message.Message, max_bytes: int) -> bytes:
    """Encode an upstream response as the response to the client's query."""
    response = _response(question)
    response.set_rcode(upstream.rcode())
    if question.original is not None:
        alias = question.original.question[0].name
        name = question.message.question[0].name.to_text()
        response.answer = [dns.rrset.from_text(alias, TTL_S, "IN", "CNAME", name)]
    response.answer += list(upstream.answer)
    response.authority = list(upstream.authority)
    response.additional = list(upstream.additional)
    return encode_truncated(response, max_bytes)


def encode_truncated(response: dns.message.Message, max_bytes: int) -> bytes:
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
            records = [rdata for rrset in response.answer for rdata in rrset]
            if len(records) < 2 or len(response.answer) > 1:
                response.answer = []
                continue
            only = response.answer[0]
            shorter = dns.rrset.RRset(only.name, only.rdclass, only.rdtype)
            for rdata in random.sample(records, len(records) * 3 // 4):
                shorter.add(rdata, only.ttl)
            response.answer = [shorter]


def _response(question: Question) -> dns.message.Message:
    response = dns.message.make_response(
        question.original or question.message, recursion_available=True, our_payload=SIZE_MAX_BYTES
    )
    response.flags &= ~dns.flags.CD
    return response


def _records(name: dns.name.Name, records: tuple[Record, ...]) -> dns.rrset.RRset:
    texts = [_text(record) for record in records]
    return dns.rrset.from_text_list(name, TTL_S, "IN", _record_type(records[0]), texts)


def _record_type(record: Record) -> str:
    match record:
        case AddressRecord():
            return "AAAA" if ":" in record.address else "A"
        case PointerRecord():
            return "PTR"
        case TextRecord():
            return "TXT"
        case _:
            return "SRV"


def _text(record: Record) -> str:
    match record:
        case AddressRecord():
            return record.address
        case PointerRecord():
            return f"{record.name}."
        case TextRecord():
            return record.text
        case _:
            return f"0 1 {record.port} {record.name}."


def _header_only(data: bytes, rcode: dns.rcode.Rcode) -> bytes:
    query_id, flags = struct.unpack("!HH", data[:4])
    flags = _RESPONSE | flags & (_OPCODE | _RECURSION_DESIRED) | rcode
    return struct.pack("!HHHHHH", query_id, flags, 0, 0, 0, 0)
