"""RBAC for the control API: the permissions that each call requires, and those that a user has.

A call that is not listed here requires a cluster administrator. References inside written objects
are checked in the transaction: see admission.py. Listings are filtered: see visibility.py.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from swarmpy.core.auth.audit import ADMINISTRATOR, printable
from swarmpy.core.auth.credentials import NEW_CREDENTIAL
from swarmpy.core.auth.rbac import (
    AUTHENTICATED,
    EVERYTHING,
    REVIEW_ACCESS,
    REVIEW_TOKENS,
    STACK_HISTORY_RESOURCES,
    USE,
    USER_PREFIX,
    Authorizer,
    grants_to,
    needed_to_deploy,
    needed_to_impersonate,
    needed_to_write,
)
from swarmpy.core.auth.resources import proxy_permission, resource_of
from swarmpy.core.auth.users import member_permission
from swarmpy.core.container.logins import best_login
from swarmpy.core.model.file_versions import family_of
from swarmpy.core.model.kubernetes.claims import outlives_claim, persistent_volume_name
from swarmpy.core.model.volumes import data_kind
from swarmpy.core.network.kubernetes_service import SHARED_NETWORKS
from swarmpy.core.stack.objects import NOT_IN_COMPOSE, NOUNS, pruned_by_deployment
from swarmpy.core.validation.stack import STACK_SETTINGS
from swarmpy.errors import NotFound, PermissionDenied
from swarmpy.manager.api.file_versions import resolve_versions
from swarmpy.manager.api.lookup import find_log_target, find_target, find_task, service_of
from swarmpy.manager.api.objects import TABLES, find_named
from swarmpy.manager.api.volumes import find_volume
from swarmpy.manager.api.workloads.stop import targets
from swarmpy.manager.auth.admission import TABLES as ADMITTED_TABLES
from swarmpy.manager.auth.namespaces import Namespaces
from swarmpy.manager.auth.service_accounts import account_with_id, sso_account
from swarmpy.manager.deploy.history.stored import releases_of, revisions_of
from swarmpy.manager.queries.event_owners import subject_of
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import (
    ApplyObjectsRequest,
    CheckSubjectAccessRequest,
    DeleteObjectsRequest,
    DeployStackRequest,
    ListTasksRequest,
    RelabelFileRequest,
    RemoveStackRequest,
    ResolveImagesRequest,
    SetStoppedRequest,
)
from swarmpy.pb.objects_pb2 import (
    Account,
    Config,
    Event,
    KubernetesObject,
    Node,
    Revision,
    Role,
    RoleBinding,
    Route,
    Secret,
    Service,
    Stack,
    Task,
    Volume,
)
from swarmpy.pb.specs_pb2 import LoadBalancerSpec, NetworkSpec, StackSpec, TaskSpec, VolumeSpec
from swarmpy.rpc.call_metadata import Impersonation
from swarmpy.store.view import View

type PermissionRule = Callable[[View, Any], Iterable[AccessQuestion]]

RESOURCE_OF: Mapping[str, str] = {
    "cron_jobs": "cronjobs",
    "configs": "configmaps",
    "secrets": "secrets",
    "volumes": "persistentvolumeclaims",
    "load_balancers": "services",
    "routes": "ingresses",
    "networks": "networks",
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
    """Return the permissions that a call requires of anyone but a cluster administrator.

    Raises:
        NotFound: its target is missing.
        PermissionDenied: it would create an object whose name lacks its namespace's prefix.
    """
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
        case Role() | RoleBinding() | Account() if _is_cluster_scoped(row):
            return ""
        case Task() | Revision():
            service = view.services.find(row.service_id)
            return "" if service is None else namespace_of(view, service)
        case Event():
            subject = view.stacks.find(row.stack_id) or subject_of(view, row)
            return "" if subject is None else namespace_of(view, subject)
        case _:
            return Namespaces(view).of_object(row)


def _is_cluster_scoped(row: Role | RoleBinding | Account) -> bool:
    return row.HasField("sso") if isinstance(row, Account) else not row.stack_id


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


def access_log_permissions(view: View, route: Route) -> list[AccessQuestion]:
    """Return the permissions to read a route's requests, which are as private as task logs."""
    logs = AccessQuestion(verb="get", resource="pods/log", namespace=namespace_of(view, route))
    return [permission_for(view, "get", RESOURCE_OF["routes"], route), logs]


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


