"""A backend receives through the ingress what it receives from Chromium directly."""

import json
import ssl
import string

import pytest

from swarmpy.security.tls_context import load_certificate
from tests.ingress.peers.backend import scripted_backend
from tests.ingress.peers.messages import Message, split_line
from tests.ingress.support.browser import HOST, loopback_chromium, new_page, protocol_of
from tests.ingress.support.certificates import certificate
from tests.ingress.support.harness import run_worker, table

pytestmark = pytest.mark.system

PROTOCOLS = {"http": "http/1.1", "https": "h2"}
"""What Chromium speaks with the ingress. With the backend, it always speaks HTTP/1.1."""
ASCII = [chr(code) for code in range(0x20, 0x7F)]
LATIN_1 = "".join(chr(code) for code in range(0xA1, 0x100))
UNRESERVED = string.ascii_letters + string.digits + "-._~"
FETCH_ALL = """async (requests) => {
    const responses = [];
    for (const {path = "/", query = "", header = "", cookies = []} of requests) {
        const url = new URL(location);
        url.pathname = path;
        url.search = query;
        for (const cookie of cookies) {
            document.cookie = cookie;
        }
        const options = {headers: {"X-Value": header}, referrerPolicy: "no-referrer"};
        const response = await fetch(url, options);
        responses.push([response.status, await response.text()]);
    }
    return responses;
}"""


@pytest.fixture(scope="module")
def browser():
    with loopback_chromium() as started:
        yield started


@pytest.fixture(scope="module")
def ports():
    """For each scheme, the port of the backend and that of the ingress."""
    site = certificate(HOST)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    load_certificate(context, site.key_pem, site.chain_pem)
    with (
        scripted_backend([]) as port,
        scripted_backend([], context) as tls_port,
        run_worker(table(port), [site]) as worker,
    ):
        yield {"http": (port, worker.port), "https": (tls_port, worker.tls_port)}


@pytest.fixture(params=PROTOCOLS)
def send(request, browser, ports):
    """Send requests both ways. Return what the backend saw of each: directly, and proxied."""
    scheme = request.param
    backend_port, ingress_port = ports[scheme]

    def send_to(port, protocol, requests):
        with new_page(browser) as page:
            page.goto(f"{scheme}://{HOST}:{port}/")
            assert protocol_of(page) == protocol
            responses = page.evaluate(FETCH_ALL, requests)
        statuses = [status for status, _ in responses]
        assert [one for one, status in zip(requests, statuses, strict=True) if status != 200] == []
        return [Message(*json.loads(body)) for _, body in responses]

    def send_both_ways(requests):
        direct = send_to(backend_port, "http/1.1", requests)
        proxied = send_to(ingress_port, PROTOCOLS[scheme], requests)
        return list(zip(direct, proxied, strict=True))

    return send_both_ways


def lost_headers(direct, proxied):
    """Return the headers that did not arrive unchanged. The ports in Host differ."""
    lost = set(map(split_line, direct.lines)) - set(map(split_line, proxied.lines))
    return [(name, value) for name, value in lost if name not in {"host", "connection"}]


def test_every_printable_character_arrives_in_a_path_a_query_a_header_and_a_cookie(send):
    texts = [f"x{characters}y" for characters in [*ASCII, LATIN_1]]
    requests = [
        {"path": f"/{text}", "query": f"q={text}", "header": text, "cookies": [f"c={text}; path=/"]}
        for text in texts
    ]
    # The value of a header is limited to Latin-1.
    requests.append({"path": "/€😀", "query": "q=€😀", "cookies": ["c=€😀; path=/"]})
    for direct, proxied in send(requests):
        assert direct.header("cookie")
        assert proxied.first_line == direct.first_line
        assert lost_headers(direct, proxied) == []


def test_only_the_unreserved_characters_of_a_path_are_decoded(send):
    escapes = [f"%{ord(character):02X}" for character in ASCII]
    seen = send([{"path": f"/x{escape}y", "query": f"q={escape}"} for escape in escapes])
    for character, escape, (direct, proxied) in zip(ASCII, escapes, seen, strict=True):
        expected = direct.first_line
        if character in UNRESERVED:
            expected = expected.replace(f"/x{escape}y", f"/x{character}y")
        assert proxied.first_line == expected


def test_130_cookies_arrive(send):
    """Over HTTP/2, Chromium sends each cookie as a field of its own."""
    cookies = [f"c{number}={'v' * 300}" for number in range(130)]
    [(direct, proxied)] = send([{"cookies": cookies}])
    assert sorted(direct.header("cookie").split("; ")) == sorted(cookies)
    assert lost_headers(direct, proxied) == []
