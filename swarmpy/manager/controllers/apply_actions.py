"""Applies the actions of a decision to a transaction.

Assigning a task to a node also binds its volumes to that node, in the same transaction.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import TypeVar, assert_never

from swarmpy.core.allocator.ports import set_ports
from swarmpy.core.container.images import digests_for
from swarmpy.core.container.port_readiness import awaited_ports, inherited_readiness
from swarmpy.core.container.template import STACK_LABEL, may_use_service_labels
from swarmpy.core.model.actions import (
    Action,
    AdoptTask,
    AllocateBalancer,
    AllocatePorts,
    AllocateSubnet,
    AllocateTask,
    AllocateVirtualAddresses,
    AllocateVxlanId,
    AssignTask,
    BindVolume,
    CloseRetiringPorts,
    CreateRun,
    CreateTask,
    DeleteRow,
    DeleteTask,
    EndTask,
    Evict,
    Nominate,
    RecordSchedule,
    ReleaseVolume,
    RemoveService,
    RemoveVolume,
    RewindVolume,
    SetAwaitedToCompletion,
    SetDependencyStatus,
    SetDesiredState,
    SetJobStatus,
    SetMaintenance,
    SetNeedsSnapshots,
    SetPendingReason,
    SetPreviousBackends,
    SetReplicas,
    SetRetirement,
    SetRevisionOutcome,
    SetRollout,
    SetVerdict,
    SetVolumeCopies,
    SetVolumeError,
    SetVolumeHold,
    SetVolumeIdentity,
    SetVolumeMove,
    SetVolumeNodes,
    SetVolumeStandby,
    SetVolumeStorage,
    StartAt,
)
from swarmpy.core.model.events import RecordEvent
from swarmpy.core.model.file_versions import following_references, newest_id, newest_of
from swarmpy.core.model.kubernetes.claims import release
from swarmpy.core.model.kubernetes.pod_identity import (
    ID_SUFFIX_LENGTH,
    pod_identity,
    service_variables,
    set_dns_name,
    template_hash,
)
from swarmpy.core.model.pod import follows_kubernetes_rules
from swarmpy.core.model.references import is_resolved_per_pod
from swarmpy.core.model.service import NO_STACK, is_job, is_one_off, resize, runs_to_completion
from swarmpy.core.model.standby import wanted_storage
from swarmpy.core.model.task import is_serving, is_valid_transition
from swarmpy.core.model.volumes import (
    VolumeLookup,
    VolumeUse,
    empty_copy_warning,
    is_held,
    is_per_node,
    is_slot_volume,
    names_of,
    new_volume,
    node_affinity_of,
    volume_uses,
)
from swarmpy.core.network.loopback import stamp_claims
from swarmpy.core.routes.fallback_port import set_fallback_port
from swarmpy.core.routes.traefik_drain import traefik_drain_s
from swarmpy.core.storage.anonymous import assign_volumes, give_to, is_needed_again
from swarmpy.core.storage.recovery.rewinds import record_rewind
from swarmpy.core.storage.volumes.hold import replacement_of
from swarmpy.ids import IdSource
from swarmpy.manager.queries.deleted_files import deleted_file, deleted_file_reason
from swarmpy.manager.queries.service_revisions import revert_to_revision, store_verdict
from swarmpy.manager.storage.users import records_locations, tasks_of, workload_name
from swarmpy.pb.objects_pb2 import Event, Eviction, Service, Task, Volume
from swarmpy.pb.types_pb2 import (
    TASK_STATE_ASSIGNED,
    TASK_STATE_PENDING,
    TASK_STATE_READY,
    TASK_STATE_REJECTED,
    TASK_STATE_SHUTDOWN,
    TaskState,
)
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def volume_finder(view: View) -> VolumeLookup:
    """Return a function that looks up a volume by name, ignoring those being removed."""

    def find(name: str) -> Volume | None:
        named = sorted(view.volumes.by("name", name), key=lambda volume: volume.spec.name != name)
        return next((volume for volume in named if not volume.removing), None)

    return find


def claim_volumes(tx: Transaction, task: Task, node_id: str, ids: IdSource) -> bool:
    """Bind a task's volumes to a node. Return False if one is held, missing or bound elsewhere.

    `task` is the object being written, and the ids of its volumes are recorded in it.
    """
    used = volume_uses(task, volume_finder(tx.view)) if tx.view.volumes else []
    used = [use for use in used if not _starts_without(tx, task, use, node_id)]
    if any(map(_must_wait, used)):
        return False
    if not set(node_affinity_of(used)) <= set(task.volume_constraints):
        return False  # a claim got its PersistentVolume after the task was allocated
    claimed: dict[str, str] = {}
    for use in used:
        needs_claim = use.volume is None or use.volume.claim.released
        if use.has_name_conflict or (needs_claim and _is_service_removing(tx, task)):
            return False
        tx.volumes.check(use.declared.id)
        if use.volume is None:
            volume = new_volume(use, task)
            volume.id = ids.new_id()
            volume.node_ids.append(node_id)
            volume.storage = wanted_storage(volume)
            volume.has_sub_paths &= not _is_first_release_pod(task)
            claimed[use.source] = tx.volumes.create(volume).id
            continue
        row = tx.volumes.find(use.volume.id)
        assert row is not None, "it is in the view"
        tx.volumes.check(row.id)  # it may be reattached before this transaction is applied
        holders = row.node_ids or row.candidate_node_ids
        if not is_per_node(row) and holders and node_id not in holders:
            return False
        _bind_volume(tx, row, use.source, task, node_id)
        claimed[use.source] = row.id
    task.volumes.update(claimed)
    for target, name in sorted(task.anonymous_volumes.items()):
        task.anonymous_volumes[target] = name if name in claimed else ""
        if name in claimed and tx.view.volumes.get(claimed[name]).HasField("anonymous"):
            with tx.volumes.edit(claimed[name]) as volume:
                give_to(volume, task)
                volume.stack_id = tx.view.services.get(task.service_id).stack_id
    return True


def _starts_without(tx: Transaction, task: Task, use: VolumeUse, node_id: str) -> bool:
    """Return whether a task does without an optional anonymous volume that the node lacks."""
    row = use.declared
    if not use.is_optional or (node_id in row.node_ids and not row.missing):
        return False
    tx.volumes.check(row.id)
    service = None if task.workload else tx.view.services.find(task.service_id)
    return not (service and node_id in row.node_ids and is_needed_again(row, service))


def _must_wait(use: VolumeUse) -> bool:
    row = use.volume
    return row is not None and (is_held(row) or bool(row.missing) or row.HasField("restore"))


def _is_service_removing(tx: Transaction, task: Task) -> bool:
    """A slot volume that was just removed with its service must not be created again."""
    tx.services.check(task.service_id)
    service = tx.view.services.find(task.service_id)
    return service is not None and service.removing


def _bind_volume(tx: Transaction, row: Volume, source: str, task: Task, node_id: str) -> None:
    """Record a volume's node and its current owner, since its service may have been recreated."""
    is_per_slot = is_slot_volume(row) and source not in names_of(row)
    has_new_owner = row.claim.released or (is_per_slot and row.service_id != task.service_id)
    if node_id in row.node_ids and not has_new_owner:
        return
    with tx.volumes.edit(row.id) as volume:
        if has_new_owner and (template := volume_finder(tx.view)(source)) is not None:
            if row.claim.released:
                volume.claim.released, volume.stack_id = False, template.stack_id
            if is_per_slot:
                volume.spec.when_deleted = template.spec.when_deleted
                volume.spec.when_scaled = template.spec.when_scaled
        if not volume.node_ids and _is_first_release_pod(task):
            volume.has_sub_paths = False
        if not (volume.node_ids or volume.candidate_node_ids or is_per_node(volume)):
            volume.storage = wanted_storage(volume)  # there is no data to convert yet
        if node_id not in volume.node_ids:
            volume.node_ids.append(node_id)
        if node_id in volume.candidate_node_ids:
            volume.candidate_node_ids.remove(node_id)
            volume.found_identities.pop(node_id, None)
        if is_per_slot:
            volume.service_id, volume.slot = task.service_id, task.slot


