"""RBAC for the control API: the permissions that each call requires, and filtering of watches.

Permissions are evaluated for every call and every watch batch, so revoking one takes effect
immediately. A call that is not listed here requires a cluster administrator. References inside
written objects are checked in the transaction: see admission.py.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Any, TypeAlias

from swarmpy.core.auth.audit import ADMINISTRATOR, printable
from swarmpy.core.auth.rbac import (
    EVERYTHING,
    READ,
    USE,
    USER_PREFIX,
    Authorizer,
    grants_to,
    needed_to_impersonate,
)
from swarmpy.core.auth.resources import RESOURCES, object_permission, resource_of
from swarmpy.core.auth.users import member_permission
from swarmpy.core.container.images import registry_of
from swarmpy.core.model.file_versions import family_of
from swarmpy.core.model.kubernetes_object import TEMPLATE_ANNOTATION, is_secret
from swarmpy.core.model.labels import labels_of
from swarmpy.errors import NotFound, PermissionDenied
from swarmpy.manager.api.file_versions import resolve_versions
from swarmpy.manager.api.lookup import find_target, find_task, service_of
from swarmpy.manager.api.objects import TABLES, find_named
from swarmpy.manager.api.volumes import find_volume
from swarmpy.manager.auth.admission import ACTOR, CALLER, AccountCall
from swarmpy.manager.auth.namespaces import Namespaces
from swarmpy.manager.auth.service_accounts import account_with_id
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.server import Method, Send, prepended
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import (
    ApplyObjectsRequest,
    DeleteObjectsRequest,
    RelabelFileRequest,
    ResolveImagesRequest,
    WatchBatch,
    WatchChange,
    WatchRequest,
)
from swarmpy.pb.objects_pb2 import (
    Account,
    Config,
    Event,
    KubernetesAuthor,
    KubernetesObject,
    Node,
    NodeDescription,
    NodeStatus,
    Revision,
    Role,
    RoleBinding,
    Route,
    Secret,
    Service,
    Stack,
    Task,
)
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.rpc.call_metadata import Impersonation
from swarmpy.store.tables import BY_FIELD
from swarmpy.store.view import View

PermissionRule: TypeAlias = Callable[[View, Any], Iterable[AccessQuestion]]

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
"""Stack spec field or table -> its RBAC resource. Roles and bindings are omitted, because an
account that can write them could grant itself any permission.
"""
EMBEDDED_RESOURCES = {
    "autoscaler": "horizontalpodautoscalers",
    "disruption budget": "poddisruptionbudgets",
}
"""Kind of object that is stored inside a service -> its RBAC resource."""


def required_permissions(view: View, call: str, request: Any) -> Iterable[AccessQuestion]:
    """Return the permissions that a call requires. Raises NotFound if its target is missing."""
    return (
        REQUIRED_PERMISSIONS[call](view, request) if call in REQUIRED_PERMISSIONS else (EVERYTHING,)
    )


def namespace_of(view: View, row: Any) -> str:
    """Return an object's namespace, or "" if it is cluster-scoped."""
    match row:
        case Stack():
            return row.name
        case KubernetesObject() | Node():
            return getattr(row, "namespace", "")
        case Role() | RoleBinding() if not row.stack_id:
            return ""
        case Task() | Revision():
            service = view.services.find(row.service_id)
            return "" if service is None else namespace_of(view, service)
        case Event():
            tables = (view.tasks, view.services, view.kubernetes_objects)
            subject = next(filter(None, (table.find(row.object_id) for table in tables)), None)
            return "" if subject is None else namespace_of(view, subject)
        case _:
            return Namespaces(view).of_object(row)


def permission_for(view: View, verb: str, resource: str, row: Any) -> AccessQuestion:
    """Return the permission to apply `verb` to an object."""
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
    """Return an object's RBAC resource, or None if only administrators may write it."""
    match row:
        case Service():
            return resource_of(row)
        case Task():
            return "pods"
        case _:
            return RESOURCE_OF.get(table)


def _on_service(verb: str, part: str = "") -> PermissionRule:
    def required(view: View, request: Any) -> Iterator[AccessQuestion]:
        row = view.services.resolve(request.service)
        yield permission_for(view, verb, resource_of(row) + part, row)

    return required


