"""Reports a release that was rolled back, for as long as it is its stack's newest one."""

from swarmpy.core.model.service import phase, reports_rollback
from swarmpy.core.status.problem import Problem
from swarmpy.manager.deploy.history.stored import releases_of
from swarmpy.pb.monitoring_pb2 import SEVERITY_WARNING
from swarmpy.pb.objects_pb2 import FAILURE_KIND_ROLLED_BACK, Service
from swarmpy.store.view import View


def undone_release(view: View, service: Service) -> list[Problem]:
    """Return the problem of the service that failed, once a command has replaced its rollout."""
    if not service.restored_version or reports_rollback(service) or phase(service).is_stopped:
        return []
    name = service.spec.name
    for release in releases_of(view, service.stack_id)[-1:]:
        if release.failure.kind == FAILURE_KIND_ROLLED_BACK and release.failure.service == name:
            remedy = f"see swarmpy events {name}; then deploy a corrected version of this service"
            return [Problem(SEVERITY_WARNING, "RolledBack", release.outcome_message, remedy)]
    return []
