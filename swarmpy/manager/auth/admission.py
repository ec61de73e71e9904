"""Admission control: checks the objects that a transaction writes, before it is committed.

`ManagerContext.write` and `ManagerContext.dry_run` call `admit`, so no API handler can skip it.
Each written object is compared with the stored one, and only what it adds needs permission. An
account can therefore scale or restart an object in which an administrator has put a reference to
another namespace.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

from swarmpy.core.auth.masks import MASK, MASK_PREFIX
from swarmpy.core.auth.rbac import EVERYTHING, Authorizer, describe_request, remedy_for
from swarmpy.core.findings.catalogue import admission
from swarmpy.core.model.events import port_name
from swarmpy.core.model.kubernetes.kubernetes_object import display_name
from swarmpy.core.model.pod import all_containers
from swarmpy.core.model.references import task_spec
from swarmpy.core.model.service import STACK_LABEL
from swarmpy.core.network.reserved_ports import HOST_DNS, port_claims
from swarmpy.errors import InvalidInput, NotFound, PermissionDenied
from swarmpy.manager.auth.leftovers import admit_first_members
from swarmpy.manager.auth.namespaces import name_of
from swarmpy.manager.auth.pod_security import enforce_pod_security, task_template
from swarmpy.manager.auth.quotas import enforce_quotas, exempt_from_quotas
from swarmpy.manager.auth.rules import requirements
from swarmpy.manager.auth.scope import Cluster, Requirement, Scope
from swarmpy.manager.auth.users import member_permissions
from swarmpy.manager.kubernetes.interface import KubernetesBackend
from swarmpy.manager.storage.leases.admission import require_fence
from swarmpy.manager.storage.stack_restore.admission import protect_restores
from swarmpy.pb.control_pb2 import (
    ApplyObjectsRequest,
    CreateCronJobRequest,
    CreateServiceRequest,
    DeployStackRequest,
    UpdateCronJobRequest,
    UpdateServiceRequest,
)
from swarmpy.pb.objects_pb2 import (
    CronJob,
    KubernetesAuthor,
    KubernetesObject,
    Route,
    Service,
    Stack,
)
from swarmpy.pb.specs_pb2 import ContainerSpec, TaskSpec
from swarmpy.rpc.call_metadata import Impersonation
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

TABLES = (
    "services", "cron_jobs", "load_balancers", "routes", "network_policies", "networks",
    "volumes", "configs", "secrets", "accounts",
)  # fmt: skip
"""The tables with specs that accounts can write. A StackSpec has a field for each."""
AMBIGUOUS_NAME = "create it first: a name with several '_' could belong to a future namespace"
FILES = frozenset({"secrets", "configmaps"})
NAME_LABEL = "kubernetes.io/metadata.name"


@dataclass(frozen=True, slots=True)
class AccountCall:
    """A control API call that an account makes."""

    request: Any
    authorize: Callable[[View], Authorizer]
    """Returns the account's permissions in a view. Raises PermissionDenied if the call is
    denied.
    """
    author: KubernetesAuthor
    """The user whose permissions these are."""
    account_id: str = ""
    impersonated: Impersonation | None = None


CALLER: ContextVar[AccountCall | None] = ContextVar("caller", default=None)
"""Set in the task that serves an account's call. None for managers and local socket users."""
ACTOR: ContextVar[str] = ContextVar("actor", default="")
"""The user whose call is being served, for revision histories. Empty in controllers."""
RPC: ContextVar[str] = ContextVar("rpc", default="")
"""The name of the control API call that is being served. Empty in controllers."""