def _on_object(verb: str, table: str, field: str) -> PermissionRule:
    def required(view: View, request: Any) -> Iterator[AccessQuestion]:
        row = view.table(table).resolve(getattr(request, field))
        yield permission_for(view, verb, RESOURCE_OF[table], row)

    return required


def _on_volume_data(part: str) -> PermissionRule:
    """As for exec, the verb is `create`, so that no read-only role includes a volume's data."""

    def required(view: View, request: Any) -> Iterator[AccessQuestion]:
        row = find_volume(view, request.volume)
        yield permission_for(view, "create", f"persistentvolumeclaims/{part}", row)

    return required


def _on_versions(verb: str, table: str, field: str) -> PermissionRule:
    def required(view: View, request: Any) -> Iterator[AccessQuestion]:
        for row in resolve_versions(view.table(table), getattr(request, field)):
            yield permission_for(view, verb, RESOURCE_OF[table], row)

    return required


def _for_relabel(view: View, request: RelabelFileRequest) -> Iterator[AccessQuestion]:
    """Comparing the content reveals whether a guess is right, so it counts as reading."""
    field = request.WhichOneof("file") or "config"
    for verb in ("patch", "get") if request.expected_data else ("patch",):
        yield from _on_versions(verb, f"{field}s", field)(view, request)


def _on_pod(
    verb: str, find: Callable[[View, Any], Service | Task], part: str = ""
) -> PermissionRule:
    return lambda view, request: [permission_for(view, verb, f"pods{part}", find(view, request))]


def _for_apply(view: View, request: ApplyObjectsRequest) -> Iterator[AccessQuestion]:
    if request.roles or request.role_bindings:
        yield EVERYTHING
    for name in request.declared:
        yield AccessQuestion(verb="create", resource="namespaces", name=name)
    for network in request.networks:
        if not view.networks.by("name", network.name):
            yield AccessQuestion(verb="create", resource="networks", name=network.name)
    for embedded in request.care:
        kind = "autoscaler" if embedded.HasField("autoscale") else "disruption budget"
        yield AccessQuestion(
            verb="patch", resource=EMBEDDED_RESOURCES[kind], namespace=embedded.stack
        )
    for spec in request.stacks:
        yield from _for_stack(view, spec)


def _for_stack(view: View, spec: StackSpec) -> Iterator[AccessQuestion]:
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
            exists = view.table(field.name).by(index, item.name)
            verb = "patch" if exists else "create"
            yield AccessQuestion(verb=verb, resource=resource, namespace=spec.name, name=name)


def _for_delete(view: View, request: DeleteObjectsRequest) -> Iterator[AccessQuestion]:
    for item in request.objects:
        row = find_named(view, item)
        resource = EMBEDDED_RESOURCES.get(item.kind) or resource_in(TABLES[item.kind], row)
        if isinstance(row, Stack):
            yield AccessQuestion(verb="delete", resource="namespaces", name=row.name)
        elif row is not None:
            yield permission_for(view, "delete", resource, row) if resource else EVERYTHING


def _for_resolve_images(view: View, request: ResolveImagesRequest) -> Iterable[AccessQuestion]:
    """A lookup uses the swarm's registry credentials, as updating a service's image does."""
    if not request.service:
        yield EVERYTHING
        return
    yield from _on_service("patch")(view, request)
    namespace = namespace_of(view, view.services.resolve(request.service))
    for registry in map(registry_of, request.images):
        if view.registry_credentials.by("registry", registry):
            yield AccessQuestion(
                verb=USE, resource="registrycredentials", namespace=namespace, name=registry
            )


def _for_run_cron_job(view: View, request: Any) -> Iterator[AccessQuestion]:
    """The same permissions as for `kubectl create job --from=cronjob/NAME`."""
    read = permission_for(view, "get", "cronjobs", view.cron_jobs.resolve(request.cron_job))
    yield read
    yield AccessQuestion(verb="create", resource="jobs", namespace=read.namespace)


