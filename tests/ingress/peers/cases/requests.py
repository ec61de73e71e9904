"""Untidy and large requests."""

from dataclasses import replace

from tests.ingress.peers.case import (
    HOST,
    HTTP1,
    PRESERVED_HOST,
    Case,
    Difference,
    Request,
    Response,
    Transport,
)
from tests.ingress.peers.cases.responses import CHUNKED, LARGE_BODY
from tests.ingress.peers.clients import expect_exact_lines, send_before_a_page, wait_for_continue
from tests.ingress.peers.messages import chunked, join_lines

HOST_LINE = f"Host: {HOST}"
UPLOAD = Request("PUT", body="ok")
ANY_HOST = Request(host=None)


def get(target: str, **options) -> Case:
    return Case(f"GET {target!a}", Request(target=target), **options)


def with_headers(*lines: str, name: str = "", **options) -> Case:
    return Case(name or f"request with {', '.join(lines)!a}", Request(lines=lines), **options)


def raw(name: str, text: str, request: Request | None = None, **options) -> Case:
    """Return a case that sends `text` over HTTP/1, which must arrive as `request`."""
    return Case(name, request or Request(), raw=text, transports=HTTP1, **options)


def request_line(line: str, request: Request | None = None, **options) -> Case:
    return raw(f"request line {line!a}", join_lines(line, HOST_LINE), request, **options)


def framed(*lines: str, body: str, name: str = "", request: Request = UPLOAD, **options) -> Case:
    """Return an upload of "ok", with these framing headers and this encoded body."""
    text = join_lines("PUT / HTTP/1.1", HOST_LINE, *lines) + body
    return raw(name or f"upload with {', '.join(lines)!a}", text, request, **options)


def chunks(name: str, body: str, **options) -> Case:
    return framed(CHUNKED, body=body, name=f"upload with {name}", **options)


def http2(name: str, *fields: tuple[str, str], request: Request | None = None, **options) -> Case:
    """Return a case that sends `fields` after the method, the scheme and the path."""
    request = request or Request()
    first = [(":method", request.method), (":scheme", "https"), (":path", request.target)]
    options |= {"raw_fields": [*first, *fields], "transports": [Transport.HTTP2]}
    return Case(f"HTTP/2 with {name}", request, **options)


def numbered_lines(count: int) -> list[str]:
    return [f"X-Amz-Meta-{number}: 1" for number in range(count)]


AUTHORITY = (":authority", HOST)
UNNORMALIZED_PATHS = [
    "/plain/https://x.test/a.jpg",  # imgproxy, Thumbor and S3 keys
    "//a",
    "/a/./b",
    "/a/../b",
    "/a/%2e%2e/b",
    "/a%7Eb",  # Java's URLEncoder, in signed URLs
    "/files/a%2Fkey%2Erb",  # GitLab's API
]

TARGETS = [
    get("/"),
    get('/?filter={"a":1}&q=up{job="x"}'),
    get("/a!$&'()*+,=:@~b"),  # OData, npm and Matrix
    get("/?q=\xc3\xa4"),  # curl sends UTF-8 as it is
    get("/?q=100%"),
    get("/?q=%zz&r=%00"),
    get("/?a=1;b=2"),
    get("/?a=b?c=/../d"),
    get("/a?"),  # an empty HTML form
    get("/@scope%2Fname"),  # npm and RabbitMQ
    get("/a%2fb%5Cc"),
    get("/a%00b"),  # etcd and S3 keys
    get("/a%0D%0Ab"),
    get("/a%FFb"),
    get("/a%252Fb"),
    get("/100%"),
    get("/a%u00e4"),
    get("/a;jsessionid=1"),  # Tomcat
    get("/a/..;/b"),
    get("/a%20b%C3%A4"),
    get("/.hidden/..."),
    get("/a#b", arrives_as=[Request(target=one) for one in ("/a#b", "/a%23b", "/a")]),
    get("/a?b#c", arrives_as=[Request(target=one) for one in ("/a?b#c", "/a?b%23c", "/a?b")]),
    get("a"),
    get("?a"),
    *(get(path, difference=Difference.NORMALIZED_PATHS) for path in UNNORMALIZED_PATHS),
    *(
        Case(f"preserved path {path}", Request(target=path, host=PRESERVED_HOST))
        for path in [*UNNORMALIZED_PATHS, "/../a"]
    ),
    get("/public/..;/admin", difference=Difference.AMBIGUOUS_PATHS),
    get("/public/..%5Cadmin", difference=Difference.AMBIGUOUS_PATHS),
    get(
        "/public/..\\admin",
        arrives_as=[Request(target="/public/..\\admin"), Request(target="/public/..%5Cadmin")],
        difference=Difference.AMBIGUOUS_PATHS,
    ),
]

