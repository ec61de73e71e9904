"""Measures what idle WebSockets cost one worker: `python -m bench.ingress.idle_tunnels`."""

import argparse
import asyncio
import contextlib
import resource
import socket
import ssl
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial

from bench.ingress.__main__ import table
from bench.ingress.load import cpu_ns
from bench.ingress.ours import running
from bench.ingress.tunnel import MESSAGE, TUNNEL_PORT, UPGRADE_REQUEST
from bench.process_usage import rss_mb
from swarmpy.ingress.ports import Port
from tests.ingress.support.certificates import certificate, insecure_context

PORT = 19041
PAGE_REQUEST = b"HEAD /tunnel HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n"
PAGES = 200
IDLE_S = 5
OTHER_DESCRIPTORS = 100


def connect(context: ssl.SSLContext | None) -> socket.socket:
    sock = socket.create_connection(("127.0.0.1", PORT), 60)
    return sock if context is None else context.wrap_socket(sock)


def exchange(sock: socket.socket, request: bytes, expected: bytes) -> None:
    sock.sendall(request)
    response = sock.recv(4096)
    if not response.startswith(expected):
        raise RuntimeError(f"unexpected response: {response!r}")


def page_ms(open_socket: Callable[[], socket.socket]) -> float:
    """Return the median time for a new connection and an ordinary request to the same task."""
    times_ms = []
    for _ in range(PAGES):
        began_s = time.monotonic()
        with open_socket() as sock:
            exchange(sock, PAGE_REQUEST, b"HTTP/1.1 200")
        times_ms.append((time.monotonic() - began_s) * 1000)
    return statistics.median(times_ms)


def measure(worker: int, count: int, open_socket: Callable[[], socket.socket]) -> str:
    before_ms, before_mb = page_ms(open_socket), rss_mb(worker)
    with contextlib.ExitStack() as open_:
        tunnels = []
        for _ in range(count):
            tunnels.append(open_.enter_context(open_socket()))
            exchange(tunnels[-1], UPGRADE_REQUEST, b"HTTP/1.1 101")
        before_ns = cpu_ns((worker,))
        time.sleep(IDLE_S)
        idle_share = (cpu_ns((worker,)) - before_ns) / 1e9 / IDLE_S
        after_ms, added_mb = page_ms(open_socket), rss_mb(worker) - before_mb
        for sock in tunnels:
            exchange(sock, MESSAGE, MESSAGE)
    return (
        f"{added_mb:.0f} MB more, {added_mb * 1024 / count:.1f} KB each; "
        f"{idle_share:.1%} of a core; a page takes {after_ms:.2f} ms instead of {before_ms:.2f}"
    )


async def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--count", type=int, default=10_000)
    _, limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
    count = min(parser.parse_args().count, (limit - OTHER_DESCRIPTORS) // 2)
    task = subprocess.Popen([sys.executable, "-m", "bench.ingress.tunnel"])
    try:
        wait_for_task()
        for name, context in (("plain", None), ("TLS", insecure_context())):
            port = Port(PORT, host="127.0.0.1", is_tls=context is not None)
            async with running([port], table(certificate("bench.example"))) as (_, worker):
                result = await asyncio.to_thread(measure, worker, count, partial(connect, context))
            print(f"{count:,} idle WebSockets, {name}: {result}", flush=True)
    finally:
        task.kill()


def wait_for_task() -> None:
    for _ in range(600):
        with contextlib.suppress(ConnectionRefusedError):
            socket.create_connection(("127.0.0.1", TUNNEL_PORT)).close()
            return
        time.sleep(0.1)
    raise RuntimeError("the task did not start")


if __name__ == "__main__":
    asyncio.run(main())
