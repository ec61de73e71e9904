"""The handler of ListEffects."""

from typing import Any

from google.protobuf.message import DecodeError

from swarmpy.errors import InvalidInput
from swarmpy.manager.auth.admission import CALLER, RPC
from swarmpy.manager.auth.calls import authorize_call
from swarmpy.manager.auth.rbac import Subject
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.effects.preview import first_transaction
from swarmpy.manager.server import Method
from swarmpy.pb.effects_pb2 import ListEffectsRequest, ListEffectsResponse
from swarmpy.rpc.call_warnings import reported_to

PREVIEWED_CALLS = (
    *("DeployStack", "RemoveStack", "RestoreStack", "FollowStack", "UpdateStackVariables"),
    *("SetStopped", "ScaleService", "UpdateService", "RollbackService", "RemoveService"),
    *("UpdateCronJob", "RemoveCronJob", "RemoveConfig", "RemoveSecret", "UpdateSecret"),
    *("RemoveVolume", "RestoreSnapshot", "PruneDivergedCopies", "RemoveRepository"),
    *("CreateLoadBalancer", "UpdateLoadBalancer"),
    *("ApplyObjects", "DeleteObjects", "WriteKubernetesObjects"),
)
"""Their handlers change nothing before their first transaction. Other calls have no effects."""


class Effects:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def list_effects(self, request: ListEffectsRequest) -> ListEffectsResponse:
        """Return the effects of another call. Raises the errors of that call."""
        from swarmpy.manager.effects.transaction import effects_of  # noqa: PLC0415  seldom used

        method = self._method_for(request.request_type)
        if method is None:
            return ListEffectsResponse()
        previewed = _as_dry_run(method, request.request)
        RPC.set(method.name)
        if (caller := CALLER.get()) is not None:
            subject = Subject(caller.account_id, caller.impersonated)
            await authorize_call(self._ctx, subject, method, previewed.SerializeToString())
        with reported_to(lambda _finding: None):  # the call itself reports them
            tx = await first_transaction(method.handler(previewed))
        if tx is None:
            return ListEffectsResponse()
        return ListEffectsResponse(effects=effects_of(tx, previewed, self._ctx.git_backend))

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