REQUEST_LINES = [
    request_line("GET  / HTTP/1.1"),
    request_line("GET /  HTTP/1.1"),
    request_line("GET / HTTP/1.1 "),
    request_line(" GET / HTTP/1.1"),
    request_line("GET\t/\tHTTP/1.1"),
    request_line("GET / http/1.1"),
    request_line("GET / HTTP/1.2"),
    request_line("GET / HTTP/1.9"),
    request_line("GET / HTTP/1.10"),
    request_line("GET / HTTP/01.1"),
    request_line("GET / HTTP/2.0"),
    request_line("GET / HTTP/0.9"),
    # Clients that are configured to use a proxy send absolute targets.
    request_line("GET http://app.test/ HTTP/1.1"),
    request_line("GET http://app.test HTTP/1.1"),
    request_line("GET HTTP://APP.TEST/ HTTP/1.1"),
    request_line("GET https://app.test/ HTTP/1.1"),
    request_line("GET ws://app.test/ HTTP/1.1"),
    request_line("GET ftp://app.test/ HTTP/1.1"),
    request_line("GET http://app.test?a=/b HTTP/1.1", Request(target="/?a=/b")),
    request_line("GET http://app.test:80/ HTTP/1.1", ANY_HOST),
    request_line("GET http://app.test:8080/ HTTP/1.1", Request(host="app.test:8080")),
    request_line("GET http://other.test/ HTTP/1.1", Request(host="other.test")),
    request_line("GET http://[::1]:8080/ HTTP/1.1", Request(host="[::1]:8080")),
    request_line("GET http://ann:secret@app.test/ HTTP/1.1"),
    request_line("GET http:///a HTTP/1.1", Request(target="/a")),
    request_line("GET http:/a HTTP/1.1", Request(target="/a")),
    raw("absolute target without Host", join_lines("GET http://app.test/ HTTP/1.1")),
    raw("absolute target in HTTP/1.0", join_lines("GET http://app.test/ HTTP/1.0")),
    raw("empty line before a request", "\r\n" + join_lines("GET / HTTP/1.1", HOST_LINE)),
    raw("bare LF before a request", "\n" + join_lines("GET / HTTP/1.1", HOST_LINE)),
    raw("request with bare LF", f"GET / HTTP/1.1\n{HOST_LINE}\n\n"),  # printf | nc
    raw("request with LF and CRLF", f"GET / HTTP/1.1\r\n{HOST_LINE}\nAccept: */*\r\n\n"),
]

METHODS = [
    *(
        Case(f"{method} with a body", Request(method, body="<a/>"))
        for method in ("GET", "DELETE", "OPTIONS", "PROPFIND", "VERSION-CONTROL", "M-SEARCH")
    ),
    *(Case(f"method {method}", Request(method)) for method in ("get", "Post", "TRACK", "PRI")),
    Case("method of 100 letters", Request("A" * 100)),
    Case("POST without a length", Request("POST")),  # curl -X POST
    # A proxy may answer this itself.
    Case("OPTIONS *", Request("OPTIONS", "*"), response=Response(body=None)),
    Case("GET *", Request("GET", "*")),
    Case("TRACE", Request("TRACE"), difference=Difference.METHODS),
    Case("CONNECT to a host", Request("CONNECT", "app.test:443"), transports=HTTP1),
    Case(  # Go's net/rpc
        "CONNECT to a path",
        Request("CONNECT", "/rpc"),
        transports=HTTP1,
        difference=Difference.METHODS,
    ),
]

HOSTS = [
    *(
        Case(f"host {host!a}", Request(host=host))
        for host in (
            *("app.test:8443", "app.test:", "app.test:port", "app.test:99999", "app.test:80:80"),
            *("app.test.", "app..test", ".app.test", "APP.Test", "my_app.test", "*.test"),
            *("xn--bcher-kva.test", "b\xc3\xbccher.test"),
            *("127.0.0.1", "[::1]", "[::1]:80", "::1", "[fe80::1%25eth0]"),
        )
    ),
    *(
        Case(f"host {host!a}", Request(host=host), difference=Difference.AMBIGUOUS_HOSTS)
        for host in ("ann@app.test", "app.test,other.test", "%2Frun%2Fapp.sock")
    ),
    Case("host of 1,000 letters", Request(host="a" * 1000)),
    Case("empty host", Request(host=""), arrives_as=[ANY_HOST], difference=Difference.STRICT_HTTP2),
    Case("HTTP/1.1 without Host", ANY_HOST, transports=HTTP1),
    # HAProxy's httpchk, check_http and keepalived
    Case("HTTP/1.0 without Host", replace(ANY_HOST, version="HTTP/1.0"), transports=HTTP1),
    raw("HTTP/1.0 without any header", join_lines("GET / HTTP/1.0"), ANY_HOST),
    raw("the same Host twice", join_lines("GET / HTTP/1.1", HOST_LINE, HOST_LINE)),
]