def _for_run_task(view: View, request: Any) -> Iterator[AccessQuestion]:
    """A one-off task is a new pod, copied from a workload, in which the caller runs a command."""
    service = service_of(view, find_target(view, request.start.target))
    read = permission_for(view, "get", resource_of(service), service)
    yield read
    for resource in ("pods", "pods/exec"):
        yield AccessQuestion(verb="create", resource=resource, namespace=read.namespace)


def _for_metric_history(view: View, request: Any) -> Iterable[AccessQuestion]:
    if request.service:
        return _on_service("get")(view, request)
    if request.task:
        return [permission_for(view, "get", "pods", find_task(view, request.task))]
    return [AccessQuestion(verb="list", resource="nodes")]


def _on_images(verb: str, namespace: str) -> list[AccessQuestion]:
    return [AccessQuestion(verb=verb, resource="images", namespace=namespace)]


REQUIRED_PERMISSIONS: Mapping[str, PermissionRule] = {
    "CheckAccess": lambda _view, _request: (),
    "GetCapabilities": lambda _view, _request: (),
    "GetHealth": lambda _view, _request: (),  # the handler omits what the caller may not read
    "GetMetricHistory": _for_metric_history,
    # The caller gets a link only for itself, or for a token that it holds.
    "CreateDashboardLink": lambda _view, _request: (),
    "RevokeDashboardTicket": lambda _view, _request: (),  # holding the ticket is the permission
    "AddUser": lambda _view, request: [
        member_permission("create", request.namespace, request.name)
    ],
    "ListUsers": lambda _view, request: (
        [member_permission("list", request.namespace)] if request.namespace else ()
    ),
    "RemoveUser": lambda _view, request: [
        member_permission("delete", request.namespace, request.name)
    ],
    "CreateAccountToken": lambda _view, request: [
        AccessQuestion(
            verb="create",
            resource="serviceaccounts/token",
            namespace=request.namespace,
            name=request.account,
        )
    ],
    "Watch": lambda _view, request: request.reads,
    "ApplyObjects": _for_apply,
    # Its permissions depend on the objects' definitions: see manager/kubernetes/permissions.py.
    "WriteKubernetesObjects": lambda _view, _request: (),
    "DeleteObjects": _for_delete,
    "GetService": _on_service("get"),
    "ListRevisions": _on_service("get"),
    "ScaleService": _on_service("patch", "/scale"),
    **dict.fromkeys(
        ("UpdateService", "RollbackService", "PauseService", "ResumeService", "RestartService"),
        _on_service("patch"),
    ),
    "PromoteService": _on_service("patch"),
    "RemoveService": _on_service("delete"),
    "RunCronJob": _for_run_cron_job,
    "RemoveCronJob": _on_object("delete", "cron_jobs", "cron_job"),
    "RemoveConfig": _on_versions("delete", "configs", "config"),
    "RemoveSecret": _on_versions("delete", "secrets", "secret"),
    "RelabelFile": _for_relabel,
    "RemoveLoadBalancer": _on_object("delete", "load_balancers", "load_balancer"),
    "ReattachVolume": _on_object("patch", "volumes", "volume"),
    "BackupVolume": _on_volume_data("backup"),
    "RestoreVolume": _on_volume_data("restore"),
    "GetDiskUsage": lambda _view, _request: [AccessQuestion(verb="list", resource="nodes")],
    "ResolveImages": _for_resolve_images,
    "PushImage": lambda _view, request: _on_images("create", request.start.namespace),
    "ListPushedImages": lambda _view, request: _on_images("list", request.namespace),
    "RemovePushedImage": lambda _view, request: _on_images("delete", request.namespace),
    "GetTask": _on_pod("get", lambda view, request: find_task(view, request.task)),
    "RemoveTask": _on_pod("delete", lambda view, request: find_task(view, request.task)),
    "Logs": _on_pod("get", lambda view, request: find_target(view, request.target), "/log"),
    "PortForward": _on_pod(
        "create", lambda view, request: find_task(view, request.task), "/portforward"
    ),
    "RunTask": _for_run_task,
    "Exec": _on_pod(
        "create", lambda view, request: find_task(view, request.start.task_id), "/exec"
    ),
}


