"""Every byte in each part of a message."""

import string
from collections.abc import Callable
from dataclasses import replace
from urllib.parse import quote

from tests.ingress.peers.case import Case, Difference, Request, Response, Transport
from tests.ingress.peers.cases.responses import answer, ok
from tests.ingress.peers.messages import ENCODING


def _in_path(name: str, character: str) -> Case:
    sent = Request(target=f"/x{character}y")
    encoded = Request(target=f"/x{quote(character, encoding=ENCODING)}y")
    difference = Difference.STRICT_HTTP2 if character == " " else None
    return Case(name, sent, arrives_as=[sent, encoded], difference=difference)


def _in_query(name: str, character: str) -> Case:
    difference = Difference.STRICT_HTTP2 if character == " " else None
    return Case(name, Request(target=f"/?q=x{character}y"), difference=difference)


def _in_host(name: str, character: str) -> Case:
    difference = Difference.AMBIGUOUS_HOSTS if character in "\"#%',;<>?@\\^`{|}" else None
    return Case(name, Request(host=f"x{character}y.test"), difference=difference)


def _in_method(name: str, character: str) -> Case:
    return Case(name, Request(method=f"X{character}Y"))


def _in_header_name(name: str, character: str) -> Case:
    return Case(name, Request(lines=[f"x{character}y: 1"]))


def _in_header_value(name: str, character: str) -> Case:
    return Case(name, Request(lines=[f"X-Value: x{character}y"]))


def _in_response_header_name(name: str, character: str) -> Case:
    return answer(name, ok(f"x{character}y: 1"))


def _in_response_header_value(name: str, character: str) -> Case:
    line = f"X-Value: x{character}y"
    is_control = character < " " or character == "\x7f"
    # A header with a control character may be repaired, but the response must arrive.
    return answer(name, ok(line), response=Response(lines=[] if is_control else [line]))


_PLACES: dict[str, Callable[[str, str], Case]] = {
    "a path": _in_path,
    "a query": _in_query,
    "a host": _in_host,
    "a method": _in_method,
    "a header name": _in_header_name,
    "a header value": _in_header_value,
    "a response header name": _in_response_header_name,
    "a response header value": _in_response_header_value,
}
_DISTINCT = string.punctuation + " \t\r\n\x00\x01\x7f\x80\xff0Za"
"""All punctuation, and a few characters of each other kind."""


def _every_byte(place: str) -> list[Case]:
    return [_PLACES[place](f"byte {code:02x} in {place}", chr(code)) for code in range(256)]


def _sample(place: str) -> list[Case]:
    """Return a quick part of `_every_byte`: handshakes take most of the time."""
    cases = _every_byte(place)
    transports = [Transport.PLAIN, Transport.HTTP2]
    return [replace(cases[ord(character)], transports=transports) for character in _DISTINCT]


GROUPS = {f"every byte in {place}": _every_byte(place) for place in _PLACES}
SAMPLES = {f"punctuation in {place}": _sample(place) for place in _PLACES}
