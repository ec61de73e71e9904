"""Finds the effects of a transaction, including those that controllers complete later."""

from collections.abc import Callable, Collection, Iterator
from typing import Any

from swarmpy.core.findings.catalogue.traffic import ROUTE_EXPOSED
from swarmpy.core.model.events import port_name
from swarmpy.core.model.file_versions import family_of, newest_of
from swarmpy.core.model.guard import effect_on, effect_on_data, effect_on_overwritten
from swarmpy.core.model.service import (
    desired_replicas,
    is_job_finished,
    is_one_off,
    phase,
)
from swarmpy.core.model.volumes import data_kind, describe, is_dispensable
from swarmpy.core.network.loopback import loopback_address
from swarmpy.core.stack.exposure import newly_open_routes
from swarmpy.core.storage.policy_changes import keeps_less
from swarmpy.manager.api.lookup import caller_may
from swarmpy.manager.api.stack.stack_warnings import declared_routes, lost_protection
from swarmpy.manager.git.interface import GitBackend
from swarmpy.manager.queries.selectors import selected_tasks
from swarmpy.manager.queries.stack_ownership import is_from_kubernetes
from swarmpy.manager.queries.volumes import unretained_volumes
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import RemoveVolumeRequest
from swarmpy.pb.effects_pb2 import (
    EFFECT_KIND_DELETES_VALUE,
    EFFECT_KIND_OPENS_ACCESS,
    EFFECT_KIND_REMOVES,
    EFFECT_KIND_STOPS,
    Effect,
)
from swarmpy.pb.git_pb2 import GitSource
from swarmpy.pb.objects_pb2 import Config, CronJob, LoadBalancer, Secret, Service, Stack, Volume
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.stack_variables_pb2 import StackVariables, UpdateStackVariablesRequest
from swarmpy.pb.types_pb2 import PUBLISH_MODE_ROUTED
from swarmpy.store.transaction import TableWriter, Transaction
from swarmpy.store.view import View

type _InputsRow = StackVariables | GitSource


def effects_of(tx: Transaction, request: Any, git: Callable[[], GitBackend]) -> list[Effect]:
    """Return the effects of the transaction that a request has led to."""
    return [
        *_deleted_volumes(tx, request),
        *_unretained_volumes(tx),
        *_overwritten_data(tx),
        *_deleted_copies(tx),
        *_deleted_files(tx),
        *_lost_inputs(tx, request, git),
        *_lost_repository_passwords(tx),
        *_ended_workloads(tx),
        *_published_ports(tx),
        *_exposed_routes(tx, accepted=getattr(request, "accept", ())),
        *_removed_network_policies(tx),
    ]


def _changed(table: TableWriter[Any]) -> Iterator[tuple[Any, Any]]:
    """Yield each row that exists before and after the transaction, in both versions."""
    return ((old, new) for old, new in table.written() if old is not None)


def _stack_of(view: View, row: Any) -> Stack | None:
    return view.stacks.find(row.stack_id)


def _removed_stack_ids(tx: Transaction) -> set[str]:
    return {new.id for old, new in _changed(tx.stacks) if new.removing and not old.removing}


# --- data


def _has_data(volume: Volume) -> bool:
    """Return whether removing a row deletes data. The files at a host path always stay."""
    if data_kind(volume).is_host_path or is_dispensable(volume):
        return False
    return bool(volume.node_ids or volume.candidate_node_ids or volume.HasField("standby"))


def _deleted_volumes(tx: Transaction, request: Any) -> Iterator[Effect]:
    removed_stack_ids = _removed_stack_ids(tx)
    for old, new in _changed(tx.volumes):
        if old.removing or not new.removing or not _has_data(old):
            continue
        if isinstance(request, RemoveVolumeRequest):  # a short name can be a prefix of another id
            is_implied = request.volume != old.id and old.id.startswith(request.volume)
        else:
            has_flag = getattr(request, "volumes", False)
            is_implied = old.stack_id in removed_stack_ids and not has_flag
        yield effect_on_data(old, _stack_of(tx.view, old), implied=is_implied)


def _unretained_volumes(tx: Transaction) -> Iterator[Effect]:
    for volume in filter(_has_data, unretained_volumes(tx)):
        yield effect_on_data(volume, _stack_of(tx.view, volume), implied=True)


def _overwritten_data(tx: Transaction) -> Iterator[Effect]:
    volumes = [old for old, new in _changed(tx.volumes) if _begins_to_overwrite(old, new)]
    for old, new in _changed(tx.stacks):
        if new.restore.id != old.restore.id:
            volumes += filter(
                None, (tx.view.volumes.find(x.volume_id) for x in new.restore.volumes)
            )
    for volume in volumes:
        yield effect_on_overwritten(volume, _stack_of(tx.view, volume))


def _begins_to_overwrite(old: Volume, new: Volume) -> bool:
    return new.restore.force and new.restore.id != old.restore.id


