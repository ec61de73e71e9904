"""Applies the actions of a decision to a transaction.

Assigning a task to a node also binds its volumes to that node, in the same transaction.
"""

from collections.abc import Iterable
from functools import partial
from typing import assert_never

from swarmpy.core.allocator.ports import set_ports
from swarmpy.core.container.images import digests_for
from swarmpy.core.findings.causes import set_message
from swarmpy.core.model.actions import (
    Action,
    AddRecord,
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
    CompareData,
    CreateRun,
    CreateTask,
    DeleteRow,
    DeleteTask,
    EndReboot,
    EndTask,
    Evict,
    JoinRelease,
    KeepOnNode,
    Nominate,
    ProveRevision,
    RecordSchedule,
    ReleaseVolume,
    RemoveService,
    RemoveVolume,
    RewindVolume,
    SetAwaitedToCompletion,
    SetDependencyStatus,
    SetDesiredState,
    SetHealthRule,
    SetJobStatus,
    SetMaintenance,
    SetNodeNeeds,
    SetPendingReason,
    SetPreviousBackends,
    SetReplicas,
    SetRestrictedParts,
    SetRetirement,
    SetRevisionOutcome,
    SetRollout,
    SetStackRevision,
    SetTaskPrefixes,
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
from swarmpy.core.model.kubernetes.claims import release
from swarmpy.core.model.service import resize
from swarmpy.core.model.slots import slots_of
from swarmpy.core.model.task import is_serving, is_valid_transition
from swarmpy.core.model.volumes import data_kind, may_have_data, volume_uses
from swarmpy.core.network.loopback import stamp_claims
from swarmpy.core.release.outcome import set_outcome
from swarmpy.core.routes.other_proxies.traefik_drain import traefik_drain_s
from swarmpy.core.storage.affinity import empty_copy_warning
from swarmpy.core.storage.recovery.rewinds import record_rewind
from swarmpy.core.storage.volumes.hold import replacement_of
from swarmpy.manager.controllers.task_preparation import (
    TaskCreator,
    set_file_versions,
    set_service_variables,
)
from swarmpy.manager.deploy.history.probation import set_rollback_target
from swarmpy.manager.deploy.history.service_revisions import revert_to_revision, store_verdict
from swarmpy.manager.deploy.history.stored import add_revision
from swarmpy.manager.queries.deleted_files import deleted_file_reason
from swarmpy.manager.queries.event_owners import set_owners
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.manager.storage.data_watch import end_watch, keep_changes
from swarmpy.manager.storage.hostnames import Hostnames
from swarmpy.manager.storage.last_images import record_last_images
from swarmpy.manager.storage.users import redirect_mounts
from swarmpy.manager.storage.volumes.binding import claim_volumes, must_wait
from swarmpy.pb.causes_pb2 import CAUSE_UNSPECIFIED
from swarmpy.pb.objects_pb2 import Event, Eviction, Service, Task, Volume
from swarmpy.pb.types_pb2 import (
    TASK_STATE_ASSIGNED,
    TASK_STATE_PENDING,
    TASK_STATE_REJECTED,
    TASK_STATE_SHUTDOWN,
    TaskState,
)
from swarmpy.store.ids import IdSource
from swarmpy.store.transaction import Transaction


def apply_actions(  # noqa: C901, PLR0912  # one case per group of actions
    tx: Transaction, actions: Iterable[Action], ids: IdSource, now_ms: int
) -> None:
    """Write every action to `tx`, which takes ownership of the objects that the actions carry."""
    creator = TaskCreator(tx, ids, now_ms)
    hostnames = Hostnames(tx.view)
    for action in actions:
        match action:
            case AssignTask():
                _assign(tx, action.task_id, action.node_id, hostnames, ids, now_ms)
            case CreateTask():
                creator.create(action.task)
            case CreateRun() | RecordEvent() | BindVolume() | AddRecord():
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
            case (
                SetRetirement()
                | CloseRetiringPorts()
                | SetPreviousBackends()
                | SetRestrictedParts()
                | SetStackRevision()
                | SetTaskPrefixes()
            ):
                _edit_retiring(tx, action)
            case SetRevisionOutcome():
                with tx.stack_revisions.edit(action.revision_id) as revision:
                    set_outcome(revision, action)
            case ProveRevision() | JoinRelease():
                set_rollback_target(tx, action)
            case DeleteTask() | DeleteRow():
                _delete(tx, action, hostnames)
            case (
                AllocateBalancer()
                | AllocateSubnet()
                | AllocateVxlanId()
                | ReleaseVolume()
                | RemoveVolume()
                | SetVolumeNodes()
                | SetVerdict()
                | SetMaintenance()
            ):
                _edit_other(tx, action)
            case SetHealthRule():
                _set_health_rule(tx, action)
            case EndReboot():
                _end_reboot(tx, action, now_ms)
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
                | SetNodeNeeds()
                | AdoptTask()
                | CompareData()
                | AllocateTask()
                | SetPendingReason()
                | Evict()
                | KeepOnNode()
                | Nominate()
                | EndTask()
            ):
                _edit_task(tx, action, now_ms)
            case _:
                assert_never(action)


