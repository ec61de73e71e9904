"""A steady client on another machine of the hosts' network. It retries nothing."""

import contextlib
import json
import threading
import time
import uuid
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException, HTTPMessage
from pathlib import Path
from typing import Any

from swarmpy.system.linux import libc
from tests.e2e.cluster import until
from tests.e2e.hosts import FABRIC_FILE
from tests.journeys.judge import Orders, Page, Request, Sample

SITE_NAME = "shop.example"
SAMPLE_SIZE = 8
SET_UP_S = 180
ERRORS = (OSError, HTTPException)


class Client:
    """Reads pages over a connection that it reuses, and places each order over a new one.

    A client of another application overrides `_set_up`, `_read`, `_write` and `_list_orders`.
    """

    pause_s = 0.2

    def __init__(self, address: str, port: int, timeout_s: float) -> None:
        self.requests: list[Request] = []
        """In the order in which they ended."""
        self.address, self._port, self._timeout_s = address, port, timeout_s
        self._stop = threading.Event()
        self._writing = threading.Lock()
        self._threads = ThreadPoolExecutor(3, initializer=enter_network)

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        with self._threads:
            self._once(self._set_up, SET_UP_S)
            loops = [self._threads.submit(self._loop, writes=writes) for writes in (False, True)]
            try:
                yield
            finally:
                self._stop.set()
                for loop in loops:
                    loop.result()

    @contextlib.contextmanager
    def only_reading(self) -> Iterator[None]:
        with self._writing:
            yield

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
                return Sample(new, self._once(self._list_orders, self._timeout_s))
        return Sample(new)

    def call(self, method: str, path: str) -> Any:
        """Send one request that is not recorded, and return its JSON response."""
        response = self._once(lambda connection: send(connection, method, path), self._timeout_s)
        return response.json()

    def _set_up(self, connection: HTTPConnection) -> None:
        """Do what a person does once after the installation, such as creating an account."""

    def _read(self, connection: HTTPConnection) -> Page:
        return _page(send(connection, "GET", "/"))

    def _write(self, connection: HTTPConnection, order: str) -> Page:
        return _page(send(connection, "POST", f"/orders/{order}", order))

    def _list_orders(self, connection: HTTPConnection) -> Orders:
        return Orders(**send(connection, "GET", "/orders").json())

    def _once(self, action: Callable[[HTTPConnection], Any], timeout_s: float) -> Any:
        with self._connect(timeout_s) as connection:
            return self._threads.submit(action, connection).result()

    def _connect(self, timeout_s: float) -> contextlib.closing[HTTPConnection]:
        return contextlib.closing(HTTPConnection(self.address, self._port, timeout_s))

    def _loop(self, *, writes: bool) -> None:
        with self._connect(self._timeout_s) as connection:
            while not self._stop.wait(self.pause_s):
                if writes:
                    with self._writing:
                        self._request(connection, uuid.uuid4().hex)
                else:
                    self._request(connection, None)

    def _request(self, connection: HTTPConnection, order: str | None) -> None:
        began_s = time.time()
        try:
            page = self._write(connection, order) if order else self._read(connection)
            error = ""
        except ERRORS as failure:
            page, error = None, repr(failure)
        self.requests.append(Request(began_s, time.time(), page, order, error))
        if order or error:
            connection.close()


@dataclass(frozen=True)
class Response:
    headers: HTTPMessage
    text: str

    def json(self) -> Any:
        try:
            return json.loads(self.text)
        except ValueError:
            raise HTTPException(f"not JSON: {self.text[:200]}") from None


def send(
    connection: HTTPConnection,
    method: str,
    path: str,
    body: str | None = None,
    headers: Mapping[str, str] | None = None,
    status: int = 200,
) -> Response:
    """Raise one of ERRORS unless the response has this status."""
    connection.request(method, path, body, {"Host": SITE_NAME, **(headers or {})})
    with connection.getresponse() as response:
        content = response.read()
    if response.status != status:
        raise HTTPException(response.status)
    return Response(response.headers, content.decode())


def _page(response: Response) -> Page:
    return Page(config=int(response.headers["X-Config"]), **response.json())


def enter_network() -> None:
    with Path(FABRIC_FILE).open("rb") as namespace:
        libc("setns", namespace.fileno(), 0)  # affects only this thread