def _is_first_release_pod(task: Task) -> bool:
    """Return whether the first release decoded this pod, and so left out its sub-paths."""
    return not task.spec.HasField("pod") and any(one.expands for one in task.spec.containers)


R = TypeVar("R", Service, Event)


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


def apply_actions(  # noqa: C901  # one case per group of actions
    tx: Transaction, actions: Iterable[Action], ids: IdSource, now_ms: int
) -> None:
    """Write every action to `tx`, which takes ownership of the objects that the actions carry."""
    task_ids = TaskIds(tx.view, ids)
    inherited: dict[str, Task] = {}
    for action in actions:
        match action:
            case AssignTask():
                _assign(tx, action.task_id, action.node_id, ids, now_ms)
            case CreateTask():
                _create_task(tx, action.task, task_ids, inherited, now_ms)
            case CreateRun() | RecordEvent() | BindVolume():
                _create(tx, action, ids)
            case RecordSchedule():
                _record_schedule(tx, action)
            case (
                SetVolumeHold()
                | SetVolumeMove()
                | SetVolumeCopies()
                | SetVolumeIdentity()
                | SetVolumeStorage()
                | RewindVolume()
                | SetVolumeStandby()
            ):
                _edit_volume(tx, action)
            case SetRetirement() | CloseRetiringPorts() | SetPreviousBackends():
                _edit_retiring(tx, action)
            case DeleteTask() | DeleteRow():
                _delete(tx, action)
            case (
                AllocateBalancer()
                | AllocateSubnet()
                | AllocateVxlanId()
                | ReleaseVolume()
                | RemoveVolume()
                | SetVolumeNodes()
                | SetRevisionOutcome()
                | SetVerdict()
                | SetMaintenance()
            ):
                _edit_other(tx, action)
            case (
                AllocatePorts()
                | AllocateVirtualAddresses()
                | SetRollout()
                | SetReplicas()
                | SetJobStatus()
                | SetDependencyStatus()
                | SetAwaitedToCompletion()
                | SetVolumeError()
                | RemoveService()
            ):
                _edit_service(tx, action, ids)
            case (
                SetDesiredState()
                | StartAt()
                | SetNeedsSnapshots()
                | AdoptTask()
                | AllocateTask()
                | SetPendingReason()
                | Evict()
                | Nominate()
                | EndTask()
            ):
                _edit_task(tx, action, now_ms)
            case _:
                assert_never(action)


