"""Untidy responses are repaired, and the access log has the cause of every 502."""

import time

import pytest

from swarmpy.core.routes.reports.stats import merge_reports
from swarmpy.ingress.worker.report import build_report
from swarmpy.pb import http_pb2 as http
from tests.ingress.support.backend import backend, sends
from tests.ingress.support.harness import (
    CLOSED_PORT,
    LAST,
    TIMEOUT_S,
    get,
    run_worker,
    status_of,
    table,
)
from tests.ingress.support.stacks import routed

OK = b"HTTP/1.1 200 OK\r\n"
KEEP = b"GET / HTTP/1.1\r\nHost: x\r\n\r\n"
BODY = b"a\r\r\n\r\nb\n\n"
HEAD = OK + b"X: 1\r\nContent-Length: 9\r\n\r\n"
CHUNKED = b"HTTP/1.1 200 OK\nTransfer-Encoding: chunked\n\n"


@pytest.fixture(scope="module")
def exchange():
    """Return a function that sends requests while the task responds with `pieces`."""
    responses = {"/": None}

    def run(pieces, *requests, closes=False):
        def respond(_seen, sock):
            for piece in pieces:
                sock.sendall(piece)
                time.sleep(0.001)
            return not closes

        responses["/"] = respond
        return router.send(*requests)

    with (
        backend(responses) as task,
        run_worker(table(task.port)) as router,
    ):
        yield run


@pytest.mark.parametrize("ends", range(16))
def test_any_mix_of_line_ends_is_forwarded_with_crlf(exchange, ends):
    lines = HEAD.split(b"\r\n")[:4]
    head = b"".join(line + (b"\n" if ends >> n & 1 else b"\r\n") for n, line in enumerate(lines))
    closing = HEAD[:-2] + b"Connection: close\r\n\r\n"
    assert exchange([head + BODY], KEEP, LAST) == HEAD + BODY + closing + BODY
    assert exchange([head[:-2], head[-2:-1], head[-1:], BODY], LAST) == closing + BODY


def test_informational_responses_upgrades_and_large_bodies_follow_an_lf_head(exchange):
    output = exchange(
        [b"HTTP/1.1 103 Hints\nLink: </a>\n\nHTTP/1.1 200\n\n" + b"\n" * 99999], LAST, closes=True
    )
    head = b"HTTP/1.1 103 Hints\r\nLink: </a>\r\n\r\nHTTP/1.1 200\r\nConnection: close\r\n\r\n"
    assert output == head + b"\n" * 99999
    upgrade = b"GET / HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: x\r\n\r\n"
    output = exchange([b"HTTP/1.1 101 OK\nUpgrade: x\n\na\n"], upgrade, closes=True)
    assert output == b"HTTP/1.1 101 OK\r\nUpgrade: x\r\n\r\na\n"


def test_an_empty_lf_line_ends_the_head_for_the_client_too(exchange):
    output = exchange([OK + b"Content-Length: 0\n\nSet-Cookie: a\r\n\r\n"], LAST)
    assert output == OK + b"Content-Length: 0\r\nConnection: close\r\n\r\n"


@pytest.mark.parametrize(
    ("received", "sent"),
    [
        (b"1\nz\n0\n\n", b"1\r\nz\r\n0\r\n\r\n"),
        (b"01 \t;a=\x01\r\nz\r\n0\r\n\r\n", b"1\r\nz\r\n0\r\n\r\n"),
        (b"0\r\nA: 1\n 2\nSet-Cookie: a\nno colon\nContent-Length: 1\n\n", b"0\r\nA: 1 2\r\n\r\n"),
    ],
)
def test_chunks_and_trailers_are_repaired(exchange, received, sent):
    assert exchange([CHUNKED, received], LAST, closes=True).partition(b"\r\n\r\n")[2] == sent


@pytest.mark.parametrize("body", [b"1\r\naz\r\n0\r\n\r\n", b"0x1\r\nz\r\n0\r\n\r\n"])
def test_an_invalid_chunk_truncates_the_response(exchange, body):
    assert b"z" not in exchange([CHUNKED, body], LAST, closes=True)


LENGTH = b"Content-Length: 2\r\n"
CHUNKS = b"Transfer-Encoding: chunked\r\n"
REPAIRS = {
    "a folded header": (OK + b"A: 1;\r\n\t 2\r\n" + LENGTH, OK + b"A: 1; 2\r\n" + LENGTH),
    "a space before the colon": (OK + b"A : 1\r\n" + LENGTH, OK + b"A: 1\r\n" + LENGTH),
    "an invalid name": (OK + b"A B: 1\r\nno colon\r\n" + LENGTH, OK + LENGTH),
    "a bare CR": (OK + b"A: 1\rB: 2\r\n" + LENGTH, OK + b"A: 1 B: 2\r\n" + LENGTH),
    "an odd status line": (b"HTTP/2.0  200 OK\r\n" + LENGTH, OK + LENGTH),
    "a repeated length": (OK + LENGTH + LENGTH, OK + LENGTH),
    "a length beside chunks": (OK + LENGTH + CHUNKS, OK + CHUNKS),
    "a length beside hidden chunks": (
        OK + LENGTH + b"Transfer-Encoding : chunked\r\n",
        OK + CHUNKS,
    ),
    "a length with 204": (b"HTTP/1.1 204 X\r\n" + LENGTH, b"HTTP/1.1 204 X\r\n"),
}