def _deleted_copies(tx: Transaction) -> Iterator[Effect]:
    """Yield the copies that have data which the volume itself lacks."""
    for old, new in _changed(tx.volumes):
        stack = _stack_of(tx.view, old)
        if _diverged_ids(old) - _diverged_ids(new):
            yield effect_on_data(old, stack, f"the diverged copy of {describe(old)}")
        if old.backup.snapshot_id and keeps_less(old.spec, new.spec):
            yield effect_on_data(old, stack, f"older backups of {describe(old)}")


def _diverged_ids(volume: Volume) -> set[str]:
    return {copy.id for copy in volume.standby.diverged if not copy.obsolete}


# --- values


def _leaves_data_behind(tx: Transaction, stack: Stack | None) -> bool:
    """Return whether a namespace is deleted while data of it stays, which may need its values."""
    if stack is None or stack.id not in _removed_stack_ids(tx):
        return False
    volumes = (tx.volumes.find(row.id) for row in tx.view.volumes.by("stack_id", stack.id))
    return any(row is not None and not row.removing and _has_data(row) for row in volumes)


def _deleted_files(tx: Transaction) -> Iterator[Effect]:
    """Yield the secrets and configs that no Compose file can create again."""
    removed_stack_ids = _removed_stack_ids(tx)
    for kind, resource in (("secret", "secrets"), ("config", "configmaps")):
        rows = list(_removed_families(tx, f"{kind}s"))
        if kind == "secret":  # nobody can read an earlier version of one
            rows += _replaced_secrets(tx)
        for stack_id in removed_stack_ids:
            rows += tx.view.table(f"{kind}s").by("stack_id", stack_id)
        for row in rows:
            stack = _stack_of(tx.view, row)
            is_undeclared = row.standalone or is_from_kubernetes(tx.view, (kind, family_of(row)))
            if stack is None or not is_undeclared:
                continue
            listing = AccessQuestion(verb="list", resource=resource, namespace=stack.name)
            subject = f"{kind} {family_of(row)}" if caller_may(tx.view, listing) else f"{kind}s"
            is_implied = _leaves_data_behind(tx, stack)
            yield effect_on(EFFECT_KIND_DELETES_VALUE, subject, stack, implied=is_implied)


def _removed_families(tx: Transaction, table: str) -> Iterator[Config | Secret]:
    """Yield the removed versions of the configs or secrets of which no version stays."""
    writer = tx.table(table)
    written = {family_of(new) for _, new in writer.written()}
    for row in writer.removed():
        versions = tx.view.table(table).by("family", family_of(row))
        if family_of(row) not in written and not any(writer.find(one.id) for one in versions):
            yield row


def _replaced_secrets(tx: Transaction) -> Iterator[Secret]:
    """Yield the secrets that get a new version without all of their present content."""
    for stored, new in tx.secrets.written():
        old = newest_of(tx.view.secrets.by("family", family_of(new))) if stored is None else stored
        if old is None:
            continue
        keeps_entries = dict(old.spec.entries).items() <= dict(new.spec.entries).items()
        if old.spec.data != new.spec.data or not keeps_entries:
            yield old


def _lost_inputs(tx: Transaction, request: Any, git: Callable[[], GitBackend]) -> Iterator[Effect]:
    """Yield the stored variables and files that are deleted or get other content."""
    old_rows: list[_InputsRow] = []
    new_rows: list[_InputsRow] = []
    for table in map(tx.table, ("stack_variables", "git_sources")):
        old_rows += [*table.removed(), *(old for old, _ in _changed(table))]
        new_rows += [new for _, new in table.written()]
    kept = {
        (row.name, subject): content for row in new_rows for subject, content in _inputs(row, git)
    }
    assigned = request.values if isinstance(request, UpdateStackVariablesRequest) else {}
    assigned_subjects = {f"variable {name}" for name in assigned}
    for row in old_rows:
        stack = next(iter(tx.view.stacks.by("name", row.name)), None)
        # Without this right, the caller must not learn whether it has guessed a value.
        reading = AccessQuestion(verb="get", resource="secrets", namespace=row.name)
        may_compare = caller_may(tx.view, reading)
        for subject, content in sorted(_inputs(row, git)):
            is_assigned = subject in assigned_subjects
            is_lost = kept.get((row.name, subject)) != content
            if is_lost or (is_assigned and not may_compare):
                is_implied = is_assigned or _leaves_data_behind(tx, stack)
                yield effect_on(EFFECT_KIND_DELETES_VALUE, subject, stack, implied=is_implied)


def _inputs(row: _InputsRow, git: Callable[[], GitBackend]) -> Iterator[tuple[str, str | bytes]]:
    """Yield each stored input with its content. A Git server can issue new credentials."""
    if isinstance(row, StackVariables):
        yield from ((f"variable {name}", value) for name, value in row.values.items())
        return
    if row.secrets.variables:
        values = git().unexpanded_values(row.secrets.variables)
        yield from ((f"variable {name}", value) for name, value in values.items())
    yield from ((f"file {path}", data) for path, data in row.secrets.files.items())
    if row.secrets.sops_key:
        yield "the sops key", row.secrets.sops_key