def _create_task(
    tx: Transaction, task: Task, ids: TaskIds, inherited: dict[str, Task], now_ms: int
) -> None:
    task.id, task.sequence = ids.new_id(task.service_id), tx.view.index
    _copy_stack_name(tx, task)
    _mark_one_off(tx, task)
    _copy_service_labels(tx, task)
    _set_pod_identity(tx, task)
    _name_data(tx, task)
    _set_awaited_ports(tx, task, inherited, now_ms)
    tx.tasks.create(task)
    if task.service_id:
        tx.services.check(task.service_id)


def _create(tx: Transaction, action: CreateRun | RecordEvent | BindVolume, ids: IdSource) -> None:
    match action:
        case CreateRun(run):
            tx.services.create(_with_id(run, ids))
            tx.cron_jobs.check(run.cron_job_id)
        case RecordEvent(event):
            tx.events.create(_with_id(event, ids))
        case BindVolume():
            _store_binding(tx, action, ids)


def _delete(tx: Transaction, action: DeleteTask | DeleteRow) -> None:
    if isinstance(action, DeleteTask):
        tx.tasks.delete(action.task_id)
        return
    if action.table == "stacks":  # volumes outlive their stack, and stay in its namespace
        for row in tx.view.volumes.by("stack_id", action.row_id):
            if tx.volumes.find(row.id) is not None:
                with tx.volumes.edit(row.id) as volume:
                    volume.origin_stack = tx.view.stacks.get(action.row_id).name
    tx.table(action.table).delete(action.row_id)


def _edit_retiring(
    tx: Transaction, action: SetRetirement | CloseRetiringPorts | SetPreviousBackends
) -> None:
    match action:
        case SetRetirement(service_id, retirement):
            with tx.services.edit(service_id) as service:
                service.retirement.CopyFrom(retirement)
        case CloseRetiringPorts(service_id):
            with tx.services.edit(service_id) as service:
                del service.retiring_ports[:]
        case SetPreviousBackends(route_id, backends):
            with tx.routes.edit(route_id) as route:
                del route.previous_backends[:]
                route.previous_backends.extend(backends)


