"""Evaluates the report of a stack's failed deployment in a view of the store."""

from collections.abc import Sequence

from swarmpy.core.findings.catalogue.fallback import DATABASE_MAY_BE_MIGRATED
from swarmpy.core.release.rollback.report import deployment_report
from swarmpy.core.status.service import service_status
from swarmpy.manager.deploy.history.stack_revisions import state_of
from swarmpy.manager.health.gateway import gateway_problems
from swarmpy.manager.health.likely_causes import explain_failures
from swarmpy.manager.queries.service_status import service_lookup
from swarmpy.pb.deployment_report_pb2 import DeploymentReport
from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_FAILED, StackRevision
from swarmpy.store.view import View


def report_of(
    view: View, revisions: Sequence[StackRevision], now_ms: int
) -> DeploymentReport | None:
    """Return the report if the newest of a stack's revisions has failed."""
    if not revisions or revisions[-1].outcome != REVISION_OUTCOME_FAILED:
        return None
    state, lookup = state_of(view, revisions[-1].stack_id), service_lookup(view)
    migrated = set()
    for name, service in state.services.items():
        status = service_status(service, lookup, now_ms)
        problems = (*status.problems, *gateway_problems(status, now_ms))
        explained = explain_failures(view, status.replicas, problems, now_ms)
        if any(one.reason == DATABASE_MAY_BE_MIGRATED.code for one in explained):
            migrated.add(name)
    return deployment_report(revisions, state, migrated)
