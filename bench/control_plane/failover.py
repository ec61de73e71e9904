"""Measures the recovery from a leader's death, and the restart of that manager.

    python -m bench.control_plane.failover [--agents 1000] [--tasks 10000 100000]

The leader is killed with SIGKILL. A client of another manager then creates a service, and the time
runs until its task has a node. The restart is timed until the manager reports that it is ready.
"""

import argparse
import asyncio
import time
from contextlib import suppress

from bench.control_plane.cluster import TIMEOUT_S, cluster, service
from bench.process_usage import Cost, cpu_s, rss_mb
from bench.raft.swarm import Manager
from bench.report import row, title
from swarmpy import Client
from swarmpy.client.transport.local import LocalClient
from swarmpy.errors import AlreadyExists, SwarmPyError
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN

POLL_S = 0.05


async def schedule_one(client: Client) -> None:
    while True:
        with suppress(SwarmPyError):
            with suppress(AlreadyExists):
                await client.create_service(service("probe", 1))
            while not any(task.node_id for task in await client.tasks(service="probe")):
                await asyncio.sleep(POLL_S)
            return
        await asyncio.sleep(POLL_S)


async def until_ready(manager: Manager) -> None:
    local = LocalClient(manager.settings.socket_path)
    while True:
        with suppress(SwarmPyError):
            status = await asyncio.to_thread(local.status)
            if status is not None and status.ready:
                return
        await asyncio.sleep(POLL_S)


async def measure(agent_count: int, task_count: int) -> None:
    async with cluster(agent_count) as swarm, asyncio.timeout(TIMEOUT_S):
        await swarm.fill(task_count)
        leader, *others = swarm.managers
        title(f"{agent_count} agents, {task_count} tasks")
        row("leader memory (RSS)", f"{rss_mb(leader.process.pid):.0f} MB")
        async with await Client.connect(others[0].address) as client:
            before_s = [cpu_s(other.process.pid) for other in others]
            leader.process.kill()
            began_s = time.monotonic()
            await schedule_one(client)
            used_s = max(cpu_s(o.process.pid) - s for o, s in zip(others, before_s, strict=True))
            cost = Cost(time.monotonic() - began_s, used_s)
            row("leader killed to first scheduling decision", str(cost))
            await swarm.wait_for_assignments(task_count + 1)

            leader.process.wait()
            began_s = time.monotonic()
            leader.restart()
            await until_ready(leader)
            cost = Cost(time.monotonic() - began_s, cpu_s(leader.process.pid))
            row("manager restart to ready", str(cost))
            nodes = (await client.nodes()).nodes
            down = sum(
                n.status.state == NODE_STATE_DOWN and not n.HasField("manager") for n in nodes
            )
            row("workers that are down", str(down), "0")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--agents", type=int, default=1000)
    parser.add_argument("--tasks", type=int, nargs="+", default=[10_000, 100_000])
    args = parser.parse_args()
    for task_count in args.tasks:
        asyncio.run(measure(args.agents, task_count))


if __name__ == "__main__":
    main()