@pytest.mark.parametrize(("received", "sent"), REPAIRS.values(), ids=REPAIRS.keys())
def test_an_untidy_head_is_repaired_and_its_connection_is_not_reused(received, sent):
    body = b"2\r\nok\r\n0\r\n\r\n" if CHUNKS in sent else b"ok" if LENGTH in sent else b""
    peers = []

    def respond(_seen, sock):
        peers.append(sock.getpeername())
        sock.sendall(received + b"\r\n" + body)
        return True

    with backend({"/": respond}) as task, run_worker(table(task.port)) as router:
        output = router.send(KEEP + LAST)
    assert output == sent + b"\r\n" + body + sent + b"Connection: close\r\n\r\n" + body
    assert len(set(peers)) == 2


def logged_cause(first):
    with run_worker(first) as router:
        assert status_of(router.send(get("/"))) == 502
        deadline = time.monotonic() + TIMEOUT_S
        while not router.router.log._batch.requests and time.monotonic() < deadline:
            time.sleep(0.001)
    [entry] = router.router.log.flush().requests
    return entry.cause


CAUSES = {
    "different lengths": [OK + b"Content-Length: 1\nContent-Length: 2\r\n\r\nab"],
    "not chunked": [OK + b"Transfer-Encoding: gzip\r\n\r\n"],
    "protocol: https": [b"\x15\x03\x01\x00\x02\x02\x46"],
    "status line": [b"SSH-2.0\n\n", b"\n" + HEAD],
    "too long": [OK + b"X: " + bytes(11 << 20)],
    "without Upgrade": [b"HTTP/1.1 101 OK\n\n"],
    "closed the connection": [b"", HEAD],
    "the task sent this status": [b"HTTP/1.1 502 No\r\nContent-Length: 0\r\n\r\n"],
}


@pytest.mark.parametrize(
    ("cause", "number"), [(cause, n) for cause in CAUSES for n in range(len(CAUSES[cause]))]
)
def test_the_cause_of_a_502_is_logged(cause, number):
    with backend({"/": sends(CAUSES[cause][number], close_after=True)}) as task:
        assert cause in logged_cause(table(task.port))


def test_the_log_tells_an_unreachable_task_from_an_unreachable_login():
    assert logged_cause(table(CLOSED_PORT)) == "could not connect to the task"
    route = "{forward_auth: 'http://auth:9091/'}"
    cause = logged_cause(routed(route, web=CLOSED_PORT, auth=CLOSED_PORT))
    assert cause == "the authentication service cannot be reached"


def reported_replies(first, status=502):
    with run_worker(first) as router:
        assert status_of(router.send(get("/"))) == status
    served = build_report(router.router).services[-1]
    assert served.answers == {status // 100: 1}
    return served.local_replies


@pytest.mark.parametrize(
    ("response", "expected"),
    [
        (b"garbage\n\n", {http.GATEWAY_ERROR_INVALID_RESPONSE: 1}),
        (b"\x15\x03\x01\x00\x02\x02\x46", {http.GATEWAY_ERROR_INVALID_RESPONSE: 1}),  # a TLS alert
        (b"", {http.GATEWAY_ERROR_DROPPED: 1}),
        (b"HTTP/1.1 502 No\r\nContent-Length: 0\r\n\r\n", {}),
    ],
)
def test_the_report_counts_the_502s_that_the_router_generated(response, expected):
    with backend({"/": sends(response, close_after=True)}) as task:
        assert reported_replies(table(task.port)) == expected


@pytest.mark.parametrize(
    ("status", "expected"),
    [(200, (0, 0)), (404, (0, 0)), (500, (1, 0)), (502, (1, 0)), (503, (0, 1))],
)
def test_the_report_counts_a_tasks_503_apart_from_its_other_errors(status, expected):
    response = b"HTTP/1.1 %d X\r\nContent-Length: 0\r\n\r\n" % status
    with backend({"/": sends(response)}) as task, run_worker(table(task.port)) as router:
        assert status_of(router.send(get("/"))) == status
    report = merge_reports([build_report(router.router)])
    assert (report.services[-1].task_errors, report.services[-1].task_unavailable) == expected
    assert report.upstreams[0].server_errors == sum(expected)
    assert report.services[-1].task_bad_gateway == (status == 502)


def test_the_report_tells_a_refused_connection_from_other_local_replies():
    assert reported_replies(table(CLOSED_PORT)) == {http.GATEWAY_ERROR_REFUSED: 1}
    assert reported_replies(table(), 503) == {http.GATEWAY_ERROR_UNSPECIFIED: 1}