def admit[T](
    tx: Transaction, decide: Callable[[Transaction], T], kubernetes: KubernetesBackend | None = None
) -> T:
    """Run `decide`, check what it wrote, and return its result.

    Quotas and limit ranges are Kubernetes objects, so they are checked only with that backend.

    Raises:
        PermissionDenied: the caller lacks a permission, or a Pod Security Standard, a quota or a
            limit range is violated.
        InvalidInput: a namespace has an invalid pod security label.
        InUse: a command changes a stack that is being restored.
    """
    call = CALLER.get()
    rights = None if call is None else call.authorize(tx.view)
    if call is None or rights is None or rights.allows(EVERYTHING):
        result = _decide(tx, decide)
        cluster = Cluster(tx)
        enforce_pod_security(cluster, is_administrator=True)
        _warn_of_nested_namespaces(cluster)
        _warn_of_reserved_ports(cluster)
        _warn_of_stack_labels(cluster)
        exempt_from_quotas(tx)
        if ACTOR.get():
            require_fence(tx)
        return result
    try:
        result = _decide(tx, decide)
    except NotFound, InvalidInput:
        _hide_foreign_objects(Cluster(Transaction(tx.view)), rights, call.request)
        raise
    cluster = Cluster(tx)
    for old, stack in tx.stacks.written():
        for requirement in _namespace_requirements(cluster, old, stack):
            _require(rights, stack.name, requirement)
    for table in TABLES:
        for old, row in tx.table(table).written():
            for requirement in _object_requirements(cluster, old, row):
                is_absent = _is_hypothetical(
                    cluster, cluster.namespaces.of_object(row), requirement
                )
                _require(rights, name_of(row), requirement, AMBIGUOUS_NAME if is_absent else "")
    rights.require(member_permissions(tx))
    enforce_pod_security(cluster, is_administrator=False)
    require_fence(tx)
    if kubernetes is not None:
        enforce_quotas(cluster, kubernetes)
    return result


def _decide[T](tx: Transaction, decide: Callable[[Transaction], T]) -> T:
    result = decide(tx)
    admit_first_members(tx)
    if RPC.get():
        protect_restores(tx)
    if ACTOR.get():
        _refuse_masks(tx)
    return result


def _refuse_masks(tx: Transaction) -> None:
    """Raise InvalidInput if an object would get a mask in place of a value, as from an export."""
    for table in ("services", "cron_jobs", "volumes", "routes", "configs", "kubernetes_objects"):
        for old, row in tx.table(table).written():
            if (masks := _masks_in(row)) and (new := masks - (_masks_in(old) if old else set())):
                name = display_name(row) if table == "kubernetes_objects" else name_of(row)
                raise InvalidInput(
                    f"{name}: {min(new)} is the mask of a hidden value",
                    remedy="put the value in its place; reading it needs permission to read "
                    "secrets, and --show-values for stack export",
                )


def _masks_in(row: Any) -> set[str]:
    data = row.json if isinstance(row, KubernetesObject) else row.spec.SerializeToString()
    return set(MASK.findall(data.decode(errors="replace"))) if MASK_PREFIX in data else set()


def _require(rights: Authorizer, name: str, requirement: Requirement, hint: str = "") -> None:
    question = requirement.question
    if rights.allows(question):
        return
    if question == EVERYTHING:
        denial, remedy = f"{rights.user} is not a cluster administrator", requirement.remedy
    else:
        denial = f"{rights.user} may not {describe_request(question)}"
        remedy = f"change it, or {remedy_for(question)}"
    raise PermissionDenied(f"{name}: {requirement.reason}: {denial}", remedy=hint or remedy)


def _object_requirements(cluster: Cluster, old: Any, row: Any) -> Iterator[Requirement]:
    """Yield the requirements of a written object that the stored one does not have."""
    scope = Scope(cluster, cluster.namespaces.of_object(row), name_of(row))
    if old is not None and old.stack_id != row.stack_id:  # a volume of a removed stack is adopted
        for namespace, name in scope.owners(scope.name, [old]):
            reason = "adopting the volume of a removed namespace"
            yield Requirement(reason, "update", "persistentvolumeclaims", namespace, name)
    if old is not None and old.spec == row.spec:
        return
    if old is None and isinstance(row, Route) and row.retiring:
        return  # a part of a stored route, which serves until its deployment has succeeded
    needed = list(requirements(scope, row.spec))
    if not needed or old is None:
        yield from needed
        return
    held = set(requirements(scope, old.spec))
    runs_new_code = isinstance(row, Service | CronJob) and _has_new_containers(cluster, old, row)
    yield from (
        requirement
        for requirement in needed
        if requirement not in held or (requirement.exposes_data and runs_new_code)
    )


def _has_new_containers(cluster: Cluster, old: Service | CronJob, row: Service | CronJob) -> bool:
    """Return whether a workload gets containers that none of its revisions had."""
    known = [task_spec(old)]
    if isinstance(old, Service):
        known.append(old.previous_spec.task)
        known += (
            revision.spec.task for revision in cluster.view.revisions.by("service_id", old.id)
        )
    return _containers(task_spec(row)) not in map(_containers, known)


def _containers(task: TaskSpec) -> list[ContainerSpec]:
    return list(all_containers(task_template(task)))


