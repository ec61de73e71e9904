"""Records the services that a deployment removed, and recreates them if it fails its probation.

They return as retiring services, so core/stack/retirement.py decides whether they may run.
"""

from __future__ import annotations

from copy import deepcopy

from swarmpy.core.model.actions import SetRevisionOutcome
from swarmpy.core.model.kubernetes.kubernetes_index import kind_term
from swarmpy.core.model.references import files_of, networks_of
from swarmpy.core.model.service import phase, runs_to_completion
from swarmpy.core.model.volumes import data_kind, mounted_volumes
from swarmpy.core.stack.outcome import set_outcome
from swarmpy.core.stack.retirement import needed_claim
from swarmpy.ids import IdSource
from swarmpy.manager.queries.service_revisions import record_revision
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_SUCCEEDED, Service, StackRevision
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def store_outcome(tx: Transaction, action: SetRevisionOutcome, ids: IdSource) -> None:
    with tx.stack_revisions.edit(action.revision_id) as revision:
        set_outcome(revision, action)
        if revision.removed.services:
            if action.failure:
                _restore(tx, revision, ids)
            revision.ClearField("removed")
        elif action.rollback and action.outcome == REVISION_OUTCOME_SUCCEEDED:
            _record(tx.view, revision)


def _record(view: View, revision: StackRevision) -> None:
    removed, rows = revision.removed, view.services.by("retiring_in", revision.stack_id)
    for row in (row for row in rows if phase(row).is_retiring):
        removed.services.append(row)
        volumes = [
            x for key in mounted_volumes(row.spec.task) for x in view.volumes.by("name", key)
        ]
        volumes += view.volumes.by("workload", row.spec.name)
        removed.volume_ids.extend(one.id for one in volumes if not data_kind(one).is_anonymous)
    for route in view.routes.by("stack_id", revision.stack_id) if removed.services else ():
        removed.routes.append(route)


def _restore(tx: Transaction, revision: StackRevision, ids: IdSource) -> None:
    """Recreate all of them or none. After a migration, only the failure of a new service counts."""
    view, removed = tx.view, revision.removed
    changed = [x for one in revision.rollback.services for x in view.services.by("name", one.name)]
    has_migrated = any(map(runs_to_completion, changed))
    failed = [row for row in changed if row.spec.name == revision.failure.service]
    specs = [*(row.spec for row in removed.services), *(row.previous_spec for row in changed)]
    quotas = kind_term("", "ResourceQuota", revision.spec.name)  # only API writes check them
    if (
        any(phase(row).is_active and not (has_migrated and row.proven_version) for row in failed)
        and not view.kubernetes_objects.by("term", quotas)
        and all(row and not row.removing for row in map(view.volumes.find, removed.volume_ids))
        and all(x in view.networks or view.networks.by("name", x) for x in networks_of(specs))
        and all(_may_return(view, row, revision) for row in removed.services)
    ):
        revision.rollback.only_failed = has_migrated
        for row in map(deepcopy, removed.services):
            row.version = row.proven_revision = row.proven_version = 0
            del row.virtual_addresses[:]
            record_revision(tx, tx.services.create(row), "restored", ids)
        for old in removed.routes:
            if (route := view.routes.find(old.id)) and route.spec == old.spec:
                with tx.routes.edit(old.id) as edited:
                    del edited.previous_backends[:]
                    edited.previous_backends.extend(old.previous_backends)


def _may_return(view: View, old: Service, revision: StackRevision) -> bool:
    """Return whether its files exist, and its name, ports and data have no new user."""
    state, find, files = old.retirement, volume_finder(view), (view.configs, view.secrets)
    others = [row for row in view.services if row.spec.name not in revision.spec_versions]
    taken = {port.published for row in (*others, *view.load_balancers) for port in row.ports}
    users = {row.id for row in view.services if needed_claim(state, row.spec.task, row.ports, find)}
    return (
        not view.services.by("name", old.spec.name)
        and not any(port.published in taken for port in old.ports if port.published)
        and users <= {*state.sharer_ids, *state.successors}
        and all(any(x in one or one.by("family", x) for one in files) for x in files_of([old.spec]))
    )