HEADERS = [
    with_headers("api_key: 1", "x.trace.id: 2"),
    with_headers("SOAPAction:", "Accept: a/b", "Accept: c/d"),
    with_headers("X-Name: J\xc3\xb6rg", "X-Old: J\xf6rg"),  # tus and Shibboleth
    with_headers("Authorization: Bearer ", transports=HTTP1),
    with_headers("Authorization: Basic YTpi", "Authorization: Bearer a"),
    with_headers("Authorization: Bearer a", client=expect_exact_lines),  # PHP's getallheaders()
    with_headers("Cookie: a=1", "Cookie: b=2"),
    with_headers("X-Value:a", "X-Other:\t b \t"),
    with_headers("X-Request-Id: from-the-client"),  # Nextcloud's client, and PSD2 signatures
    with_headers("Via: 1.1 other", "Max-Forwards: 0", "Priority: u=1", "Early-Data: 1"),
    with_headers("TE: trailers"),  # gRPC
    with_headers("TE: gzip"),
    with_headers("TE: trailers, deflate", "Connection: TE", arrives_as=[Request()]),  # Perl's LWP
    with_headers("Proxy-Authorization: Basic YTpi"),
    with_headers("Proxy-Authenticate: Basic"),
    with_headers("Proxy-Connection: keep-alive"),
    with_headers("Connection: X-Value", "X-Value: 1", transports=HTTP1),
    with_headers("Connection: keep-alive, close", "Keep-Alive: 300", transports=HTTP1),
    with_headers("Connection:", "Upgrade: websocket", transports=HTTP1),
    with_headers("Expect:"),
    with_headers("Expect: 100-Continue"),
    with_headers("Expect: 100-continue, other"),
    with_headers("Expect: 100-continue", "Expect: 100-continue"),
    with_headers("Expect: 200-ok"),
    Case(  # Java, .NET and curl
        "100-continue that the backend ignores",
        replace(UPLOAD, lines=["Expect: 100-continue"]),
        client=wait_for_continue,
        transports=HTTP1,
    ),
    Case(
        "100-continue in HTTP/1.0",
        replace(UPLOAD, lines=["Expect: 100-continue"], version="HTTP/1.0"),
        transports=HTTP1,
    ),
    raw(  # SOAP stacks
        "folded request header",
        join_lines("GET / HTTP/1.1", HOST_LINE, "X-Type: a;", "\t b=c"),
        Request(lines=["X-Type: a; b=c"]),
    ),
    *(
        raw(f"request with the line {line!a}", join_lines("GET / HTTP/1.1", HOST_LINE, line))
        for line in ("no colon", "nocolon", ": no name", "X-Value : 1", "X Value: 1", " ")
    ),
    raw("space before the first header", join_lines("GET / HTTP/1.1", " X-Value: 1", HOST_LINE)),
    Case("X-Forwarded-For is set", arrives_as=[Request(lines=["X-Forwarded-For: 127.0.0.1"])]),
    with_headers("X-Forwarded-For: 192.0.2.1"),
    *(
        with_headers(line, difference=Difference.FORWARDING_HEADERS)
        for line in (
            "X-Forwarded-User: ann",  # oauth2-proxy
            "X-Forwarded-Port: 1",
            "X-Real-IP: 192.0.2.1",
            "Forwarded: for=192.0.2.1",
        )
    ),
    *(
        with_headers(line, difference=Difference.OTHER_HEADERS)
        for line in ("Proxy: http://other.test", "X_Forwarded_User: ann", "Content_Length: 2")
    ),
    with_headers("X_Request_Id: 1", difference=Difference.OTHER_HEADERS),
]

