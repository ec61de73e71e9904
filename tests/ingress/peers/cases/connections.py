"""Reused connections, upgrades, TLS, other backend protocols, crowds and long waits."""

from dataclasses import replace
from functools import partial
from ssl import TLSVersion

from tests.ingress.peers import clients
from tests.ingress.peers.backend import PEER_PORT
from tests.ingress.peers.case import (
    H2C_HOST,
    HOST,
    HTTP1,
    HTTPS_HOST,
    Case,
    Difference,
    Request,
    Response,
    Step,
    Transport,
)
from tests.ingress.peers.cases.requests import UPLOAD, numbered_lines
from tests.ingress.peers.cases.responses import CHUNKED, LARGE_BODY, LENGTH, OK, answer, ok
from tests.ingress.peers.messages import chunked, join_lines

PLAIN = [Transport.PLAIN]
TLS = [Transport.TLS]
HTTP2 = [Transport.HTTP2]
DOWNLOAD = (join_lines(OK, f"Content-Length: {len(LARGE_BODY)}"), LARGE_BODY)
EVENT_STREAM = join_lines(OK, "Content-Type: text/event-stream", CHUNKED) + "1\r\no\r\n"


def upgrade(
    name: str,
    protocol: str = "websocket",
    request: Request | None = None,
    connection: str = "Upgrade",
    echo: Step = Step.ECHO_LINE,
    **options,
) -> Case:
    lines = [f"Connection: {connection}", f"Upgrade: {protocol}"]
    head = join_lines("HTTP/1.1 101 Switching Protocols", "Connection: Upgrade", lines[1])
    options.setdefault("client", clients.use_tunnel)
    options.setdefault("transports", HTTP1)
    request = replace(request or Request(), lines=lines)
    return answer(
        name, head, echo, Step.CLOSE, request=request, response=Response(101, ""), **options
    )


def tls(name: str, difference: Difference | None = None, **settings) -> Case:
    client = partial(clients.use_tls, **settings)
    return Case(name, client=client, transports=TLS, difference=difference)


def cipher(name: str, difference: Difference | None = None) -> Case:
    return tls(f"TLS 1.2 with {name}", difference, version=TLSVersion.TLSv1_2, ciphers=name)


def backend_cases(host: str) -> list[Case]:
    """Return ordinary exchanges with the backend of a host."""
    page = Request(host=host)
    cases = [
        Case("two pages", page, client=clients.send_twice),
        Case("odd query", replace(page, target='/?q={"a":"\xc3\xa4|^"}')),
        Case("odd header values", replace(page, lines=["X-Name: J\xf6rg ", "X-Empty:"])),
        Case("300 headers", replace(page, lines=numbered_lines(300))),
        Case("header of 60 KB", replace(page, lines=[f"X-Value: {'a' * 60_000}"])),
        Case(
            "header of 100 KB", replace(page, lines=[f"X-Value: {'a' * 100_000}"]), transports=HTTP1
        ),
        Case("HTTP/1.0", replace(page, version="HTTP/1.0"), transports=HTTP1),
        Case("upload of 2 MB", replace(page, method="PUT", body=LARGE_BODY[: 2 << 20])),
        Case("chunked upload", replace(UPLOAD, host=host, lines=[CHUNKED]), transports=HTTP1),
        Case(
            "100-continue",
            replace(UPLOAD, host=host, lines=["Expect: 100-continue"]),
            client=clients.wait_for_continue,
            transports=HTTP1,
        ),
        Case(
            "200 streams", page, client=partial(clients.send_at_once, count=200), transports=HTTP2
        ),
        answer("download of 16 MB", *DOWNLOAD, request=page, response=Response(body=LARGE_BODY)),
        answer("body that ends at close", join_lines(OK), "ok", Step.CLOSE, request=page),
        answer(
            "HEAD",
            join_lines(OK, LENGTH),
            request=replace(page, method="HEAD"),
            response=Response(body="", lines=[LENGTH]),
        ),
        answer("304", join_lines("HTTP/1.1 304 X"), request=page, response=Response(304, "")),
        answer("response header of 100 KB", ok(f"X-Tags: {'a' * 100_000}"), request=page),
        answer("300 response headers", ok(*numbered_lines(300)), request=page),
        answer(
            "response trailer",
            join_lines(OK, CHUNKED, "Trailer: X-Sum") + chunked("ok", "X-Sum: 1"),
            request=page,
            response=Response(trailers=["X-Sum: 1"]),
        ),
        upgrade("WebSocket", request=page),
    ]
    return [replace(case, name=f"{host}: {case.name}") for case in cases]