def _for_volume(view: View, verb: str, resource: str, row: Volume) -> AccessQuestion:
    """Several namespaces can share a host path, so members may only read its record."""
    if verb != "get" and data_kind(row).is_host_path:
        return EVERYTHING
    return permission_for(view, verb, resource, row)


def _on_volume(verb: str, resource: str = "persistentvolumeclaims") -> PermissionRule:
    return lambda view, request: [
        _for_volume(view, verb, resource, find_volume(view, request.volume))
    ]


def _for_reattach(view: View, request: Any) -> Iterable[AccessQuestion]:
    """A name that no volume has yet belongs to no namespace."""
    try:
        return _on_volume("patch")(view, request)
    except NotFound:
        return [EVERYTHING]


def _on_volume_data(part: str) -> PermissionRule:
    """As for exec, the verb is `create`, so that no read-only role includes a volume's data."""
    return _on_volume("create", f"persistentvolumeclaims/{part}")


def _for_restore_snapshot(view: View, request: Any) -> Iterator[AccessQuestion]:
    """Restoring into another volume reads the data of one, and writes or creates the other."""
    if not request.into:
        yield from _on_volume_data("restore")(view, request)
        return
    yield from _to_read_snapshot(view, request)
    if (row := volume_finder(view)(request.into)) is not None:
        yield _for_volume(view, "create", "persistentvolumeclaims/restore", row)
        return
    for create in _to_create("volumes")(view, Volume(spec=VolumeSpec(name=request.into))):
        yield create
        yield AccessQuestion(
            verb="create",
            resource="persistentvolumeclaims/restore",
            namespace=create.namespace,
            name=create.name,
        )


def _to_replace_stack_data(view: View, request: Any) -> Iterator[AccessQuestion]:
    name = _stack_name(view, request.stack)
    yield from needed_to_deploy(name)
    yield AccessQuestion(verb="create", resource="persistentvolumeclaims/restore", namespace=name)


def _for_restore_stack(view: View, request: Any) -> Iterator[AccessQuestion]:
    """The handler checks each volume and the revision, which only the repository can name."""
    yield from _to_replace_stack_data(view, request)
    if request.source:
        yield AccessQuestion(
            verb="create", resource="persistentvolumeclaims/backup", namespace=request.source
        )


def _to_read_snapshot(view: View, request: Any) -> Iterator[AccessQuestion]:
    with suppress(NotFound):
        if data_kind(find_volume(view, request.volume)).is_host_path:
            yield EVERYTHING
    for read in _for_list_snapshots(view, request):
        read.verb, read.resource = "create", "persistentvolumeclaims/backup"
        yield read


def _for_list_snapshots(view: View, request: Any) -> Iterator[AccessQuestion]:
    """The snapshots of a removed volume belong to the namespace whose prefix its name has."""
    try:
        yield from _on_volume("get")(view, request)
    except NotFound:
        if (stack := Namespaces(view).owner(request.volume)) is None:
            raise
        name = request.volume.removeprefix(f"{stack.name}_")
        yield AccessQuestion(
            verb="get", resource="persistentvolumeclaims", namespace=stack.name, name=name
        )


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


def _for_logs(view: View, request: Any) -> list[AccessQuestion]:
    """The logs of a stack need the permission for each named service, or else for all."""
    if not request.stack:
        return [permission_for(view, "get", "pods/log", find_log_target(view, request))]
    namespace = _stack_name(view, request.stack)
    names = [name.removeprefix(f"{namespace}_") for name in request.services]
    return [
        AccessQuestion(verb="get", resource="pods/log", namespace=namespace, name=name)
        for name in names or [""]
    ]


def _for_apply(view: View, request: ApplyObjectsRequest) -> Iterator[AccessQuestion]:
    if request.roles or request.role_bindings:
        yield EVERYTHING
    for name in request.declared:
        yield AccessQuestion(verb="create", resource="namespaces", name=name)
    for network in request.networks:
        if not view.networks.by("name", network.name) and not _is_implied(network, request):
            yield AccessQuestion(verb="create", resource="networks", name=network.name)
    for embedded in request.care:
        kind = "autoscaler" if embedded.HasField("autoscale") else "disruption budget"
        yield AccessQuestion(
            verb="patch", resource=EMBEDDED_RESOURCES[kind], namespace=embedded.stack
        )
    for spec in request.stacks:
        yield from _for_stack(view, spec)


