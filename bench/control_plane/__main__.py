"""Measures the time from an API call until every agent has its assignments.

    python -m bench.control_plane [--agents 1000] [--tasks 10000] [--services 10] [--network]

The three managers are real daemons that sync to disk. One more process holds all agent sessions and
runs no containers, so only the control plane is measured.
"""

from __future__ import annotations

import argparse
import asyncio
import sys
import tempfile
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from bench.process_usage import children, cpu_s
from bench.raft.swarm import swarm
from swarmpy import Client
from swarmpy.pb.specs_pb2 import NetworkSpec, ServiceSpec
from swarmpy.pb.types_pb2 import NODE_ROLE_WORKER
from swarmpy.testing import builders

GOAL_PER_S = 5000
START_S = 300.0
TIMEOUT_S = 300.0
CLUSTER_ADDRESS, API_ADDRESS = "127.0.0.41:2377", "127.0.0.41:2378"


@asynccontextmanager
async def agents(client: Client, count: int) -> AsyncIterator[asyncio.StreamReader]:
    """Yield the agent process's output once every agent has a session."""
    token = (await client.create_token(NODE_ROLE_WORKER, ttl_s=600, uses=count)).secret
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "bench.control_plane.agents"),
        *(CLUSTER_ADDRESS, API_ADDRESS, token, str(count)),
        stdout=asyncio.subprocess.PIPE,
    )
    assert process.stdout is not None
    try:
        async with asyncio.timeout(START_S):
            assert (await process.stdout.readline()) == b"connected\n"
        yield process.stdout
    finally:
        process.terminate()
        await process.wait()


def service(name: str, replicas: int, network: str = "") -> ServiceSpec:
    task = builders.task_spec(cpus=0.1, memory_bytes=64 << 20, constraints=["node.role==worker"])
    if network:
        task.networks.add(network=network)
    return builders.service_spec(name, replicas=replicas, task=task)


async def wait_for_assignments(reports: asyncio.StreamReader, count: int) -> float:
    """Return the time at which the agents had received `count` tasks."""
    async with asyncio.timeout(TIMEOUT_S):
        while True:
            held, at_s = (await reports.readline()).split()
            if int(held) == count:
                return float(at_s)


async def measure(
    root: Path, agent_count: int, task_count: int, service_count: int, network: str
) -> None:
    async with swarm(root) as client, agents(client, agent_count) as reports:
        if network:
            await client.create_network(NetworkSpec(name=network, subnet="10.64.0.0/12"))
        each = task_count // service_count
        leader, *others = children()
        before_s = {pid: cpu_s(pid) for pid in (leader, *others)}
        began_s = time.monotonic()
        for number in range(service_count):
            await client.create_service(service(f"service{number}", each, network))
        took_s = await wait_for_assignments(reports, each * service_count) - began_s
        used_s = {pid: cpu_s(pid) - before_s[pid] for pid in (leader, *others)}
    print(f"{agent_count} agents, {each * service_count} tasks of {service_count} services")
    print(f"  {took_s:.2f} s, {each * service_count / took_s:,.0f} tasks/s (goal {GOAL_PER_S:,})")
    cpu_us = used_s[leader] / (each * service_count) * 1e6
    print(f"  CPU: {cpu_us:.0f} us a task in the leader, {sum(used_s.values()):.2f} s in all")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--agents", type=int, default=1000)
    parser.add_argument("--tasks", type=int, default=10_000)
    parser.add_argument("--services", type=int, default=10)
    parser.add_argument(
        "--network", action="store_const", const="net", default="", help="each task gets an address"
    )
    args = parser.parse_args()
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as root:
        asyncio.run(measure(Path(root), args.agents, args.tasks, args.services, args.network))


if __name__ == "__main__":
    main()
