"""Untidy and large responses."""

from tests.ingress.peers.case import (
    GZIP_HOST,
    HTTP1,
    Case,
    Difference,
    Request,
    Response,
    Step,
)
from tests.ingress.peers.clients import PACKET_GAP_S, send_before_a_page
from tests.ingress.peers.messages import chunked, join_lines

OK = "HTTP/1.1 200 OK"
LENGTH = "Content-Length: 2"
CHUNKED = "Transfer-Encoding: chunked"
CLOSES = "Connection: close"
LARGE_BODY = "0123456789abcdef" * (1 << 20)
TEXT = "text " * 1000
HEAD = Request("HEAD")


def ok(*lines: str) -> str:
    """Return a response with these header lines and the body "ok"."""
    return join_lines(OK, *lines, LENGTH) + "ok"


def answer(name: str, *script: str | float | Step, **options) -> Case:
    """Return a case in which the backend follows `script`. By default, "ok" must arrive."""
    options.setdefault("response", Response())
    return Case(name, script=script, **options)


def status_line(line: str, status: int = 200) -> Case:
    text = join_lines(line, LENGTH, CLOSES) + "ok"
    return answer(f"status line {line!a}", text, Step.CLOSE, response=Response(status))


def intact(*lines: str, name: str = "", **options) -> Case:
    """Return a case whose header lines must arrive."""
    name = name or f"response with {', '.join(lines)!a}"
    return answer(name, ok(*lines), response=Response(lines=lines), **options)


def survives(*lines: str) -> Case:
    """Return a case whose header lines may be repaired or dropped."""
    return answer(f"response despite {', '.join(lines)!a}", ok(*lines))


def framed(*lines: str, body: str, name: str = "", **options) -> Case:
    """Return a case in which the backend sends this encoded body, and closes the connection."""
    name = name or f"response framed by {', '.join(lines)!a}"
    return answer(name, join_lines(OK, CLOSES, *lines) + body, Step.CLOSE, **options)


def chunks(name: str, body: str, **options) -> Case:
    return framed(CHUNKED, body=body, name=f"response with {name}", **options)


def without_body(status: int, line: str, body: str = "", request: Request | None = None) -> Case:
    """Return a case whose response cannot have a body, followed by another request."""
    request = request or Request()
    return answer(
        f"{status} to {request.method} with {line!a} and {len(body)} bytes",
        join_lines(f"HTTP/1.1 {status} X", line) + body,
        request=request,
        response=Response(status, ""),
        client=send_before_a_page,
    )


def compressible(name: str, *lines: str, body: str = TEXT, status: int = 200, **options) -> Case:
    head = join_lines(f"HTTP/1.1 {status} X", "Content-Type: text/html", CLOSES, *lines)
    options.setdefault("request", Request(host=GZIP_HOST, lines=["Accept-Encoding: gzip"]))
    options.setdefault("response", Response(status, TEXT))
    return answer(f"compression of {name}", head + body, Step.CLOSE, **options)


EARLY_HINTS = join_lines("HTTP/1.1 103 Early Hints", "Link: </a>")
CONTINUE = join_lines("HTTP/1.1 100 Continue")

