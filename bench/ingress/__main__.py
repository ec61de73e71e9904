"""Compares the ingress with nginx, HAProxy and Envoy, one core each: `scripts/bench ingress`."""

import argparse
import asyncio
import contextlib
import itertools
import math
import os
import signal
import statistics
import tempfile
from collections.abc import AsyncIterator, Iterator
from functools import partial
from pathlib import Path

from bench.ingress.envoy import PROGRAM, envoy
from bench.ingress.interference import SLOW, broken_by, slowed_by
from bench.ingress.load import CASES, Case, Measurement, measure
from bench.ingress.ours import running
from bench.ingress.peers import CORE, TASKS, Peer, haproxy, nginx, tasks
from bench.ingress.tunnel import TUNNEL_PORT
from swarmpy.core.routes.table import IngressTable
from swarmpy.ingress.http_router import HttpRouter
from swarmpy.ingress.ports import Port
from swarmpy.pb.http_pb2 import (
    HttpMatch,
    HttpRoute,
    PoolShare,
    ServerCertificate,
    Upstream,
    UpstreamPool,
)
from swarmpy.system import watchdog
from tests.ingress.support.certificates import certificate
from tests.release.checkout import environment_for


def table(server_cert: ServerCertificate, version: int = 1) -> IngressTable:
    """Return a table in which each version has a new route, and even versions one task fewer."""
    routes, pools = [], {}
    task_ports = TASKS if version % 2 else TASKS[1:]
    for name, path, ports in ((f"r{version}", "/", task_ports), ("t", "/tunnel", (TUNNEL_PORT,))):
        upstreams = [Upstream(id=str(port), host="127.0.0.1", port=port) for port in ports]
        match, share = HttpMatch(path=path), PoolShare(pool_id=name)
        routes.insert(0, HttpRoute(id=name, name=name, matches=[match], shares=[share]))
        pools[name] = UpstreamPool(id=name, upstreams=upstreams)
    return IngressTable(version=version, routes=routes, pools=pools, certificates=[server_cert])


@contextlib.asynccontextmanager
async def ours(
    server_cert: ServerCertificate, name: str = "swarmpy", port: int = 19021
) -> AsyncIterator[tuple[HttpRouter, Peer]]:
    ports = [Port(port, host="127.0.0.1"), Port(port + 1, host="127.0.0.1", is_tls=True)]
    async with running(ports, table(server_cert)) as (router, worker):
        os.sched_setaffinity(worker, {int(CORE)})
        yield router, Peer(name, port, port + 1, (worker,))


@contextlib.contextmanager
def workers_from(tree: Path) -> Iterator[None]:
    """Make the workers that start in the block run the code of another source tree."""
    before = dict(os.environ)
    os.environ.update(environment_for(tree.resolve()))
    try:
        yield
    finally:
        os.environ.clear()
        os.environ.update(before)


async def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=1)
    parser.add_argument("--only", default="")
    parser.add_argument("--baseline", type=Path, help="a source tree to compare with")
    args = parser.parse_args()
    cases = [case for case in CASES if args.only in case.name]
    server_cert = certificate("bench.example")
    async with contextlib.AsyncExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        (work / "both.pem").write_bytes(server_cert.chain_pem + server_cert.key_pem)
        stack.enter_context(tasks(work))
        router, own = await stack.enter_async_context(ours(server_cert))
        peers = [own, stack.enter_context(nginx(work)), stack.enter_context(haproxy(work))]
        if PROGRAM is not None:
            peers.append(stack.enter_context(envoy(work)))
        if args.baseline:
            watchdog.BLOCKED_LIMIT_S = watchdog.CPU_LIMIT_S = math.inf  # 0.4 sends no heartbeats
            with workers_from(args.baseline):
                _, old = await stack.enter_async_context(ours(server_cert, "baseline", 19031))
            peers.append(old)
        names = "".join(f"{peer.name:>9}" for peer in peers)
        print(f"{'CPU for one request, us':38}{names}   relative cost")
        for case in cases:
            await asyncio.to_thread(compare, peers, case, args.rounds, args.seconds, work)
        if not args.only:
            tables = (table(server_cert, version) for version in itertools.count(2))
            reload = partial(asyncio.to_thread, os.kill, peers[1].pids[0], signal.SIGHUP)
            for peer, change in ((own, lambda: router.install(next(tables))), (peers[1], reload)):
                slowed = await asyncio.to_thread(slowed_by, peer, args.rounds)
                print(f"{peer.name}: beside {SLOW} slow clients p99 is {slowed:.2f} x")
                broken = await broken_by(change, peer, work)
                print(f"{peer.name}: a change of routes fails {broken:.1f} requests")


def compare(peers: list[Peer], case: Case, rounds: int, seconds: int, work: Path) -> None:
    """Measure the proxies alternately, so that background load affects all equally."""
    found: dict[str, list[Measurement]] = {peer.name: [] for peer in peers}
    for peer in peers:
        measure(peer, case, 1, work)
    for _ in range(rounds):
        for peer in peers:
            found[peer.name].append(measure(peer, case, seconds, work))
    cpu = {name: statistics.median(one.cpu_us for one in all_) for name, all_ in found.items()}
    errors = {name: sum(one.errors for one in all_) for name, all_ in found.items()}
    row = "".join(f"{cpu[peer.name]:9.1f}" for peer in peers)
    ratios = ", ".join(
        f"{ratio(found[peer.name], found['swarmpy']):.2f} x ours" for peer in peers[1:]
    )
    failed = f"; ERRORS {errors}" if any(errors.values()) else ""
    print(f"{case.name:38}{row}   {ratios}{failed}", flush=True)


def ratio(other: list[Measurement], own: list[Measurement]) -> float:
    """Compare within each round: a shared machine's speed changes by half between them."""
    return statistics.median(a.cpu_us / b.cpu_us for a, b in zip(other, own, strict=True))


if __name__ == "__main__":
    asyncio.run(main())
