import asyncio
import random

import pytest

from swarmpy.daemon.clock import SystemClock
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER
from swarmpy.raft.transport.tls_network import TlsPeerNetwork
from swarmpy.rpc.cluster_port import ClusterPort
from tests.conformance.identities import SwarmIdentities
from tests.support.conformance.network import PROMISES, Ear, Promise
from tests.support.fakes.network.memory_network import MemoryNetwork
from tests.support.fakes.network.memory_peers import MemoryPeerNetwork
from tests.support.fakes.virtual_loop import run

each_promise = pytest.mark.parametrize("promise", PROMISES, ids=lambda promise: promise.__name__)


@each_promise
def test_memory_peer_network(promise: Promise) -> None:
    async def main(rng: random.Random) -> None:
        network = MemoryNetwork(rng)

        def endpoint(node_id: str) -> Ear:
            network.add_host(node_id)
            address = f"{node_id}:4242"
            return Ear(node_id, address, MemoryPeerNetwork(network, node_id, address))

        await promise(endpoint("m1"), endpoint("m2"))

    run(main, seed=1)


@each_promise
async def test_tls_peer_network(promise: Promise) -> None:
    identities = SwarmIdentities()
    async with asyncio.TaskGroup() as group:
        tasks: list[asyncio.Task[None]] = []
        ports: list[ClusterPort] = []

        def endpoint(node_id: str) -> Ear:
            identity = identities.of(node_id, NODE_ROLE_MANAGER)
            port = ClusterPort(lambda: identity)
            address = port.bind("127.0.0.1:0")
            network = TlsPeerNetwork(node_id, port, SystemClock())
            tasks.extend(group.create_task(part.run()) for part in (port, network))
            ports.append(port)
            return Ear(node_id, address, network)

        await promise(endpoint("m1"), endpoint("m2"))
        for task in tasks:
            task.cancel()
    for port in ports:
        port.close()
