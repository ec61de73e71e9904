"""What each call of the control API needs to be allowed to somebody who is no node.

A call that is not here is for those who may do everything. What the written objects refer to is
checked in the transaction: see manager/authorization/.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, TypeAlias

from swarmpy.core.auth.rbac import EVERYTHING, USE
from swarmpy.core.auth.resources import resource_of
from swarmpy.core.container.image_name import registry_of
from swarmpy.core.model.file_versions import family_of
from swarmpy.manager.api.file_versions import versions
from swarmpy.manager.api.lookup import find_target, find_task
from swarmpy.manager.api.removals import TABLES, find_named
from swarmpy.manager.auth.namespaces import Namespaces
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import ApplyObjectsRequest, DeleteObjectsRequest, ResolveImagesRequest
from swarmpy.pb.objects_pb2 import (
    Config,
    Event,
    Node,
    Revision,
    Role,
    RoleBinding,
    Secret,
    Service,
    Stack,
    Task,
)
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.store.view import View

Need: TypeAlias = Callable[[View, Any], Iterable[AccessQuestion]]

RESOURCE_OF: Mapping[str, str] = {
    "cron_jobs": "cronjobs",
    "configs": "configmaps",
    "secrets": "secrets",
    "volumes": "persistentvolumeclaims",
    "load_balancers": "services",
    "routes": "ingresses",
    "network_policies": "networkpolicies",
    "accounts": "serviceaccounts",
}
"""Field of a stack's spec, and table -> the resource that its rows are. Whoever writes roles could
allow himself everything, so those are not here.
"""
SAID = {
    "autoscaler": "horizontalpodautoscalers",
    "disruption budget": "poddisruptionbudgets",
}
"""What is only said of a service -> its resource."""


def needs_of(view: View, call: str, request: Any) -> Iterable[AccessQuestion]:
    """Return what must be allowed for a call. Raises NotFound when it is about nothing."""
    return NEEDS[call](view, request) if call in NEEDS else (EVERYTHING,)


def namespace_of(view: View, row: Any) -> str:
    """Return the namespace of a row; "" of what is in none."""
    match row:
        case Stack():
            return row.name
        case Node():
            return ""
        case Role() | RoleBinding() if not row.stack_id:
            return ""
        case Task() | Revision():
            service = view.services.find(row.service_id)
            return "" if service is None else namespace_of(view, service)
        case Event():
            about = view.tasks.find(row.object_id) or view.services.find(row.object_id)
            return "" if about is None else namespace_of(view, about)
        case _:
            return Namespaces(view).of_row(row)


def about(view: View, verb: str, resource: str, row: Any) -> AccessQuestion:
    """Ask for the right to do something to what a row is."""
    namespace = namespace_of(view, row)
    match row:
        case Task():
            name = row.name
        case Config() | Secret():
            name = family_of(row)
        case _:
            name = row.spec.name
    name = name.removeprefix(f"{namespace}_")
    return AccessQuestion(verb=verb, resource=resource, namespace=namespace, name=name)


def resource_in(table: str, row: Any) -> str | None:
    """Return the resource that a row is; None where writing it takes all rights."""
    match row:
        case Service():
            return resource_of(row)
        case Task():
            return "pods"
        case _:
            return RESOURCE_OF.get(table)


def _to_service(verb: str, part: str = "") -> Need:
    def need(view: View, request: Any) -> Iterator[AccessQuestion]:
        row = view.services.resolve(request.service)
        yield about(view, verb, resource_of(row) + part, row)

    return need


def _to_row(verb: str, table: str, field: str) -> Need:
    def need(view: View, request: Any) -> Iterator[AccessQuestion]:
        row = view.table(table).resolve(getattr(request, field))
        yield about(view, verb, RESOURCE_OF[table], row)

    return need


def _to_versions(verb: str, table: str, field: str) -> Need:
    def need(view: View, request: Any) -> Iterator[AccessQuestion]:
        for row in versions(view.table(table), getattr(request, field)):
            yield about(view, verb, RESOURCE_OF[table], row)

    return need


def _to_pod(verb: str, find: Callable[[View, Any], Service | Task], part: str = "") -> Need:
    return lambda view, request: [about(view, verb, f"pods{part}", find(view, request))]


def _applied(view: View, request: ApplyObjectsRequest) -> Iterator[AccessQuestion]:
    if request.roles or request.role_bindings:
        yield EVERYTHING
    for name in request.declared:
        yield AccessQuestion(verb="create", resource="namespaces", name=name)
    for network in request.networks:
        if not view.networks.by("name", network.name):
            yield AccessQuestion(verb="create", resource="networks", name=network.name)
    for care in request.care:
        kind = "autoscaler" if care.HasField("autoscale") else "disruption budget"
        yield AccessQuestion(verb="patch", resource=SAID[kind], namespace=care.stack)
    for spec in request.stacks:
        yield from _of_stack(view, spec)


def _of_stack(view: View, spec: StackSpec) -> Iterator[AccessQuestion]:
    if not view.stacks.by("name", spec.name):
        yield AccessQuestion(verb="create", resource="namespaces", name=spec.name)
    for field, value in spec.ListFields():
        if field.name in {"name", "source", "labels"}:
            continue
        for item in value:
            row = Service(spec=item) if field.name == "services" else None
            resource = resource_in(field.name, row)
            name = item.name.removeprefix(f"{spec.name}_")
            if resource is None or name == item.name:
                yield EVERYTHING
                continue
            index = "family" if field.name in {"configs", "secrets"} else "name"
            is_there = view.table(field.name).by(index, item.name)
            verb = "patch" if is_there else "create"
            yield AccessQuestion(verb=verb, resource=resource, namespace=spec.name, name=name)


def _deleted(view: View, request: DeleteObjectsRequest) -> Iterator[AccessQuestion]:
    for one in request.objects:
        row = find_named(view, one)
        resource = SAID.get(one.kind) or resource_in(TABLES[one.kind], row)
        if isinstance(row, Stack):
            yield AccessQuestion(verb="delete", resource="namespaces", name=row.name)
        elif row is not None:
            yield about(view, "delete", resource, row) if resource else EVERYTHING


def _resolved(view: View, request: ResolveImagesRequest) -> Iterable[AccessQuestion]:
    """A lookup uses the swarm's registry credentials, as updating a service's image does."""
    if not request.service:
        yield EVERYTHING
        return
    yield from _to_service("patch")(view, request)
    namespace = namespace_of(view, view.services.resolve(request.service))
    for registry in map(registry_of, request.images):
        if view.registry_credentials.by("registry", registry):
            yield AccessQuestion(
                verb=USE, resource="registrycredentials", namespace=namespace, name=registry
            )


NEEDS: Mapping[str, Need] = {
    "CheckAccess": lambda _view, _request: (),
    "Watch": lambda _view, request: request.reads,
    "ApplyObjects": _applied,
    "DeleteObjects": _deleted,
    "GetService": _to_service("get"),
    "ListRevisions": _to_service("get"),
    "ScaleService": _to_service("patch", "/scale"),
    **dict.fromkeys(
        ("UpdateService", "RollbackService", "PauseService", "ResumeService", "RestartService"),
        _to_service("patch"),
    ),
    "RemoveService": _to_service("delete"),
    "RemoveCronJob": _to_row("delete", "cron_jobs", "cron_job"),
    "RemoveConfig": _to_versions("delete", "configs", "config"),
    "RemoveSecret": _to_versions("delete", "secrets", "secret"),
    "RemoveLoadBalancer": _to_row("delete", "load_balancers", "load_balancer"),
    "ReattachVolume": _to_row("patch", "volumes", "volume"),
    "ResolveImages": _resolved,
    "GetTask": _to_pod("get", lambda view, request: find_task(view, request.task)),
    "RemoveTask": _to_pod("delete", lambda view, request: find_task(view, request.task)),
    "Logs": _to_pod("get", lambda view, request: find_target(view, request.target), "/log"),
    "PortForward": _to_pod(
        "create", lambda view, request: find_task(view, request.task), "/portforward"
    ),
    "Exec": _to_pod(
        "create", lambda view, request: find_task(view, request.start.task_id), "/exec"
    ),
}