REUSE = [
    Case("two requests", client=clients.send_twice),
    Case(  # ab -k
        "HTTP/1.0 with keep-alive",
        Request(lines=["Connection: Keep-Alive"], version="HTTP/1.0"),
        client=clients.send_twice,
        transports=HTTP1,
    ),
    # apt
    Case("50 pipelined requests", client=partial(clients.send_at_once, count=50), transports=HTTP1),
    Case("500 streams", client=partial(clients.send_at_once, count=500), transports=HTTP2),
    Case(
        "request head in two packets",
        client=partial(clients.send_in_two_parts, split_at=-1),
        transports=HTTP1,
    ),
    Case(  # printf | nc
        "half-close after a request",
        script=[2, Step.ECHO_REQUEST],
        client=clients.half_close,
        transports=PLAIN,
    ),
    *(
        Case(  # Node and gunicorn, at the end of their idle timeout
            f"backend closes as a {method} arrives",
            Request(method, body=body),
            script=[Step.CLOSE_IF_REUSED, Step.ECHO_REQUEST],
            client=clients.send_after_a_page,
            transports=PLAIN,
        )
        for method, body in [("GET", ""), ("POST", "ok")]
    ),
    answer(  # IIS and Exchange
        "NTLM",
        join_lines("HTTP/1.1 401 X", "WWW-Authenticate: NTLM", f"X-Port: {PEER_PORT}", LENGTH),
        "ok",
        request=Request(lines=["Authorization: NTLM TlRMTVNTUAAB"]),
        response=Response(401),
        client=clients.authenticate_connection,
        transports=PLAIN,
    ),
]

UPGRADES = [
    upgrade("WebSocket"),
    upgrade("WebSocket from Firefox", connection="keep-alive, Upgrade"),
    upgrade("WebSocket in mixed case", "WebSocket", connection="upgrade"),
    upgrade("WebSocket in HTTP/1.0", request=Request(version="HTTP/1.0")),
    upgrade("upgrade to Tailscale", "tailscale-control-protocol", Request("POST")),  # Headscale
    upgrade("upgrade to SPDY", "SPDY/3.1", Request("POST")),  # kubectl exec
    upgrade("upgrade with a body", "tcp", Request("POST", body="{}")),  # docker exec
    upgrade(  # docker exec -i
        "upgrade, then end of input",
        "tcp",
        Request("POST"),
        echo=Step.ECHO_UNTIL_END,
        client=partial(clients.use_tunnel, ends=True),
        transports=PLAIN,
    ),
    # BuildKit's sessions
    upgrade("upgrade to h2c", "h2c", Request("POST"), difference=Difference.UPGRADE_TO_HTTP2),
    Case(  # Java's HttpClient
        "offer of h2c",
        Request(
            lines=[
                "Connection: Upgrade, HTTP2-Settings",
                "Upgrade: h2c",
                "HTTP2-Settings: AAMAAABk",
            ]
        ),
        transports=TLS,
    ),
    Case(
        "upgrade that the backend declines",
        Request(lines=["Connection: Upgrade", "Upgrade: websocket"]),
        client=clients.send_before_a_page,
        transports=HTTP1,
    ),
    answer(
        "101 without a request for it",
        join_lines("HTTP/1.1 101 Switching Protocols", "Connection: Upgrade", "Upgrade: tcp"),
        Step.CLOSE,
        response=Response(101, ""),
        transports=PLAIN,
    ),
]

