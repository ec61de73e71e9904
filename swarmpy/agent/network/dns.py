"""Keeps the node's name server told of what the node knows, and open where its tasks ask."""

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
"""How often it is tried to serve what is not, or what another node of the engine serves now."""


class Names:
    """Works without managers: what they said last stays true, as corrected by neighbours."""

    def __init__(
        self,
        server: NameServer,
        node_id: str,
        address: str,
        networks: Mapping[str, Network],
        *,
        domain: str = DOMAIN,
    ) -> None:
        """`networks` are those that managers told of, and may change."""
        self.on_faults: Callable[[], None] = lambda: None
        """Called when `faults` has changed."""
        self.faults: Mapping[str, str] = {}
        """Network id -> why names are not answered there."""
        self.makes_overlays = False
        """Whether tasks of other nodes can be reached on the overlays of this node's tasks."""
        self.has_virtual_addresses = False
        """Whether this node carries what is sent to services' own addresses."""
        self.has_virtual_ports = False
        """Likewise, of load balancers that name their ports."""
        self.book: Book | None = None
        """What is answered from; None before managers have told."""
        self.tasks: list[Task] = []
        """Those here that may ask."""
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
        """Take in what the node knows of services now; `hosts`: node id -> address."""
        self._services, self._hosts = services, hosts
        self._changed.set()

    def take(self, tasks: Iterable[Task]) -> None:
        """Take in which tasks are here. A network's gateway comes with the first container."""
        self.tasks = [
            task
            for task in tasks
            if task.addresses and TASK_STATE_READY <= task.status.state <= TASK_STATE_RUNNING
        ]
        self._changed.set()

    async def run(self) -> None:
        """Keep the server as it should be, until cancelled."""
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
            return  # not told yet: an empty book would say that there are no names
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
        """Return network id -> address that its containers ask, for those of tasks here."""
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
                log.warning("names_not_served", network=network_id, why=why)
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
