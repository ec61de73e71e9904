"""Measures the time from an API call until every agent has its assignments.

    python -m bench.control_plane [--agents 1000] [--tasks 10000] [--services 10 1000]
                                  [--concurrency 1] [--stack] [--network] [--publish]

The three managers are real daemons that sync to disk. One more process holds all agent sessions and
runs no containers, so only the control plane is measured. Each number of services gets a new swarm.
"""

import argparse
import asyncio
import time

from bench.control_plane.cluster import cluster, service
from bench.report import row, title
from swarmpy.pb.specs_pb2 import NetworkSpec, ServiceSpec, StackSpec

TARGET_PER_S = 5000
QUARTERS = 4


def _spec(args: argparse.Namespace, number: int, replicas: int) -> ServiceSpec:
    spec = service(f"service{number}", replicas)
    if args.network:
        spec.task.networks.add(network="net")
    if args.publish:
        spec.endpoint.ports.add(target=80, published=10_000 + number)
    return spec


async def measure(args: argparse.Namespace, service_count: int) -> float:
    """Print the figures for one number of services, and return the tasks per second."""
    each = args.tasks // service_count
    task_count = each * service_count
    async with cluster(args.agents) as swarm:
        if args.network:
            await swarm.client.create_network(NetworkSpec(name="net", subnet="10.64.0.0/12"))
        specs = (_spec(args, number, each) for number in range(service_count))
        began_s, cpu_s = time.monotonic(), []

        async def create() -> None:
            for spec in specs:
                cpu_s.append(swarm.leader_cpu_s())
                await swarm.client.create_service(spec)

        if args.stack:
            cpu_s.append(swarm.leader_cpu_s())
            await swarm.client.deploy(StackSpec(name="bench", services=specs))
        else:
            await asyncio.gather(*(create() for _ in range(args.concurrency)))
        took_s = await swarm.wait_for_assignments(task_count) - began_s
        used_s = swarm.leader_cpu_s() - cpu_s[0]
    title(f"{args.agents} agents, {task_count} tasks of {service_count} services")
    target = f"{TARGET_PER_S:,} tasks/s" if service_count <= 10 else ""
    row("wall time", f"{took_s:.2f} s, {task_count / took_s:,.0f} tasks/s", target)
    row("leader CPU", f"{used_s:.2f} s, {used_s / task_count * 1e6:.0f} us per task")
    if (size := len(cpu_s) // QUARTERS - 1) >= 20:
        starts = range(0, size * QUARTERS, size)
        costs = (f"{(cpu_s[at + size] - cpu_s[at]) / size * 1000:.1f}" for at in starts)
        row("leader CPU per service, by quarter", f"{', '.join(costs)} ms", "constant")
    return task_count / took_s


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--agents", type=int, default=1000)
    parser.add_argument("--tasks", type=int, default=10_000)
    parser.add_argument("--services", type=int, nargs="+", default=[10])
    parser.add_argument("--concurrency", type=int, default=1, help="CreateService calls in flight")
    parser.add_argument("--stack", action="store_true", help="one DeployStack call instead")
    parser.add_argument("--network", action="store_true", help="each task gets an address")
    parser.add_argument("--publish", action="store_true", help="each service publishes a port")
    args = parser.parse_args()
    first, *others = (asyncio.run(measure(args, count)) for count in args.services)
    if others:
        what = f"rate with {args.services[-1]} services / with {args.services[0]}"
        row(what, f"{others[-1] / first:.2f}", ">= 0.5")


if __name__ == "__main__":
    main()