STATUS_LINES = [
    status_line("HTTP/1.1 200"),  # Tomcat and embedded servers
    status_line("HTTP/1.1 200 "),
    status_line("HTTP/1.1  200 OK"),
    status_line("HTTP/1.1 200  OK"),
    status_line("HTTP/1.1 200OK"),
    status_line("HTTP/1.1 200\tOK"),
    status_line("HTTP/1.1\t200 OK"),
    status_line(" HTTP/1.1 200 OK"),
    status_line("HTTP/1.1 200 Tr\xe8s bien"),
    status_line("HTTP/1.1 200 O\x01K"),
    status_line("HTTP/1.1 200 O\x00K"),
    status_line("HTTP/1.1 200 O\rK"),
    status_line("HTTP/1.1 404.1 Not Found", 404),  # IIS
    status_line("HTTP/1.1 2000 OK"),
    status_line("HTTP/1.1 600 X", 600),
    status_line("HTTP/1.1 999 Denied", 999),
    status_line("http/1.1 200 OK"),
    status_line("HTTP/1.2 200 OK"),
    status_line("HTTP/2.0 200 OK"),
    status_line("HTTP/2 200 OK"),
    status_line("HTTP/0.9 200 OK"),
    status_line("ICY 200 OK"),  # SHOUTcast
    answer("empty line before a response", "\r\n" + ok(CLOSES), Step.CLOSE),
    answer("response without a head", "ok\n\n", Step.CLOSE),
    answer("100 and 103 first", CONTINUE + EARLY_HINTS, ok(CLOSES), Step.CLOSE),  # IIS and Rails
    answer("102 first", join_lines("HTTP/1.1 102 Processing"), ok(CLOSES), Step.CLOSE),
    answer("100 with a length first", join_lines("HTTP/1.1 100 X", "Content-Length: 0"), ok()),
    *(
        answer(f"{count} times 100 first", CONTINUE * count, ok(CLOSES), Step.CLOSE)
        for count in (5, 150)
    ),
    answer("150 times 103 first", EARLY_HINTS * 150, ok(CLOSES), Step.CLOSE),
]

HEADERS = [
    answer("response with bare LF", f"{OK}\n{LENGTH}\n\nok"),  # CGI scripts
    answer("response with LF and CRLF", f"{OK}\r\nX-Value: 1\n{LENGTH}\r\n\nok"),
    answer("response with CR CR LF", f"{OK}\r\nX-Value: 1\r\r\n{LENGTH}\r\n\r\nok"),
    answer("response head in two packets", ok()[:-3], PACKET_GAP_S, ok()[-3:]),
    intact('Content-Disposition: attachment; filename="\xc3\xa4\xe4"'),  # PHP and Tomcat
    intact("X-Empty:", "X-Tight:a", "X-Padded: \t a \t"),
    intact("x_under: 1", "x.dot: 2"),
    intact("Set-Cookie: a=1", "Set-Cookie: b=2"),
    intact("X-Request-Id: from-the-backend"),
    intact("Server: backend", "Date: Thu, 01 Jan 2026 00:00:00 GMT"),
    intact('Alt-Svc: h3=":443"'),
    intact("Proxy-Authenticate: Basic"),
    answer(
        "Proxy-Authenticate on a connection that closes",
        ok("Proxy-Authenticate: Basic", CLOSES),
        response=Response(lines=["Proxy-Authenticate: Basic"]),
    ),
    intact("Keep-Alive: timeout=5"),
    survives("Upgrade: h2,h2c", "Connection: Upgrade, Keep-Alive", "Keep-Alive: timeout=5"),
    survives("Connection: keep-alive", "Connection: close"),
    survives("Connection: Content-Length"),
    survives("Proxy-Connection: keep-alive"),
    survives("TE: gzip"),
    survives("X-Frame-Options : a"),  # PHP's header()
    survives("Last Modified: a"),
    survives("no colon"),
    survives("nocolon"),
    survives(OK),
    survives(": no name"),
    survives(":status: 500"),
    survives(" X-Value: 1"),
    survives("X-Value: 1", " "),
    answer(  # a long policy in nginx or PHP
        "folded response header",
        ok("Content-Security-Policy: a;", "  b"),
        response=Response(lines=["Content-Security-Policy: a; b"]),
    ),
    intact("X-Value: a\x01b", difference=Difference.UNTIDY_RESPONSES),
    answer(
        "range",
        join_lines("HTTP/1.1 206 Partial Content", "Content-Range: bytes 0-1/9", LENGTH) + "ok",
        request=Request(lines=["Range: bytes=0-1"]),
        response=Response(206, lines=["Content-Range: bytes 0-1/9"]),
    ),
]