def _hide_foreign_objects(cluster: Cluster, rights: Authorizer, request: Any) -> None:
    """Replace a failed request's error with PermissionDenied if it names forbidden files.

    The original error could reveal whether those secrets and configs exist, or which keys they
    have.
    """
    specs: list[tuple[str, Any]] = []
    if isinstance(request, UpdateServiceRequest):
        row = cluster.view.services.resolve(request.service)
        specs.append((cluster.namespaces.of_object(row), request.spec))
    elif isinstance(request, UpdateCronJobRequest):
        cron_job = cluster.view.cron_jobs.resolve(request.cron_job)
        specs.append((cluster.namespaces.of_object(cron_job), request.spec))
    elif isinstance(request, CreateServiceRequest | CreateCronJobRequest):
        specs.append((cluster.namespaces.candidates(request.spec.name)[0], request.spec))
    elif isinstance(request, ApplyObjectsRequest | DeployStackRequest):
        for stack in [request.spec] if isinstance(request, DeployStackRequest) else request.stacks:
            specs += [(stack.name, item) for item in (*stack.services, *stack.cron_jobs)]
            specs += [(stack.name, item) for item in stack.routes]
    for namespace, spec in specs:
        with suppress(InvalidInput):  # the spec is invalid, which the original error reports
            for item in requirements(Scope(cluster, namespace, spec.name), spec):
                if item.resource in FILES and not _is_hypothetical(cluster, namespace, item):
                    _require(rights, spec.name, item)


def _is_hypothetical(cluster: Cluster, namespace: str, requirement: Requirement) -> bool:
    """Return whether a requirement is about a namespace "a_b" that may be created beside "a"."""
    other = requirement.namespace
    return other.startswith(f"{namespace}_") and cluster.namespaces.named(other) is None


def _namespace_requirements(
    cluster: Cluster, old: Stack | None, stack: Stack
) -> Iterator[Requirement]:
    """A namespace must not take over the object names, DNS names or identity of another one."""
    claimed = stack.labels.get(NAME_LABEL, stack.name)
    if claimed != stack.name and (old is None or old.labels.get(NAME_LABEL) != claimed):
        reason = f"label {NAME_LABEL} names another namespace"
        yield Requirement(reason, remedy="remove the label")
    if old is None:
        for other in sorted(cluster.namespaces.names() - {stack.name}):
            if _overlaps(stack.name, other):
                reason = f"the name overlaps with namespace {other!r}"
                yield Requirement(reason, remedy="choose another name")


def _overlaps(name: str, other: str) -> bool:
    """DNS ignores case; "a_b" owns some object names of "a", and "web.a" some of its DNS names."""
    name, other = name.lower(), other.lower()
    return name == other or name.startswith(f"{other}_") or name.endswith(f".{other}")


def _warn_of_nested_namespaces(cluster: Cluster) -> None:
    """Accounts of "a" may have used names that start with "a_b_" before "a_b" was created."""
    for old, stack in cluster.tx.stacks.written():
        if old is not None or "_" not in stack.name:
            continue
        for other in cluster.view.stacks:
            is_nested = stack.name.startswith(f"{other.name}_")
            if is_nested and cluster.view.role_bindings.by("stack_id", other.id):
                warn(admission.NAMESPACE_NESTED(stack.name, parent=other.name))


def _warn_of_reserved_ports(cluster: Cluster) -> None:
    """Warn an administrator of each reserved port that the transaction publishes."""
    for table in ("services", "load_balancers"):
        for old, row in cluster.tx.table(table).written():
            before = () if old is None else port_claims(old.spec)
            added = {claim.key for claim in set(port_claims(row.spec)) - set(before)}
            for key in sorted(added):
                purpose = cluster.reserved_ports.purpose(key)
                if purpose and purpose != HOST_DNS:  # a node reports it if its host has one
                    warn(
                        admission.PORT_RESERVED(
                            row.spec.name, port=port_name(*key), purpose_text=purpose
                        )
                    )


def _warn_of_stack_labels(cluster: Cluster) -> None:
    """In Docker Swarm, changing the label moves a service to another stack."""
    for old, row in cluster.tx.services.written():
        claimed = row.spec.labels.get(STACK_LABEL)
        if claimed and (old is None or old.spec.labels.get(STACK_LABEL) != claimed):
            stack = cluster.namespaces.find(row.stack_id)
            if stack is not None and stack.name != claimed:
                warn(
                    admission.STACK_LABEL_IGNORED(
                        row.spec.name, label=STACK_LABEL, value=claimed, stack=stack.name
                    )
                )
