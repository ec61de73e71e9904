"""Measures the throughput and latency of a node's DNS server next to a busy control loop.

    .venv/bin/python bench/names.py            prints queries/s and milliseconds

`loop` serves on the control loop and `thread` on a separate one. Another process sends queries
while the control loop is idle, then while it blocks for STALL_MS at a time, half of the time.
"""

import asyncio
import multiprocessing
import random
import socket
import sys
import time
from pathlib import Path

import dns.message

from swarmpy.core.dns.zone import Zone
from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.roles.threads import LoopThread
from swarmpy.dataplane.dns import DnsServer
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints, ServiceMember, ServiceNetwork
from swarmpy.pb.objects_pb2 import NetworkAddress

GATEWAY, CLIENT, PORT = "127.9.255.254", "127.9.0.11", 5399
SERVICES, TASKS = 1000, 10
SECONDS = 3.0
WINDOW = 32
"""Concurrent queries in the throughput test."""
STALL_MS = 20


def build_zone() -> Zone:
    """Return 1,000 services of 10 tasks."""
    return Zone(
        ServiceEndpoints(
            id=f"s{n}",
            name=f"shop_web{n}",
            stack="shop",
            networks=[
                ServiceNetwork(network_id="n", virtual_address=f"127.9.{n // 250}.{n % 250}")
            ],
            members=[
                ServiceMember(
                    task_id=f"t{n}.{m}",
                    addresses=[
                        NetworkAddress(network_id="n", address=f"127.9.{10 + m}.{n % 250}/16")
                    ],
                )
                for m in range(TASKS)
            ],
        )
        for n in range(SERVICES)
    )


def send_queries(results: multiprocessing.Queue[tuple[float, list[float]]]) -> None:
    """Measure throughput under a flood of queries, then the latency of sequential ones."""
    queries = [dns.message.make_query(f"web{n}.shop", "A").to_wire() for n in range(SERVICES)]
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        sock.settimeout(2)
        sock.bind((CLIENT, 0))
        sock.connect((GATEWAY, PORT))
        rng, answers, began = random.Random(1), 0, time.perf_counter()
        for _ in range(WINDOW):
            sock.send(rng.choice(queries))
        while time.perf_counter() - began < SECONDS:
            sock.recv(2000)
            sock.send(rng.choice(queries))
            answers += 1
        rate = answers / (time.perf_counter() - began)
        for _ in range(WINDOW):
            sock.recv(2000)
        waits = []
        began = time.perf_counter()
        while time.perf_counter() - began < SECONDS:
            sent_at = time.perf_counter()
            sock.send(rng.choice(queries))
            sock.recv(2000)
            waits.append((time.perf_counter() - sent_at) * 1000)
            time.sleep(0.002)
    results.put((rate, sorted(waits)))


async def measure(what: str, *, busy: bool) -> None:
    spawn = multiprocessing.get_context("spawn")
    results: multiprocessing.Queue[tuple[float, list[float]]] = spawn.Queue()
    client = spawn.Process(target=send_queries, args=(results,))
    client.start()
    while client.is_alive() and results.empty():
        if busy:
            until = time.perf_counter() + STALL_MS / 1000
            while time.perf_counter() < until:
                sum(range(100))
        await asyncio.sleep(STALL_MS / 1000)
    rate, waits = results.get()
    p50, p99 = waits[len(waits) // 2], waits[len(waits) * 99 // 100]
    print(f"{what:28} {rate:8.0f} queries/s   p50 {p50:6.2f} ms   p99 {p99:6.2f} ms", flush=True)


async def main() -> None:
    for where in ("loop", "thread"):
        server = DnsServer("bench", SystemClock(), random.SystemRandom(), port=PORT)
        began = time.perf_counter()
        server.install(build_zone())
        made_ms = (time.perf_counter() - began) * 1000
        if where == "loop":
            running = asyncio.ensure_future(server.run())
            await asyncio.sleep(0)
            assert await server.serve("n", GATEWAY) == ""
            await _both(where)
            running.cancel()
            await asyncio.gather(running, return_exceptions=True)
        else:
            side = LoopThread("names")
            async with side.running():
                running = asyncio.ensure_future(side.run(server.run()))
                await asyncio.sleep(0.1)
                assert await side.run(server.serve("n", GATEWAY)) == ""
                await _both(where)
                running.cancel()
                await asyncio.gather(running, return_exceptions=True)
    print(f"a zone of {SERVICES} services x {TASKS} tasks: {made_ms:.1f} ms")


async def _both(where: str) -> None:
    await measure(f"{where}, idle", busy=False)
    await measure(f"{where}, busy half the time", busy=True)


if __name__ == "__main__":
    sys.path.insert(0, str(Path(__file__).parents[1]))
    asyncio.run(main())
