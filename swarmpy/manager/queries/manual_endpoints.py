"""Looks up the backends that Endpoints and EndpointSlices give a load balancer."""

import json
from itertools import islice

from swarmpy.core.model.kubernetes.kubernetes_index import (
    ENDPOINTS,
    endpoints_term,
    service_of_endpoints,
)
from swarmpy.core.model.kubernetes.kubernetes_object import key_of
from swarmpy.core.model.task import is_live, is_running, reachable_tasks, should_run
from swarmpy.core.network.manual_endpoints import (
    ADDRESSES_MAX,
    InternalAddresses,
    ManualBackend,
    ManualEndpoint,
    endpoints_in,
)
from swarmpy.pb.objects_pb2 import KubernetesObject, LoadBalancer, Task
from swarmpy.store.view import View


def manual_endpoints(view: View, row: LoadBalancer) -> list[ManualEndpoint]:
    """Return the ready endpoints that clients have listed. A selector overrides Endpoints."""
    stack = view.stacks.find(row.stack_id)
    if stack is None or row.spec.external_name:
        return []
    term = endpoints_term(stack.name, row.spec.name.removeprefix(f"{stack.name}_"))
    ready = (
        endpoint
        for stored in sorted(view.kubernetes_objects.by("term", term), key=key_of)
        if not row.spec.selector or (stored.group, stored.kind) != ENDPOINTS
        for endpoint in endpoints_in(json.loads(stored.json))
        if endpoint.is_ready
    )
    return list(islice(ready, ADDRESSES_MAX))


def manual_backends(
    view: View, row: LoadBalancer, endpoints: list[ManualEndpoint]
) -> list[ManualBackend]:
    """Return those of a load balancer's `manual_endpoints` that may receive traffic now."""
    if not endpoints:
        return []
    own, internal = tasks_by_address(view, row.stack_id), internal_addresses(view)
    nodes, backends = view.nodes.by_id(), []
    for endpoint in endpoints:
        if (task := own.get(endpoint.address)) is None:
            if not internal.why_not_external(endpoint.address):
                backends.append(ManualBackend(endpoint, None))
        elif is_running(task) and should_run(task) and reachable_tasks([task], nodes):
            backends.append(ManualBackend(endpoint, task))
    return backends


def tasks_by_address(view: View, stack_id: str) -> dict[str, Task]:
    """Return the live tasks of a stack, by each of their addresses."""
    return {
        held.address.partition("/")[0]: task
        for service in view.services.by("stack_id", stack_id)
        for task in view.tasks.by("service_id", service.id)
        if is_live(task)
        for held in task.addresses
    }


def internal_addresses(view: View) -> InternalAddresses:
    return InternalAddresses(view.nodes, view.networks, view.load_balancers)


def balancers_of(view: View, stored: KubernetesObject) -> list[LoadBalancer]:
    """Return the load balancer that stored Endpoints or a stored EndpointSlice are for, if any."""
    name = service_of_endpoints(json.loads(stored.json)) if stored.json else ""
    return view.load_balancers.by("name", f"{stored.namespace}_{name}")
