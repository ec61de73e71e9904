"""Sends GET and POST requests from outside the hosts to each of them. Nothing is retried."""

import contextlib
import http.client
import json
import threading
import time
import uuid
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from swarmpy.system.linux import libc
from tests.e2e.cluster import until
from tests.e2e.hosts import FABRIC, Host

TIMEOUT_S = 120
SLOW_S = 4
CLIENTS = {"GET": (0.1, True), "POST": (0.5, False), "slow POST": (0.1, True)}
"""Kind of request -> the pause between two, and whether the client keeps its connection."""


@dataclass(frozen=True)
class Request:
    client: str
    began_s: float
    duration_s: float
    status: int
    """0 if there was no response."""
    body: str
    order: str | None

    def __str__(self) -> str:
        began = time.strftime("%X", time.localtime(self.began_s))
        return f"{began} {self.client}: {self.status} {self.body[:80]!r} in {self.duration_s:.1f} s"


class Load:
    """One client for each host, site name and kind of request.

    A name of the form NAME:PORT stands for a published port. Its clients connect for each request,
    because a kept connection that bypasses the ingress ends with its task.
    """

    def __init__(self, hosts: Sequence[Host], names: Sequence[str]) -> None:
        self.requests: list[Request] = []
        self._stop = threading.Event()
        self._threads = [
            threading.Thread(
                target=self._send, args=(host, name, kind), name=f"{kind} {name} at {host.name}"
            )
            for host in hosts
            for name in names
            for kind in CLIENTS
        ]

    @contextlib.contextmanager
    def running(self) -> Iterator[Load]:
        for thread in self._threads:
            thread.start()
        try:
            yield self
        finally:
            self._stop.set()
            for thread in self._threads:
                thread.join()
            slowest_s = max((one.duration_s for one in self.requests), default=0)
            failures = self.failures()
            print(
                f"{len(self.requests)} requests, {len(self.orders())} acknowledged POSTs, "
                f"{len(failures)} failed, slowest {slowest_s:.1f} s",
                *failures[:40],
                sep="\n",
            )

    def failures(self) -> list[Request]:
        return [one for one in self.requests if one.status != 200]

    def orders(self) -> set[str]:
        """Return the ids of the orders that were acknowledged."""
        return {one.order for one in self.requests if one.order and one.status == 200}

    def next_responses(self) -> set[tuple[int, str]]:
        """Wait until every fast client has completed a new request. Return the distinct results."""
        now_s = time.time()
        fast = {thread.name for thread in self._threads if not thread.name.startswith("slow")}

        def new() -> list[Request]:
            return [one for one in self.requests if one.began_s > now_s]

        until(lambda: fast <= {one.client for one in new()}, 2 * TIMEOUT_S, "the clients continue")
        return {(one.status, one.body) for one in new()}

    def _send(self, host: Host, name: str, kind: str) -> None:
        with Path(f"/run/netns/{FABRIC}").open("rb") as namespace:
            libc("setns", namespace.fileno(), 0)  # affects only this thread
        client = threading.current_thread().name
        pause_s, keeps_connection = CLIENTS[kind]
        _, _, port = name.partition(":")
        connection = http.client.HTTPConnection(host.address, int(port or 80), timeout=TIMEOUT_S)
        while not self._stop.wait(pause_s):
            order = payload = None
            if kind != "GET":
                order = uuid.uuid4().hex
                payload = json.dumps({"id": order, "duration_s": 0 if kind == "POST" else SLOW_S})
            began_s = time.time()
            try:
                connection.request("POST" if order else "GET", "/", payload, {"Host": name})
                response = connection.getresponse()
                status, body = response.status, response.read().decode()
            except (OSError, http.client.HTTPException) as error:
                status, body = 0, repr(error)
            duration_s = time.time() - began_s
            self.requests.append(Request(client, began_s, duration_s, status, body, order))
            if port or not status or not keeps_connection:
                connection.close()
        connection.close()
