"""Applies network policies to the ingress routers, which connect from their nodes' addresses.

The kernel drops only the connections from other nodes, so the result would depend on where a task
runs. A router that the policies do not admit therefore gets the route without backends.
"""

from collections.abc import Iterator, Sequence
from copy import deepcopy

from swarmpy.core.findings.catalogue import traffic
from swarmpy.core.model.labels import labels_of
from swarmpy.core.model.service import is_one_off
from swarmpy.core.network.policy import admits_address, is_selected
from swarmpy.core.routes.auth_address import auth_backends
from swarmpy.core.routes.entry import weighted_backends
from swarmpy.core.routes.role import is_ingress_node
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.http_pb2 import RouteBackend
from swarmpy.pb.objects_pb2 import NetworkPolicy, Node, Route, Service
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def route_for_node(view: View, route: Route, node: Node) -> Route:
    if any(one.covers_routes for one in _denying(view, route, node.status.address)):
        route = deepcopy(route)
        route.spec.ClearField("backends")
        route.spec.ClearField("maintenance_page")
        route.ClearField("previous_backends")
    return route


def policy_problems(view: View, route: Route, nodes: Sequence[Node] = ()) -> Iterator[Finding]:
    """Yield a finding if policies deny a router of `nodes`, by default those of the view."""
    routers = filter(is_ingress_node, nodes or view.nodes) if len(view.network_policies) else ()
    denied = {one.status.address: _denying(view, route, one.status.address) for one in routers}
    if policies := [one for found in denied.values() for one in found]:
        is_closed = any(one.covers_routes for one in policies)
        yield (traffic.ROUTE_DENIED if is_closed else traffic.ROUTE_BYPASSES_POLICY)(
            route.spec.name,
            policies=", ".join(sorted({one.spec.name for one in policies})),
            addresses_text=", ".join(sorted(key for key, found in denied.items() if found)),
        )


def policy_warnings(tx: Transaction, stack_id: str) -> Iterator[Finding]:
    """Yield the effects of a stack's policies on its routes after the transaction."""
    names = ("network_policies", "routes", "load_balancers", "services")
    has_policies = (
        tx.view.network_policies.by("stack_id", stack_id) or tx.network_policies.written()
    )
    if not has_policies or set(names).isdisjoint(tx.changed_tables()):
        return
    after = View()
    for name in names:
        stored, table = tx.view.table(name).by("stack_id", stack_id), tx.table(name)
        for key in sorted({row.id for row in (*stored, *(new for _, new in table.written()))}):
            if row := table.find(key):
                after.table(name).put(key, row)
    for route in after.routes:
        problems = list(policy_problems(after, route, list(tx.view.nodes)))
        yield from problems
        is_open = not (problems or any(one.HasField("ip_allow_list") for one in route.spec.filters))
        if is_open and tx.network_policies.written() and _denying(after, route, ""):
            yield traffic.POLICY_ADMITS_ALL_CLIENTS(route.spec.name)


def _denying(view: View, route: Route, address: str) -> list[NetworkPolicy]:
    """Return the policies of the route's services that the address cannot reach."""
    if not len(view.network_policies):
        return []
    found, serving = [], (one for one, _ in weighted_backends(route.spec.backends))
    for backend in (*serving, *auth_backends(route.spec)):
        for service, port in _targets(view, backend):
            stored = view.network_policies.by("stack_id", service.stack_id)
            own = [one for one in stored if one.spec.limits_ingress and is_selected([one], service)]
            if not any(admits_address(one, address, service, port) for one in own):
                found += own
    return found


def _targets(view: View, backend: RouteBackend) -> list[tuple[Service, int | str]]:
    """Return a backend's services, each with the number or name of its tasks' port."""
    wanted = backend.port or backend.port_name
    for row in view.load_balancers.by("name", backend.service):
        selector = row.spec.selector.items()
        return [
            (one, port.target_name or port.target or port.port)
            for one in (view.services.by("stack_id", row.stack_id) if selector else ())
            if all(labels_of(one.spec.task).get(key) == value for key, value in selector)
            and not is_one_off(one)
            for port in row.spec.ports
            if wanted in {port.port, port.name}
        ]
    return [(one, wanted) for one in view.services.by("name", backend.service)]
