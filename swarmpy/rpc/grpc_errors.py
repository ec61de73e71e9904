"""Converts gRPC errors on the client back into the SwarmPyError that the handler raised.

The server sends an ErrorDetail in `grpc-status-details-bin`; see error_interceptor.py.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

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
WRITE_ABORTED: Final = "Internal error from Core"
"""The grpc.aio message when a stream is rejected during a write. The rejection's status is lost, so
the only safe conclusion is that a retry may help.
"""

_CLASS_OF_STATUS: Final[dict[grpc.StatusCode, type[SwarmPyError]]] = {
    grpc.StatusCode.UNAVAILABLE: Unavailable,
    grpc.StatusCode.CANCELLED: Unavailable,
    grpc.StatusCode.DEADLINE_EXCEEDED: TimedOut,
    grpc.StatusCode.UNAUTHENTICATED: PermissionDenied,
    grpc.StatusCode.PERMISSION_DENIED: PermissionDenied,
    grpc.StatusCode.UNIMPLEMENTED: WrongState,
    grpc.StatusCode.RESOURCE_EXHAUSTED: InvalidInput,
}
"""Error classes for statuses without details, which gRPC itself generates."""
UNSUPPORTED_CALL: Final = "unsupported_call"
"""A field of the WrongState that a call gets from a node whose version lacks it."""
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
def convert_grpc_errors() -> Iterator[None]:
    """Convert gRPC errors raised in the block into SwarmPyErrors."""
    try:
        yield
    except grpc.RpcError as error:
        _drop_grpc_frames(error)
        raise error_of(error) from error


def _drop_grpc_frames(error: grpc.RpcError) -> None:
    """Remove gRPC's own frames from the traceback, so that a stored error does not keep the call.

    A closed channel keeps its connection while one of its call objects exists. The traceback is
    cut in place because enclosing context managers refer to it too.
    """
    error.__context__ = error.__cause__ = None
    entry = error.__traceback__
    while entry is not None and entry.tb_next is not None:
        if entry.tb_next.tb_frame.f_globals.get("__name__", "").startswith("grpc."):
            entry.tb_next = None
        entry = entry.tb_next


def error_of(error: grpc.RpcError) -> SwarmPyError:
    """Return the error that the server raised, or one that describes the transport failure."""
    assert isinstance(error, grpc.aio.AioRpcError), f"not an error of a call: {error!r}"
    detail = _detail_of(error)
    if detail is None:
        return _transport_failure(error)
    kind = error_classes().get(detail.error, _CLASS_OF_STATUS.get(error.code(), SwarmPyError))
    return kind(detail.message, remedy=detail.remedy, fields=detail.fields)


def is_outcome_unknown(error: grpc.aio.AioRpcError) -> bool:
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
    details = error.details() or error.code().name
    match error.code():
        case grpc.StatusCode.UNAVAILABLE if "unix:" in details:
            return DaemonUnreachable(
                "no swarmpy daemon is running on this host",
                remedy="start one with swarmpy init or swarmpy join; see also swarmpy doctor",
            )
        case grpc.StatusCode.UNIMPLEMENTED:
            return WrongState(
                f"the node does not support this call: {details}",
                remedy="run the same version of swarmpy on both sides (swarmpy version)",
                fields={UNSUPPORTED_CALL: "true"},
            )
        case grpc.StatusCode.RESOURCE_EXHAUSTED if "larger than max" in details:
            return InvalidInput(
                f"the message is too large for this connection: {details}",
                remedy="split the request (docs/reference/limits.md)",
            )
        case grpc.StatusCode.DEADLINE_EXCEEDED:
            return TimedOut("the request timed out", remedy="try again or use a longer --timeout")
        case grpc.StatusCode.INTERNAL if details == WRITE_ABORTED:
            return Unavailable("the server closed the call while the request was being sent")
        case code:
            return _CLASS_OF_STATUS.get(code, SwarmPyError)(details)