FRAMING = [
    answer("body that ends at close", join_lines("HTTP/1.0 200 OK"), "ok", Step.CLOSE),
    answer("body longer than its length", ok() + "\n", client=send_before_a_page),  # PHP
    answer(
        "download of 16 MB",
        join_lines(OK, f"Content-Length: {len(LARGE_BODY)}"),
        LARGE_BODY,
        response=Response(body=LARGE_BODY),
    ),
    framed(LENGTH, LENGTH, body="ok"),  # CGI programs and middleware
    framed(LENGTH, "Content-Length: 3", body="ok"),
    framed("Content-Length: 2, 2", body="ok"),
    framed("Content-Length: +2", body="ok"),
    framed("Content-Length: -1", body="ok"),
    framed("Content-Length: two", body="ok"),
    framed("Content-Length:", body="ok"),
    framed("Content-Length: 00000000000000000002", body="ok"),
    framed("Content-Length : 2", body="ok"),
    framed("Content-Length:", " 2", body="ok"),
    framed(LENGTH, CHUNKED, body=chunked("ok")),  # Node and Spring gateways
    framed(CHUNKED, "Content-Length: 99", body=chunked("ok")),
    framed(CHUNKED, CHUNKED, body=chunked("ok")),
    framed("Transfer-Encoding: Chunked", body=chunked("ok")),
    framed("Transfer-Encoding : chunked", body=chunked("ok")),
    framed("Transfer-Encoding: identity", body="ok"),
    framed("Transfer-Encoding: identity", LENGTH, body="ok"),
    framed("Transfer-Encoding: gzip, chunked", body=chunked("ok")),
    answer("chunks in HTTP/1.0", join_lines("HTTP/1.0 200 OK", CHUNKED), chunked("ok"), Step.CLOSE),
    answer(
        "HTTP/1.0 that only announces chunks",
        join_lines("HTTP/1.0 200 OK", CHUNKED) + "ok",
        Step.CLOSE,
        difference=Difference.UNTIDY_RESPONSES,
    ),
    answer(  # ab, and nginx in front
        "chunks for an HTTP/1.0 client",
        join_lines(OK, CHUNKED) + chunked("ok"),
        request=Request(version="HTTP/1.0"),
        transports=HTTP1,
    ),
    chunks("a space after a chunk size", "2  \r\nok\r\n0 \r\n\r\n"),  # Apache 1.3
    chunks("a tab after a chunk size", "2\t\r\nok\r\n0\r\n\r\n"),
    chunks("a space before a chunk size", " 2\r\nok\r\n0\r\n\r\n"),
    chunks("a space before a chunk extension", "2 ;a=1\r\nok\r\n0\r\n\r\n"),
    chunks("a chunk size of 16 digits", "0000000000000002\r\nok\r\n0\r\n\r\n"),
    chunks("a chunk size of 20 digits", "00000000000000000002\r\nok\r\n0\r\n\r\n"),
    chunks("bare LF after a chunk size", "2\nok\r\n0\n\r\n"),
    chunks("bare LF after chunk data", "2\r\nok\n0\r\n\r\n"),
    chunks("bare LF after a trailer", "2\r\nok\r\n0\r\nX-Sum: 1\n\r\n"),
    chunks("bare LF at the end of the chunks", "2\r\nok\r\n0\r\n\n"),
    chunks("no empty line after the last chunk", "2\r\nok\r\n0\r\n"),
    chunks("no last chunk", "2\r\nok\r\n"),
    chunks("a control character in a chunk extension", "2;a=\x01\r\nok\r\n0\r\n\r\n"),
    chunks("a chunk extension of 4 KB", f"2;a={'b' * 4000}\r\nok\r\n0\r\n\r\n"),
    chunks("a chunk extension of 8 KB", f"2;a={'b' * 8000}\r\nok\r\n0\r\n\r\n"),
    *(
        framed(
            CHUNKED,
            *lines,
            body=chunked("ok", *trailers),
            name=f"response with {name}",
            response=Response(trailers=trailers),
        )
        for name, lines, trailers in [
            ("a declared trailer", ["Trailer: Server-Timing"], ["Server-Timing: db;dur=1"]),
            ("an undeclared trailer", [], ["Server-Timing: db;dur=1"]),
            ("200 trailers", ["Trailer: X-0"], [f"X-{number}: 1" for number in range(200)]),
            ("a trailer of 3 KB", ["Trailer: X-Sum"], [f"X-Sum: {'a' * 3000}"]),
        ]
    ),
    # For the following trailers, it is enough that the body arrives.
    chunks("a trailer of 6 KB", chunked("ok", f"X-Sum: {'a' * 6000}")),
    chunks("a folded trailer", chunked("ok", "X-Sum: 1", " 2")),
    *(
        chunks(f"the trailer {line!a}", chunked("ok", line))
        for line in (LENGTH, "Content-Type: a/b", "Set-Cookie: a=1", "X Sum: 1", "no colon")
    ),
    # PHP, Jetty and Django
    without_body(204, "Content-Length: 0"),
    without_body(204, LENGTH),
    without_body(204, LENGTH, "ok"),
    without_body(204, CHUNKED),
    without_body(204, CHUNKED, "0\r\n\r\n"),
    without_body(304, LENGTH),
    without_body(304, LENGTH, "ok"),
    without_body(304, CHUNKED),
    without_body(205, "Content-Length: 0"),
    without_body(200, LENGTH, "ok", HEAD),
    without_body(200, CHUNKED, "", HEAD),
    without_body(200, CHUNKED, chunked("ok"), HEAD),
    answer(  # registries
        "HEAD with a length",
        join_lines(OK, "Content-Length: 77"),
        request=HEAD,
        response=Response(body="", lines=["Content-Length: 77"]),
    ),
    answer(  # WebDAV and Git
        "401 during an upload",
        join_lines("HTTP/1.1 401 Unauthorized", CLOSES, LENGTH) + "ok",
        Step.READ_BODY,
        Step.CLOSE,
        request=Request("PUT", body=LARGE_BODY[:900_000]),
        response=Response(401),
    ),
]

