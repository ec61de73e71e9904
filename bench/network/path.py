"""Compares direct connections with connections through a virtual IP on one bridge.

The paths are measured in alternating slices so that background load affects both. A ratio is the
median over adjacent slices.
"""

import asyncio
import contextlib
import random
import socket
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from swarmpy.core.network.routing import RoutingTable, Vip
from swarmpy.daemon.clock import SystemClock
from swarmpy.dataplane.mesh import MeshRouter
from swarmpy.dataplane.nftables.router import NftablesRouter
from tests.dataplane.namespaces import NetnsHost

SUBNET = "10.5.0.0/16"
GATEWAY = "10.5.255.254"
SERVER, CLIENT = "10.5.0.1", "10.5.0.2"
VIRTUAL = Vip("10.5.1.0", SUBNET)
PORT = 80
OTHERS = 999
SLICES = 9
PINGS, CONNECTIONS, BULK_BYTES = 3000, 400, 1 << 30


@dataclass(frozen=True, slots=True)
class Figure:
    """One thing measured both ways."""

    what: str
    direct: float
    other: float
    ratio: float


@contextlib.contextmanager
def machines() -> Iterator[tuple[NetnsHost, NetnsHost, NetnsHost]]:
    """Yield a node, and a server and a client on its bridge."""
    node, server, client = NetnsHost("node"), NetnsHost("server"), NetnsHost("client")
    try:
        node.add_bridge("br0", f"{GATEWAY}/16")
        for machine, address in ((server, SERVER), (client, CLIENT)):
            machine.plug(node, "br0", f"to-{address}", f"{address}/16")
        yield node, server, client
    finally:
        for machine in (node, server, client):
            machine.remove()


def measure() -> list[Figure]:
    """Return all figures; 1,000 services are in the table."""
    with machines() as (node, server, client):
        with node.entered():
            asyncio.run(_install())
        with serving(server.name, SERVER):
            return [
                _figure("bulk, GB/s", client, bulk_gb_s),
                _figure("round trip on a kept connection, p50 us", client, round_trip_us),
                _figure("round trips, 1,000/s", client, round_trips_k),
                _figure("new connection, p50 us", client, connect_us),
            ]


@contextlib.contextmanager
def serving(machine: str, address: str) -> Iterator[None]:
    """Run the benchmark server in a namespace."""
    peer = subprocess.Popen(
        ["nsenter", f"--net=/run/netns/{machine}",
         sys.executable, "-m", "bench.network.peer", address, str(PORT)],
        stdout=subprocess.PIPE,
    )  # fmt: skip
    try:
        assert peer.stdout is not None
        peer.stdout.readline()
        yield
    finally:
        peer.kill()
        peer.wait()


async def _install() -> None:
    clock = SystemClock()
    mesh = MeshRouter("0.0.0.0", clock, random.Random(1))
    plane = NftablesRouter(mesh, clock, node=GATEWAY)
    await plane.start()
    others = {
        Vip(f"10.5.{2 + n // 250}.{n % 250}", SUBNET): tuple(f"10.5.9.{k}" for k in range(10))
        for n in range(OTHERS)
    }
    table = RoutingTable(virtual={**others, VIRTUAL: (SERVER,)}, own=frozenset({SERVER}))
    await plane.install(table)
    await plane.settle()
    await plane.close()


def _figure(what: str, client: NetnsHost, work: Callable[[NetnsHost, str], float]) -> Figure:
    return compare(what, lambda: work(client, SERVER), lambda: work(client, VIRTUAL.address))


def compare(what: str, direct: Callable[[], float], other: Callable[[], float]) -> Figure:
    """Measure two ways by turns."""
    direct(), other()  # so that neither has to warm up
    pairs = [(direct(), other()) for _ in range(SLICES)]
    ratio = statistics.median(second / first for first, second in pairs)
    medians = [statistics.median(side) for side in zip(*pairs, strict=True)]
    return Figure(what, medians[0], medians[1], ratio)


def _connect(client: NetnsHost, address: str, mode: bytes) -> socket.socket:
    sock = client.socket()
    sock.setblocking(True)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock.connect((address, PORT))
    sock.sendall(mode)
    return sock


def bulk_gb_s(client: NetnsHost, address: str, size_bytes: int = BULK_BYTES) -> float:
    data = memoryview(bytes(1 << 20))
    with _connect(client, address, b"s") as sock:
        began = time.perf_counter()
        for _ in range(size_bytes // len(data)):
            sock.sendall(data)
        sock.shutdown(socket.SHUT_WR)
        sock.recv(1)
        return size_bytes / (time.perf_counter() - began) / 1e9


def _round_trips(client: NetnsHost, address: str) -> list[float]:
    took = []
    with _connect(client, address, b"p") as sock:
        for _ in range(PINGS):
            began = time.perf_counter()
            sock.sendall(b"?")
            sock.recv(1)
            took.append(time.perf_counter() - began)
    return took


def round_trip_us(client: NetnsHost, address: str) -> float:
    return statistics.median(_round_trips(client, address)) * 1e6


def round_trips_k(client: NetnsHost, address: str) -> float:
    return PINGS / sum(_round_trips(client, address)) / 1e3


def connect_us(client: NetnsHost, address: str) -> float:
    took = []
    sockets = client.inside(lambda: [socket.socket() for _ in range(CONNECTIONS)])
    for sock in sockets:
        began = time.perf_counter()
        sock.connect((address, PORT))
        sock.sendall(b"c")
        sock.recv(1)
        took.append(time.perf_counter() - began)
        sock.close()
    return statistics.median(took) * 1e6
