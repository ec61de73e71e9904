"""TLS termination and certificate selection by SNI."""

import socket
import ssl
from collections.abc import Iterator

import pytest

from swarmpy.pb.http_pb2 import HttpMatch, ServerCertificate
from tests.ingress.support.backend import Backend, backend
from tests.ingress.support.certificates import certificate, insecure_context
from tests.ingress.support.harness import TIMEOUT_S, Harness, read_all, run_worker, table

SHOP, ANY, CHALLENGE = (
    certificate("shop.example"),
    certificate("*.example"),
    certificate("shop.example", tls_alpn_token="t"),
)


@pytest.fixture(scope="module")
def origin() -> Iterator[Backend]:
    with backend() as running:
        yield running


@pytest.fixture(scope="module")
def router(origin: Backend) -> Iterator[Harness]:
    match = HttpMatch(hosts=["shop.example", "*.example"])
    with run_worker(table(origin.port, match=match), [SHOP, CHALLENGE, ANY]) as running:
        yield running


def connect(
    router: Harness, host: str | None, *protocols: str, version: ssl.TLSVersion | None = None
) -> ssl.SSLSocket:
    context = insecure_context()
    context.set_alpn_protocols(protocols)
    if version is not None:
        context.maximum_version = version
    sock = socket.create_connection(("127.0.0.1", router.tls_port), TIMEOUT_S)
    # A close without close_notify is an error here.
    return context.wrap_socket(sock, server_hostname=host, suppress_ragged_eofs=False)


def shown(sock: ssl.SSLSocket) -> str:
    return ssl.DER_cert_to_PEM_cert(sock.getpeercert(binary_form=True) or b"")


@pytest.mark.parametrize(
    ("host", "expected"),
    [
        ("shop.example", SHOP),
        ("SHOP.example", SHOP),
        ("new.example", ANY),
        ("elsewhere", SHOP),
        (None, SHOP),
    ],
)
def test_a_client_sees_the_certificate_of_the_host_it_names(
    host: str | None, expected: ServerCertificate, router: Harness
) -> None:
    with connect(router, host) as sock:
        assert shown(sock) == expected.chain_pem.decode()


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_requests_and_responses_pass_through_tls(
    version: ssl.TLSVersion, router: Harness, origin: Backend
) -> None:
    body = b"x" * 300_000
    head = b"POST / HTTP/1.1\r\nHost: shop.example\r\nContent-Length: %d\r\n" % len(body)
    with connect(router, "shop.example", "http/1.1", version=version) as sock:
        assert sock.selected_alpn_protocol() == "http/1.1"
        sock.sendall(head + b"\r\n" + body)
        received_bytes = b""
        while not received_bytes.endswith(b"\r\n\r\n" + body):
            received_bytes += sock.recv(65536)
        sock.sendall(head + b"Connection: close\r\n\r\n" + body)
        assert read_all(sock).endswith(b"\r\n\r\n" + body)
    assert origin.requests[-1].header("x-forwarded-proto") == ["https"]


def test_route_can_be_https_only(origin: Backend) -> None:
    ask = b"GET / HTTP/1.1\r\nHost: shop.example\r\nConnection: close\r\n\r\n"
    match = HttpMatch(hosts=["shop.example"], scheme="https")
    with run_worker(table(origin.port, match=match), [SHOP]) as router:
        assert router.send(ask).startswith(b"HTTP/1.1 404 ")
        with connect(router, "shop.example") as sock:
            sock.sendall(ask)
            assert read_all(sock).startswith(b"HTTP/1.1 200 ")


def test_unknown_host_gets_421(router: Harness) -> None:
    with connect(router, "shop.example") as sock:
        sock.sendall(b"GET / HTTP/1.1\r\nHost: elsewhere\r\nConnection: close\r\n\r\n")
        assert read_all(sock).startswith(b"HTTP/1.1 421 Misdirected Request")


def test_a_challenge_sees_its_own_certificate_and_nothing_else(router: Harness) -> None:
    with connect(router, "shop.example", "acme-tls/1") as sock:
        assert shown(sock) == CHALLENGE.chain_pem.decode()
        assert sock.selected_alpn_protocol() == "acme-tls/1"
        assert read_all(sock) == b""


def test_non_tls_input_gets_an_alert_and_is_closed(router: Harness) -> None:
    with socket.create_connection(("127.0.0.1", router.tls_port), TIMEOUT_S) as sock:
        sock.sendall(b"GET / HTTP/1.1\r\nHost: shop.example\r\n\r\n")
        assert b"shop" not in read_all(sock)
