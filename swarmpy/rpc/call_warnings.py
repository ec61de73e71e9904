"""Warnings about a call that succeeded, carried to the caller in gRPC trailing metadata.

`warn` passes a text to the innermost handler of the current context. A manager's handler puts it
into the trailers, and `received` passes it to `warn` again on the calling side. So it travels
through a forwarding manager to the CLI or an HTTP header. Older peers ignore the trailers.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, TypeVar

from swarmpy.core.findings.finding import is_risk, sentence, uncoded
from swarmpy.pb.findings_pb2 import FINDING_SEVERITY_RISK, Finding

if TYPE_CHECKING:
    import grpc

A = TypeVar("A")

TRAILER = "swarmpy-warning-bin"
WARNINGS_MAX = 8
TEXT_MAX_BYTES = 600
"""Together these keep the trailers below gRPC's default limit of 8 KiB."""

_HANDLER: ContextVar[Callable[[Finding], None] | None] = ContextVar("findings", default=None)


class Risk(str):
    """A warning about data or a lasting outage. It holds a Git commit until approved."""

    __slots__ = ()


def warn(finding: Finding | str) -> None:
    """Report a finding. Without a handler it is logged to the standard logger "swarmpy"."""
    if isinstance(finding, Risk):
        finding = Finding(severity=FINDING_SEVERITY_RISK, message=finding)
    elif isinstance(finding, str):
        finding = uncoded(finding)
    if handler := _HANDLER.get():
        handler(finding)
    else:
        logging.getLogger("swarmpy").warning(sentence(finding))


def handled_by(handler: Callable[[str], None]) -> AbstractContextManager[None]:
    """Pass the warnings of all calls made in the block to `handler`, as sentences."""
    return reported_to(lambda one: handler((Risk if is_risk(one) else str)(sentence(one))))


@contextmanager
def reported_to(handler: Callable[[Finding], None]) -> Iterator[None]:
    """Pass the findings of all calls made in the block to `handler`."""
    token = _HANDLER.set(handler)
    try:
        yield
    finally:
        _HANDLER.reset(token)


@contextmanager
def sent_to_caller(context: grpc.aio.ServicerContext[Any, Any]) -> Iterator[None]:
    """Send the block's warnings in the trailers of a call, each once, unless the block fails."""
    collected: list[str] = []
    with handled_by(collected.append):
        yield
    texts = list(dict.fromkeys(collected))
    if len(texts) > WARNINGS_MAX:
        kept = WARNINGS_MAX - 1
        texts[kept:] = [f"{len(texts) - kept} more warnings are not shown"]
    if texts:
        context.set_trailing_metadata(tuple((TRAILER, _shortened(text)) for text in texts))


async def received(call: grpc.aio.UnaryUnaryCall[Any, A]) -> A:
    """Return the response of a call, and report the warnings that came with it."""
    response = await call
    trailers: Any = await call.trailing_metadata()
    for key, value in trailers or ():
        if key == TRAILER:
            warn(value.decode(errors="ignore"))
    return response


def _shortened(text: str) -> bytes:
    data = text.encode()
    return data if len(data) <= TEXT_MAX_BYTES else data[:TEXT_MAX_BYTES] + b" ..."
