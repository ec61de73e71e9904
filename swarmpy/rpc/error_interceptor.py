"""Server interceptor that converts handler exceptions into gRPC statuses.

A SwarmPyError becomes a status with an ErrorDetail, which the client raises again. Any other
exception is a bug: the client gets a request number, and the traceback is logged with that number.
"""

import inspect
import itertools
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing
from typing import Any, Final, NoReturn

import grpc
import structlog
from google.protobuf.any_pb2 import Any as AnyMessage

from swarmpy.errors import SwarmPyError, wire_name
from swarmpy.observe.metrics import RPCS_SERVED
from swarmpy.pb.errors_pb2 import ErrorDetail, Status
from swarmpy.rpc.grpc_errors import DETAILS_KEY

log = structlog.get_logger()

MESSAGE_MAX_CHARS: Final = 8000
"""Errors are sent in HTTP/2 trailers, whose size gRPC limits; see METADATA_MAX_BYTES."""
SUMMARY_MAX_CHARS: Final = 200
"""Limit for the plain status message, which is shown only by tools that ignore the details."""


class ErrorInterceptor(grpc.aio.ServerInterceptor):  # type: ignore[type-arg]  # stubs only
    """Wraps every handler of a server."""

    def __init__(self) -> None:
        self._requests = itertools.count(1)

    async def intercept_service(
        self,
        continuation: Callable[[grpc.HandlerCallDetails], Awaitable[Any]],
        handler_call_details: grpc.HandlerCallDetails,
    ) -> Any:
        handler = await continuation(handler_call_details)
        if handler is None:
            return None
        kind = _kind_of(handler)
        guarded = self._wrap(str(handler_call_details.method), getattr(handler, kind))
        return getattr(grpc, f"{kind}_rpc_method_handler")(
            guarded, handler.request_deserializer, handler.response_serializer
        )

    def _wrap(self, method: str, behaviour: Callable[..., Any]) -> Callable[..., Any]:
        """Wrap a handler to convert its errors. gRPC requires a generator to stay a generator."""

        async def answer(request: Any, context: Any) -> Any:
            try:
                result = await behaviour(request, context)
            except Exception as error:  # noqa: BLE001 - every error becomes a status
                await self._abort(method, context, error)
            else:
                RPCS_SERVED.labels(method, "OK").inc()
                return result

        async def stream(request: Any, context: Any) -> AsyncIterator[Any]:
            try:
                async with aclosing(behaviour(request, context)) as results:
                    async for result in results:
                        yield result
            except Exception as error:  # noqa: BLE001 - every error becomes a status
                await self._abort(method, context, error)
            else:
                RPCS_SERVED.labels(method, "OK").inc()

        return stream if inspect.isasyncgenfunction(behaviour) else answer

    async def _abort(self, method: str, context: Any, error: Exception) -> NoReturn:
        if isinstance(error, grpc.aio.AbortError):
            raise error
        expected = _as_swarmpy_error(error)
        if expected is None:
            number = next(self._requests)
            log.error("rpc_crashed", method=method, request=number, exc_info=error)
            expected = SwarmPyError(
                f"internal error on the node while handling {method} (request {number})",
                remedy=f"look for rpc_crashed request={number} in its log, and report it",
            )
        code = grpc.StatusCode[expected.grpc_status]
        RPCS_SERVED.labels(method, code.name).inc()
        summary = expected.message[:SUMMARY_MAX_CHARS]
        await context.abort(code, summary, ((DETAILS_KEY, _details(code, summary, expected)),))
        raise AssertionError("abort always raises")


def _kind_of(handler: Any) -> str:
    request_kind = "stream" if handler.request_streaming else "unary"
    response_kind = "stream" if handler.response_streaming else "unary"
    return f"{request_kind}_{response_kind}"


def _as_swarmpy_error(error: Exception) -> SwarmPyError | None:
    """Return the SwarmPyError in `error`, unwrapping exception groups; None for a bug."""
    if isinstance(error, SwarmPyError):
        return error
    if isinstance(error, ExceptionGroup):
        parts = [_as_swarmpy_error(part) for part in error.exceptions]
        if all(parts):
            return parts[0]
    return None


def _details(code: grpc.StatusCode, summary: str, error: SwarmPyError) -> bytes:
    message = error.message
    if len(message) > MESSAGE_MAX_CHARS:
        message = message[:MESSAGE_MAX_CHARS] + " … (truncated)"
    detail = ErrorDetail(
        error=wire_name(type(error)), message=message, remedy=error.remedy, fields=error.fields
    )
    packed = AnyMessage()
    packed.Pack(detail)
    return Status(code=code.value[0], message=summary, details=[packed]).SerializeToString()