def _is_implied(network: NetworkSpec, request: ApplyObjectsRequest) -> bool:
    """Return whether a network is a predefined one that an object of the request joins."""
    specs: list[TaskSpec | LoadBalancerSpec] = []
    for stack in request.stacks:
        specs += (service.task for service in stack.services)
        specs += (cron_job.job.task for cron_job in stack.cron_jobs)
        specs += stack.load_balancers
    joined = {attachment.network for spec in specs for attachment in spec.networks}
    return network.name in joined and network == SHARED_NETWORKS.get(network.name)


def _for_stack(view: View, spec: StackSpec) -> Iterator[AccessQuestion]:
    if not view.stacks.by("name", spec.name):
        yield AccessQuestion(verb="create", resource="namespaces", name=spec.name)
    for field, value in spec.ListFields():
        if field.name in STACK_SETTINGS:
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


def _for_deploy(view: View, request: DeployStackRequest) -> Iterator[AccessQuestion]:
    """Objects keep the prefix of the namespace, unless an administrator has named them."""
    name, spec = request.spec.name, request.spec
    stack_id = next((row.id for row in view.stacks.by("name", name)), None)
    if stack_id is None:
        yield AccessQuestion(verb="create", resource="namespaces", name=name)
    yield from needed_to_deploy(name)
    if spec.HasField("backup"):
        yield AccessQuestion(
            verb="create", resource="persistentvolumeclaims/backup", namespace=name
        )
    revisions = [] if stack_id is None else releases_of(view, stack_id)
    if request.revision:
        stored = revisions_of(view, stack_id or "")
        spec = next((row.spec for row in stored if row.number == request.revision), StackSpec())
    previous = revisions[-1].spec if revisions else StackSpec()
    is_pruned = pruned_by_deployment(spec, previous)
    for table in NOT_IN_COMPOSE:
        before = getattr(previous, table)
        if getattr(spec, table) or any(is_pruned(NOUNS[table], item.name) for item in before):
            resource = RESOURCE_OF.get(table)
            yield from needed_to_write(name, [resource]) if resource else [EVERYTHING]
    for table in ADMITTED_TABLES:
        index = "family" if table in {"configs", "secrets"} else "name"
        for item in getattr(spec, table):
            stored = view.table(table).by(index, item.name)
            is_own = any(row.stack_id == stack_id for row in stored)
            if not is_own and not item.name.startswith(f"{name}_"):
                raise PermissionDenied(
                    f"the name {item.name!r} is outside namespace {name!r}: "
                    "only a cluster administrator may use it",
                    remedy=f"remove its `name:` from the file, or start it with {name}_",
                )


def _for_remove_stack(view: View, request: RemoveStackRequest) -> Iterator[AccessQuestion]:
    """The handler keeps the namespace unless the caller may delete that too."""
    name = _stack_name(view, request.stack)
    yield from needed_to_deploy(name)
    for stack in view.stacks.by("name", name) if request.volumes else ():
        for volume in view.volumes.by("stack_id", stack.id):
            yield from _for_retained(volume)


def _for_set_stopped(view: View, request: SetStoppedRequest) -> Iterator[AccessQuestion]:
    yield from _in_stack("deployments")(view, request)
    for row in targets(view, request):
        resource = resource_of(row) if isinstance(row, Service) else "cronjobs"
        yield permission_for(view, "patch", resource, row)


def _for_remove_volume(view: View, request: Any) -> Iterator[AccessQuestion]:
    yield from _on_volume("delete")(view, request)
    yield from _for_retained(find_volume(view, request.volume))


def _for_retained(volume: Volume) -> Iterator[AccessQuestion]:
    """The reclaim policy Retain protects the data from those who may delete its claim."""
    if outlives_claim(volume):
        name = persistent_volume_name(volume)
        yield AccessQuestion(verb="delete", resource="persistentvolumes", name=name)


def _stack_name(view: View, reference: str) -> str:
    """A missing stack counts as a namespace too, so that a denial does not reveal which exist."""
    try:
        return view.stacks.resolve(reference).name
    except NotFound:
        return reference


