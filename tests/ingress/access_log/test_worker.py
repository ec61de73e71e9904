"""Which requests a worker logs, follows and counts."""

import threading

import pytest

from swarmpy.core.routes import refusals
from swarmpy.core.routes.access_log import SLOW_S, TRACE_S, busiest_clients, hide_query_values
from swarmpy.ingress.request_buffer import BUFFER_MAX_BYTES, RequestBuffer
from swarmpy.ingress.worker.access_log import CLIENTS_MAX, ERROR_BURST, FOLLOWED_MAX, AccessLog
from swarmpy.pb.ingress_local_pb2 import IngressRequest, IngressRequests, IngressTrace
from tests.ingress.support.backend import backend, echo
from tests.ingress.support.harness import get, run_worker, table


@pytest.fixture
def log():
    return AccessLog(lambda: 7.0)


def serve(log, count, route_id="r1", status=200, client="192.0.2.1"):
    for _ in range(count):
        if log.should_add(status):
            log.add(route_id, client, status, None, 0.0)


@pytest.mark.parametrize(
    ("query", "shown"),
    [
        (b"", b""),
        (b"?token=secret&page=2", b"?token=***&page=***"),
        (b"?next=/a?b=secret;c=secret", b"?next=***"),
        (b"?secret&c2VjcmV0==", b"?***&***"),
    ],
)
def test_the_values_of_a_query_are_hidden(query, shown):
    assert hide_query_values(b"http://x/a" + query) == b"http://x/a" + shown


def test_an_entry_has_its_route_and_no_value_of_the_query():
    with backend() as task, run_worker(table(task.port)) as worker:
        worker.send(get("/a?token=secret"))
    [entry] = worker.router.log.flush().requests
    assert (entry.route_id, entry.url) == ("r", "http://x/a?token=***")


def test_a_flood_of_errors_is_counted_and_hides_no_error_of_another_route(log):
    serve(log, 1000, status=500)
    serve(log, 1, "r2", 502)
    batch = log.flush()
    assert [one.route_id for one in batch.requests] == ["r1"] * ERROR_BURST + ["r2"]
    assert batch.dropped == {"r1": 1000 - ERROR_BURST}


def test_slow_requests_have_their_own_limit_and_hide_no_error(log):
    for _ in range(1000):
        assert log.should_add(200, is_slow=True)
        log.add("r1", "192.0.2.1", 200, None, 0.0, is_slow=True)
    serve(log, 1, status=502)
    batch = log.flush()
    assert [one.status for one in batch.requests] == [200] * ERROR_BURST + [502]
    assert batch.dropped == {"r1": 1000 - ERROR_BURST}


@pytest.mark.slow
def test_a_slow_request_is_stored_also_if_its_client_leaves_but_a_stream_is_not():
    never_answered, was_closed = threading.Event(), threading.Event()

    def pause():
        threading.Event().wait(SLOW_S + 0.1)

    def late(seen, sock):
        pause()
        return echo(seen, sock)

    def stream(_seen, sock):
        sock.sendall(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n")
        pause()
        return False

    def never(_seen, sock):
        never_answered.set()
        sock.recv(1)
        was_closed.set()
        return False

    responders = {"/late": late, "/stream": stream, "/never": never}
    with backend(responders) as task, run_worker(table(task.port)) as worker:
        worker.send(get("/sampled"))
        with worker.connect() as impatient:
            impatient.sendall(get("/never"))
            assert never_answered.wait(30)
            for path in ("/fast", "/stream", "/late"):
                worker.send(get(path))
        assert was_closed.wait(30)
    stored = {one.url: one for one in worker.router.log.flush().requests}
    assert "http://x/stream" not in stored
    assert (stored["http://x/late"].status, stored["http://x/late"].cause) == (200, "")
    assert stored["http://x/late"].took_s >= SLOW_S
    assert stored["http://x/never"].status == 0
    assert "connection ended" in stored["http://x/never"].cause


def test_each_503_for_a_route_without_tasks_is_logged(log):
    for _ in range(50):
        log.add("r1", "192.0.2.1", 503, refusals.NO_TASK, 0.0)
    assert len(log.flush().requests) == 50


def test_a_followed_route_stores_only_its_sample_and_the_trace_ends_by_itself(log):
    log.trace(IngressTrace(route_ids=["r1"], follow=True), 0.0)
    serve(log, 200)
    serve(log, 100, "r2")
    batch = log.flush()
    assert (len(batch.requests), len(batch.followed), len(batch.clients)) == (3, 198, 0)
    log.expire_traces(TRACE_S)
    serve(log, 1)  # the next sample
    assert not any(log.should_add(200) for _ in range(99))


def test_following_a_flood_is_bounded_and_displaces_no_error(log):
    log.every = 0
    log.trace(IngressTrace(route_ids=["*"], follow=True), 0.0)
    serve(log, FOLLOWED_MAX + 5)
    serve(log, 1, status=500)
    batch = log.flush()
    assert (len(batch.requests), len(batch.followed)) == (1, FOLLOWED_MAX)
    assert batch.missed == {"r1": 5}


def test_the_busiest_client_is_found_among_many_in_bounded_memory(log):
    log.trace(IngressTrace(route_ids=["*"], count_clients=True), 0.0)
    for number in range(2 * CLIENTS_MAX):
        serve(log, 1, client=f"2001:db8::{number:x}")
        serve(log, 1, status=500 if number < 3 else 200)
    counts = log.flush().clients
    assert len(counts) == CLIENTS_MAX + 1
    first, *_, others = listed = busiest_clients(counts)
    assert (first.address, first.requests, first.server_errors) == ("192.0.2.1", 2 * CLIENTS_MAX, 3)
    assert (others.address, sum(one.requests for one in listed)) == ("", 4 * CLIENTS_MAX)


def test_without_a_daemon_the_buffer_is_bounded_and_counts_what_it_drops():
    buffer, entries = RequestBuffer(), [IngressRequest(route_id="r1", url="x" * 4000)] * 10
    for _ in range(200):
        buffer.add(IngressRequests(requests=entries, followed=entries))
    held = buffer.take()
    assert held.ByteSize() < 1.01 * BUFFER_MAX_BYTES
    assert len(held.requests) + held.dropped["r1"] == 2000
    assert buffer.take() is None
