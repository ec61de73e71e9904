"""A worker's report tells a task that hangs from long polls, streams and slow uploads."""

import socket
from contextlib import contextmanager

import pytest

from swarmpy.core.routes.reports.stats import merge_reports
from swarmpy.core.routes.reports.unanswered import SAMPLE_MAX, unanswered_for_s
from swarmpy.ingress.worker.report import build_report
from swarmpy.pb.http_pb2 import BackendPolicy
from tests.ingress.support.backend import backend, sends
from tests.ingress.support.harness import get, status_of, table
from tests.ingress.support.http2 import Http2
from tests.ingress.support.stepped import stepped

UPGRADE = b"GET /socket HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
UPLOAD = b"POST /hang HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\n"
RESPONDERS = {
    "/hang": sends(),
    "/events": sends(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n"),
    "/socket": sends(b"HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"),
}


class Site:
    def __init__(self, worker, task):
        self.worker, self._task = worker, task

    def answer(self):
        assert status_of(self.worker.response(self.worker.request(get("/")))) == 200

    def hang(self):
        """Send a request that the task receives and does not answer."""
        count = len(self._task.requests)
        sock = self.worker.request(get("/hang"))
        self.worker.until(lambda: len(self._task.requests) > count)
        return sock

    def wait(self, duration_s):
        self.worker.step(duration_s)
        for _ in range(3):
            self.worker.step()

    def give_up(self, after_s):
        sock = self.hang()
        self.wait(after_s)
        sock.shutdown(socket.SHUT_RDWR)
        self.wait(0)

    def report(self):
        return build_report(self.worker.router)


@contextmanager
def answering_site(timeout_s=0):
    policy = BackendPolicy(timeout_s=timeout_s)
    with backend(RESPONDERS) as task, stepped(table(task.port, policy=policy)) as worker:
        site = Site(worker, task)
        site.answer()
        site.wait(1)
        yield site


def is_hung(*sites):
    report = merge_reports(site.report() for site in sites)
    return unanswered_for_s(report.pool_answers, ready_for_s=1e6) > 0


@pytest.mark.parametrize("timeout_s", [5, 600])
def test_two_requests_show_a_hang_whatever_the_routes_timeout_is(timeout_s):
    with answering_site(timeout_s) as site:
        site.hang()
        site.wait(26)
        site.hang()
        site.wait(2)
        assert not is_hung(site)
        site.wait(4)
        assert is_hung(site)
        site.wait(3600)
        assert is_hung(site), "a time without requests is no recovery"
        site.answer()
        assert not is_hung(site)


@pytest.mark.parametrize("pause_s", [0, 28])
def test_clients_that_give_up_after_2_s_show_a_hang(pause_s):
    with answering_site() as site:
        for _ in range(30 // (2 + pause_s) + 1):
            assert pause_s == 0 or not is_hung(site)
            site.give_up(after_s=2)
            site.wait(pause_s)
        assert is_hung(site)


def test_the_streams_of_an_http2_connection_show_a_hang():
    with answering_site() as site, site.worker.connect() as sock:
        client = Http2(sock)
        client.request("/hang")
        client.request("/hang")
        for _ in range(20):
            site.wait(0)
        site.wait(31)
        assert is_hung(site)


def test_the_report_of_a_long_hang_is_bounded():
    with answering_site() as site:
        for _ in range(SAMPLE_MAX + 5):
            site.give_up(after_s=5)
        [pool] = site.report().pool_answers
        assert len(pool.unanswered) == SAMPLE_MAX
        assert is_hung(site)


def test_an_idle_service_has_not_hung_although_its_last_clients_left():
    with answering_site() as site:
        site.give_up(after_s=2)
        site.give_up(after_s=2)
        site.wait(3600)
        site.give_up(after_s=0.1)
        assert not is_hung(site)


def test_long_polls_beside_answers_on_any_worker_are_no_hang():
    with answering_site() as polled, answering_site() as other:
        polled.hang()
        polled.hang()
        for site in (polled, other):
            site.wait(100)
        assert is_hung(polled, other)
        other.answer()
        assert not is_hung(polled, other)


def test_a_single_request_is_taken_for_a_long_poll():
    with answering_site() as site:
        site.hang()
        site.wait(300)
        assert not is_hung(site)


@pytest.mark.parametrize("request_head", [get("/events"), UPGRADE], ids=["events", "websocket"])
def test_streams_are_no_hang(request_head):
    with answering_site() as site:
        for sock in [site.worker.request(request_head) for _ in range(3)]:
            assert status_of(site.worker.response(sock)) in {101, 200}
        site.wait(300)
        assert not is_hung(site)


def test_the_wait_of_an_upload_begins_with_its_last_byte():
    with answering_site() as site:
        uploads = [site.worker.request(UPLOAD) for _ in range(3)]
        for _ in range(10):
            for sock in uploads:
                sock.sendall(b"x")
            site.wait(0)
            site.wait(20)
            assert not is_hung(site)
        site.wait(11)
        assert is_hung(site)
