"""Applies the rule for risks on behalf of a leader of 0.7, which reports them but goes ahead."""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from copy import deepcopy
from typing import Any

from swarmpy.core.findings.catalogue import in_current_form
from swarmpy.core.findings.consent import Consent, in_request
from swarmpy.core.model.service import can_be_scaled, resize
from swarmpy.errors import PermissionDenied
from swarmpy.pb.control_pb2 import (
    DeployStackRequest,
    GetServiceRequest,
    ScaleServiceRequest,
    UpdateServiceRequest,
)
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.rpc.call_warnings import reported_to

type Read = Callable[[Callable[[Any], Any], Any], Awaitable[Any]]
"""`Connection.read`."""


async def refuse_risks(read: Read, pick: Callable[[Any], Any], request: Any) -> None:
    """Raise StateConflict if a write's dry run has a risk that the request does not accept.

    A call that such a leader cannot run dry is not checked.
    """
    reported: list[Finding] = []
    with reported_to(reported.append):
        response = await _dry_run(read, pick, request)
    consent = Consent(request.accept)
    if isinstance(request, DeployStackRequest):
        reported += response.findings
        consent = Consent(request.accept, request.spec.name, request.spec.accept)
    current = [in_request(in_current_form(one), request) for one in reported]
    consent.require(current)
    # That leader applies a stack's fail_on to its own codes, and knows no objects.
    for old, new in zip(reported, current, strict=True):
        is_lowered = new.severity < old.severity
        if old.code not in request.accept and (is_lowered or not consent.unaccepted([new])):
            request.accept.append(old.code)


async def _dry_run(read: Read, pick: Callable[[Any], Any], request: Any) -> Any:
    if isinstance(request, ScaleServiceRequest):
        asked = GetServiceRequest(service=request.service)
        service = await read(lambda c: c.GetService, asked)
        if not can_be_scaled(service):
            return None
        resize(service.spec, request.replicas)
        update = UpdateServiceRequest(service=service.id, spec=service.spec, dry_run=True)
        with suppress(PermissionDenied):  # a role may allow only scaling
            await read(lambda c: c.UpdateService, update)
        return None
    if not hasattr(request, "dry_run"):
        return None
    preview = deepcopy(request)
    preview.dry_run = True
    return await read(pick, preview)
