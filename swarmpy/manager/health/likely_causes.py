"""Adds a stopped dependency or a migrated database to the problems of a failing service."""

from collections.abc import Sequence

from swarmpy.core.status.migrated_database import is_failing, with_likely_cause
from swarmpy.core.status.problem import Problem
from swarmpy.core.status.replicas import Replicas
from swarmpy.core.storage.model import written_keys
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.pb.objects_pb2 import Service
from swarmpy.store.view import View


def explain_failures(
    view: View, replicas: Replicas, problems: Sequence[Problem], now_ms: int
) -> Sequence[Problem]:
    service = replicas.service
    if not is_failing(service, problems):
        return problems
    rows = view.services.by("stack_id", service.stack_id) if service.stack_id else [service]
    stack = {
        row.spec.name: Replicas(row, view.tasks.by("service_id", row.id), replicas.nodes)
        for row in rows
    }
    restored_at_ms = _restored_at_ms(view, rows)
    return with_likely_cause(replicas, problems, stack, restored_at_ms, now_ms)


def _restored_at_ms(view: View, services: Sequence[Service]) -> int:
    """Return when a restore or a failover last replaced data of these services, or 0."""
    find = volume_finder(view)
    keys = {key for row in services for key in written_keys(row.spec.task, find)}
    volumes = list(filter(None, map(find, keys)))
    names = {row.spec.name for row in services}
    volumes += (row for row in view.volumes if row.anonymous.workload in names)
    return max((rewind.at_ms for row in volumes for rewind in row.rewinds), default=0)