FRAMING = [
    Case("upload of 16 MB", Request("PUT", body=LARGE_BODY)),
    Case(  # git push and docker push
        "chunked upload of 16 MB",
        Request("PATCH", lines=[CHUNKED], body=LARGE_BODY),
        transports=HTTP1,
    ),
    framed(
        "Content-Length: 2", "Content-Length: 2", body="ok", difference=Difference.AMBIGUOUS_FRAMING
    ),
    framed("Content-Length: 2", "Content-Length: 3", body="ok"),
    framed("Content-Length: 2, 2", body="ok"),
    framed("Content-Length: +2", body="ok"),
    framed("Content-Length: 002", body="ok"),
    framed("Content-Length: 00000000000000000002", body="ok"),
    framed("Content-Length:\t2 ", body="ok"),
    framed("Content-Length:", body="", request=Request("PUT")),
    framed("Content-Length:", " 2", body="ok", difference=Difference.AMBIGUOUS_FRAMING),
    framed("Content-Length: 2", "Transfer-Encoding: identity", body="ok"),
    framed("Content-Length: 2", "Transfer-Encoding:", body="ok"),
    framed("Transfer-Encoding: Chunked", body=chunked("ok")),
    framed("Transfer-Encoding: gzip, chunked", body=chunked("ok")),
    framed("Transfer-Encoding: identity, chunked", body=chunked("ok")),
    framed(CHUNKED, CHUNKED, body=chunked("ok")),
    framed(
        CHUNKED, "Content-Length: 2", body=chunked("ok"), difference=Difference.AMBIGUOUS_FRAMING
    ),
    Case(
        "chunked upload in HTTP/1.0",
        replace(UPLOAD, lines=[CHUNKED], version="HTTP/1.0"),
        transports=HTTP1,
    ),
    raw(  # old browsers
        "POST followed by an empty line",
        join_lines("POST / HTTP/1.1", HOST_LINE, "Content-Length: 2") + "ok\r\n",
        Request("POST", body="ok"),
        client=send_before_a_page,
    ),
    chunks("a space after a chunk size", "2 \r\nok\r\n0 \r\n\r\n"),
    chunks("a tab after a chunk size", "2\t\r\nok\r\n0\r\n\r\n"),
    chunks("a space before a chunk size", " 2\r\nok\r\n0\r\n\r\n"),
    chunks("a space before a chunk extension", "2 ;a=1\r\nok\r\n0\r\n\r\n"),
    chunks("a chunk size of 16 digits", "0000000000000002\r\nok\r\n0\r\n\r\n"),
    chunks("a chunk size of 20 digits", "00000000000000000002\r\nok\r\n0\r\n\r\n"),
    chunks("a chunk size with 0x", "0x2\r\nok\r\n0\r\n\r\n"),
    chunks(
        "bare LF after a chunk size", "2\nok\r\n0\n\r\n", difference=Difference.AMBIGUOUS_FRAMING
    ),
    chunks("bare LF after chunk data", "2\r\nok\n0\r\n\r\n"),
    chunks(
        "bare LF after a trailer",
        chunked("ok", "X-Sum: 1\nX-Other: 2"),
        difference=Difference.AMBIGUOUS_FRAMING,
    ),
    chunks("chunk extensions", '2;a=1;b="c d"\r\nok\r\n0;e\r\n\r\n'),  # AWS SDKs
    chunks("a control character in a chunk extension", "2;a=\x01\r\nok\r\n0\r\n\r\n"),
    chunks("a chunk extension of 4 KB", f"2;a={'b' * 4000}\r\nok\r\n0\r\n\r\n"),
    chunks("a chunk extension of 8 KB", f"2;a={'b' * 8000}\r\nok\r\n0\r\n\r\n"),
    chunks(
        "5,000 chunks", "1\r\na\r\n" * 5000 + "0\r\n\r\n", request=Request("PUT", body="a" * 5000)
    ),
    chunks("a trailer without a colon", chunked("ok", "no colon")),
    chunks("a space in a trailer's name", chunked("ok", "X Sum: 1")),
    chunks("a folded trailer", chunked("ok", "X-Sum: 1", " 2")),
    Case("upload with a trailer", replace(UPLOAD, trailers=["X-Amz-Checksum-Crc32: AA=="])),
    # For the following trailers, it is enough that the body arrives.
    *(
        Case(f"upload with {name}", replace(UPLOAD, trailers=trailers), arrives_as=[UPLOAD])
        for name, trailers in {
            "200 trailers": numbered_lines(200),
            "a trailer of 3 KB": [f"X-Sum: {'a' * 3000}"],
            "a trailer of 6 KB": [f"X-Sum: {'a' * 6000}"],
            "the trailer Content-Type": ["Content-Type: a/b"],
            "the trailer Authorization": ["Authorization: Bearer a"],
        }.items()
    ),
    *(
        chunks(f"the undeclared trailer {line!a}", chunked("ok", line))
        for line in ("Host: other.test", "Cookie: a=1")
    ),
    *(
        chunks(
            f"the undeclared trailer {line!a}",
            chunked("ok", line),
            difference=Difference.AMBIGUOUS_FRAMING,
        )
        for line in ("Content-Length: 2", CHUNKED)
    ),
]


