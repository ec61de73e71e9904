"""Fills in the fields of a task that depend on other objects, at its creation and assignment."""

from collections.abc import Iterable

from swarmpy.core.container.logs.retention import log_owner
from swarmpy.core.container.port_readiness import awaited_ports, inherited_readiness
from swarmpy.core.container.templates.template import may_use_service_labels
from swarmpy.core.health.rule import initial_rule, policy_of
from swarmpy.core.model.file_versions import following_references, newest_id, newest_of
from swarmpy.core.model.kubernetes.pod_identity import (
    ID_SUFFIX_LENGTH,
    pod_identity,
    service_variables,
    set_dns_name,
    template_hash,
)
from swarmpy.core.model.pod import follows_kubernetes_rules
from swarmpy.core.model.references import is_resolved_per_pod
from swarmpy.core.model.service import NO_STACK, STACK_LABEL, is_job, is_one_off, runs_to_completion
from swarmpy.core.model.volumes import data_kind
from swarmpy.core.routes.fallback_port import set_fallback_port
from swarmpy.core.storage.anonymous import assign_volumes, required_volumes
from swarmpy.manager.controllers.startup_migrations import mark_migration
from swarmpy.manager.queries.deleted_files import deleted_file
from swarmpy.manager.storage.data_watch import watch_data
from swarmpy.manager.storage.users import tasks_of, workload_name
from swarmpy.pb.objects_pb2 import Revision, Service, Task, Volume
from swarmpy.pb.types_pb2 import (
    TASK_STATE_READY,
)
from swarmpy.store.ids import IdSource
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


class TaskIds:
    """Generates task ids whose last characters, which end a pod's name, are unique in a service.

    By chance, more than half of all services with 10,000 tasks would have two equal suffixes.
    """

    def __init__(self, view: View, ids: IdSource) -> None:
        self._view = view
        self._ids = ids
        self._suffixes: dict[str, set[str]] = {}

    def new_id(self, service_id: str) -> str:
        if service_id not in self._suffixes:
            tasks = self._view.tasks.by("service_id", service_id)
            self._suffixes[service_id] = {task.id[-ID_SUFFIX_LENGTH:] for task in tasks}
        used, task_id = self._suffixes[service_id], self._ids.new_id()
        while task_id[-ID_SUFFIX_LENGTH:] in used:
            task_id = self._ids.new_id()
        used.add(task_id[-ID_SUFFIX_LENGTH:])
        return task_id


class TaskCreator:
    """Completes new tasks and adds them to one transaction."""

    def __init__(self, tx: Transaction, ids: IdSource, now_ms: int) -> None:
        self._tx, self._ids, self._now_ms = tx, TaskIds(tx.view, ids), now_ms
        self._readiness: dict[str, Task] = {}
        self._last = b"", b""
        """The latest task without its slot, before and after `_set_common_fields`."""

    def create(self, task: Task) -> None:
        tx = self._tx
        slot, task.slot = task.slot, 0
        self._set_common_fields(task)
        task.id, task.slot, task.sequence = self._ids.new_id(task.service_id), slot, tx.view.index
        _set_pod_identity(tx, task)
        _name_data(tx, task)
        tx.tasks.create(task)
        if task.service_id:
            tx.services.check(task.service_id)

    def _set_common_fields(self, task: Task) -> None:
        """Set what does not depend on the slot. It is computed once for a series of replicas."""
        tx, given = self._tx, task.SerializeToString()
        if given == self._last[0]:
            task.ParseFromString(self._last[1])
            return
        _copy_stack(tx, task)
        _mark_one_off(tx, task)
        _copy_service_labels(tx, task)
        _set_health_rule(tx.view, task)
        watch_data(tx.view, task, self._now_ms)
        _set_awaited_ports(tx, task, self._readiness, self._now_ms)
        mark_migration(tx.view, task)
        self._last = given, task.SerializeToString()


def _copy_stack(tx: Transaction, task: Task) -> None:
    service = tx.view.services.find(task.service_id)
    stack = None if service is None else tx.view.stacks.find(service.stack_id)
    task.stack_name = "" if stack is None else stack.name
    task.log_owner_id = "" if service is None else log_owner(service, stack)


def _set_health_rule(view: View, task: Task) -> None:
    service = view.services.find(task.service_id)
    if service is not None and policy_of(service) is not None:
        tasks = view.tasks.by("service_id", service.id)
        task.health_rule.CopyFrom(initial_rule(service, task, tasks))


