"""Measures the effect of slow clients and route changes on normal clients."""

import asyncio
import contextlib
import http.client
import socket
import statistics
import time
from collections.abc import Awaitable, Callable
from pathlib import Path

from bench.ingress.load import CASES, measure
from bench.ingress.peers import Peer

SLOW = 1000
REQUESTS = 4000
CHANGES = 5


def slowed_by(peer: Peer, rounds: int) -> float:
    """Return a good client's p99 beside slow ones, divided by that without them."""
    return statistics.median(_p99_s(peer, SLOW) / _p99_s(peer, 0) for _ in range(rounds))


def _p99_s(peer: Peer, slow_count: int) -> float:
    """Return the p99 latency while each slow client trickles an unfinished request header."""
    address, took = ("127.0.0.1", peer.port), []
    with contextlib.ExitStack() as stack:
        slow = [stack.enter_context(socket.create_connection(address)) for _ in range(slow_count)]
        for sock in slow:
            sock.sendall(b"GET / HTTP/1.1\r\nX-")
        good = stack.enter_context(contextlib.closing(http.client.HTTPConnection(*address)))
        for number in range(REQUESTS):
            if slow and not number % (REQUESTS // SLOW):
                slow.pop().sendall(b"x")
            began = time.perf_counter()
            good.request("GET", "/128")
            good.getresponse().read()
            took.append(time.perf_counter() - began)
    return statistics.quantiles(took, n=100)[-1]


async def broken_by(change: Callable[[], Awaitable[object]], peer: Peer, work: Path) -> float:
    """Return how many requests on kept connections fail for each change."""
    load = asyncio.create_task(asyncio.to_thread(measure, peer, CASES[0], 3, work))
    for _ in range(CHANGES):
        await asyncio.sleep(0.4)
        await change()
    return (await load).errors / CHANGES
