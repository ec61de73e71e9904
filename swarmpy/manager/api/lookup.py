"""Lookups for API handlers: nodes and tasks by name, and references between objects."""

from collections.abc import Iterable
from typing import Any

from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.core.model.file_versions import REFERENCES, family_of, refers_to
from swarmpy.core.model.references import task_spec
from swarmpy.core.model.service import awaits_dependencies, rules_of
from swarmpy.core.model.slots import oldest_first
from swarmpy.core.model.task import occupies_slot
from swarmpy.core.network.attachments import is_attachment
from swarmpy.core.stack.objects import KINDS
from swarmpy.errors import Ambiguous, Conflict, InUse, NotFound
from swarmpy.manager.auth.admission import CALLER, NAME_LABEL
from swarmpy.manager.auth.namespaces import Namespaces
from swarmpy.manager.queries.git_sources import stop_following
from swarmpy.manager.queries.stack_variables import delete_variables, readable_values
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import LogsRequest
from swarmpy.pb.objects_pb2 import (
    ROLLOUT_STATE_PAUSED,
    Config,
    CronJob,
    LoadBalancer,
    Network,
    Node,
    Secret,
    Service,
    Task,
)
from swarmpy.pb.specs_pb2 import TaskSpec
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def reject_stale(what: str, stored_version: int, read_version: int) -> None:
    """Raise Conflict if an object has changed since it was read. A read version of 0 passes."""
    if read_version not in {0, stored_version}:
        raise Conflict(
            f"{what} changed since it was read", remedy="read it again and repeat the change"
        )


def assign_namespace(view: View, rows: Iterable[Any], *, always: bool = False) -> None:
    """Put an account's new objects into the namespaces that their names start with.

    Without `always`, those of a cluster administrator belong to no stack.

    Raises:
        NotFound: no stack has the prefix.
        InUse: the stack is being removed.
    """
    if not always and caller_may(view, EVERYTHING):
        return
    for row in rows:
        stack = Namespaces(view).owner(row.spec.name)
        if stack is None:
            raise NotFound(
                f"the name {row.spec.name!r} does not start with that of a stack",
                remedy="see swarmpy stack ls",
            )
        if stack.removing:
            raise InUse(f"stack {stack.name!r} is being removed")
        row.stack_id = stack.id
        if not isinstance(row, LoadBalancer):  # a Compose file never removes one
            row.standalone = True


def caller_may(view: View, question: AccessQuestion) -> bool:
    """Return whether the caller of the current request has a permission."""
    call = CALLER.get()
    return call is None or call.authorize(view).allows(question)


def prune_stack(tx: Transaction, stack_id: str) -> None:
    """Mark a stack for removal if the transaction leaves it empty.

    Volumes outlive their stack, and routes from a service's labels go with it. A stack is kept if
    it has labels, variables or Kubernetes objects, or if the caller is an account.
    """
    view = tx.view
    stack = view.stacks.find(stack_id)
    if stack is None or CALLER.get() is not None or set(stack.labels) - {NAME_LABEL}:
        return
    if readable_values(view, stack.name):
        return
    for table in ("services", "cron_jobs", "networks", "configs", "secrets", *KINDS):
        for stored in view.table(table).by("stack_id", stack_id):
            row = tx.table(table).find(stored.id)
            if row and not getattr(row, "removing", False) and not getattr(row, "made_from", ""):
                return
    if not any(
        stack.name == (row.name if row.kind == "Namespace" else row.namespace)
        for row in view.kubernetes_objects
    ):
        with tx.stacks.edit(stack_id) as edited:
            edited.removing = True
        stop_following(tx, stack)
        delete_variables(tx, stack.name)


def reject_if_file_used(view: View, kind: str, versions: Iterable[Config | Secret]) -> None:
    """Raise InUse if a service or cron job references one of these config or secret versions."""
    for row in versions:
        users = [
            user
            for user in (*view.services, *view.cron_jobs)
            if any(
                refers_to(file, row)
                for spec in _task_specs(user)
                for file in REFERENCES[kind](spec)
            )
        ]
        _reject_if_used(kind, family_of(row), users)


