"""Measures the cost of one endpoint update: `python -m bench.network.node`, as root.

Runs a node's networking components in a network namespace. Each service has a virtual IP, a
published port and ten tasks on other nodes, all on one overlay.
"""

import asyncio
import random
import statistics
import time
from collections.abc import Awaitable, Callable
from ipaddress import IPv4Network

from swarmpy.agent.network.dns import DnsSync
from swarmpy.agent.network.gossip_sync import SnapshotApplier
from swarmpy.agent.network.overlays import CHECK_S, OverlaySync
from swarmpy.agent.network.routes import RouteSync
from swarmpy.core.dns.answer import answer
from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.gc_tuning import tune_gc
from swarmpy.dataplane.mesh import MeshRouter
from swarmpy.dataplane.nftables.router import NftablesRouter
from swarmpy.dataplane.overlay.tunnel import Tunnel
from swarmpy.dataplane.overlay.vxlan import VxlanOverlay
from swarmpy.gossip.cache import MembershipCache
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from swarmpy.pb.gossip_local_pb2 import GossipReport
from swarmpy.pb.gossip_pb2 import GOSSIP_STATE_ALIVE
from swarmpy.pb.objects_pb2 import Network, NetworkAddress, Task
from swarmpy.pb.specs_pb2 import NetworkSpec
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from tests.dataplane.namespaces import NetnsHost
from tests.support.fakes.name_server import FakeNameServer

SIZES = (10, 1000)
ENDPOINTS = 10
ROUNDS = 40
HERE = "192.0.2.100"
SUBNET = IPv4Network("10.64.0.0/16")
NETWORK = Network(id="net", subnet=str(SUBNET), vxlan_id=4097, spec=NetworkSpec(encrypted=False))
TASK = Task(id="own", addresses=[NetworkAddress(network_id=NETWORK.id, address=f"{SUBNET[1]}/16")])
TASK.status.state = TASK_STATE_RUNNING


def service(number: int, tasks: int = ENDPOINTS) -> ServiceEndpoints:
    first = 16 * (number + 1)
    endpoints = ServiceEndpoints(id=f"s{number}", name=f"web{number}")
    endpoints.networks.add(network_id=NETWORK.id, virtual_address=str(SUBNET[first]))
    frontend = endpoints.frontends.add()
    frontend.port.published = 2000 + number
    for slot in range(1, tasks + 1):
        task_id, node_id = f"t{number}.{slot}", f"192.0.2.{slot}"
        member = endpoints.members.add(task_id=task_id, node_id=node_id)
        member.addresses.add(network_id=NETWORK.id, address=f"{SUBNET[first + slot]}/16")
        frontend.backends.add(task_id=task_id, node_id=node_id, host=node_id, port=32768 + number)
    return endpoints


class Node:
    def __init__(self, overlay: VxlanOverlay) -> None:
        clock, networks = SystemClock(), {NETWORK.id: NETWORK}
        self.router = NftablesRouter(MeshRouter(HERE, clock, random.Random(1)), clock)
        self.names = DnsSync(FakeNameServer(), "here", HERE, networks)
        self.names.supports_overlays = self.names.has_virtual_addresses = True
        self.names.set_tasks([TASK])
        self.routes = RouteSync(self.router, "here", networks, self.names)
        self.routes.is_synced = True
        self.overlays = OverlaySync(overlay, networks, "here", HERE, clock, lambda: ())
        self.overlays.add_task(TASK)
        self._hearing = SnapshotApplier(self.routes, self.overlays)
        self._seen = MembershipCache()
        report = GossipReport()
        report.sighting.members.add(state=GOSSIP_STATE_ALIVE).member.node_id = "here"
        self._seen.apply(report, 0.0)

    async def dispatch(self, *services: ServiceEndpoints) -> None:
        """Deliver endpoints from the managers and wait for the kernel rules."""
        self.routes.balancers.update((one.id, one) for one in services)
        self.routes.assigned_index += 1
        self.routes.refresh()
        await self.routes.installed_index(self.routes.assigned_index - 1)

    async def gossip(self, *services: ServiceEndpoints) -> None:
        """Deliver endpoints by gossip and wait for the kernel rules and overlay entries."""
        report = GossipReport()
        for one in services:
            for member in one.members:
                put = report.changes.put.add(network_id=NETWORK.id, service_id=one.id)
                put.task_id, put.address = member.task_id, member.addresses[0].address[:-3]
                put.owner_id = put.vxlan_address = member.node_id
        self._seen.apply(report, 0.0)
        self._hearing.apply(self._seen.snapshot(0.0))
        await asyncio.gather(self.dispatch(), self.overlays.ensure_bridges(TASK))

    async def resolve(self, name: str) -> None:
        book = self.names.zone
        assert book is not None
        asker = book.client_scope(NETWORK.id, str(SUBNET[1]))
        assert asker is not None
        answer(book, asker, name, "A")


async def _figures(node: Node, count: int) -> dict[str, float]:
    found: dict[str, list[float]] = {}

    async def timed(
        what: str, work: Awaitable[None], now: Callable[[], float] = time.monotonic
    ) -> None:
        began_s = now()
        await work
        found.setdefault(what, []).append((now() - began_s) * 1e3)

    services = [service(number) for number in range(count)]
    await timed("all endpoints from managers", node.dispatch(*services))
    await timed("all endpoints from gossip", node.gossip(*services))
    for turn in range(ROUNDS):
        await timed(
            "one endpoint from managers", node.dispatch(service(0, ENDPOINTS - 1 + turn % 2))
        )
        await asyncio.sleep(0.02)
    for turn in range(ROUNDS):
        grown = service(turn % 10, ENDPOINTS + 1 + turn // 10)
        await timed("one endpoint from gossip", node.gossip(grown))
        await timed("first DNS query after that", node.resolve("example.org"))
    await timed(
        f"CPU in {2 * CHECK_S:.0f} s of rest", asyncio.sleep(2 * CHECK_S), time.process_time
    )
    return {what: statistics.median(each) for what, each in found.items()}


async def _live(overlay: VxlanOverlay, count: int) -> dict[str, float]:
    node = Node(overlay)
    await node.router.start()
    async with asyncio.TaskGroup() as group:
        parts = (node.routes.run(), node.names.run(), node.overlays.run(), node.router.keep())
        running = [group.create_task(part) for part in parts]
        figures = await _figures(node, count)
        for task in running:
            task.cancel()
    await node.router.close()
    return figures


def measure(count: int) -> dict[str, float]:
    """Return milliseconds, by what took them."""
    machine = NetnsHost("node")
    try:
        machine.add_bridge("lan", f"{HERE}/24")
        with machine.entered():
            overlay = VxlanOverlay("here", HERE, SystemClock(), Tunnel("here", HERE))
            return asyncio.run(_live(overlay, count))
    finally:
        machine.remove()


def main() -> None:
    tune_gc()
    few, many = map(measure, SIZES)
    print(f"{'ms, by number of services':35}{SIZES[0]:9}{SIZES[1]:9}")
    for what in few:
        print(f"{what:35}{few[what]:9.1f}{many[what]:9.1f}")


if __name__ == "__main__":
    main()
