"""Keeps the node's DNS server up to date, and listening on the networks of local tasks."""

import asyncio
import contextlib
import ipaddress
from collections.abc import Callable, Iterable, Mapping

import structlog

from swarmpy.concurrency.ticks import tick_delay_s
from swarmpy.core.dns.answer import reachable_services, remaps_ports, same_engine
from swarmpy.core.dns.zone import DOMAIN, ServiceEntry, Zone
from swarmpy.core.model.diff import DerivedMapping
from swarmpy.core.network.dual_stack import DualStack
from swarmpy.core.network.endpoints import without_canary_tasks
from swarmpy.core.network.overlay import gateway_of, is_overlay
from swarmpy.interfaces import NameServer, PidLookup
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from swarmpy.pb.objects_pb2 import Network, Task
from swarmpy.pb.types_pb2 import TASK_STATE_READY, TASK_STATE_RUNNING

log = structlog.get_logger()

CHECK_S = 1.0
"""The interval for retrying gateways that failed or that another node on the engine serves."""


class DnsSync:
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
        self.on_errors_changed: Callable[[], None] = lambda: None
        """Called when `errors` has changed."""
        self.errors: Mapping[str, str] = {}
        """Why DNS is not served on a network, by network id."""
        self.supports_overlays = False
        """Whether tasks on other nodes are reachable over overlay networks."""
        self.has_virtual_addresses = False
        """Whether the data plane supports VIPs."""
        self.has_virtual_ports = False
        """Whether it supports the VIPs of load balancers with explicit ports."""
        self.pid_of: PidLookup | None = None
        """Set by the agent before `run`."""
        self.zone: Zone | None = None
        """The zone being served; None until the managers have sent assignments."""
        self.tasks: list[Task] = []
        """The local tasks that can send queries."""
        self.serving = asyncio.Event()
        """Set once the first services are served on all gateways that could be opened."""
        self._server = server
        self._node_id = node_id
        self._address = address
        self._networks = networks
        self._domain = domain
        self._services: Mapping[str, ServiceEndpoints] | None = None
        self._records = DerivedMapping[str, ServiceEndpoints, ServiceEntry](_service_records)
        self._hosts: Mapping[str, str] = {}
        self._changed = asyncio.Event()

    def set_services(
        self, services: Mapping[str, ServiceEndpoints], hosts: Mapping[str, str]
    ) -> None:
        """Set the current service endpoints, and the node addresses by node id."""
        self._services, self._hosts = services, hosts
        self._changed.set()

    def set_tasks(self, tasks: Iterable[Task]) -> None:
        """Set the local tasks. A network's gateway exists only once it has a container."""
        self.tasks = [
            task
            for task in tasks
            if task.addresses and TASK_STATE_READY <= task.status.state <= TASK_STATE_RUNNING
        ]
        self._changed.set()

    async def run(self) -> None:
        """Keep the DNS server up to date until cancelled."""
        gateways = self._gateways()
        while True:
            if self._changed.is_set():
                self._changed.clear()
                self._install()
                gateways = self._gateways()
            has_services = self._services is not None
            await self._server.keep(gateways.keys())
            errors = {
                network_id: reason
                for network_id, gateway in gateways.items()
                if (reason := await self._server.serve(network_id, gateway))
            }
            self._set_errors(errors)
            if has_services:
                self.serving.set()
            delay_s = tick_delay_s(asyncio.get_running_loop().time(), CHECK_S)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(delay_s if gateways else None):
                    await self._changed.wait()

    def _install(self) -> None:
        if self._services is None or not self._networks:
            return  # no assignments yet: an empty zone would deny that any name exists
        overlay_ids = {
            key
            for key, item in self._networks.items()
            if self.supports_overlays and is_overlay(item.spec)
        }
        local_nodes = same_engine(self._node_id, self._address, self._hosts)
        vip_support = self.has_virtual_addresses, self.has_virtual_ports
        self.zone = Zone(
            self._records.update(self._services, overlay_ids, local_nodes, *vip_support).values(),
            self.tasks,
            domain=self._domain,
            dual_stack=DualStack.of(self._networks.values()),
        )
        self._server.install(self.zone, self.pid_of)

    def _gateways(self) -> dict[str, str]:
        """Return the gateway address of each network with a local task, by network id."""
        addresses = {
            item.network_id: item.address
            for task in self.tasks
            for item in task.addresses
            if "/" in item.address
        }
        gateways = {}
        for network_id, address in addresses.items():
            # After a restart, the tasks are known before their networks. If the default gateway is
            # the wrong guess, the host lacks that address, and an open listener stays.
            spec = self._networks.get(network_id, Network()).spec
            subnet = str(ipaddress.ip_interface(address).network)
            gateways[network_id] = gateway_of(Network(spec=spec, subnet=subnet))
        return gateways

    def _set_errors(self, errors: Mapping[str, str]) -> None:
        if errors == self.errors:
            return
        for network_id, reason in errors.items():
            if self.errors.get(network_id) != reason:
                log.warning("dns_not_served", network=network_id, reason=reason)
        self.errors = errors
        self.on_errors_changed()


def _service_records(
    _id: str,
    service: ServiceEndpoints,
    overlay_ids: set[str],
    local_nodes: set[str],
    addresses: bool,
    ports: bool,
) -> ServiceEntry:
    # A held service has no task address to return, and its VIP is where connections wait.
    with_virtual = addresses or (ports and (remaps_ports(service) or service.hold_s > 0))
    return ServiceEntry(
        *reachable_services(
            [without_canary_tasks(service)], overlay_ids, local_nodes, with_virtual=with_virtual
        )
    )
