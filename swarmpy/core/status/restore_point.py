"""Names the command that undoes a failed upgrade together with its data."""

from swarmpy.core.findings.catalogue.fallback import RESTORE_POINT_AVAILABLE
from swarmpy.core.findings.finding import sentence
from swarmpy.core.model.events import format_utc_time
from swarmpy.core.model.service import is_restored
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import Service


def way_back(service: Service) -> Finding | None:
    """Return the finding for the restore point from before a service's last upgrade.

    The point stops being the way back when a later version succeeds, except the direct rollback.
    """
    point = service.upgrade_point
    if not point.id:
        return None
    upgraded_version = point.spec_version + 1
    is_rollback = is_restored(service) and service.spec_version == upgraded_version + 1
    if service.proven_version > point.spec_version and not is_rollback:
        return None
    return RESTORE_POINT_AVAILABLE(point.stack, id=point.id, time=format_utc_time(point.at_ms))


def with_way_back(remedy: str, service: Service) -> str:
    finding = way_back(service)
    return f"{remedy}; {sentence(finding)}" if finding else remedy
