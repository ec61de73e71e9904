"""Compares the userspace proxy with HAProxy in TCP mode, on one core each.

Run: python -m bench.network.mesh
"""

import asyncio
import contextlib
import random
import sys
import tempfile
from pathlib import Path

from bench.ingress.__main__ import compare
from bench.ingress.load import CASES
from bench.ingress.peers import CORE, TASKS, Peer, haproxy, program, tasks
from swarmpy.core.network.routing import Endpoint, Listener, RoutingTable
from swarmpy.daemon.clock import SystemClock
from swarmpy.dataplane.mesh import MeshRouter

PORT = 19031
ROUNDS = 7
MEASURED = ("128 B, keep-alive", "10 MiB", "a connection for each request")
HAPROXY_CONFIG = """
global
  nbthread 1
  maxconn 8000
defaults
  mode tcp
  timeout connect 5s
  timeout client 60s
  timeout server 60s
frontend f
  bind 127.0.0.1:{port}
  default_backend b
backend b
  balance leastconn
{servers}
"""


async def serve() -> None:
    """Run the proxy until killed."""
    mesh = MeshRouter("127.0.0.1", SystemClock(), random.Random(1))
    await mesh.start()
    endpoints = tuple(Endpoint("127.0.0.1", port, str(port)) for port in TASKS)
    closed = await mesh.install(RoutingTable({Listener("tcp", PORT): endpoints}))
    assert not closed, closed
    await asyncio.Event().wait()


def main() -> None:
    with contextlib.ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        stack.enter_context(tasks(work))
        router = ("taskset", "-c", CORE, sys.executable, "-m", "bench.network.mesh", "serve")
        ours = Peer("swarmpy", PORT, 0, (stack.enter_context(program(PORT, *router)),))
        reference = stack.enter_context(haproxy(work, HAPROXY_CONFIG))
        print(f"{'CPU for one request, us':38}{'swarmpy':>9}{'haproxy':>9}   relative cost")
        for case in CASES:
            if case.name in MEASURED:
                compare([ours, reference], case, ROUNDS, 1, work)


if __name__ == "__main__":
    asyncio.run(serve()) if sys.argv[1:] == ["serve"] else main()
