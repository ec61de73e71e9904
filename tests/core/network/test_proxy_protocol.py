"""Parsing PROXY protocol headers, including partial and invalid ones."""

import pytest

from swarmpy.core.network.proxy_protocol import SIGNATURE, encode_proxy_header, parse_proxy_header
from swarmpy.core.routes.errors import MalformedMessage


@pytest.mark.parametrize(
    ("header", "client"),
    [
        (encode_proxy_header("192.0.2.9", 5000, 80), ("192.0.2.9", 5000)),
        (encode_proxy_header("2001:db8::9", 5000, 443), ("2001:db8::9", 5000)),
        (b"PROXY TCP4 192.0.2.9 192.0.2.1 5000 80\r\n", ("192.0.2.9", 5000)),
        (b"PROXY TCP6 2001:db8::9 2001:db8::1 5000 80\r\n", ("2001:db8::9", 5000)),
        (b"PROXY UNKNOWN\r\n", ("", 0)),
        (SIGNATURE + b"\x20\x00\x00\x00", ("", 0)),
        (SIGNATURE + b"\x21\x31\x00\x03abc", ("", 0)),
    ],
    ids=["2, IPv4", "2, IPv6", "1, IPv4", "1, IPv6", "1, unknown", "2, local", "2, a socket file"],
)
def test_a_header_is_parsed_only_once_it_is_complete(
    header: bytes, client: tuple[str, int]
) -> None:
    assert parse_proxy_header(header + b"GET /") == (*client, len(header))
    assert [parse_proxy_header(header[:end]) for end in range(len(header))] == [None] * len(header)


@pytest.mark.parametrize(
    "data",
    [
        b"GET / HTTP/1.1\r\n",
        b"PROXY TCP4 invalid 192.0.2.1 5000 80\r\n",
        b"PROXY TCP4 192.0.2.9\r\n",
        b"PROXY " + b"a" * 200,
        SIGNATURE + b"\x11\x11\x00\x00",
        SIGNATURE + b"\x21\x11\xff\xff",
    ],
    ids=["none", "no address", "too few fields", "no end", "another version", "too long"],
)
def test_invalid_headers_are_rejected(data: bytes) -> None:
    with pytest.raises(MalformedMessage):
        parse_proxy_header(data)