def _extend_drain(tx: Transaction, task: Task, desired_state: int) -> None:
    is_stopping = desired_state > task.desired_state and is_serving(task)
    if is_stopping and (service := tx.view.services.find(task.service_id)) is not None:
        siblings = partial(tx.view.tasks.by, "service_id", service.id)
        task.drain_s = max(task.drain_s, traefik_drain_s(task, service, siblings, tx.view.services))
        if service.spec.endpoint.HasField("drain_timeout_s"):
            task.drain_timeout_s = service.spec.endpoint.drain_timeout_s


def _copy_stack_name(tx: Transaction, task: Task) -> None:
    service = tx.view.services.find(task.service_id)
    stack = None if service is None else tx.view.stacks.find(service.stack_id)
    task.stack_name = "" if stack is None else stack.name


def _name_data(tx: Transaction, task: Task) -> None:
    """Give a new task the name of its workload, and the anonymous volumes of its slot."""
    view = tx.view
    if (service := view.services.find(task.service_id)) is None:
        return
    name = workload_name(view, service)
    if name != task.service_name and records_locations(view):
        task.workload = name
    if view.volumes.among("workload", [name]):
        others = (tx.tasks.find(one.id) for one in tasks_of(view, name) if one.slot == task.slot)
        rows = view.volumes.by("anonymous_slot", f"{name}.{task.slot}")
        assign_volumes(task, rows, filter(None, others))


def _set_awaited_ports(tx: Transaction, task: Task, known: dict[str, Task], now_ms: int) -> None:
    """`known` caches `inherited_readiness` by service id."""
    ports = awaited_ports(task)
    is_called = not ports and bool(
        task.spec.networks or tx.view.services.among("depends_on", [task.service_name])
    )
    service = tx.view.services.find(task.service_id) if ports or is_called else None
    if service is None or is_job(service) or is_one_off(service) or task.spec.HasField("pod"):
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
    service = tx.view.services.find(task.service_id) if task.spec.HasField("pod") else None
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


def _set_service_variables(tx: Transaction, task: Task) -> None:
    """Give a pod the addresses of the Services that exist when it is assigned to a node."""
    service = tx.view.services.find(task.service_id) if task.spec.pod.service_links else None
    if service is not None and service.stack_id:
        balancers = tx.view.load_balancers.by("stack_id", service.stack_id)
        task.pod.service_variables.update(service_variables(task, balancers))


def _set_file_versions(tx: Transaction, task: Task) -> None:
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


def _with_id(row: R, ids: IdSource) -> R:
    row.id = ids.new_id()
    return row


def _record_schedule(tx: Transaction, action: RecordSchedule) -> None:
    with tx.cron_jobs.edit(action.cron_job_id) as cron_job:
        cron_job.considered_until_ms = action.until_ms
        last_ms = min(cron_job.last_scheduled_at_ms, action.until_ms)
        cron_job.last_scheduled_at_ms = action.started_ms or last_ms
        cron_job.quota_error = action.quota_error


def _edit_volume(  # noqa: C901  # one case per action
    tx: Transaction,
    action: (
        SetVolumeHold
        | SetVolumeMove
        | SetVolumeCopies
        | SetVolumeIdentity
        | SetVolumeStorage
        | RewindVolume
        | SetVolumeStandby
    ),
) -> None:
    with tx.volumes.edit(action.volume_id) as volume:
        match action:
            case SetVolumeHold(_, hold):
                volume.ClearField("hold")
                if hold is not None:
                    volume.hold.CopyFrom(hold)
            case SetVolumeMove(_, move):
                volume.move.CopyFrom(move)
            case SetVolumeCopies(_, copies):
                del volume.copies[:]
                volume.copies.extend(copies)
            case SetVolumeStorage(_, storage, name):
                volume.storage, volume.engine_name = storage, name
            case RewindVolume(_, to_ms, now_ms):
                record_rewind(volume, to_ms, now_ms)
            case SetVolumeStandby(_, status):
                volume.standby.CopyFrom(status)
                if not status.ByteSize():
                    volume.ClearField("standby")
            case SetVolumeIdentity(_, identity, missing, found):
                volume.identity, volume.missing = identity, missing
                volume.ClearField("copy_check")
                for node_id in volume.node_ids:
                    volume.found_identities.pop(node_id, None)
                    if found:
                        volume.found_identities[node_id] = found


