"""Measures listings and a watch of many pods, and how long they delay the leader's other work.

    python -m bench.control_plane.listing [--agents 100] [--tasks 1000 10000]

Needs kubectl, on PATH or in SWARMPY_TEST_KUBECTL. During each step a client commits a small write
every 50 ms. A write passes through the event loop that handles heartbeats, and through Raft, so the
slowest one is an upper bound on the delay of both.
"""

from __future__ import annotations

import argparse
import asyncio
import itertools
import os
import sys
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from bench.control_plane.cluster import TIMEOUT_S, Cluster, cluster, service
from bench.process_usage import timed
from bench.report import row, title

KUBECTL = os.environ.get("SWARMPY_TEST_KUBECTL", "kubectl")
SWARMPY = Path(sys.executable).with_name("swarmpy")
WRITE_INTERVAL_S = 0.05
WATCHED_CHANGES = 10
_numbers = itertools.count()


@asynccontextmanager
async def step(swarm: Cluster, what: str) -> AsyncIterator[None]:
    """Print the block's wall time, the leader's CPU time and the slowest concurrent write."""
    slowest_s, is_done = 0.0, False

    async def write() -> None:
        nonlocal slowest_s
        while not is_done:
            sent_s = time.monotonic()
            await swarm.client.create_config(f"probe{next(_numbers)}", b"x")
            slowest_s = max(slowest_s, time.monotonic() - sent_s)
            await asyncio.sleep(WRITE_INTERVAL_S)

    began_s, before_s = time.monotonic(), swarm.leader_cpu_s()
    async with asyncio.timeout(TIMEOUT_S), asyncio.TaskGroup() as group:
        group.create_task(write())
        yield
        is_done = True
        took_s, used_s = time.monotonic() - began_s, swarm.leader_cpu_s() - before_s
    row(what, f"{took_s:5.2f} s, leader CPU {used_s:5.2f} s, slowest write {slowest_s:.3f} s")


async def watch(swarm: Cluster, environment: dict[str, str], task_count: int) -> None:
    process = await asyncio.create_subprocess_exec(
        *(KUBECTL, "get", "pods", "-A", "--watch", "--no-headers"),
        stdout=asyncio.subprocess.PIPE,
        env=environment,
    )
    assert process.stdout is not None
    try:
        async with step(swarm, "kubectl get pods -A --watch: list and first change"):
            for _ in range(task_count):
                await process.stdout.readline()
            await _change(swarm, process.stdout, "first")
        async with step(swarm, f"the same: {WATCHED_CHANGES} new pods, one after the other"):
            for number in range(WATCHED_CHANGES):
                await _change(swarm, process.stdout, f"watched{number}")
    finally:
        process.terminate()
        await process.communicate()


async def _change(swarm: Cluster, output: asyncio.StreamReader, name: str) -> None:
    await swarm.client.create_service(service(name, 1))
    while name.encode() not in (line := await output.readline()):
        assert line, "kubectl exited"


async def measure(agent_count: int, task_count: int) -> None:
    async with cluster(agent_count) as swarm:
        await swarm.fill(task_count)
        environment = os.environ | {
            "SWARMPY_HOST": swarm.managers[0].address,
            "KUBECONFIG": str(swarm.root / "kubeconfig"),
            "KUBECACHEDIR": str(swarm.root / "cache"),
        }
        server = swarm.managers[0].settings.kubernetes_address
        await asyncio.to_thread(timed, [SWARMPY, "kubeconfig", "--server", server], environment)
        await asyncio.to_thread(timed, [KUBECTL, "get", "namespaces"], environment)
        title(f"{agent_count} agents, {task_count} tasks")
        async with step(swarm, "nothing"):
            await asyncio.sleep(1)
        for name, program in (("kubectl", KUBECTL), ("swarmpy", SWARMPY)):
            async with step(swarm, f"{name} get pods -A"):
                cost = await asyncio.to_thread(timed, [program, "get", "pods", "-A"], environment)
            row("  the command itself", str(cost))
        await watch(swarm, environment, task_count)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--agents", type=int, default=100)
    parser.add_argument("--tasks", type=int, nargs="+", default=[1000, 10_000])
    args = parser.parse_args()
    for task_count in args.tasks:
        asyncio.run(measure(args.agents, task_count))


if __name__ == "__main__":
    main()
