"""Reads cluster settings, the scheduling context and load balancer backends from the store."""

from functools import partial

from swarmpy.core.cluster.dashboard import dashboard_route, port_of
from swarmpy.core.model.labels import first_label
from swarmpy.core.model.service import rules_of
from swarmpy.core.network.balancer import has_labels
from swarmpy.core.network.reserved_ports import ReservedPorts
from swarmpy.core.orchestrator.node_wait import node_wait_ms
from swarmpy.core.routes.other_proxies.own_proxy import proxy_kind
from swarmpy.core.scheduler.context import SchedulingContext, StackLookup
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.pb.objects_pb2 import Cluster, LoadBalancer, Route, Service, Stack, Task
from swarmpy.pb.specs_pb2 import ClusterSpec, StackSpec
from swarmpy.store.view import View


def scheduling_context(view: View) -> SchedulingContext:
    """Return the scheduler's context: the default placement strategy and all services."""
    return SchedulingContext(
        cluster_settings(view).strategy, view.services.by_id(), stack_lookup(view)
    )


def stack_lookup(view: View) -> StackLookup:
    rows = view.services
    return StackLookup(
        view.stacks.find,
        rows.find,
        partial(rows.by, "stack_id"),
        partial(view.tasks.by, "service_id"),
        volume_finder(view),
        lambda service: rows if proxy_kind(service) else rows.by("has_bind_mount", "yes"),
    )


def planned_colocation(view: View, spec: StackSpec) -> Stack:
    """Return a stack's settings for colocation after a deployment, with its id if it exists."""
    old = next(iter(view.stacks.by("name", spec.name)), Stack(id=spec.name))
    services = view.services.by("stack_id", old.id)
    default = old.colocate_by_default or all(rules_of(x.spec).is_kubernetes for x in services)
    colocate = spec.colocate if spec.HasField("colocate") else default
    return Stack(id=old.id, colocate=colocate, colocate_by_default=default)


def cluster_settings(view: View) -> ClusterSpec:
    """Return the cluster settings, or an empty spec before bootstrap."""
    cluster: Cluster | None = next(iter(view.clusters), None)
    return ClusterSpec() if cluster is None else cluster.spec


def served_routes(view: View) -> list[Route]:
    """Return the stored routes, and the dashboard's if it is behind an ingress host."""
    route = dashboard_route(cluster_settings(view).dashboard)
    return [*view.routes, *([] if route is None else [route])]


def selected_tasks(view: View, row: LoadBalancer) -> list[Task]:
    """Return the tasks, in any state, that match a load balancer's selector.

    A stack's load balancer selects only in that stack; a cluster-wide one selects everywhere.
    """
    return [
        task
        for task in view.tasks.by("label", first_label(row.spec.selector))
        if has_labels(row.spec, task) and row.stack_id in {"", _stack_of(view, task)}
    ]


def _stack_of(view: View, task: Task) -> str:
    service = view.services.find(task.service_id)
    return "" if service is None else service.stack_id


def reserved_ports(view: View) -> ReservedPorts:
    """Return the ports that only a cluster administrator may publish."""
    settings = cluster_settings(view)
    dashboard_port = port_of(settings.dashboard) if settings.dashboard.enabled else 0
    return ReservedPorts(view.nodes, settings.reserved_ports, dashboard_port)


def node_wait_of(view: View, service: Service) -> int:
    """Return for how many milliseconds a service's tasks wait for a node that is down."""
    return node_wait_ms(
        service,
        view.tasks.by("service_id", service.id),
        view.cron_jobs.find(service.cron_job_id),
        has_dependents=bool(view.services.among("depends_on", [service.spec.name])),
        has_one_node=len(view.nodes) == 1,
    )
