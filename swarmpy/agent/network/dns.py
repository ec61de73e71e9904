"""Keeps the node's DNS server up to date, and listening on the networks of local tasks."""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
from collections.abc import Callable, Iterable, Mapping

import structlog

from swarmpy.core.dns.answer import leads_to_other_ports, same_engine, within_reach
from swarmpy.core.dns.zone import DOMAIN, Book, Page
from swarmpy.core.model.diff import Derived
from swarmpy.core.network.dual_stack import DualStack
from swarmpy.core.network.overlay import gateway_of, is_overlay
from swarmpy.interfaces import NameServer
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from swarmpy.pb.objects_pb2 import Network, Task
from swarmpy.pb.types_pb2 import TASK_STATE_READY, TASK_STATE_RUNNING

log = structlog.get_logger()

CHECK_S = 1.0
"""The interval for retrying gateways that failed or that another node on the engine serves."""


class Names:
    """Works without managers: their last state stays in effect, corrected by gossip."""

    def __init__(
        self,
        server: NameServer,
        node_id: str,
        address: str,
        networks: Mapping[str, Network],
        *,
        domain: str = DOMAIN,
    ) -> None:
        """`networks` are the assigned networks by id, kept up to date by the worker."""
        self.on_faults: Callable[[], None] = lambda: None
        """Called when `errors` has changed."""
        self.faults: Mapping[str, str] = {}
        """Why DNS is not served on a network, by network id."""
        self.makes_overlays = False
        """Whether tasks on other nodes are reachable over overlay networks."""
        self.has_virtual_addresses = False
        """Whether the data plane supports VIPs."""
        self.has_virtual_ports = False
        """Whether it supports the VIPs of load balancers with explicit ports."""
        self.book: Book | None = None
        """The zone being served; None until the managers have sent assignments."""
        self.tasks: list[Task] = []
        """The local tasks that can send queries."""
        self._server = server
        self._node_id = node_id
        self._address = address
        self._networks = networks
        self._domain = domain
        self._services: Mapping[str, ServiceEndpoints] | None = None
        self._pages = Derived[str, ServiceEndpoints, Page](_page)
        self._hosts: Mapping[str, str] = {}
        self._changed = asyncio.Event()

    def follow(self, services: Mapping[str, ServiceEndpoints], hosts: Mapping[str, str]) -> None:
        """Set the current service endpoints, and the node addresses by node id."""
        self._services, self._hosts = services, hosts
        self._changed.set()

    def take(self, tasks: Iterable[Task]) -> None:
        """Set the local tasks. A network's gateway exists only once it has a container."""
        self.tasks = [
            task
            for task in tasks
            if task.addresses and TASK_STATE_READY <= task.status.state <= TASK_STATE_RUNNING
        ]
        self._changed.set()

    async def run(self) -> None:
        """Keep the DNS server up to date until cancelled."""
        while True:
            if self._changed.is_set():
                self._changed.clear()
                self._install()
            gateways = self._gateways()
            await self._server.keep(gateways.keys())
            faults = {
                network_id: why
                for network_id, gateway in gateways.items()
                if (why := await self._server.serve(network_id, gateway))
            }
            self._note(faults)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(CHECK_S if gateways else None):
                    await self._changed.wait()

    def _install(self) -> None:
        if self._services is None or not self._networks:
            return  # no assignments yet: an empty zone would deny that any name exists
        spanning = {
            key
            for key, one in self._networks.items()
            if self.makes_overlays and is_overlay(one.spec)
        }
        here = same_engine(self._node_id, self._address, self._hosts)
        carried = self.has_virtual_addresses, self.has_virtual_ports
        self.book = Book(
            self._pages.of(self._services, spanning, here, *carried).values(),
            self.tasks,
            domain=self._domain,
            dual_stack=DualStack.of(self._networks.values()),
        )
        self._server.install(self.book)

    def _gateways(self) -> dict[str, str]:
        """Return the gateway address of each network with a local task, by network id."""
        return {
            one.network_id: gateway_of(str(ipaddress.ip_interface(one.address).network))
            for task in self.tasks
            for one in task.addresses
            if "/" in one.address
        }

    def _note(self, faults: Mapping[str, str]) -> None:
        if faults == self.faults:
            return
        for network_id, why in faults.items():
            if self.faults.get(network_id) != why:
                log.warning("dns_not_served", network=network_id, reason=why)
        self.faults = faults
        self.on_faults()


def _page(
    _id: str,
    service: ServiceEndpoints,
    spanning: set[str],
    here: set[str],
    addresses: bool,
    ports: bool,
) -> Page:
    with_virtual = addresses or (ports and leads_to_other_ports(service))
    return Page(*within_reach([service], spanning, here, with_virtual=with_virtual))
