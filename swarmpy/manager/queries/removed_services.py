"""Records what a deployment has removed, and its cron jobs, and restores them if it fails.

Services and routes return as retiring, so core/stack/retirement.py decides whether they may run.
"""

from __future__ import annotations

from collections.abc import Iterable
from copy import deepcopy

from swarmpy.core.allocator.subnets import clashing_network
from swarmpy.core.model.actions import SetRevisionOutcome
from swarmpy.core.model.kubernetes.kubernetes_index import kind_term
from swarmpy.core.model.references import files_of, networks_of
from swarmpy.core.model.service import phase, runs_to_completion
from swarmpy.core.model.volumes import data_kind, mounted_volumes
from swarmpy.core.routes.hosts.host_claims import covering_patterns, patterns_of
from swarmpy.core.stack.history import is_same_release
from swarmpy.core.stack.outcome import set_outcome
from swarmpy.core.stack.retirement import needed_claim
from swarmpy.core.storage.model import written_keys
from swarmpy.core.storage.writers import shared_source
from swarmpy.ids import IdSource
from swarmpy.manager.queries.service_revisions import record_revision
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.pb.objects_pb2 import (
    REVISION_OUTCOME_SUCCEEDED,
    CronJob,
    Network,
    Route,
    Service,
    StackRevision,
)
from swarmpy.pb.specs_pb2 import CronJobSpec, NetworkSpec, ServiceSpec
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def is_successor(view: View, service: Service) -> bool:
    """Return whether a removed service that can still return has stopped for this one."""
    rows = [x for x in view.services.by("retiring_in", service.stack_id) if phase(x).is_retiring]
    for revision in view.stack_revisions.by("stack_id", service.stack_id):
        rows += revision.removed.services
    return any(service.id in old.retirement.successors for old in rows)


def store_outcome(tx: Transaction, action: SetRevisionOutcome, ids: IdSource, now_ms: int) -> None:
    with tx.stack_revisions.edit(action.revision_id) as revision:
        had_succeeded = revision.outcome == REVISION_OUTCOME_SUCCEEDED
        had_returned, removed = bool(revision.rollback.summary), revision.removed
        inherits_plan = action.rollback and not revision.HasField("rollback")
        set_outcome(revision, action)
        if (had_succeeded or inherits_plan) and (removed.services or removed.routes):
            if action.failure:
                _restore(tx, revision, ids)
            del removed.services[:], removed.routes[:], removed.volume_ids[:], removed.networks[:]
        elif action.rollback and action.outcome == REVISION_OUTCOME_SUCCEEDED:
            _record(tx.view, revision)
        elif removed.cron_jobs and revision.rollback.summary and not had_returned:
            _restore_cron_jobs(tx, revision, now_ms)


def _record(view: View, revision: StackRevision) -> None:
    removed, rows = revision.removed, view.services.by("retiring_in", revision.stack_id)
    for row in (row for row in rows if phase(row).is_retiring):
        removed.services.append(row)
        volumes = [
            x for key in mounted_volumes(row.spec.task) for x in view.volumes.by("name", key)
        ]
        volumes += view.volumes.by("workload", row.spec.name)
        removed.volume_ids.extend(one.id for one in volumes if not data_kind(one).is_anonymous)
    network_ids = sorted({key for row in removed.services for key in row.retirement.network_ids})
    routes = view.routes.by("stack_id", revision.stack_id)
    if removed.services or any(row.retiring for row in routes):
        removed.routes.extend(routes)
        removed.networks.extend(filter(None, map(view.networks.find, network_ids)))


