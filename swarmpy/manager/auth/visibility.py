"""Decides which objects, and which of their fields, an account sees in listings and watches."""

from collections.abc import Callable, Mapping, Sequence
from functools import cache
from typing import Any

from swarmpy.core.auth.rbac import EVERYTHING, READ, STACK_HISTORY_RESOURCES, USE, Authorizer
from swarmpy.core.auth.resources import RESOURCES, object_permission
from swarmpy.core.model.kubernetes.kubernetes_events import is_event
from swarmpy.core.model.kubernetes.kubernetes_object import TEMPLATE_ANNOTATION, is_secret
from swarmpy.core.model.labels import labels_of
from swarmpy.manager.auth.admission import CALLER
from swarmpy.manager.auth.rbac import namespace_of, permission_for, resource_in
from swarmpy.manager.auth.rules import is_shared_network
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import (
    GetCronJobResponse,
    GetStackResponse,
    ListNodesResponse,
    ListServicesResponse,
    ListStackRevisionsResponse,
    ListStacksResponse,
    MeasureTasksResponse,
    WatchBatch,
    WatchChange,
)
from swarmpy.pb.http_pb2 import RouteSpec
from swarmpy.pb.images_pb2 import ListPushedImagesResponse
from swarmpy.pb.objects_pb2 import (
    KubernetesObject,
    Network,
    Node,
    NodeDescription,
    NodeStatus,
    Volume,
)
from swarmpy.pb.specs_pb2 import NodeSpec
from swarmpy.store.tables import BY_FIELD
from swarmpy.store.view import View

CONTAINER_FIELDS = {
    "services": ("spec.task", "spec.docker", "previous_spec"),
    "tasks": ("spec", "environment", "metadata.annotations"),
    "revisions": ("spec",),
    "cron_jobs": ("spec.job",),
}
"""Table -> fields that hold container specs. Only accounts that may read workloads see them."""
API_ENDPOINT_READS = [
    AccessQuestion(verb=verb, resource=resource, namespace="default", name=name)
    for resource, name in (("endpoints", "kubernetes"), ("endpointslices", ""))
    for verb in READ
]
"""Each of these permissions shows the addresses of the Kubernetes API."""


