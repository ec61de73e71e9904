"""Redirects and maintenance pages, from a Compose file to the response."""

import pytest

from tests.ingress.support.backend import backend
from tests.ingress.support.harness import get, run_worker, status_of
from tests.ingress.support.http2 import Http2
from tests.ingress.support.stacks import routed
from tests.ingress.support.stepped import peek, stepped

PAGE = "maintenance_page: {content: <p>Später</p>}"
BODY = "<p>Später</p>".encode()


@pytest.mark.parametrize(
    ("method", "host", "target", "status", "origin"),
    [
        ("GET", "www.a.example", "/", 301, "http://a.example"),
        ("GET", "WWW.A.example:8000", "/x?next=http://b/&y=%20", 301, "http://a.example:8000"),
        ("POST", "x.old.example", "//b.example/%61%2Fb", 308, "http://a.example"),
    ],
)
def test_a_redirect_replaces_only_the_host(method, host, target, status, origin):
    table = routed("{host: a.example, redirect_from: [www.a.example, '*.old.example']}")
    request = get(target, method=method).replace(b"Host: x", f"Host: {host}".encode())
    with run_worker(table) as worker:
        response = worker.send(request)
    assert status_of(response) == status
    assert f"Location: {origin}{target}\r\n".encode() in response


def test_a_route_without_tasks_sends_its_maintenance_page():
    with run_worker(routed(f"{{{PAGE}, compress: true}}")) as worker:
        head, _, body = worker.send(get("/any")).partition(b"\r\n\r\n")
        assert (status_of(head), body) == (503, BODY)
        assert b"Retry-After: 30\r\nContent-Type: text/html; charset=utf-8" in head
        assert worker.send(get("/", method="HEAD")).endswith(b"\r\n\r\n")
        client = Http2(worker.connect())
        with client.sock:
            assert client.response(client.request("/")).body == BODY


@pytest.mark.parametrize("rule", ["allow: 192.0.2.0/24", "forward_auth: 'http://auth/'"])
def test_access_rules_precede_the_maintenance_page(rule):
    with run_worker(routed(f"{{{PAGE}, {rule}}}")) as worker:
        response = worker.send(get("/"))
    assert status_of(response) >= 400
    assert BODY not in response


@pytest.mark.parametrize("gets_task", [True, False])
def test_a_held_request_gets_the_page_only_if_no_task_arrives(gets_task):
    held = routed(f"{{{PAGE}}}")
    for pool in held.pools.values():
        pool.hold = True
    with backend() as task, stepped(held) as worker:
        client = worker.request()
        worker.step(10)
        assert not peek(client)
        worker.install(routed(f"{{{PAGE}}}", web=task.port if gets_task else 0))
        response = worker.response(client)
    assert status_of(response) == (200 if gets_task else 503)
    assert response.endswith(BODY) != gets_task
