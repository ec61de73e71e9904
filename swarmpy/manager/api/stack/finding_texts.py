"""Renders a deployment's findings as text, for callers such as the SDK without `on_finding`."""

from swarmpy.core.findings.catalogue import binds, protection, storage, traffic
from swarmpy.core.findings.finding import KINDS, is_risk, kind_name, sentence
from swarmpy.pb.control_pb2 import DeployStackRequest, DeployStackResponse
from swarmpy.pb.findings_pb2 import FINDING_SEVERITY_NOTE
from swarmpy.rpc.call_warnings import TEXT_MAX_BYTES, WARNINGS_MAX, warn

_VOLUME_NOTES = (
    storage.VOLUME_MOVES, storage.VOLUME_BOUND, storage.REPLICAS_SHARE_NODE,
    storage.VOLUME_PER_NODE, storage.VOLUME_SPLIT, storage.PATH_SHARED, storage.PATH_BOUND,
    protection.PER_NODE_UNPROTECTED, protection.VOLUME_CONVERTED, protection.STANDBY_NEEDS_NODE,
    protection.STANDBY_PLANNED, protection.BACKUP_PLANNED, protection.BACKUP_NEEDS_REPOSITORY,
    protection.DATA_UNPROTECTED,
)  # fmt: skip
_BIND_NOTES = (binds.PROJECT_FILE_SENT, binds.BIND_SOURCE_LOCATED, binds.DEVICE_FOUND)
_IN_FORECASTS = (traffic.LOOPBACK_PORT_PUBLISHED, traffic.LOOPBACK_PORT_TAKEN)


def report_as_text(request: DeployStackRequest, response: DeployStackResponse) -> None:
    """Fill the `*_notes` fields, and warn of the other findings unless the client reads them."""
    for index, one in enumerate(response.findings):
        kind, text = KINDS.get(kind_name(one)), sentence(one)
        if kind in _BIND_NOTES:
            response.bind_notes.append(text)
        elif kind in _VOLUME_NOTES and (request.dry_run or one.severity == FINDING_SEVERITY_NOTE):
            if request.dry_run or (kind is protection.DATA_UNPROTECTED and not one.verbose):
                response.volume_notes.append(text)
        elif not (request.reads_findings or kind in _IN_FORECASTS):
            warn(one)
            if is_risk(one) and (index + 1 >= WARNINGS_MAX or len(text) > TEXT_MAX_BYTES):
                response.volume_notes.append(text)  # its trailer may be cut off