def _for_deployment_inputs(view: View, request: Any) -> Iterator[AccessQuestion]:
    """Changing what later deployments of a stack read needs the right to deploy it."""
    return _for_deploy(view, DeployStackRequest(spec=StackSpec(name=request.stack)))


def _in_stack(*resources: str) -> PermissionRule:
    """Reading one stack needs `list` in it. A listing of all stacks is only filtered."""
    return lambda view, request: [
        AccessQuestion(verb="list", resource=resource, namespace=_stack_name(view, request.stack))
        for resource in (resources if request.stack else ())
    ]


def _on_stack_volumes(verb: str, resource: str) -> PermissionRule:
    return lambda view, request: [
        AccessQuestion(verb=verb, resource=resource, namespace=_stack_name(view, request.stack))
    ]


def _for_list_tasks(view: View, request: ListTasksRequest) -> Iterator[AccessQuestion]:
    yield from _in_stack("pods")(view, request)
    if request.service:
        namespace = namespace_of(view, view.services.resolve(request.service))
        yield AccessQuestion(verb="list", resource="pods", namespace=namespace)


def _to_create(table: str) -> PermissionRule:
    """An account's new object belongs to the namespace whose prefix its name has."""

    def required(view: View, request: Any) -> Iterator[AccessQuestion]:
        for spec in request.specs if hasattr(request, "specs") else [request.spec]:
            stack = Namespaces(view).owner(spec.name)
            if stack is None:
                raise PermissionDenied(
                    f"you may not use the name {spec.name!r}: it is outside any namespace",
                    remedy=f"start the name with your namespace: NAMESPACE_{spec.name}",
                )
            is_service = table == "services"
            yield AccessQuestion(
                verb="create",
                resource=resource_of(Service(spec=spec)) if is_service else RESOURCE_OF[table],
                namespace=stack.name,
                name=spec.name.removeprefix(f"{stack.name}_"),
            )

    return required


def _on_shared(view: View, verb: str, table: str, row: Any) -> AccessQuestion:
    """Every namespace may depend on an object outside any stack, so `default` does not own it."""
    question = permission_for(view, verb, RESOURCE_OF[table], row)
    if not row.stack_id:
        question.namespace = ""
    return question


def _to_update_file(table: str) -> PermissionRule:
    """The result reveals whether the content was the same, so it counts as reading too."""
    return lambda view, request: [
        _on_shared(view, verb, table, row)
        for row in resolve_versions(view.table(table), request.spec.name)
        for verb in ("patch", "get")
    ]


def _for_update_balancer(view: View, request: Any) -> Iterator[AccessQuestion]:
    """One outside any stack selects the tasks of every namespace."""
    row = view.load_balancers.resolve(request.spec.name)
    yield permission_for(view, "patch", "services", row) if row.stack_id else EVERYTHING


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
    if request.service:
        yield from _on_service("patch")(view, request)
        namespace = namespace_of(view, view.services.resolve(request.service))
    elif namespace := request.namespace:
        yield AccessQuestion(verb="create", resource="deployments", namespace=namespace)
    else:
        yield EVERYTHING
    for image in request.images:
        if login := best_login(view.registry_credentials, image, ""):
            yield AccessQuestion(
                verb=USE, resource="registrycredentials", namespace=namespace, name=login.registry
            )


def _on_logins(*verbs: str) -> PermissionRule:
    """A namespace's login is equivalent to a pull secret in it."""
    return lambda _view, request: [
        AccessQuestion(verb=verb, resource="secrets", namespace=request.namespace)
        if request.namespace
        else EVERYTHING
        for verb in verbs
    ]