CONTAINER_FIELDS = {
    "services": ("spec.task", "spec.docker", "previous_spec"),
    "tasks": ("spec", "environment"),
    "revisions": ("spec",),
    "cron_jobs": ("spec.job",),
}
"""Table -> fields that hold container specs. Only accounts that may read workloads see them."""


def rights_of(view: View, account: Account) -> Authorizer:
    """Return an account's current permissions."""
    return rights_of_user(view, user_of(view, account))


def user_of(view: View, account: Account) -> str:
    """Return the Kubernetes user name of an account."""
    namespace = namespace_of(view, account)
    return f"{USER_PREFIX}{namespace}:{account.spec.name.removeprefix(f'{namespace}_')}"


def rights_of_user(view: View, user: str, groups: Sequence[str] = ()) -> Authorizer:
    """Return a user's permissions. No account is needed, because bindings may name any user."""
    bindings = [
        (namespace_of(view, row) if row.stack_id else "", row.spec) for row in view.role_bindings
    ]
    roles = {row.spec.name: row.spec.rules for row in view.roles}
    return Authorizer(user, tuple(grants_to(user, bindings, roles, groups)))


@dataclass(frozen=True, slots=True)
class Subject:
    """A caller that is subject to RBAC: an account, or a caller that impersonates a user."""

    account_id: str
    """Empty for an administrator."""
    impersonated: Impersonation | None = None

    def rights(self, view: View) -> Authorizer:
        """Return the rights that apply to the call.

        Raises:
            PermissionDenied: the account was deleted, or may not impersonate that user.
        """
        if self.impersonated is None:
            return rights_of(view, _require_account(view, self.account_id))
        if self.account_id:
            own = rights_of(view, _require_account(view, self.account_id))
            own.require(needed_to_impersonate(*self.impersonated))
        return rights_of_user(view, *self.impersonated)

    def actor(self, view: View) -> str:
        """Return the name under which histories record the caller's changes."""
        own = (
            user_of(view, _require_account(view, self.account_id))
            if self.account_id
            else ADMINISTRATOR
        )
        return own if self.impersonated is None else f"{own} as {printable(self.impersonated.user)}"


def find_account(view: View, reference: str) -> Account:
    """Return the account with this id, id prefix, name or user name. Raises NotFound."""
    stored_name = reference.removeprefix(USER_PREFIX).replace(":", "_", 1)
    try:
        return view.accounts.resolve(stored_name)
    except NotFound as error:
        raise NotFound(
            f"account {reference} does not exist", remedy="swarmpy get serviceaccounts -A"
        ) from error


async def authorize_call(
    ctx: ManagerContext, subject: Subject, method: Method, request: Any, send: Send
) -> tuple[Any, Send]:
    """Authorize a call, and return the request and the `send` function to serve it with.

    Every later write of the calling task is authorized for the same subject.

    Raises:
        PermissionDenied: the account lacks a permission, or was deleted.
    """
    if method.name == "AcceptInvitation":  # its caller has no account; the handler checks it
        return request, send
    view = await ctx.read()
    if method.streams_request:
        first = await anext(aiter(request), b"")
        request, parsed = prepended(first, request), method.request.FromString(first)
    else:
        parsed = method.request.FromString(request)

    def authorize(view: View) -> Authorizer:
        rights = subject.rights(view)
        rights.require(required_permissions(view, method.name, parsed))
        return rights

    groups = subject.impersonated.groups if subject.impersonated else ()
    author = KubernetesAuthor(user=authorize(view).user, groups=groups)
    CALLER.set(AccountCall(parsed, authorize, author))
    ACTOR.set(subject.actor(view))
    if method.name != "Watch":
        return request, send

    reads = WatchRequest.FromString(request).reads

    async def send_readable(batch: WatchBatch) -> None:
        view = ctx.store.view
        await send(filter_batch(view, subject.rights(view), batch, reads))

    return request, send_readable


def _require_account(view: View, account_id: str) -> Account:
    """Return the account of a certificate. Raises PermissionDenied if it was deleted."""
    account = account_with_id(view, account_id)
    if account is None:
        raise PermissionDenied(
            "the account of this certificate no longer exists",
            remedy="ask an administrator for another credential: swarmpy kubectl create token NAME",
        )
    return account