def _restore(tx: Transaction, revision: StackRevision, ids: IdSource) -> None:
    """Recreate all of them or none. After a migration, only the failure of a new service counts."""
    view, removed = tx.view, revision.removed
    changed = [x for one in revision.rollback.services for x in view.services.by("name", one.name)]
    has_migrated = any(map(runs_to_completion, changed))
    failed = [row for row in changed if row.spec.name == revision.failure.service]
    specs = [*(row.spec for row in removed.services), *(row.previous_spec for row in changed)]
    networks = [row for row in removed.networks if _is_free(view, row)]
    if (
        any(phase(row).is_active and not (has_migrated and row.proven_version) for row in failed)
        and not _has_quota(view, revision)
        and all(row and not row.removing for row in map(view.volumes.find, removed.volume_ids))
        and _has_references(view, specs, networks)
        and all(_may_return(view, row, revision) for row in removed.services)
    ):
        revision.rollback.only_failed = has_migrated
        for network in map(deepcopy, networks):
            network.version = 0
            tx.networks.create(network)
        for row in map(deepcopy, removed.services):
            row.version = row.proven_revision = row.proven_version = 0
            del row.virtual_addresses[:]
            record_revision(tx, tx.services.create(row), "restored", ids)
    elif removed.services or not failed or _has_quota(view, revision):
        return
    for old in map(deepcopy, removed.routes):
        if (route := view.routes.find(old.id)) and route.spec == old.spec:
            with tx.routes.edit(old.id) as edited:
                del edited.previous_backends[:]
                edited.previous_backends.extend(old.previous_backends)
        elif old.retiring and not route and _is_unclaimed(view, old):
            old.version = 0
            tx.routes.create(old)


def _has_quota(view: View, revision: StackRevision) -> bool:
    """Only API writes check quotas, so nothing is recreated in a namespace that has one."""
    term = kind_term("", "ResourceQuota", revision.spec.name)
    return bool(view.kubernetes_objects.by("term", term))


def _has_references(view: View, specs: list[ServiceSpec], added: Iterable[Network] = ()) -> bool:
    networks = {key for row in (*view.networks, *added) for key in (row.id, row.spec.name)}
    files = view.configs, view.secrets
    has_files = all(any(x in one or one.by("family", x) for one in files) for x in files_of(specs))
    return has_files and networks_of(specs) <= networks


def _is_free(view: View, old: Network) -> bool:
    subnets = NetworkSpec(subnet=old.subnet, ipv6_subnet=old.ipv6_subnet)
    return not clashing_network(subnets, view.networks) and not any(
        row.spec.name == old.spec.name or 0 < row.vxlan_id == old.vxlan_id for row in view.networks
    )


def _is_unclaimed(view: View, old: Route) -> bool:
    """Return whether a route's name is free, and no other stack has a route for its hosts."""
    hosts = {x for pattern, _ in patterns_of(old.spec) for x in covering_patterns(pattern)}
    others = (row for row in view.routes if row.stack_id != old.stack_id)
    is_taken = any(pattern in hosts for row in others for pattern, _ in patterns_of(row.spec))
    return not (is_taken or view.routes.by("name", old.spec.name))


def _may_return(view: View, old: Service, revision: StackRevision) -> bool:
    """Return whether its name, ports and data have no new user."""
    state, find = old.retirement, volume_finder(view)
    others = [row for row in view.services if row.spec.name not in revision.spec_versions]
    taken = {port.published for row in (*others, *view.load_balancers) for port in row.ports}
    users = {row.id for row in view.services if needed_claim(state, row.spec.task, row.ports, find)}
    return (
        not view.services.by("name", old.spec.name)
        and not any(port.published in taken for port in old.ports if port.published)
        and users <= {*state.sharer_ids, *state.successors}
    )


def record_cron_jobs(
    tx: Transaction, revision: StackRevision, last: StackRevision, *, inherits: bool
) -> None:
    """With `inherits`, a rollback returns to the cron jobs before `last`, which is unfinished."""
    stored = [row for row in tx.view.cron_jobs.by("stack_id", last.stack_id) if not row.removing]
    after = {row.id: row for row in (*stored, *(new for _, new in tx.cron_jobs.written()))}
    before = list(last.removed.cron_jobs if inherits else ()) or stored
    if before != list(after.values()):
        revision.removed.cron_jobs.extend(before)
        own = (row for row in after.values() if row.stack_id == last.stack_id)
        revision.removed.deployed_cron_jobs.extend(own)


