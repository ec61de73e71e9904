"""Prints where this client reaches a deployed stack: at its routes and its published ports."""

import asyncio
import ipaddress
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass

from swarmpy import Client, SyncClient
from swarmpy.cli.output import render
from swarmpy.cli.output.table import align_rows
from swarmpy.client.progress import Progress
from swarmpy.client.transport.targets import SshAddress
from swarmpy.concurrency.task_group import raising_first_error
from swarmpy.core.model.node import is_ready
from swarmpy.core.network.ports import port_runs, protocol_suffix
from swarmpy.core.routes.browser_urls import browser_url, route_urls
from swarmpy.core.routes.role import is_ingress_node
from swarmpy.errors import SwarmPyError
from swarmpy.pb.control_pb2 import RouteSummary
from swarmpy.pb.objects_pb2 import LoadBalancer, Node, Service, Stack
from swarmpy.pb.types_pb2 import PROTOCOL_TCP, PUBLISH_MODE_HOST, PortConfig
from swarmpy.rpc.address import split_address

ROWS_MAX = 6
WEB_SCHEMES = {
    **dict.fromkeys((80, 3000, 4000, 5000, 8000, 8080, 8081, 8888), "http"),
    **dict.fromkeys((443, 8443), "https"),
}
"""By container port. A file does not say what a port speaks, so any other gets no scheme."""

Row = tuple[str, str]
"""An address, and what it leads to."""


@dataclass(frozen=True, slots=True)
class Entrances:
    """The ready nodes, and how this client reaches them."""

    nodes: Sequence[Node]
    connected_host: str
    """The result of `connected_host`."""

    def host_among(self, serving: Sequence[Node]) -> str:
        """Return a host at which one of these nodes is reached, or "" if there is none.

        The connected host is known to work from here, but not which node it is.
        """
        if not serving:
            return ""
        if self.connected_host and len(serving) == len(self.nodes):
            return self.connected_host
        public = (node.spec.public_address for node in serving if node.spec.public_address)
        return next(public, serving[0].status.address)


def show_addresses(
    client: SyncClient, stack: Stack, progress: Progress, nodes: Sequence[Node]
) -> None:
    """Print a row for each address. A failure to read them does not fail the deployment."""
    try:
        rows = client.run(_read_rows(client.client, stack, progress, nodes))
    except SwarmPyError as error:
        render.warn(f"cannot read the addresses of {stack.name}: {error.message}")
        return
    if not rows:
        return
    for line in align_rows(rows[:ROWS_MAX], gap=render.GAP)[0]:
        render.echo(f"  {line}")
    if len(rows) > ROWS_MAX:
        commands = f"swarmpy ingress ls, swarmpy stack services {stack.name}"
        render.echo(f"  and {len(rows) - ROWS_MAX} more: {commands}")


async def _read_rows(
    client: Client, stack: Stack, progress: Progress, nodes: Sequence[Node]
) -> list[Row]:
    address = client.connection.address
    async with raising_first_error() as group:  # together, they take one round trip
        host = group.create_task(asyncio.to_thread(connected_host, address))
        routes = group.create_task(client.routes(stack=stack.name))
        services = group.create_task(client.services(stack=stack.name))
        balancers = group.create_task(client.load_balancers())
    entrances = Entrances(list(filter(is_ready, nodes)), host.result())
    rows = [row for route in routes.result() for row in route_rows(route, entrances)]
    running = {one.service_id: one for one in progress.services if one.running and not one.is_job}
    for service in services.result().services:
        if service.id in running:
            node_ids = {task.node_id for task in running[service.id].tasks}
            rows += service_rows(service, node_ids, entrances)
    for summary in balancers.result():
        if summary.load_balancer.stack_id == stack.id:
            rows += _balancer_rows(summary.load_balancer, entrances)
    return list(dict.fromkeys(rows))


def connected_host(address: str) -> str:
    """Return the host of a connection's address, or "" for a socket, a tunnel or a jump host."""
    if address.startswith("unix:"):
        return ""
    if address.startswith("ssh:"):
        from swarmpy.client.transport.ssh import Ssh  # noqa: PLC0415  other connections do not load it

        ssh = Ssh.for_host(SshAddress.parse(address))
        host = "" if ssh.has_proxy else ssh.config.get("hostname", ssh.address.host)
    else:
        host = split_address(address)[0]
    return "" if _is_loopback(host) else host


def _is_loopback(host: str) -> bool:
    with suppress(ValueError):
        return ipaddress.ip_address(host).is_loopback
    return host == "localhost"


def route_rows(summary: RouteSummary, entrances: Entrances) -> Iterator[Row]:
    """Yield the URLs of a route, with the reason if they may not work yet."""
    spec = summary.route.spec
    # An account that may not list nodes does not learn which of them have an ingress.
    serving = list(filter(is_ingress_node, entrances.nodes)) or entrances.nodes
    if summary.route.retiring or not serving:
        return
    target = ", ".join(dict.fromkeys(one.service for one in spec.backends)) or spec.name
    if summary.troubles:
        target += f" ({summary.troubles[0]})"
    elif spec.tls.acme and not summary.certificates:
        target += " (waiting for its certificate)"
    for label, url in route_urls(spec, serving[0], entrances.host_among(serving)):
        yield url or label, target


def service_rows(service: Service, node_ids: set[str], entrances: Entrances) -> Iterator[Row]:
    """Yield the published ports of a service whose tasks run on `node_ids`."""
    for run in port_runs(service.ports):
        port, nodes = run.first, entrances.nodes
        if port.mode == PUBLISH_MODE_HOST:
            nodes = [node for node in nodes if node.id in node_ids]
        if address := _port_address(port, run.published, nodes, entrances):
            yield address, service.spec.name
    for run in port_runs(service.loopback_ports):
        if address := _port_address(run.first, run.published, entrances.nodes, entrances):
            yield address, f"{service.spec.name} (only on its node)"


def _balancer_rows(balancer: LoadBalancer, entrances: Entrances) -> Iterator[Row]:
    for one in balancer.ports:
        port = PortConfig(protocol=one.protocol, target=one.port, published=one.published)
        if address := _port_address(port, str(one.published), entrances.nodes, entrances):
            yield address, balancer.spec.name


def _port_address(
    port: PortConfig, numbers: str, nodes: Sequence[Node], entrances: Entrances
) -> str:
    """Return a URL or HOST:NUMBERS for a port or range; "" if it is open on none of the nodes."""
    serving = [node for node in nodes if not _is_closed(port, node)]
    if not (port.published and serving):
        return ""
    host = port.address or entrances.host_among(serving)
    is_single_tcp_port = port.protocol == PROTOCOL_TCP and numbers == str(port.published)
    if is_single_tcp_port and port.target in WEB_SCHEMES:
        return browser_url(WEB_SCHEMES[port.target], host, port.published)
    name = f"[{host}]" if ":" in host else host
    return f"{name}:{numbers}{protocol_suffix(port.protocol)}"


def _is_closed(port: PortConfig, node: Node) -> bool:
    """A closed `listener` is the node's own port, which it may have left to this service."""
    return any(
        (closed.protocol, closed.port) == (port.protocol, port.published) and not closed.listener
        for closed in node.status.closed_ports
    )
