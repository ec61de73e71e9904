"""Addresses in a small subnet are reused without duplicates or leaks."""

import asyncio
import random

import pytest

from swarmpy.core.allocator.addresses import held_addresses
from swarmpy.pb.control_pb2 import (
    CreateNetworkRequest,
    CreateServiceRequest,
    GetServiceRequest,
    ListTasksRequest,
    UpdateServiceRequest,
)
from swarmpy.pb.specs_pb2 import NetworkSpec, ServiceSpec
from tests.support import builders
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm

ADDRESSES = [f"10.9.0.{number}" for number in range(1, 6)]


def on_network(name: str, replicas: int) -> ServiceSpec:
    spec = builders.service_spec(name, replicas=replicas)
    spec.task.networks.add(network="small")
    return spec


@pytest.mark.slow
def test_a_waiting_service_gets_the_addresses_that_another_releases() -> None:
    async def main(_rng: random.Random) -> None:
        async with Swarm(1) as swarm:
            client = swarm.client()
            network = NetworkSpec(name="small", subnet="10.9.0.0/29")
            await client.CreateNetwork(CreateNetworkRequest(spec=network))
            for name, replicas in (("web", 4), ("late", 0)):
                await client.CreateService(CreateServiceRequest(spec=on_network(name, replicas)))
                await asyncio.sleep(10)
            for sizes in ({"web": 3}, {"late": 2, "web": 1}, {"web": 3, "late": 0}):
                for name, replicas in sizes.items():
                    spec = on_network(name, replicas)
                    await client.UpdateService(UpdateServiceRequest(service=name, spec=spec))
                    await asyncio.sleep(10)
                tasks = (await client.ListTasks(ListTasksRequest())).tasks
                allocated = [one.address.removesuffix("/29") for one in held_addresses(tasks)]
                for name in ("web", "late"):
                    service = await client.GetService(GetServiceRequest(service=name))
                    allocated += [one.address for one in service.virtual_addresses]
                assert sorted(allocated) == ADDRESSES

    run(main, seed=1)