def _version_of(row: CronJob | None) -> tuple[CronJobSpec, dict[str, str]] | None:
    if row is None or row.removing:
        return None
    spec = deepcopy(row.spec)
    spec.ClearField("suspend")
    return spec, dict(row.image_digests)


def _restore_cron_jobs(tx: Transaction, revision: StackRevision, now_ms: int) -> None:
    """Restore all that no user has changed since, or none, and add that to the summary."""
    stored = {row.spec.name: row for row in tx.view.cron_jobs}
    deployed = {row.spec.name: row for row in revision.removed.deployed_cron_jobs}
    before = {row.spec.name: row for row in revision.removed.cron_jobs}
    changed = [
        name
        for name in sorted({*before, *deployed})
        if _version_of(before.get(name)) != (new := _version_of(deployed.get(name)))
        and _version_of(stored.get(name)) == new
        and name not in revision.spec_versions  # it has not become a service
        and (name not in stored or stored[name].stack_id == revision.stack_id)
    ]
    if not (rows := [deepcopy(before[name]) for name in changed if name in before]):
        return
    names = ", ".join(row.spec.name for row in rows)
    if obstacle := _cron_obstacle(tx.view, revision, rows):
        revision.rollback.summary += f"; cron jobs stay as deployed: {names} ({obstacle})"
        return
    revision.rollback.summary += f"; the previous version of these cron jobs: {names}"
    for old in rows:
        if not _version_of(row := stored.get(old.spec.name)):
            for added in (stored[name] for name in changed if name not in before):
                with tx.cron_jobs.edit(added.id) as renamed:  # otherwise the job could run twice
                    renamed.removing, old.considered_until_ms = True, now_ms
        if row is None:
            old.version = 0
            tx.cron_jobs.create(old)
            continue
        with tx.cron_jobs.edit(row.id) as edited:
            if (old.spec.schedule, old.spec.time_zone) != (row.spec.schedule, row.spec.time_zone):
                edited.considered_until_ms = now_ms
            edited.spec.CopyFrom(old.spec)
            edited.removing, edited.spec.suspend = False, row.spec.suspend
            edited.image_digests.clear()
            edited.image_digests.update(old.image_digests)


def _cron_obstacle(view: View, revision: StackRevision, rows: list[CronJob]) -> str:
    """A deployment can still succeed until a service has returned. A run's data is not observed."""
    kept = {one.name for one in revision.rollback.services if one.kept_because}
    if revision.rollback.only_failed or len(kept) == len(revision.rollback.services):
        return "they must match the services"
    specs, find = [row.spec.job for row in rows], volume_finder(view)
    data = {key for spec in specs for key in written_keys(spec.task, find)}
    services = (row for name in sorted(kept) for row in view.services.by("name", name))
    writers = {row.spec.name: row.spec for row in services if not runs_to_completion(row)}
    before = {row.id: row for row in revision.removed.cron_jobs}
    revisions = view.stack_revisions.by("stack_id", revision.stack_id)
    released_ms = min(row.created_at_ms for row in revisions if is_same_release(row, revision))
    for row in view.cron_jobs.by("stack_id", revision.stack_id):
        old, runs = before.get(row.id, CronJob()), view.services.by("cron_job_id", row.id)
        has_run = row.last_scheduled_at_ms > old.last_scheduled_at_ms
        has_run |= any(run.created_at_ms >= released_ms for run in runs)
        if has_run and _version_of(row) != _version_of(old):
            writers[row.spec.name] = row.spec.job
    for name, spec in writers.items():
        has_anonymous = any(x.spec.name == name for x in rows) and view.volumes.by("workload", name)
        if has_anonymous or shared_source(data, written_keys(spec.task, find)):
            return f"{name} may have changed their data"
    if _has_quota(view, revision) and any(row.id not in view.cron_jobs for row in rows):
        return "the namespace has a quota"
    return "" if _has_references(view, specs) else "a network, config or secret of theirs is gone"