class Visibility:
    """What one user may read in one view. Its methods change the rows that they are given."""

    def __init__(self, view: View, rights: Authorizer) -> None:
        self.view = view
        self.rights = rights

        @cache
        def may_read(table: str, namespace: str, *, whole: bool) -> bool:
            return any(
                rights.allows(AccessQuestion(verb=verb, resource=name, namespace=namespace))
                for name, resource in RESOURCES.items()
                if table in resource.tables and (resource.is_workload or not whole)
                for verb in READ
            )

        self._may_read = may_read

    def batch(self, batch: WatchBatch, reads: Sequence[AccessQuestion] = ()) -> WatchBatch:
        """Return the visible part of a watch batch.

        Workloads that the user needs only as related objects lack their container specs.

        Raises:
            PermissionDenied: the batch has Secret values, and one of `reads` was revoked.
        """
        rights, visible = self.rights, WatchBatch(index=batch.index, resync=batch.resync)
        visible.changed_at, visible.access_changed = batch.changed_at, batch.access_changed
        visible.cluster_id = batch.cluster_id
        visible.cluster_created_at_ms = batch.cluster_created_at_ms
        may_list_nodes = rights.allows(AccessQuestion(verb="list", resource="nodes"))
        may_find_api = any(map(rights.allows, API_ENDPOINT_READS))
        for change in batch.changes:
            field = change.WhichOneof("row")
            if field is None or field == "removed":
                visible.changes.append(change)  # an id alone reveals nothing
            elif field == "kubernetes_object":
                if is_secret(change.kubernetes_object) and not change.kubernetes_object.redacted:
                    rights.require(reads)
                if _may_read_object(rights, change.kubernetes_object, reads):
                    visible.changes.append(change)
            elif field == "node":
                node = change.node
                visible.changes.append(
                    change
                    if may_list_nodes
                    else WatchChange(node=_node_summary(node, may_find_api=may_find_api))
                )
            elif self._shows_related(BY_FIELD[field].name, getattr(change, field)):
                visible.changes.append(change)
        return visible

    def _shows_related(self, table: str, row: Any) -> bool:
        if table == "stack_revisions":  # a watch omits their specs
            return self._may_read("services", namespace_of(self.view, row), whole=True)
        if self.shows(table, row):
            return True
        if table not in CONTAINER_FIELDS:
            return False
        _hide_containers(table, row)
        return self._may_read(table, namespace_of(self.view, row), whole=False)

    def shows(self, table: str, row: Any) -> bool:
        """Return whether the user may read an object, and clear the fields that it may not."""
        namespace = namespace_of(self.view, row)
        if table == "stacks":
            if not self._may_read("services", namespace, whole=True):
                row.ClearField("source")
            return any(grant.namespace in {"", namespace} for grant in self.rights.grants)
        if table == "routes":
            self.hide_password_hashes(namespace, row.spec, *row.restricted_parts)
        if self._may_read(table, namespace, whole=table in CONTAINER_FIELDS):
            return True
        if table == "networks" and self._may_join(row):
            return True
        resource = resource_in(table, row)
        return resource is not None and self._allows("get", resource, row)

    def hide_password_hashes(self, namespace: str, *routes: RouteSpec) -> None:
        """The users of an Ingress's basic auth are the value of a Secret."""
        if not self._may_read("secrets", namespace, whole=False):
            for item in (item for route in routes for item in route.filters):
                if item.HasField("basic_auth"):
                    item.basic_auth.ClearField("users")

    def _allows(self, verb: str, resource: str, row: Any) -> bool:
        return self.rights.allows(permission_for(self.view, verb, resource, row))

    def _may_join(self, network: Network) -> bool:
        """Return whether the user's workloads may join a network, or have already joined it."""
        if is_shared_network(network):
            return bool(self.rights.grants)
        return self._allows(USE, "networks", network) or any(
            self._may_read("services", namespace_of(self.view, service), whole=True)
            for reference in (network.id, network.spec.name)
            for service in self.view.services.by("network", reference)
        )


def visible_volumes(view: View, volumes: list[Volume]) -> list[Volume]:
    """Return the volumes that the caller of the current request may read."""
    call = CALLER.get()
    if call is None:
        return volumes
    visibility = Visibility(view, call.authorize(view))
    return [row for row in volumes if visibility.shows("volumes", row)]


def _may_read_object(
    rights: Authorizer, row: KubernetesObject, reads: Sequence[AccessQuestion]
) -> bool:
    """Definitions are readable by everyone, because API discovery is built from them.

    An Event is readable by name for those who may change it, because a patch returns it.
    """
    if is_event(row) and any(
        one.verb in {"patch", "update"}
        and one == object_permission(one.verb, row)
        and rights.allows(one)
        for one in reads
    ):
        return True
    is_definition = (row.group, row.kind) == ("apiextensions.k8s.io", "CustomResourceDefinition")
    return is_definition or any(rights.allows(object_permission(verb, row)) for verb in READ)


def _hide_containers(table: str, row: Any) -> None:
    """Clear a workload's container specs. A task keeps its labels, which selectors need."""
    labels = dict(labels_of(row.spec)) if table == "tasks" else {}
    for path in CONTAINER_FIELDS[table]:
        _clear(row, path)
    if table == "services":
        row.spec.annotations.pop(TEMPLATE_ANNOTATION, None)
    if labels:
        row.spec.labels.update(labels)


def _clear(message: Any, path: str) -> None:
    *outer, last = path.split(".")
    for name in outer:
        message = getattr(message, name)
    message.ClearField(last)