def _create(
    tx: Transaction, action: CreateRun | RecordEvent | BindVolume | AddRecord, ids: IdSource
) -> None:
    match action:
        case AddRecord(revision):
            revision.id = ids.new_id()
            add_revision(tx, revision)
        case CreateRun(run):
            tx.services.create(_with_id(run, ids))
            tx.cron_jobs.check(run.cron_job_id)
        case RecordEvent(event):
            set_owners(tx.view, event)
            tx.events.create(_with_id(event, ids))
        case BindVolume():
            _store_binding(tx, action, ids)


def _delete(tx: Transaction, action: DeleteTask | DeleteRow, hostnames: Hostnames) -> None:
    if isinstance(action, DeleteTask):
        if task := tx.tasks.find(action.task_id):
            keep_changes(tx, task)
            hostnames.record(tx, task)
            record_last_images(tx, task)
        tx.tasks.delete(action.task_id)
        return
    if action.table == "stacks":  # volumes outlive their stack, and stay in its namespace
        for row in tx.view.volumes.by("stack_id", action.row_id):
            if tx.volumes.find(row.id) is not None:
                stack = tx.view.stacks.get(action.row_id)
                with tx.volumes.edit(row.id) as volume:
                    volume.origin_stack = stack.name
    tx.table(action.table).delete(action.row_id)


