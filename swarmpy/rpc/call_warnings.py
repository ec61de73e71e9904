"""Carries the findings of a call that succeeded to its caller.

`warn` passes a finding to the innermost handler of the current context. A manager's handler sends
it with the response, and `received` passes it to `warn` again on the calling side. So it travels
through a forwarding manager to the CLI or an HTTP header.

A caller that sends `READS_FINDINGS` gets those with a code appended to the response, which has
room for all. The rest are sentences in gRPC trailers, most severe first.
"""

import logging
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from copy import deepcopy
from typing import TYPE_CHECKING, Any

from swarmpy.core.findings.finding import is_risk, merged, sentence, uncoded
from swarmpy.pb.findings_pb2 import AttachedFindings, Finding

if TYPE_CHECKING:
    import grpc


TRAILER = "swarmpy-warning-bin"
READS_FINDINGS = ("swarmpy-findings", "1")
"""In a request's metadata, and in the trailers of a response that has `AttachedFindings`."""
WARNINGS_MAX = 8
TEXT_MAX_BYTES = 600
"""Risks are exempt from both limits."""
TRAILERS_MAX_BYTES = 5600
"""In base64, this stays below gRPC's default limit of 8 KiB."""
TRAILER_OVERHEAD_BYTES = 40

_HANDLER: ContextVar[Callable[[Finding], None] | None] = ContextVar("findings", default=None)


def warn(finding: Finding | str) -> None:
    """Report a finding. Without a handler it is logged to the standard logger "swarmpy"."""
    if isinstance(finding, str):
        finding = uncoded(finding)
    if handler := _HANDLER.get():
        handler(finding)
    elif not finding.verbose:
        logging.getLogger("swarmpy").warning(sentence(finding))


def handled_by(handler: Callable[[str], None]) -> AbstractContextManager[None]:
    """Pass the warnings of all calls made in the block to `handler`, as sentences."""
    return reported_to(lambda one: None if one.verbose else handler(sentence(one)))


@contextmanager
def reported_to(handler: Callable[[Finding], None]) -> Iterator[None]:
    """Pass the findings of all calls made in the block to `handler`."""
    token = _HANDLER.set(handler)
    try:
        yield
    finally:
        _HANDLER.reset(token)


async def sent_to_caller(
    context: grpc.aio.ServicerContext[Any, Any], serve: Awaitable[bytes | None]
) -> bytes | None:
    """Return the encoded response of `serve`, and send its findings unless it fails."""
    found: list[Finding] = []
    with reported_to(found.append):
        response = await serve
    if not found:
        return response
    found, trailers = merged(found), list[tuple[str, str | bytes]]()
    if response is not None and READS_FINDINGS[0] in dict(context.invocation_metadata() or ()):
        response += AttachedFindings(findings=(x for x in found if x.code)).SerializeToString()
        found, trailers = [one for one in found if not one.code], [READS_FINDINGS]
    trailers += ((TRAILER, text) for text in header_texts(found))
    context.set_trailing_metadata(tuple(trailers))
    return response


async def received[A](call: grpc.aio.UnaryUnaryCall[Any, A]) -> A:
    """Return the response of a call, encoded or not, and report the findings that came with it."""
    response = await call
    trailers: Any = await call.trailing_metadata()
    for key, value in trailers or ():
        if key == TRAILER:
            warn(value.decode(errors="ignore"))
        elif key == READS_FINDINGS[0]:
            response = _detached(response)
    return response


def _detached(response: Any) -> Any:
    if not isinstance(response, bytes):
        return response.FromString(_detached(response.SerializeToString()))
    attached = AttachedFindings.FromString(response)
    for finding in attached.findings:
        warn(deepcopy(finding))
    attached.ClearField("findings")
    return attached.SerializeToString()  # the response's own fields are kept as unknown ones


def header_texts(findings: Sequence[Finding]) -> Iterator[bytes]:
    """Yield the sentences of merged findings, as far as they fit into trailers or headers."""
    findings, room = [one for one in findings if not one.verbose], TRAILERS_MAX_BYTES
    for index, one in enumerate(findings):
        is_surplus = len(findings) > WARNINGS_MAX <= index + 1 and not is_risk(one)
        if is_surplus or room < TEXT_MAX_BYTES:
            yield f"{len(findings) - index} more warnings are not shown".encode()
            return
        text, limit = sentence(one).encode(), room // 2 if is_risk(one) else 0
        limit = max(limit, TEXT_MAX_BYTES)
        if len(text) > limit:  # the explanation can follow a long list of names
            end = text[-(limit // 2) :] if one.code else b""
            text = text[: limit - len(end)] + b" ..." + end
        room -= len(text) + TRAILER_OVERHEAD_BYTES
        yield text