def _lost_repository_passwords(tx: Transaction) -> Iterator[Effect]:
    """Yield a removed repository once for each volume that has its last backup there."""
    for repository in tx.repositories.removed():
        subject = f"the password of repository {repository.name}"
        for old, new in _changed(tx.volumes):
            if old.backup.snapshot_id and not new.backup.snapshot_id:
                effect = effect_on_data(old, _stack_of(tx.view, old), subject)
                effect.kind = EFFECT_KIND_DELETES_VALUE
                yield effect


# --- workloads


def _ended_workloads(tx: Transaction) -> Iterator[Effect]:
    for old, new in _changed(tx.services):
        if old.cron_job_id or is_one_off(old) or is_job_finished(old) or phase(old).is_leaving:
            continue
        subject, stack = f"service {old.spec.name}", _stack_of(tx.view, old)
        if phase(new).is_leaving:
            yield effect_on(EFFECT_KIND_REMOVES, subject, stack)
        elif _is_switched_on(old) and not _is_switched_on(new):
            yield effect_on(EFFECT_KIND_STOPS, subject, stack)
    for old, new in _changed(tx.cron_jobs):
        subject, stack = f"cron job {old.spec.name}", _stack_of(tx.view, old)
        if phase(new).is_leaving and not phase(old).is_leaving:
            yield effect_on(EFFECT_KIND_REMOVES, subject, stack)
        elif _is_scheduled(old) and not _is_scheduled(new):
            yield effect_on(EFFECT_KIND_STOPS, subject, stack)


def _is_switched_on(service: Service) -> bool:
    return phase(service).is_active and desired_replicas(service) != 0


def _is_scheduled(cron_job: CronJob) -> bool:
    return phase(cron_job).is_active and not cron_job.spec.suspend


# --- access


def _published_ports(tx: Transaction) -> Iterator[Effect]:
    """Yield the ports that other hosts can reach for the first time."""
    view = tx.view
    for old, new in tx.services.written():
        if not _is_deployed(view, new.stack_id):
            continue
        for port in sorted(_public_ports(new) - _public_ports(old or Service())):
            subject = f"port {port} of service {new.spec.name}"
            yield effect_on(EFFECT_KIND_OPENS_ACCESS, subject, _stack_of(view, new))
    for old_balancer, balancer in tx.load_balancers.written():
        known = set() if old_balancer is None else _balanced_ports(old_balancer)
        for port in sorted(_balanced_ports(balancer) - known):
            subject = f"port {port} of load balancer {balancer.spec.name}"
            for stack in _balanced_stacks(view, balancer):
                yield effect_on(EFFECT_KIND_OPENS_ACCESS, subject, stack)


def _public_ports(service: Service) -> set[str]:
    """Return the container ports, so that another published number does not count."""
    return {
        port_name(port.protocol, port.target)
        for port in service.spec.endpoint.ports
        if port.mode != PUBLISH_MODE_ROUTED and not loopback_address(port.address)
    }


def _balanced_ports(balancer: LoadBalancer) -> set[str]:
    has_addresses = bool(balancer.spec.external_addresses)
    return {
        port_name(port.protocol, port.port)
        for port in balancer.spec.ports
        if port.publish or port.published or has_addresses
    }


def _balanced_stacks(view: View, balancer: LoadBalancer) -> list[Stack]:
    """Return the stacks whose tasks a load balancer selects."""
    names = {task.stack_name for task in selected_tasks(view, balancer)}
    return [row for row in view.stacks if row.name in names]


def _exposed_routes(tx: Transaction, accepted: Collection[str]) -> Iterator[Effect]:
    if ROUTE_EXPOSED.code in accepted:
        return
    stack_ids = {row.stack_id for _, row in tx.routes.written()}
    stack_ids.update(row.stack_id for row in tx.routes.removed())
    for stack in filter(None, map(tx.view.stacks.find, sorted(stack_ids))):
        before = [row.spec for row in tx.view.routes.by("stack_id", stack.id)]
        findings = lost_protection(tx, StackSpec(routes=before), stack.id)
        names = {name for finding in findings for name in finding.objects}
        if _is_deployed(tx.view, stack.id):
            after = [row.spec for row in declared_routes(tx, stack.id) if row.stack_id == stack.id]
            names.update(newly_open_routes(before, after))
        for name in sorted(names):
            yield effect_on(EFFECT_KIND_OPENS_ACCESS, f"route {name}", stack)


def _is_deployed(view: View, stack_id: str) -> bool:
    """A first deployment opens nothing that was closed."""
    return bool(view.services.by("stack_id", stack_id))


def _removed_network_policies(tx: Transaction) -> Iterator[Effect]:
    for policy in tx.network_policies.removed():
        subject = f"what network policy {policy.spec.name} blocks"
        yield effect_on(EFFECT_KIND_OPENS_ACCESS, subject, _stack_of(tx.view, policy))
