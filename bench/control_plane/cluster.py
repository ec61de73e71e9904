"""A swarm of three real managers and many simulated agents."""

import asyncio
import sys
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from bench.process_usage import cpu_s
from bench.raft.swarm import Manager, managers
from swarmpy import Client
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import NODE_ROLE_WORKER
from tests.support import builders

TIMEOUT_S = 600.0
FILL_REPLICAS = 100


@dataclass
class Cluster:
    root: Path
    client: Client
    """Connected to the first manager, which starts as the leader."""
    managers: list[Manager]
    reports: asyncio.StreamReader
    """The output of the agents' process."""

    def leader_cpu_s(self) -> float:
        return cpu_s(self.managers[0].process.pid)

    async def wait_for_assignments(self, count: int) -> float:
        """Return the time at which the agents had received `count` tasks."""
        async with asyncio.timeout(TIMEOUT_S):
            while True:
                held, at_s = (await self.reports.readline()).split()
                if int(held) == count:
                    return float(at_s)
                if int(held) > count:
                    raise RuntimeError("agents missed heartbeats, and their tasks were replaced")

    async def fill(self, task_count: int) -> None:
        """Create services with this many tasks in total, and wait until all are assigned."""
        for first in range(0, task_count, FILL_REPLICAS):
            replicas = min(FILL_REPLICAS, task_count - first)
            await self.client.create_service(service(f"filler{first}", replicas))
        await self.wait_for_assignments(task_count)


@asynccontextmanager
async def cluster(agent_count: int) -> AsyncIterator[Cluster]:
    """Yield the swarm once every agent has a session."""
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as root:
        async with managers(Path(root)) as (client, started):
            token = await client.create_token(NODE_ROLE_WORKER, ttl_s=600, uses=agent_count)
            apis = ",".join(manager.settings.api_address for manager in started)
            process = await asyncio.create_subprocess_exec(
                *(sys.executable, "-m", "bench.control_plane.agents"),
                *(started[0].settings.raft_address, apis, token.secret, str(agent_count)),
                stdout=asyncio.subprocess.PIPE,
            )
            assert process.stdout is not None
            try:
                async with asyncio.timeout(TIMEOUT_S):
                    assert (await process.stdout.readline()) == b"connected\n"
                yield Cluster(Path(root), client, started, process.stdout)
            finally:
                process.terminate()
                await process.wait()


def service(name: str, replicas: int) -> ServiceSpec:
    task = builders.task_spec(cpus=0.1, memory_bytes=64 << 20, constraints=["node.role==worker"])
    return builders.service_spec(name, replicas=replicas, task=task)
