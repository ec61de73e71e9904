"""Finds the published ports and routes that lead to a service, with URLs for the browser."""

from swarmpy.core.model.events import port_name
from swarmpy.core.model.labels import labels_of
from swarmpy.core.model.node import is_ready
from swarmpy.core.model.task import is_running
from swarmpy.core.network.ports import port_runs, protocol_suffix
from swarmpy.core.routes.browser_urls import browser_url, route_urls
from swarmpy.dashboard.cache import SwarmState
from swarmpy.dashboard.views import Json
from swarmpy.pb.objects_pb2 import LoadBalancer, Node, Route, Service
from swarmpy.pb.types_pb2 import PUBLISH_MODE_HOST


def endpoints_of(state: SwarmState, service: Service) -> list[Json]:
    """Return a `label` and a `url` for each. The URL is "" if a browser cannot open it."""
    entry = max(state.nodes.values(), key=_preference, default=Node())
    found: dict[str, str] = {}
    for route in routes_of(state, service):
        found.update(route_urls(route.spec, entry, entry.status.address))
    for port in service.ports:
        address = port.address or entry.status.address
        if port.mode == PUBLISH_MODE_HOST:
            task = next(filter(is_running, state.tasks_of(service)), None)
            node = state.nodes.get(task.node_id) if task else None
            address = port.address or (node.status.address if node else "")
        found.update(_port_url(address, port.protocol, port.published, port.target))
    for run in port_runs(service.loopback_ports):  # the browser is rarely on the task's node
        found[f"{run.listen_address}:{run.target}{protocol_suffix(run.first.protocol)}"] = ""
    for balanced in (port for row in balancers_of(state, service) for port in row.ports):
        address = entry.status.address
        found.update(_port_url(address, balanced.protocol, balanced.published, balanced.port))
    return [{"label": label, "url": url} for label, url in found.items()]


def balancers_of(state: SwarmState, service: Service) -> list[LoadBalancer]:
    return [row for row in state.tables["load_balancers"].values() if _selects(row, service)]


def routes_of(state: SwarmState, service: Service) -> list[Route]:
    """Return the routes that lead to a service, directly or through a load balancer."""
    names = {service.spec.name, *(row.spec.name for row in balancers_of(state, service))}
    return [
        route
        for route in state.tables["routes"].values()
        if any(backend.service in names for backend in route.spec.backends)
    ]


def _preference(node: Node) -> tuple[bool, bool, int]:
    return is_ready(node), node.HasField("manager"), -node.created_at_ms


def _selects(balancer: LoadBalancer, service: Service) -> bool:
    selector = balancer.spec.selector
    if not selector or balancer.stack_id != service.stack_id:
        return False
    labels = labels_of(service.spec.task)
    return all(labels.get(key) == value for key, value in selector.items())


def _port_url(address: str, protocol: int, published: int, target: int) -> dict[str, str]:
    if not published:
        return {}
    name = port_name(protocol, target)
    url = browser_url("https" if target == 443 else "http", address, published)
    return {f"{published}:{name.removesuffix('/tcp')}": url if name.endswith("/tcp") else ""}