def reject_if_network_used(view: View, row: Network) -> None:
    """Raise InUse if a service or cron job is attached to this network."""
    users = [
        user
        for user in (*view.services, *view.cron_jobs)
        if any(
            attachment.network in {row.id, row.spec.name}
            for spec in _task_specs(user)
            for attachment in spec.networks
        )
        and not (user.removing and is_attachment(task_spec(user)))
    ]
    _reject_if_used("network", row.spec.name, users)


def _task_specs(user: Service | CronJob) -> tuple[TaskSpec, ...]:
    """Return the templates in use. The previous one serves while an update waits or has failed."""
    if isinstance(user, Service) and not rules_of(user.spec).is_docker:  # Docker checks only one
        is_stalled = awaits_dependencies(user) or user.rollout.state == ROLLOUT_STATE_PAUSED
        return (user.spec.task, user.previous_spec.task) if is_stalled else (user.spec.task,)
    return (task_spec(user),)


def _reject_if_used(kind: str, name: str, users: list[Service | CronJob]) -> None:
    if users:
        names = ", ".join(sorted(user.spec.name for user in users))
        raise InUse(f"{kind} {name!r} is used by {names}", remedy="update or remove these first")


def find_node(view: View, reference: str) -> Node:
    """Return the node with this id, hostname or unique id prefix.

    Raises:
        NotFound: no node matches.
        Ambiguous: several nodes have the hostname or the prefix.
    """
    named = [node for node in view.nodes if node.description.hostname == reference]
    if len(named) > 1 and reference not in view.nodes:
        raise Ambiguous(
            f"{len(named)} nodes have the hostname {reference!r}",
            remedy="use its id: " + ", ".join(sorted(node.id for node in named)[:5]),
        )
    return named[0] if named and reference not in view.nodes else view.nodes.resolve(reference)


def find_task(view: View, reference: str) -> Task:
    """Return the task with this id, unique id prefix, "service.slot" or stateful name ("db-0").

    For a slot, this is the task that occupies it, or else the last one that did. Raises as
    `find_node`.
    """
    name, dot, slot = reference.rpartition(".")
    services = view.services.by("name", name) if dot and slot.isdecimal() else []
    if services:
        tasks = view.tasks.by("service_id", services[0].id)
        in_slot = [task for task in tasks if task.slot == int(slot)]
    else:
        in_slot = _tasks_named(view, reference)
        if not in_slot:
            return view.tasks.resolve(reference)
    if not in_slot:
        raise NotFound.named("task", reference)
    return max(in_slot, key=lambda task: (occupies_slot(task), oldest_first(task)))


def _tasks_named(view: View, reference: str) -> list[Task]:
    """Return every task of a stateful service that has or had this name."""
    services = view.services.by("name", reference.rpartition("-")[0])
    tasks = view.tasks.by("service_id", services[0].id) if services else []
    return [task for task in tasks if task.name == reference]


def find_target(view: View, reference: str) -> Service | Task:
    """Return the service with this name or id, or else the task.

    Raises:
        NotFound: neither matches.
        Ambiguous: a prefix matches several objects.
    """
    try:
        return view.services.resolve(reference)
    except NotFound:
        pass
    try:
        return find_task(view, reference)
    except NotFound:
        raise NotFound(
            f"no service or task is named {reference!r}",
            remedy="swarmpy service ls, swarmpy task ls",
        ) from None


def find_log_target(view: View, request: LogsRequest) -> Service | Task | CronJob:
    """Like `find_target`. A request for retained logs may also name a cron job."""
    try:
        return find_target(view, request.target)
    except NotFound:
        cron_jobs = view.cron_jobs.by("name", request.target) if request.retained else []
        if not cron_jobs:
            raise
        return cron_jobs[0]


def service_of(view: View, target: Service | Task) -> Service:
    """Return the service that a result of `find_target` is or belongs to. Raises NotFound."""
    return target if isinstance(target, Service) else view.services.get(target.service_id)