def _set_volume_nodes(volume: Volume, action: SetVolumeNodes) -> None:
    if action.identity is not None or volume.node_ids != [action.node_id]:
        volume.identity, volume.missing = action.identity or "", ""
        volume.ClearField("copy_check")
    volume.node_ids[:] = [action.node_id]
    volume.candidate_node_ids[:] = action.candidate_node_ids
    volume.confirmed_at_ms = action.confirmed_at_ms
    holders = {*action.candidate_node_ids, *(volume.node_ids if volume.missing else ())}
    for node_id in set(volume.found_identities) - holders:
        del volume.found_identities[node_id]


def _store_binding(tx: Transaction, action: BindVolume, ids: IdSource) -> None:
    volume = action.volume
    if volume.id:
        with tx.volumes.edit(volume.id) as stored:
            stored.CopyFrom(volume)
    else:
        volume.id = ids.new_id()
        tx.volumes.create(volume)
    for task_id in action.task_ids:
        with tx.tasks.edit(task_id) as task:
            if volume.HasField("anonymous"):
                task.anonymous_volumes[volume.anonymous.target] = volume.engine_name
            source = volume.engine_name if volume.HasField("anonymous") else volume.spec.name
            task.volumes[source] = volume.id


def _edit_other(
    tx: Transaction,
    action: (
        AllocateBalancer
        | AllocateSubnet
        | AllocateVxlanId
        | ReleaseVolume
        | RemoveVolume
        | SetVolumeNodes
        | SetRevisionOutcome
        | SetVerdict
        | SetMaintenance
    ),
) -> None:
    match action:
        case AllocateBalancer(balancer_id, addresses, ports, error):
            with tx.load_balancers.edit(balancer_id) as balancer:
                balancer.ClearField("virtual_addresses")
                balancer.virtual_addresses.extend(addresses)
                balancer.ClearField("ports")
                balancer.ports.extend(ports)
                balancer.allocated = not error
                balancer.allocation_error = error
        case AllocateSubnet(network_id, subnet, ipv6_subnet):
            with tx.networks.edit(network_id) as network:
                network.subnet = subnet
                network.ipv6_subnet = ipv6_subnet
        case AllocateVxlanId(network_id, vxlan_id):
            with tx.networks.edit(network_id) as network:
                network.vxlan_id = vxlan_id
        case ReleaseVolume(volume_id):
            with tx.volumes.edit(volume_id) as volume:
                release(volume)
        case RemoveVolume(volume_id):
            with tx.volumes.edit(volume_id) as volume:
                volume.removing = True
        case SetVolumeNodes(volume_id, node_id):
            tx.nodes.check(node_id)
            with tx.volumes.edit(volume_id) as volume:
                _set_volume_nodes(volume, action)
        case SetRevisionOutcome(revision_id, outcome, message):
            with tx.stack_revisions.edit(revision_id) as revision:
                revision.outcome, revision.outcome_message = outcome, message
        case SetVerdict(service_id, verdict):
            store_verdict(tx, service_id, verdict)
        case SetMaintenance(node_id, is_open):
            with tx.nodes.edit(node_id) as node:
                node.in_maintenance = is_open


def _edit_service(  # noqa: C901  # one case per action
    tx: Transaction,
    action: (
        AllocatePorts
        | AllocateVirtualAddresses
        | SetRollout
        | SetReplicas
        | SetJobStatus
        | SetDependencyStatus
        | SetAwaitedToCompletion
        | SetVolumeError
        | RemoveService
    ),
    ids: IdSource,
) -> None:
    with tx.services.edit(action.service_id) as service:
        match action:
            case AllocatePorts():
                set_ports(service, action)
            case AllocateVirtualAddresses(_, addresses, error):
                del service.virtual_addresses[:]
                service.virtual_addresses.extend(addresses)
                service.virtual_address_error = error
            case SetRollout(_, status, revision):
                service.rollout.CopyFrom(status)
                if revision:
                    revert_to_revision(tx, service, revision, f"rolled back: {status.message}", ids)
            case SetReplicas(_, replicas):
                resize(service.spec, replicas)
            case SetJobStatus(_, job):
                service.job.CopyFrom(job)
            case SetDependencyStatus(_, dependencies):
                service.dependencies.CopyFrom(dependencies)
            case SetAwaitedToCompletion(_, is_awaited):
                service.awaited_to_completion = is_awaited
            case SetVolumeError(_, error):
                service.volume_error = error
            case RemoveService():
                service.removing = True


