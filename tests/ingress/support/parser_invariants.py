"""Parser invariants for arbitrary client input. No sockets, so they are fast enough to fuzz."""

import itertools
from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache

import h11

from swarmpy.core.routes.errors import RefusedRequest
from swarmpy.core.routes.headers import Forwarded
from swarmpy.ingress.http1.request_parser import RequestParser


@dataclass
class Sent:
    """A request as it is sent upstream."""

    method: bytes
    target: bytes
    data: bytes
    is_complete: bool = False


def read(data: bytes, cuts: Sequence[int] = ()) -> tuple[list[Sent], bool]:
    """Parse input that is split at `cuts`. Return the requests and whether the rest is rejected."""
    parser = RequestParser(Forwarded("192.0.2.9", 5000, 80, is_tls=False), lambda: ("192.0.2.1",))
    found: list[Sent] = []
    places = sorted({0, len(data), *(cut % (len(data) + 1) for cut in cuts)})
    try:
        for start, end in itertools.pairwise(places):
            received = data[start:end]
            while received or parser.buffer:
                if parser.is_complete:
                    request = parser.request(received)
                    if request is None:
                        break
                    target = request.path + request.query
                    found.append(Sent(request.method, target, request.head(b"1")))
                    received = b""
                found[-1].data += parser.body(received)
                found[-1].is_complete = parser.is_complete
                received = b""
                if not parser.is_complete:
                    break
    except RefusedRequest:
        return found, True
    return found, False


def check(data: bytes, cuts: Sequence[int]) -> None:
    """Assert that parsing does not depend on the splits, and that h11 agrees with the result."""
    (whole, is_refused), (cut, is_cut_refused) = read(data), read(data, cuts)
    assert is_refused == is_cut_refused
    if not is_refused:
        assert whole == cut
    for sent in whole:
        if sent.is_complete and sent.target.isascii():  # h11 only accepts ASCII
            assert _parse_with_h11(sent.data) == (sent.method, sent.target, b"")


@lru_cache
def _parse_with_h11(data: bytes) -> tuple[bytes, bytes, bytes]:
    """Return the method, the target and the trailing bytes according to h11."""
    connection = h11.Connection(h11.SERVER)
    connection.receive_data(data)
    request = connection.next_event()
    assert isinstance(request, h11.Request)
    while isinstance(event := connection.next_event(), h11.Data):
        pass
    assert isinstance(event, h11.EndOfMessage)
    return request.method, request.target, connection.trailing_data[0]
