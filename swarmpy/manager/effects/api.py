"""The handler of ListEffects."""

from itertools import filterfalse
from typing import Any

from google.protobuf.message import DecodeError

from swarmpy.core.findings.consent import Consent, in_request
from swarmpy.core.findings.effects import as_effects
from swarmpy.core.findings.finding import is_risk, merged
from swarmpy.errors import InvalidInput
from swarmpy.manager.auth.admission import CALLER, RPC
from swarmpy.manager.auth.calls import authorize_call
from swarmpy.manager.auth.rbac import Subject
from swarmpy.manager.consent import REQUEST
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.effects.preview import first_transaction
from swarmpy.manager.queries.confirmations import confirmations
from swarmpy.manager.server import Method
from swarmpy.pb.effects_pb2 import ListEffectsRequest, ListEffectsResponse
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.rpc.call_warnings import reported_to, warn

PREVIEWED_CALLS = (
    *("DeployStack", "RemoveStack", "RestoreStack", "FollowStack", "UpdateStackVariables"),
    *("SetStopped", "ScaleService", "UpdateService", "RollbackService", "RemoveService"),
    *("UpdateCronJob", "RemoveCronJob", "RemoveConfig", "RemoveSecret", "UpdateSecret"),
    *("RemoveVolume", "RestoreSnapshot", "PruneDivergedCopies", "RemoveRepository"),
    *("CreateService", "RestartService", "CreateLoadBalancer", "UpdateConfig"),
    *("ApplyObjects", "DeleteObjects", "WriteKubernetesObjects", "AddUser"),
)
"""Their handlers change nothing before their first transaction. Other calls have no effects."""


class Effects:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def list_effects(self, request: ListEffectsRequest) -> ListEffectsResponse:
        """Return another call's confirmations and open risks, and report its other findings.

        Raises the errors of that call.
        """
        method = self._method_for(request.request_type)
        if method is None:
            return ListEffectsResponse()
        previewed = _as_dry_run(method, request.request)
        RPC.set(method.name)
        REQUEST.set(previewed)
        if (caller := CALLER.get()) is not None:
            subject = Subject(caller.account_id, caller.impersonated)
            await authorize_call(self._ctx, subject, method, previewed.SerializeToString())
        reported: list[Finding] = []
        with reported_to(reported.append):
            tx = await first_transaction(method.handler(previewed))
        if tx is None:
            return ListEffectsResponse()
        reported = [in_request(one, previewed) for one in reported]
        for warning in filterfalse(is_risk, reported):
            warn(warning)
        risks = filter(is_risk, reported)
        unaccepted = Consent(getattr(previewed, "accept", ())).unaccepted(risks)
        found = merged([*unaccepted, *confirmations(tx, previewed, self._ctx.git_backend)])
        return ListEffectsResponse(findings=found, effects=as_effects(found))

    def _method_for(self, request_type: str) -> Method | None:
        methods = (self._ctx.control_methods[name] for name in PREVIEWED_CALLS)
        return next((one for one in methods if one.request.DESCRIPTOR.name == request_type), None)


def _as_dry_run(method: Method, encoded: bytes) -> Any:
    """Parse a request. Where it can be a dry run, the handler also skips its preparations."""
    try:
        request: Any = method.request.FromString(encoded)
    except DecodeError:
        raise InvalidInput(f"request: is not a valid request of {method.name}") from None
    if hasattr(request, "dry_run"):
        request.dry_run = True
    return request
