"""A steady client on another machine of the hosts' network. It retries nothing."""

from __future__ import annotations

import contextlib
import http.client
import json
import threading
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from swarmpy.linux import libc
from tests.e2e.cluster import until
from tests.e2e.hosts import FABRIC_FILE
from tests.journeys.judge import Orders, Page, Request, Sample

SITE_NAME = "shop.example"
PAUSE_S = 0.2
SAMPLE_SIZE = 8
ERRORS = (OSError, http.client.HTTPException)


class Client:
    """Reads pages over a connection that it reuses, and places each order over a new one."""

    def __init__(self, address: str, port: int, timeout_s: float) -> None:
        self.requests: list[Request] = []
        """In the order in which they ended."""
        self.address, self._port, self._timeout_s = address, port, timeout_s
        self._stop = threading.Event()
        self._threads = ThreadPoolExecutor(3, initializer=_enter_network)

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        with self._threads:
            loops = [self._threads.submit(self._loop, writes=writes) for writes in (False, True)]
            try:
                yield
            finally:
                self._stop.set()
                for loop in loops:
                    loop.result()

    def sample(self) -> Sample:
        """Wait for several new requests of each kind, or for the first that fails."""
        began_s = time.time()
        new: list[Request] = []

        def is_complete() -> bool:
            new[:] = [request for request in self.requests if request.began_s > began_s]
            writes = sum(request.order is not None for request in new)
            return min(writes, len(new) - writes) >= SAMPLE_SIZE or any(one.error for one in new)

        until(is_complete, (SAMPLE_SIZE + 2) * self._timeout_s, "the client sends requests")
        if all(request.page for request in new):
            with contextlib.suppress(*ERRORS):
                return Sample(new, Orders(**self.call("GET", "/orders")))
        return Sample(new)

    def call(self, method: str, path: str) -> Any:
        """Send one request that is not recorded, and return its JSON response."""
        with self._connect() as connection:
            return self._threads.submit(_send, connection, method, path).result()[0]

    def _connect(self) -> contextlib.closing[http.client.HTTPConnection]:
        connection = http.client.HTTPConnection(self.address, self._port, self._timeout_s)
        return contextlib.closing(connection)

    def _loop(self, *, writes: bool) -> None:
        with self._connect() as connection:
            while not self._stop.wait(PAUSE_S):
                order = uuid.uuid4().hex if writes else None
                method, path = ("POST", f"/orders/{order}") if writes else ("GET", "/")
                began_s = time.time()
                try:
                    body, config = _send(connection, method, path, order)
                    page, error = Page(config=config, **body), ""
                except ERRORS as failure:
                    page, error = None, repr(failure)
                self.requests.append(Request(began_s, time.time(), page, order, error))
                if writes or error:
                    connection.close()


def _enter_network() -> None:
    with Path(FABRIC_FILE).open("rb") as namespace:
        libc("setns", namespace.fileno(), 0)  # affects only this thread


def _send(
    connection: http.client.HTTPConnection, method: str, path: str, body: str | None = None
) -> tuple[Any, int]:
    """Return the JSON response and the version of nginx's configuration."""
    connection.request(method, path, body, {"Host": SITE_NAME})
    with connection.getresponse() as response:
        content = response.read()
    if response.status != 200:
        raise http.client.HTTPException(response.status)
    return json.loads(content), int(response.headers["X-Config"])