def long_url(size_kb: int) -> Case:
    return Case(f"URL of {size_kb} KB", Request(target="/?s=" + "a" * size_kb * 1000))


def long_header(size_kb: int) -> Case:
    line = f"Authorization: Bearer {'A' * size_kb * 1000}"
    return with_headers(line, name=f"header of {size_kb} KB")


def many_headers(count: int, size: int = 1) -> Case:
    lines = [f"X-Amz-Meta-{number}: {'a' * size}" for number in range(count)]
    return with_headers(*lines, name=f"{count} headers with values of length {size}")


BEYOND_HTTP2_LIMITS = [
    long_url(1000),
    long_header(100),
    long_header(1000),
    many_headers(10000),
    many_headers(250, 4000),
]
SIZES = [
    *(long_url(size_kb) for size_kb in (8, 40)),  # SAML, Grafana and Kibana
    *(long_header(size_kb) for size_kb in (16, 40, 64, 1100)),  # Kerberos, with many groups
    *(many_headers(count) for count in (110, 500, 2000)),
    many_headers(30, 4000),
    *(replace(case, transports=HTTP1) for case in BEYOND_HTTP2_LIMITS),
    *(
        replace(
            case,
            name=f"{case.name} in HTTP/2",
            transports=[Transport.HTTP2],
            difference=Difference.STRICT_HTTP2,
        )
        for case in BEYOND_HTTP2_LIMITS
    ),
    *(
        with_headers(
            *(f"Cookie: c{number}=1" for number in range(count)),
            name=f"{count} cookie fields",
            transports=[Transport.HTTP2],
        )
        for count in (130, 1000)
    ),
]

HTTP2_FIELDS = [
    http2("host instead of :authority", ("host", HOST)),
    http2("equal host and :authority", AUTHORITY, ("host", HOST)),
    http2("different host and :authority", AUTHORITY, ("host", "other.test")),
    http2("neither host nor :authority", request=ANY_HOST, difference=Difference.STRICT_HTTP2),
    *(
        http2(
            f"the value {value!a}",
            AUTHORITY,
            ("x-value", value),
            request=Request(lines=[f"X-Value: {value}"]),
            difference=Difference.STRICT_HTTP2,
        )
        for value in ("a ", " a", "a\t", " ")
    ),
    http2("an empty value", AUTHORITY, ("x-value", ""), request=Request(lines=["X-Value:"])),
    http2("an empty te", AUTHORITY, ("te", ""), difference=Difference.STRICT_HTTP2),
    http2("an uppercase name", AUTHORITY, ("X-Value", "1")),
    http2("an empty cookie", AUTHORITY, ("cookie", "")),
    *(
        http2(f"{name}: {value}", AUTHORITY, (name, value))
        for name, value in [
            ("connection", "keep-alive"),
            ("keep-alive", "300"),
            ("proxy-connection", "keep-alive"),
            ("transfer-encoding", "chunked"),
            ("upgrade", "websocket"),
            ("te", "gzip"),
            ("content-length", "0"),
        ]
    ),
    http2("a body without a length", AUTHORITY, request=UPLOAD),
    http2(
        "the same length twice",
        AUTHORITY,
        *[("content-length", "2")] * 2,
        request=UPLOAD,
        difference=Difference.STRICT_HTTP2,
    ),
    http2(
        "a length and a trailer",
        AUTHORITY,
        ("content-length", "2"),
        ("trailer", "x-sum"),
        request=replace(UPLOAD, trailers=["X-Sum: 1"]),
        arrives_as=[UPLOAD],
    ),
    http2(
        "an absolute :path",
        AUTHORITY,
        request=Request(target="https://app.test/"),
        arrives_as=[Request()],
        difference=Difference.STRICT_HTTP2,
    ),
    Case(
        "HTTP/2 with the scheme http",
        raw_fields=[(":method", "GET"), (":scheme", "http"), (":path", "/"), AUTHORITY],
        transports=[Transport.HTTP2],
    ),
]

GROUPS = {
    "targets": TARGETS,
    "request lines": REQUEST_LINES,
    "methods": METHODS,
    "hosts": HOSTS,
    "request headers": HEADERS,
    "request framing": FRAMING,
    "request sizes": SIZES,
    "HTTP/2 fields": HTTP2_FIELDS,
}