HANDSHAKES = [
    tls("TLS without SNI", server_name=None),  # Java 6, and monitors
    tls("TLS with an unknown name", server_name="other.test"),
    tls("TLS with a name in uppercase", server_name=HOST.upper()),
    tls("TLS with an underscore in the name", server_name="my_app.test"),
    tls("TLS without ALPN", protocols=[]),
    tls("TLS with the protocol http/1.0", protocols=["http/1.0"]),
    tls("TLS with an unknown protocol", protocols=["other"]),
    tls("TLS with a ClientHello of 5 KB", protocols=["http/1.1", *["x" * 250] * 20]),
    tls("TLS 1.0", version=TLSVersion.TLSv1, ciphers="DEFAULT:@SECLEVEL=0"),
    tls("TLS 1.1", version=TLSVersion.TLSv1_1, ciphers="DEFAULT:@SECLEVEL=0"),
    *(tls(f"TLS with {curve}", curve=curve) for curve in ("prime256v1", "secp384r1", "secp521r1")),
    cipher("ECDHE-RSA-AES128-GCM-SHA256"),  # Mbed TLS
    cipher("ECDHE-RSA-AES256-GCM-SHA384"),
    cipher("ECDHE-RSA-CHACHA20-POLY1305"),
    cipher("ECDHE-RSA-AES128-SHA256"),
    cipher("ECDHE-RSA-AES128-SHA", Difference.OBSOLETE_TLS),  # Android 4.4 and Java 7
    cipher("AES128-GCM-SHA256"),
    *(
        Case(
            f"ClientHello split after {size} bytes",
            client=partial(clients.split_client_hello, split_at=size),
            transports=TLS,
        )
        for size in (1, 5, 100)
    ),
]

CROWDS = [
    # Mattermost, Vaultwarden and ntfy
    upgrade(
        "1,100 open WebSockets", client=partial(clients.join_a_crowd, count=1100), transports=PLAIN
    ),
    answer(
        "1,100 open event streams",
        EVENT_STREAM,
        Step.ECHO_UNTIL_END,
        response=Response(body=None),
        client=partial(clients.join_a_crowd, count=1100),
        transports=PLAIN,
    ),
    answer(
        "20 paused downloads on an h2c route",
        *DOWNLOAD,
        request=Request(host=H2C_HOST),
        response=Response(body=None),
        client=partial(clients.join_a_crowd, count=20, settle_s=2),
        transports=PLAIN,
    ),
]

GROUPS = {
    "reused connections": REUSE,
    "upgrades": UPGRADES,
    "TLS handshakes": HANDSHAKES,
    "an h2c backend": backend_cases(H2C_HOST),
    "an HTTPS backend": backend_cases(HTTPS_HOST),
}

_WAITING = [
    # Consul, Ollama and reports
    *(
        answer(f"{host}: long poll of 170 s", 170, ok(), request=Request(host=host))
        for host in (HOST, H2C_HOST, HTTPS_HOST)
    ),
    answer("event stream idle for 170 s", EVENT_STREAM, 170, chunked("k")),  # ntfy and MCP
    answer("body 170 s after its head", join_lines(OK, LENGTH), 170, "ok"),
    upgrade("WebSocket idle for 170 s", client=partial(clients.use_tunnel, idle_s=170)),
    answer(  # a paused video, or curl | less
        "download paused for 170 s",
        *DOWNLOAD,
        response=Response(body=LARGE_BODY),
        client=partial(clients.send_once, read_after_s=170),
    ),
    Case(
        "upload that the backend reads after 45 s",
        Request("PUT", body=LARGE_BODY),
        script=[45, Step.READ_BODY, Step.ECHO_REQUEST],
    ),
    # The pools of Go and of cloud load balancers
    Case("connection reused after 160 s", client=partial(clients.send_twice, idle_s=160)),
    Case("request 45 s after connecting", client=partial(clients.send_once, send_after_s=45)),
    Case(
        "request head paused for 45 s",
        client=partial(clients.send_in_two_parts, split_at=20, gap_s=45),
        transports=HTTP1,
    ),
    Case(
        "upload paused for 45 s",
        UPLOAD,
        client=partial(clients.send_in_two_parts, split_at=-1, gap_s=45),
        transports=HTTP1,
    ),
    Case(
        "ClientHello paused for 45 s",
        client=partial(clients.split_client_hello, split_at=100, gap_s=45),
        transports=TLS,
    ),
]
WAITING = [replace(case, timeout_s=240) for case in _WAITING]
