"""A worker that runs short of memory or descriptors closes its slowest clients, and no others."""

import os
import resource

import pytest

from swarmpy.ingress.worker.overload import OverloadGuard
from tests.ingress.limits.test_streams import SWITCH, UPGRADE
from tests.ingress.limits.test_waits import clients_of
from tests.ingress.support.backend import RESPONSE, backend, sends
from tests.ingress.support.harness import get, status_of, table
from tests.ingress.support.stepped import stepped

pytestmark = pytest.mark.slow

UNFINISHED = b"GET / HTTP/1.1\r\nHost: x\r\nCookie: " + b"a" * 60_000


def connect(worker, data=b""):
    """Open a connection one second after the previous one, and return the worker's end of it."""
    before = set(clients_of(worker))
    worker.step(1)
    worker.sockets.enter_context(worker.connect()).sendall(data)
    worker.until(lambda: set(clients_of(worker)) - before)
    [client] = set(clients_of(worker)) - before
    worker.until(lambda: client.buffered_bytes() >= len(data))
    return client


def test_the_oldest_large_heads_are_closed_when_memory_is_short():
    with backend({"/stream": sends(SWITCH)}) as task, stepped(table(task.port)) as worker:
        assert worker.response(worker.request(UPGRADE)) == SWITCH
        small = [*clients_of(worker), connect(worker), connect(worker, b"GET /")]
        large = [connect(worker, UNFINISHED) for _ in range(10)]
        OverloadGuard(worker.router, 4 * len(UNFINISHED) + 1000).check()
        assert [one.is_closed for one in large] == [True] * 6 + [False] * 4
        assert not any(one.is_closed for one in small)
        assert worker.router.refusals == {"slow_client": 6}


def test_a_long_pause_of_a_download_is_charged_for_the_kernels_buffers():
    size = 32 << 20
    with (
        backend({"/": sends(RESPONSE % (size, bytes(size)))}) as task,
        stepped(table(task.port)) as worker,
    ):
        worker.request(get("/"))
        [client] = clients_of(worker)
        worker.until(lambda: client.has_unsent)
        for _ in range(200):  # until the kernel's buffers have stopped growing
            worker.step()
        guard = OverloadGuard(worker.router, 500_000)
        guard.check()
        assert not client.is_closed
        worker.step(61)
        guard.check()
        assert client.is_closed


def test_silent_clients_are_closed_when_descriptors_are_short():
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    responders = {"/stream": sends(SWITCH), "/poll": sends()}
    with backend(responders) as task, stepped(table(task.port)) as worker:
        assert worker.response(worker.request(UPGRADE)) == SWITCH
        worker.request(get("/poll"))
        served = clients_of(worker)
        silent = [connect(worker) for _ in range(40)]
        worker.step(1)
        OverloadGuard(worker.router, 1 << 30).check()
        assert not any(one.is_closed for one in silent)

        lowest_free = os.eventfd(0)
        os.close(lowest_free)
        resource.setrlimit(resource.RLIMIT_NOFILE, (lowest_free + 1, limits[1]))
        try:
            OverloadGuard(worker.router, 1 << 30).check()
            assert status_of(worker.response(worker.request())) == 200
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, limits)
        closed = [one.is_closed for one in silent]
        assert closed[0]
        assert closed == sorted(closed, reverse=True), "the oldest are first"
        assert not any(one.is_closed for one in served)