SIZES = [
    # Drupal's cache tags
    *(
        intact(f"X-Tags: {'a' * size * 1000}", name=f"response header of {size} KB")
        for size in (30, 70, 250, 1000)
    ),
    *(
        intact(
            f"X-Tags: {'a' * size * 1000_000}",
            name=f"response header of {size} MB",
            transports=HTTP1,
        )
        for size in (10, 11)
    ),
    intact(*(f"X-{n}: {'a' * 4000}" for n in range(50)), name="50 response headers of 4 KB"),
    # Keycloak and ASP.NET
    intact(*(f"Set-Cookie: c{n}={'v' * 80}" for n in range(150)), name="150 Set-Cookie headers"),
    intact(*(f"X-{n}: 1" for n in range(2000)), name="2,000 response headers"),
]

TEXT_LENGTH = f"Content-Length: {len(TEXT)}"
COMPRESSION = [
    compressible("a body with a length", TEXT_LENGTH),
    compressible("a body that ends at close"),
    compressible("a repeated length", TEXT_LENGTH, TEXT_LENGTH),
    compressible("chunks and a length", TEXT_LENGTH, CHUNKED, body=chunked(TEXT)),
    compressible("a folded header", TEXT_LENGTH, "Vary: a,", " b"),
    compressible("a range", TEXT_LENGTH, "Content-Range: bytes 0-4999/9000", status=206),
    compressible(
        "chunks with a trailer",
        CHUNKED,
        "Trailer: X-Sum",
        body=chunked(TEXT, "X-Sum: 1"),
        response=Response(body=TEXT, trailers=["X-Sum: 1"]),
    ),
    compressible(
        "a body for HTTP/1.0",
        TEXT_LENGTH,
        request=Request(host=GZIP_HOST, lines=["Accept-Encoding: gzip"], version="HTTP/1.0"),
        transports=HTTP1,
    ),
]

GROUPS = {
    "status lines": STATUS_LINES,
    "response headers": HEADERS,
    "response framing": FRAMING,
    "response sizes": SIZES,
    "compression": COMPRESSION,
}