def suggest_login_namespace(view: View, rights: Authorizer, call: str, request: Any) -> None:
    """Raise PermissionDenied if a member's call on registry logins lacks only its namespace."""
    if call not in {"LoginRegistry", "ListRegistries", "LogoutRegistry"} or request.namespace:
        return
    options = [
        f"--namespace {name}"
        for name in sorted({grant.namespace or "NAME" for grant in rights.grants})
        if all(map(rights.allows, required_permissions(view, call, type(request)(namespace=name))))
    ]
    if options:
        raise PermissionDenied(
            f"{rights.user} may not manage the registry logins of the whole swarm",
            remedy=f"repeat the command with {' or '.join(options)}",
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


def _for_subject_access(_view: View, request: CheckSubjectAccessRequest) -> list[AccessQuestion]:
    if not request.local:
        return [REVIEW_ACCESS]
    return [
        AccessQuestion(
            verb="create",
            group=REVIEW_ACCESS.group,
            resource="localsubjectaccessreviews",
            namespace="" if request.question.path else request.question.namespace,
        )
    ]


def _on_images(verb: str, namespace: str) -> list[AccessQuestion]:
    return [AccessQuestion(verb=verb, resource="images", namespace=namespace)]


REQUIRED_PERMISSIONS: Mapping[str, PermissionRule] = {
    "CheckAccess": lambda _view, _request: (),
    "CheckSubjectAccess": _for_subject_access,
    "CheckToken": lambda _view, _request: [REVIEW_TOKENS],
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
    "ConvertKubernetesObjects": lambda _view, _request: (),
    "ListEffects": lambda _view, _request: (),  # the handler authorizes the call that it is about
    "DeleteObjects": _for_delete,
    "DeployStack": _for_deploy,
    "RemoveStack": _for_remove_stack,
    "FollowStack": _for_deployment_inputs,
    "UpdateStackVariables": _for_deployment_inputs,
    "ListStackVariables": lambda _view, request: [
        AccessQuestion(verb="get", resource="deployments", namespace=request.stack)
    ],
    "ReadStackVariables": lambda _view, request: [
        AccessQuestion(verb="get", resource="secrets", namespace=request.stack)
    ],
    "ListGitSources": _in_stack(*STACK_HISTORY_RESOURCES),  # the handler omits the others
    "GetStack": _in_stack("deployments", "pods"),
    "ListStackRevisions": _in_stack(*STACK_HISTORY_RESOURCES),
    # Without a filter these need nothing, because visibility.py omits what is not readable.
    "ListServices": _in_stack("deployments"),
    "ListTasks": _for_list_tasks,
    "ListCronJobs": _in_stack("cronjobs"),
    "ListRoutes": _in_stack("ingresses"),
    "ListVolumes": _in_stack("persistentvolumeclaims"),
    **dict.fromkeys(
        (
            "ListStacks",
            "ListConfigs",
            "ListSecrets",
            "ListNetworks",
            "ListLoadBalancers",
            "ListEvents",
            "MeasureTasks",
        ),
        lambda _view, _request: (),
    ),
    "ListNodes": lambda _view, request: () if request.if_allowed else [EVERYTHING],
    "CreateService": _to_create("services"),
    "CreateCronJob": _to_create("cron_jobs"),
    "CreateNetwork": _to_create("networks"),
    "CreateVolume": _to_create("volumes"),
    "CreateLoadBalancer": _to_create("load_balancers"),
    **dict.fromkeys(("CreateConfig", "BatchCreateConfigs"), _to_create("configs")),
    **dict.fromkeys(("CreateSecret", "BatchCreateSecrets"), _to_create("secrets")),
    "UpdateConfig": _to_update_file("configs"),
    "UpdateSecret": _to_update_file("secrets"),
    "UpdateCronJob": _on_object("patch", "cron_jobs", "cron_job"),
    "UpdateLoadBalancer": _for_update_balancer,
    "GetConfig": _on_versions("get", "configs", "config"),
    "GetSecret": _on_versions("get", "secrets", "secret"),
    "GetCronJob": _on_object("get", "cron_jobs", "cron_job"),
    "GetLoadBalancer": _on_object("get", "load_balancers", "load_balancer"),
    "GetAccessLog": lambda view, request: (
        access_log_permissions(view, view.routes.resolve(request.route)) if request.route else ()
    ),  # without a route, the handler selects those that the caller may read
    "GetRoute": _on_object("get", "routes", "route"),
    "GetVolume": _on_volume("get"),
    "RemoveVolume": _for_remove_volume,
    "PruneDivergedCopies": _for_remove_volume,
    "RemoveNetwork": lambda view, request: [
        _on_shared(view, "delete", "networks", view.networks.resolve(request.network))
    ],
    "Explain": _on_pod("get", lambda view, request: find_target(view, request.target)),
    "GetService": _on_service("get"),
    "ListRevisions": _on_service("get"),
    "ScaleService": _on_service("patch", "/scale"),
    **dict.fromkeys(
        ("UpdateService", "RollbackService", "PauseService", "ResumeService", "RestartService"),
        _on_service("patch"),
    ),
    "SetStopped": _for_set_stopped,
    "PromoteService": _on_service("patch"),
    "RemoveService": _on_service("delete"),
    "RunCronJob": _for_run_cron_job,
    "RemoveCronJob": _on_object("delete", "cron_jobs", "cron_job"),
    "RemoveConfig": _on_versions("delete", "configs", "config"),
    "RemoveSecret": _on_versions("delete", "secrets", "secret"),
    "RelabelFile": _for_relabel,
    "RemoveLoadBalancer": _on_object("delete", "load_balancers", "load_balancer"),
    "ReattachVolume": _for_reattach,
    "BackupVolume": _on_volume_data("backup"),
    "RestoreSnapshot": _for_restore_snapshot,
    "CancelVolumeRestore": _on_volume_data("restore"),
    "RestoreStack": _for_restore_stack,
    "CancelStackRestore": _to_replace_stack_data,
    "DownloadBackupOutput": _to_read_snapshot,
    "SnapshotVolume": _on_volume_data("backup"),
    "ListVolumeSnapshots": _for_list_snapshots,
    "BackupStack": _on_stack_volumes("create", "persistentvolumeclaims/backup"),
    "ListRestorePoints": _on_stack_volumes("list", "persistentvolumeclaims"),
    "RestoreVolume": _on_volume_data("restore"),
    "GetDiskUsage": lambda _view, _request: [AccessQuestion(verb="list", resource="nodes")],
    "ResolveImages": _for_resolve_images,
    "LoginRegistry": _on_logins("create", "patch"),
    "ListRegistries": _on_logins("list"),
    "LogoutRegistry": _on_logins("delete"),
    "PushImage": lambda _view, request: _on_images("create", request.start.namespace),
    "ListPushedImages": lambda _view, request: (
        _on_images("list", request.namespace) if request.namespace else ()
    ),
    "RemovePushedImage": lambda _view, request: _on_images("delete", request.namespace),
    "GetTask": _on_pod("get", lambda view, request: find_task(view, request.task)),
    "RemoveTask": _on_pod("delete", lambda view, request: find_task(view, request.task)),
    "UpdateTask": lambda _view, _request: (),  # the handler accepts either update or patch
    "Logs": _for_logs,
    "PortForward": _on_pod(
        "create", lambda view, request: find_task(view, request.task), "/portforward"
    ),
    "Proxy": lambda _view, request: [proxy_permission(request)],
    "RunTask": _for_run_task,
    "Exec": _on_pod(
        "create", lambda view, request: find_task(view, request.start.task_id), "/exec"
    ),
}


def rights_of(view: View, account: Account) -> Authorizer:
    """Return an account's current permissions."""
    return rights_of_user(view, user_of(view, account))


def user_of(view: View, account: Account) -> str:
    """Return the Kubernetes user name of an account."""
    if account.HasField("sso"):
        return account.spec.name
    namespace = namespace_of(view, account)
    return f"{USER_PREFIX}{namespace}:{account.spec.name.removeprefix(f'{namespace}_')}"


def rights_of_user(
    view: View, user: str, groups: Sequence[str] = (), *, implies_groups: bool = True
) -> Authorizer:
    """Return a user's permissions. No account is needed, because bindings may name any user.

    Without `groups`, a person from single sign-on has those of their latest sign-in. Without
    `implies_groups`, the user is in exactly these groups.
    """
    if implies_groups and not groups and (person := sso_account(view, user)) is not None:
        groups = person.sso.groups
    bindings = [
        (namespace_of(view, row) if row.stack_id else "", row.spec) for row in view.role_bindings
    ]
    roles = {row.spec.name: row.spec.rules for row in view.roles}
    grants = grants_to(user, bindings, roles, groups, implies_groups=implies_groups)
    return Authorizer(user, tuple(grants), implies_groups or AUTHENTICATED in groups)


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
        if (person := sso_account(view, reference)) is not None:
            return person
        raise NotFound(
            f"account {reference} does not exist", remedy="swarmpy get serviceaccounts -A"
        ) from error


def _require_account(view: View, account_id: str) -> Account:
    """Return the account of a certificate. Raises PermissionDenied if it was deleted."""
    account = account_with_id(view, account_id)
    if account is None:
        raise PermissionDenied(
            "the account of this certificate no longer exists",
            remedy=NEW_CREDENTIAL,
        )
    return account
