"""Makes a dry run of any SDK call: its first write is not sent, but described by the leader."""

from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from typing import Any

from swarmpy.core.findings.effects import from_effects
from swarmpy.pb.effects_pb2 import ListEffectsRequest, ListEffectsResponse
from swarmpy.pb.findings_pb2 import Finding

_IS_PREVIEWING: ContextVar[bool] = ContextVar("is_previewing", default=False)


class Previewed(Exception):
    """Ends the SDK call at its first write."""

    def __init__(self, response: ListEffectsResponse) -> None:
        super().__init__()
        self.findings = list(response.findings or from_effects(response.effects))


def findings_of(call: Callable[[], object]) -> list[Finding]:
    """Return the risks and confirmations of a blocking call. It must not use a stream.

    Raises the errors of the call.
    """
    token = _IS_PREVIEWING.set(True)
    try:
        call()
    except Previewed as previewed:
        return previewed.findings
    finally:
        _IS_PREVIEWING.reset(token)
    return []  # it had nothing to write


async def awaited_findings_of(call: Awaitable[object]) -> list[Finding]:
    """Like `findings_of`, for a call of the asynchronous client."""
    with _IS_PREVIEWING.set(True):
        try:
            await call
        except Previewed as previewed:
            return previewed.findings
    return []


def is_previewing() -> bool:
    return _IS_PREVIEWING.get()


def effects_request(request: Any) -> ListEffectsRequest:
    return ListEffectsRequest(
        request_type=request.DESCRIPTOR.name, request=request.SerializeToString()
    )