def _edit_task(
    tx: Transaction,
    action: (
        SetDesiredState
        | StartAt
        | SetNeedsSnapshots
        | AdoptTask
        | AllocateTask
        | SetPendingReason
        | Evict
        | Nominate
        | EndTask
    ),
    now_ms: int,
) -> None:
    with tx.tasks.edit(action.task_id) as task:
        match action:
            case SetDesiredState(_, state):
                assert task.desired_state <= state, "a desired state never decreases"
                _extend_drain(tx, task, state)
                task.desired_state = state
            case SetNeedsSnapshots(_, is_needed):
                task.needs_snapshots = is_needed
            case StartAt(_, at_ms):
                task.start_after_ms = at_ms
            case AdoptTask(_, spec_version):
                assert task.spec_version <= spec_version, "a spec version never decreases"
                task.spec_version = spec_version
                task.image_digests.update(digests_for(tx.view.services.get(task.service_id)))
            case AllocateTask(_, addresses, home):
                del task.addresses[:]
                task.addresses.extend(addresses)
                tx.reserve(sum(address.ByteSize() for address in addresses))
                home.apply_to(task)
                task.pending_reason = ""
                _set_state(task, TASK_STATE_PENDING, now_ms)
            case SetPendingReason(_, reason):
                task.pending_reason = reason
                tx.reserve(len(reason))
            case Evict(_, reason, at_once):
                task.eviction.CopyFrom(Eviction(reason=reason, at_once=at_once))
            case Nominate(_, node_id):
                task.nominated_node_id = node_id
            case EndTask(_, state, error):
                task.status.error = error
                _set_state(task, state, now_ms)


def _assign(tx: Transaction, task_id: str, node_id: str, ids: IdSource, now_ms: int) -> None:
    """Assign a task to a node, or shut it down if one of its volumes is now unavailable there."""
    with tx.tasks.edit(task_id) as task:
        assert task.node_id in {"", node_id}, "a task never moves"
        warning = _empty_copy_warning(tx, task, node_id) if task.slot else None
        if not claim_volumes(tx, task, node_id, ids):
            task.desired_state = TASK_STATE_SHUTDOWN
            _replace_if_held(tx, task, ids, now_ms)
            return
        if warning is not None:
            _create(tx, warning, ids)
        task.node_id = node_id
        task.pending_reason = ""
        task.nominated_node_id = ""
        _set_state(task, TASK_STATE_ASSIGNED, now_ms)
        _set_service_variables(tx, task)
        _set_file_versions(tx, task)
        if reason := deleted_file_reason(tx.view, task):  # deleted while it waited for a node
            task.status.error = reason
            _set_state(task, TASK_STATE_REJECTED, now_ms)
        if task.loopback_ports:
            stamp_claims(task, tx.view.tasks.by("service_id", task.service_id), now_ms)


def _empty_copy_warning(tx: Transaction, task: Task, node_id: str) -> RecordEvent | None:
    if not (task.preferred_node_ids or tx.view.volumes):
        return None
    used = volume_uses(task, volume_finder(tx.view))
    return empty_copy_warning(task, node_id, used, tx.view.nodes.find)


def _replace_if_held(tx: Transaction, task: Task, ids: IdSource, now_ms: int) -> None:
    """Give a task that was allocated before a hold began a replacement that waits for its end."""
    used = volume_uses(task, volume_finder(tx.view))
    if any(map(_must_wait, used)):
        siblings = tx.view.tasks.by("service_id", task.service_id)
        node_id = "" if task.bound_by else task.node_id
        _create_task(tx, replacement_of(task, siblings, node_id), TaskIds(tx.view, ids), {}, now_ms)


def _set_state(task: Task, state: TaskState.ValueType, now_ms: int) -> None:
    status = task.status
    assert is_valid_transition(status.state, state), (
        "states only advance, and a terminal state is final"
    )
    status.state, status.since_ms = state, now_ms