def _edit_retiring(
    tx: Transaction,
    action: SetRetirement
    | CloseRetiringPorts
    | SetPreviousBackends
    | SetRestrictedParts
    | SetStackRevision
    | SetTaskPrefixes,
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
        case SetRestrictedParts(route_id, parts):
            with tx.routes.edit(route_id) as route:
                del route.restricted_parts[:]
                route.restricted_parts.extend(parts)
        case SetStackRevision(revision_id, number):
            with tx.revisions.edit(revision_id) as revision:
                revision.stack_revision = number
        case SetTaskPrefixes(route_id, prefixes):
            with tx.routes.edit(route_id) as route:
                del route.task_prefixes[:]
                route.task_prefixes.extend(prefixes)


def _extend_drain(tx: Transaction, task: Task, desired_state: int) -> None:
    is_stopping = desired_state > task.desired_state and is_serving(task)
    if is_stopping and (service := tx.view.services.find(task.service_id)) is not None:
        siblings = partial(tx.view.tasks.by, "service_id", service.id)
        task.drain_s = max(task.drain_s, traefik_drain_s(task, service, siblings, tx.view.services))
        if service.spec.endpoint.HasField("drain_timeout_s"):
            task.drain_timeout_s = service.spec.endpoint.drain_timeout_s


def _with_id[R: (Service, Event)](row: R, ids: IdSource) -> R:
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
                volume.identity = identity
                set_message(volume, missing)
                volume.ClearField("copy_check")
                for node_id in volume.node_ids:
                    volume.found_identities.pop(node_id, None)
                    if found:
                        volume.found_identities[node_id] = found


def _set_volume_nodes(volume: Volume, action: SetVolumeNodes) -> None:
    if action.identity is not None or volume.node_ids != [action.node_id]:
        volume.identity = action.identity or ""
        set_message(volume, "")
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
            if data_kind(volume).is_anonymous:
                task.anonymous_volumes[volume.anonymous.target] = volume.engine_name
            source = volume.engine_name if data_kind(volume).is_anonymous else volume.spec.name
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
                if data_kind(volume).is_host_path:
                    redirect_mounts(tx, volume, node_id)
                _set_volume_nodes(volume, action)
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


def _edit_task(  # noqa: C901  one case for each action
    tx: Transaction,
    action: (
        SetDesiredState
        | StartAt
        | SetNodeNeeds
        | AdoptTask
        | CompareData
        | AllocateTask
        | SetPendingReason
        | Evict
        | KeepOnNode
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
                end_watch(tx.view, task)
                task.desired_state = state
            case CompareData():
                task.data_watch.is_requested = True
            case SetNodeNeeds(_, snapshots, policies):
                task.needs_snapshots, task.needs_policies = snapshots, policies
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
                task.pending_reason, task.pending_cause = "", CAUSE_UNSPECIFIED
                _set_state(task, TASK_STATE_PENDING, now_ms)
            case SetPendingReason(_, reason):
                set_message(task, reason)
                tx.reserve(len(reason))
            case Evict(_, reason, at_once, starts_first):
                task.eviction.CopyFrom(Eviction(reason=reason, at_once=at_once))
                task.eviction.starts_first = starts_first
            case KeepOnNode():
                task.displaced_from_node_id = ""
                task.ClearField("eviction")
            case Nominate(_, node_id):
                task.nominated_node_id = node_id
            case EndTask(_, state, error):
                set_message(task.status, error)
                _set_state(task, state, now_ms)


def _set_health_rule(tx: Transaction, action: SetHealthRule) -> None:
    with tx.tasks.edit(action.task_id) as task:
        task.ClearField("health_rule")
        if action.rule is not None:
            task.health_rule.CopyFrom(action.rule)


def _end_reboot(tx: Transaction, action: EndReboot, now_ms: int) -> None:
    record = tx.view.nodes.get(action.node_id).reboot
    for service_id in sorted(record.moved):
        for slot in slots_of(tx.view.tasks.by("service_id", service_id)):
            if slot.holders and slot.holders[0].eviction.starts_first:
                with tx.tasks.edit(slot.holders[0].id) as task:
                    task.ClearField("eviction")
                for new in (x for x in slot.holders[1:] if x.spec_version == task.spec_version):
                    _edit_task(tx, SetDesiredState(new.id, TASK_STATE_SHUTDOWN), now_ms)
    if record.phase:
        with tx.nodes.edit(action.node_id) as node:
            node.reboot.is_overdue = True
            if not action.is_overdue:
                node.ClearField("reboot")


def _assign(
    tx: Transaction, task_id: str, node_id: str, hostnames: Hostnames, ids: IdSource, now_ms: int
) -> None:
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
        if may_have_data(task):
            task.hostname = hostnames.of_task(task) or task.hostname
        task.pending_reason, task.pending_cause = "", CAUSE_UNSPECIFIED
        task.nominated_node_id = ""
        _set_state(task, TASK_STATE_ASSIGNED, now_ms)
        set_service_variables(tx, task)
        set_file_versions(tx, task)
        if reason := deleted_file_reason(tx.view, task):  # deleted while it waited for a node
            set_message(task.status, reason)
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
    if any(map(must_wait, used)):
        siblings = tx.view.tasks.by("service_id", task.service_id)
        node_id = "" if task.bound_by else task.node_id
        TaskCreator(tx, ids, now_ms).create(replacement_of(task, siblings, node_id))


def _set_state(task: Task, state: TaskState.ValueType, now_ms: int) -> None:
    status = task.status
    assert is_valid_transition(status.state, state), (
        "states only advance, and a terminal state is final"
    )
    status.state, status.since_ms = state, now_ms