def filter_batch(
    view: View, rights: Authorizer, batch: WatchBatch, reads: Sequence[AccessQuestion] = ()
) -> WatchBatch:
    """Filter a watch batch for an account.

    It gets the objects whose Kubernetes resources it may read. Workloads that it needs only as
    related objects are included without their container specs.

    Raises:
        PermissionDenied: the batch has Secret values, and one of the watch's `reads` was revoked.
    """

    @cache
    def may_read(table: str, namespace: str, *, whole: bool) -> bool:
        return any(
            rights.allows(AccessQuestion(verb=verb, resource=name, namespace=namespace))
            for name, resource in RESOURCES.items()
            if table in resource.tables and (resource.is_workload or not whole)
            for verb in READ
        )

    visible = WatchBatch(index=batch.index, resync=batch.resync)
    for change in batch.changes:
        field = change.WhichOneof("row")
        if field is None or field == "removed":
            visible.changes.append(change)  # an id alone reveals nothing
        elif field == "kubernetes_object":
            if is_secret(change.kubernetes_object) and not change.kubernetes_object.redacted:
                rights.require(reads)
            if _may_read_object(rights, change.kubernetes_object):
                visible.changes.append(change)
        elif field == "node":
            may_list_nodes = rights.allows(AccessQuestion(verb="list", resource="nodes"))
            visible.changes.append(
                change if may_list_nodes else WatchChange(node=_node_summary(change.node))
            )
        elif _filter_row(view, rights, BY_FIELD[field].name, getattr(change, field), may_read):
            visible.changes.append(change)
    return visible


def _filter_row(
    view: View, rights: Authorizer, table: str, row: Any, may_read: Callable[..., bool]
) -> bool:
    """Clear the fields of a native object that the account may not see. Return if it is visible."""
    namespace = namespace_of(view, row)
    if table == "stacks":
        return any(grant.namespace in {"", namespace} for grant in rights.grants)
    if table == "routes" and not may_read("secrets", namespace, whole=False):
        _hide_password_hashes(row)
    is_whole = may_read(table, namespace, whole=table in CONTAINER_FIELDS)
    if is_whole or _may_get(view, rights, table, row):
        return True
    if table in CONTAINER_FIELDS:
        _hide_containers(table, row)
    return may_read(table, namespace, whole=False)


def _may_read_object(rights: Authorizer, row: KubernetesObject) -> bool:
    """Definitions are readable by everyone, because API discovery is built from them."""
    is_definition = (row.group, row.kind) == ("apiextensions.k8s.io", "CustomResourceDefinition")
    return is_definition or any(rights.allows(object_permission(verb, row)) for verb in READ)


def _hide_password_hashes(route: Route) -> None:
    """The users of an Ingress's basic auth are the value of a Secret."""
    for item in route.spec.filters:
        if item.HasField("basic_auth"):
            item.basic_auth.ClearField("users")


def _hide_containers(table: str, row: Any) -> None:
    """Clear a workload's container specs. A task keeps its labels, which selectors need."""
    labels = dict(labels_of(row.spec)) if table == "tasks" else {}
    for path in CONTAINER_FIELDS[table]:
        _clear(row, path)
    if table == "services":
        row.spec.annotations.pop(TEMPLATE_ANNOTATION, None)
    if labels:
        row.spec.labels.update(labels)


def _may_get(view: View, rights: Authorizer, table: str, row: Any) -> bool:
    """Return whether a rule allows reading this particular object."""
    resource = resource_in(table, row)
    return resource is not None and rights.allows(permission_for(view, "get", resource, row))


def _node_summary(node: Node) -> Node:
    """Return only the node fields that a pod's status exposes."""
    return Node(
        id=node.id,
        description=NodeDescription(hostname=node.description.hostname),
        status=NodeStatus(state=node.status.state, address=node.status.address),
    )


def _clear(message: Any, path: str) -> None:
    *outer, last = path.split(".")
    for name in outer:
        message = getattr(message, name)
    message.ClearField(last)
