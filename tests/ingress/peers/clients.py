"""Client behaviours. Each function raises NotDelivered if its exchange fails."""

import contextlib
import socket
import ssl
import time
import warnings
from collections.abc import Callable

from tests.ingress.peers.case import (
    HOST,
    Case,
    Endpoint,
    NotDelivered,
    Request,
    Transport,
    echoed_request,
)
from tests.ingress.peers.connections import (
    connect,
    encode_request,
    open_socket,
    tls_context,
)
from tests.ingress.peers.messages import ENCODING, read_head, read_line, write

PACKET_GAP_S = 0.02
"""Lets a proxy read one packet before the next arrives."""


def send_once(
    case: Case, endpoint: Endpoint, *, send_after_s: float = 0, read_after_s: float = 0
) -> None:
    with connect(case, endpoint) as connection:
        time.sleep(send_after_s)
        connection.send(case)
        time.sleep(read_after_s)
        case.check(connection.receive(case))


def send_twice(case: Case, endpoint: Endpoint, *, idle_s: float = 0) -> None:
    with connect(case, endpoint) as connection:
        connection.send(case)
        case.check(connection.receive(case))
        time.sleep(idle_s)
        connection.send(case)
        case.check(connection.receive(case))


def send_after_a_page(case: Case, endpoint: Endpoint) -> None:
    """Fetch a page first, so that the proxy has an idle backend connection."""
    page = _page(case)
    with connect(case, endpoint) as connection:
        for one in (page, case):
            connection.send(one)
            one.check(connection.receive(one))


def send_before_a_page(case: Case, endpoint: Endpoint) -> None:
    """Fetch a page afterwards, which fails if anything of the first response is left over."""
    page = _page(case)
    with connect(case, endpoint) as connection:
        for one in (case, page):
            connection.send(one)
            one.check(connection.receive(one))


def send_at_once(case: Case, endpoint: Endpoint, *, count: int) -> None:
    """After one exchange, send many requests without waiting: pipelined, or as streams."""
    with connect(case, endpoint) as connection:
        connection.send(case)
        case.check(connection.receive(case))  # an HTTP/2 client now knows the stream limit
        for _ in range(count):
            connection.send(case)
        for _ in range(count):
            case.check(connection.receive(case))


def send_in_two_parts(
    case: Case, endpoint: Endpoint, *, split_at: int, gap_s: float = PACKET_GAP_S
) -> None:
    text = encode_request(case)
    with connect(case, endpoint) as connection:
        write(connection.sock, text[:split_at])
        time.sleep(gap_s)
        write(connection.sock, text[split_at:])
        case.check(connection.receive(case))


def half_close(case: Case, endpoint: Endpoint) -> None:
    with connect(case, endpoint) as connection:
        connection.send(case)
        connection.sock.shutdown(socket.SHUT_WR)
        case.check(connection.receive(case))


def wait_for_continue(case: Case, endpoint: Endpoint) -> None:
    body = case.request.body
    with connect(case, endpoint) as connection:
        write(connection.sock, encode_request(case).removesuffix(body))
        status = read_head(connection.stream).status
        if status != 100:
            raise NotDelivered(str(status))
        write(connection.sock, body)
        case.check(connection.receive(case))


def expect_exact_lines(case: Case, endpoint: Endpoint) -> None:
    """Also require that the names of the request's headers keep their case."""
    with connect(case, endpoint) as connection:
        connection.send(case)
        response = connection.receive(case)
    case.check(response)
    if not set(case.request.lines) <= set(echoed_request(response).lines):
        raise NotDelivered("other header")


def use_tunnel(case: Case, endpoint: Endpoint, *, idle_s: float = 0, ends: bool = False) -> None:
    """Upgrade, send a line and expect it back. With `ends`, half-close after the line."""
    with connect(case, endpoint) as connection:
        connection.send(case)
        case.check(connection.receive(case))
        time.sleep(idle_s)
        write(connection.sock, "ping\n")
        if ends:
            connection.sock.shutdown(socket.SHUT_WR)
        if read_line(connection.stream) != "ping":
            raise NotDelivered("other body")


def authenticate_connection(case: Case, endpoint: Endpoint) -> None:
    """After a challenge, one client must keep a backend connection that no other client gets."""
    ports = []
    with connect(case, endpoint) as ann, connect(case, endpoint) as bob:
        for connection in (ann, ann, bob, ann):
            connection.send(case)
            response = connection.receive(case)
            case.check(response)
            ports.append(response.header("x-port"))
    _, of_ann, of_bob, of_ann_again = ports
    if of_bob == of_ann:
        raise NotDelivered("shared")
    if of_ann_again != of_ann:
        raise NotDelivered("moved")


def join_a_crowd(case: Case, endpoint: Endpoint, *, count: int, settle_s: float = 0) -> None:
    """Many visitors read only the head of their response. Then another one fetches a page."""
    with contextlib.ExitStack() as visitors:
        for _ in range(count):
            connection = visitors.enter_context(connect(case, endpoint))
            connection.send(case)
            case.check(read_head(connection.stream))
        time.sleep(settle_s)
        send_once(_page(case), endpoint)


def use_tls(
    case: Case,
    endpoint: Endpoint,
    *,
    version: ssl.TLSVersion | None = None,
    ciphers: str = "",
    curve: str = "",
    protocols: list[str] | None = None,
    server_name: str | None = HOST,
) -> None:
    context = tls_context(endpoint.transport)
    if version is not None:
        with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
            context.minimum_version = context.maximum_version = version
    if ciphers:
        context.set_ciphers(ciphers)
    if curve:
        context.set_ecdh_curve(curve)
    if protocols is not None:
        context.set_alpn_protocols(protocols)
    with connect(case, endpoint, context, server_name) as connection:
        connection.send(case)
        case.check(connection.receive(case))


def split_client_hello(
    case: Case, endpoint: Endpoint, *, split_at: int, gap_s: float = PACKET_GAP_S
) -> None:
    """Send the ClientHello in two packets."""
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    session = tls_context(Transport.TLS).wrap_bio(incoming, outgoing, server_hostname=HOST)
    with open_socket(case, endpoint) as sock:

        def complete(operation: Callable[[], bytes | None]) -> bytes | None:
            while True:
                try:
                    return operation()
                except ssl.SSLWantReadError:
                    sock.sendall(outgoing.read())
                    if not (data := sock.recv(65536)):
                        raise EOFError from None
                    incoming.write(data)

        with contextlib.suppress(ssl.SSLWantReadError):
            session.do_handshake()
        sock.sendall(outgoing.read(split_at))
        time.sleep(gap_s)
        complete(session.do_handshake)
        session.write(encode_request(case).encode(ENCODING))
        if not complete(session.read).startswith(b"HTTP/1.1 200"):
            raise NotDelivered("other status")


def _page(case: Case) -> Case:
    return Case("an ordinary page", Request(host=case.request.host))