def _name_data(tx: Transaction, task: Task) -> None:
    """Give a new task the name of its workload, and the anonymous volumes of its slot."""
    view = tx.view
    if (service := view.services.find(task.service_id)) is None:
        return
    name = workload_name(view, service)
    if name != task.service_name:
        task.workload = name
    if view.volumes.among("workload", [name]):
        others = (tx.tasks.find(one.id) for one in tasks_of(view, name) if one.slot == task.slot)
        rows = view.volumes.by("anonymous_slot", f"{name}.{task.slot}")
        assign_volumes(task, rows, filter(None, others))
        own = (row for row in rows if task.slot or task.node_id in row.node_ids)
        require_volumes(view, service, task, own)


def require_volumes(view: View, service: Service, task: Task, rows: Iterable[Volume]) -> None:
    """Name those of a service's volumes that a task of its current version must not leave."""
    own = [row for row in rows if data_kind(row).is_anonymous]
    if not own or task.spec_version != service.spec_version:
        return
    revisions = view.revisions.by("service_id", service.id)
    proven = next((one for one in revisions if one.number == service.proven_revision), Revision())
    slots = {row.anonymous.slot for row in own}
    tasks = (one for one in view.tasks.by("service_id", service.id) if one.slot in slots)
    task.required_volumes.update(required_volumes(service, proven.spec.task, own, tasks))


def _set_awaited_ports(tx: Transaction, task: Task, known: dict[str, Task], now_ms: int) -> None:
    """`known` caches `inherited_readiness` by service id."""
    ports = awaited_ports(task)
    is_called = not ports and bool(
        task.spec.networks or tx.view.services.among("depends_on", [task.service_name])
    )
    service = tx.view.services.find(task.service_id) if ports or is_called else None
    if (
        service is None
        or is_job(service)
        or is_one_off(service)
        or follows_kubernetes_rules(task.spec)
    ):
        return
    task.awaited_ports[:], task.learns_ports = ports, is_called and not runs_to_completion(service)
    set_fallback_port(task, tx.view.routes.by("backend", task.service_name))
    if service.id not in known:
        known[service.id] = inherited_readiness(tx.view.tasks.by("service_id", service.id), now_ms)
    task.MergeFrom(known[service.id])


def _mark_one_off(tx: Transaction, task: Task) -> None:
    """Only its RunTask call starts a one-off task, so no replacement can repeat the command."""
    service = tx.view.services.find(task.service_id)
    if service is not None and is_one_off(service):
        task.one_off.CopyFrom(service.one_off)
        task.desired_state = TASK_STATE_READY


def _copy_service_labels(tx: Transaction, task: Task) -> None:
    """Give a new task its service's current labels, if its templates could refer to them."""
    service_id = task.one_off.service_id or task.service_id
    service = tx.view.services.find(service_id) if may_use_service_labels(task) else None
    if service is not None:
        task.service_labels.update(service.spec.labels)
        if task.stack_name:
            task.service_labels[STACK_LABEL] = task.stack_name


def _set_pod_identity(tx: Transaction, task: Task) -> None:
    service = (
        tx.view.services.find(task.service_id) if follows_kubernetes_rules(task.spec) else None
    )
    if service is not None:
        stack = tx.view.stacks.find(service.stack_id)
        namespace = NO_STACK if stack is None else stack.name
        owners = tx.view.kubernetes_objects.by("derived", f"service/{service.spec.name}")
        uid = next((row.id for row in owners if not row.tombstone), service.id)
        task.pod.CopyFrom(pod_identity(service, task, namespace, template_hash(task.spec), uid))
        if cron_job := tx.view.cron_jobs.find(service.cron_job_id):
            owners = tx.view.kubernetes_objects.by("derived", f"cron job/{cron_job.spec.name}")
        set_dns_name(task, next((row for row in owners if not row.tombstone), None))
        if service.HasField("pod_metadata"):
            task.metadata.CopyFrom(service.pod_metadata)


def set_service_variables(tx: Transaction, task: Task) -> None:
    """Give a pod the addresses of the Services that exist when it is assigned to a node."""
    service = tx.view.services.find(task.service_id) if task.spec.pod.service_links else None
    if service is not None and service.stack_id:
        balancers = tx.view.load_balancers.by("stack_id", service.stack_id)
        task.pod.service_variables.update(service_variables(task, balancers))


def set_file_versions(tx: Transaction, task: Task) -> None:
    """Give a pod the current versions of its ConfigMaps and Secrets."""
    if not follows_kubernetes_rules(task.spec):
        return
    for table, reference in following_references(task.spec):
        row = newest_of(tx.view.table(table).by("family", reference.name))
        if deleted_file(tx.view, table, reference.name):
            task.pod.file_ids[newest_id(table, reference)] = ""
        elif row is not None and row.id != reference.id and is_resolved_per_pod(reference, row):
            tx.table(table).check(row.id)
            task.pod.file_ids[newest_id(table, reference)] = row.id
