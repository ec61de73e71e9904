"""Carries errors across gRPC: what a handler raises is raised again at the caller, same class.

A SwarmPyError becomes a gRPC status with an ErrorDetail in `grpc-status-details-bin`: see
error_interceptor.py. Here is how callers read it.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final, NoReturn

import grpc
from google.protobuf.message import DecodeError

from swarmpy.errors import (
    DaemonUnreachable,
    InvalidInput,
    PermissionDenied,
    SwarmPyError,
    TimedOut,
    Unavailable,
    WrongState,
    error_classes,
)
from swarmpy.pb.errors_pb2 import ErrorDetail, Status

DETAILS_KEY: Final = "grpc-status-details-bin"
BROKEN_OFF: Final = "Internal error from Core"
"""What grpc.aio says when a stream is refused in the moment of a write: the status that came
with the refusal is lost, so all that is known is that trying again may help."""

_CLASS_OF_STATUS: Final[dict[grpc.StatusCode, type[SwarmPyError]]] = {
    grpc.StatusCode.UNAVAILABLE: Unavailable,
    grpc.StatusCode.CANCELLED: Unavailable,
    grpc.StatusCode.DEADLINE_EXCEEDED: TimedOut,
    grpc.StatusCode.UNAUTHENTICATED: PermissionDenied,
    grpc.StatusCode.PERMISSION_DENIED: PermissionDenied,
    grpc.StatusCode.UNIMPLEMENTED: WrongState,
    grpc.StatusCode.RESOURCE_EXHAUSTED: InvalidInput,
}
"""For statuses without details: gRPC itself made them."""
_IN_TRANSIT: Final = frozenset(
    {
        grpc.StatusCode.UNAVAILABLE,
        grpc.StatusCode.CANCELLED,
        grpc.StatusCode.DEADLINE_EXCEEDED,
        grpc.StatusCode.INTERNAL,
        grpc.StatusCode.UNKNOWN,
    }
)


@contextmanager
def errors_from_the_wire() -> Iterator[None]:
    """Raise what the other side raised, instead of gRPC's errors, within a block."""
    try:
        yield
    except grpc.RpcError as error:
        raise_from(error)


def raise_from(error: grpc.RpcError) -> NoReturn:
    """Raise `error_of(error)`."""
    raise error_of(error) from error


def error_of(error: grpc.RpcError) -> SwarmPyError:
    """Return the error that the other side raised, or what it means that gRPC failed."""
    assert isinstance(error, grpc.aio.AioRpcError), f"not an error of a call: {error!r}"
    detail = _detail_of(error)
    if detail is None:
        return _transport_failure(error)
    kind = error_classes().get(detail.error, _CLASS_OF_STATUS.get(error.code(), SwarmPyError))
    return kind(detail.message, remedy=detail.remedy, fields=detail.fields)


def leaves_outcome_open(error: grpc.aio.AioRpcError) -> bool:
    """Return whether a call ended in transit, so that its handler may or may not have run."""
    return _detail_of(error) is None and error.code() in _IN_TRANSIT


def _detail_of(error: grpc.aio.AioRpcError) -> ErrorDetail | None:
    trailers: Any = error.trailing_metadata() or ()
    for key, value in trailers:
        if key == DETAILS_KEY:
            try:
                status = Status.FromString(value)
            except DecodeError:
                return None
            detail = ErrorDetail()
            if any(packed.Unpack(detail) for packed in status.details):
                return detail
    return None


def _transport_failure(error: grpc.aio.AioRpcError) -> SwarmPyError:
    said = error.details() or error.code().name
    match error.code():
        case grpc.StatusCode.UNAVAILABLE if "unix:" in said:
            return DaemonUnreachable(
                "no swarmpy daemon answers on this machine",
                remedy="start one with swarmpy init or swarmpy join; swarmpy doctor looks closer",
            )
        case grpc.StatusCode.UNIMPLEMENTED:
            return WrongState(
                f"the node that answers does not know this call: {said}",
                remedy="run the same version of swarmpy on both sides (swarmpy version)",
            )
        case grpc.StatusCode.DEADLINE_EXCEEDED:
            return TimedOut("no answer in time", remedy="try again, or give it a longer --timeout")
        case grpc.StatusCode.INTERNAL if said == BROKEN_OFF:
            return Unavailable("the other side ended the call while this one was still sending")
        case code:
            return _CLASS_OF_STATUS.get(code, SwarmPyError)(said)