def _node_summary(node: Node, *, may_find_api: bool) -> Node:
    """Return what a client needs in order to push images and to follow its own tasks."""
    description, status = node.description, node.status
    summary = Node(
        id=node.id,
        role=node.role,
        in_maintenance=node.in_maintenance,
        spec=NodeSpec(role=node.spec.role, availability=node.spec.availability),
        description=NodeDescription(
            hostname=description.hostname,
            platform=description.platform,
            engine=description.engine.partition(" ")[0],
            protocols=description.protocols,
            capabilities=description.capabilities,
        ),
        status=NodeStatus(
            state=status.state, address=status.address, closed_ports=status.closed_ports
        ),
    )
    if may_find_api and node.manager.kubernetes_address:
        summary.version = node.version  # the resourceVersion of the Endpoints
        summary.manager.kubernetes_address = node.manager.kubernetes_address
    return summary


# --- the responses of unary calls

type ResponseFilter = Callable[[Visibility, Any], None]


def _keep(items: Any, is_kept: Callable[[Any], bool]) -> None:
    """Remove the other items from a repeated field."""
    kept = list(filter(is_kept, items))
    if len(kept) < len(items):
        del items[:]
        items.extend(kept)


def _listing(table: str, inner: str = "") -> ResponseFilter:
    """Filter the field that is named like the table. `inner` is the row's field in a summary."""
    return lambda user, response: _keep(
        getattr(response, table),
        lambda item: user.shows(table, getattr(item, inner) if inner else item),
    )


def _nodes(user: Visibility, response: ListNodesResponse) -> None:
    if not user.rights.allows(EVERYTHING):
        response.Clear()


def _services(user: Visibility, response: ListServicesResponse) -> None:
    _listing("services")(user, response)
    ids = {row.id for row in response.services}
    _keep(response.tallies, lambda tally: tally.service_id in ids)


def _stacks(user: Visibility, response: ListStacksResponse) -> None:
    _listing("stacks", "stack")(user, response)
    for summary in response.stacks:
        read_history = (
            AccessQuestion(verb="list", resource=resource, namespace=summary.stack.name)
            for resource in STACK_HISTORY_RESOURCES
        )
        if not all(map(user.rights.allows, read_history)):
            summary.ClearField("last_deployment")


def _stack(user: Visibility, response: GetStackResponse) -> None:
    if not user.shows("stacks", response.stack):
        response.Clear()
    for table in ("services", "tasks"):
        _listing(table)(user, response)


def _stack_revisions(user: Visibility, response: ListStackRevisionsResponse) -> None:
    for revision in response.revisions:
        for route in revision.spec.routes:
            user.hide_password_hashes(revision.spec.name, route)


def _cron_job(user: Visibility, response: GetCronJobResponse) -> None:
    _keep(response.runs, lambda run: user.shows("services", run))


def _usage(user: Visibility, response: MeasureTasksResponse) -> None:
    tasks = user.view.tasks
    _keep(
        response.uses,
        lambda use: use.task_id in tasks and user.shows("tasks", tasks.get(use.task_id)),
    )


def _images(user: Visibility, response: ListPushedImagesResponse) -> None:
    _keep(
        response.images,
        lambda image: user.rights.allows(
            AccessQuestion(verb="list", resource="images", namespace=image.namespace)
        ),
    )
    _keep(response.used_ids, {image.id for image in response.images}.__contains__)


RESPONSE_FILTERS: Mapping[str, ResponseFilter] = {
    "ListNodes": _nodes,
    "ListStacks": _stacks,
    "GetStack": _stack,
    "ListStackRevisions": _stack_revisions,
    "ListServices": _services,
    "ListTasks": _listing("tasks"),
    "MeasureTasks": _usage,
    "ListCronJobs": _listing("cron_jobs", "cron_job"),
    "GetCronJob": _cron_job,
    "ListConfigs": _listing("configs"),
    "ListSecrets": _listing("secrets"),
    "ListNetworks": _listing("networks"),
    "ListVolumes": _listing("volumes", "volume"),
    "ListLoadBalancers": _listing("load_balancers", "load_balancer"),
    "ListRoutes": _listing("routes", "route"),
    "GetRoute": lambda user, response: user.hide_password_hashes(
        namespace_of(user.view, response.route),
        response.route.spec,
        *response.route.restricted_parts,
    ),
    "ListEvents": _listing("events"),
    "ListPushedImages": _images,
}
"""Call -> what removes from its response the parts that the caller may not read."""
