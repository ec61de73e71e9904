"""Maps the RPCs of a gRPC service to plain methods by name: ListNodes is `list_nodes`.

unary response      async def list_nodes(self, request) -> ListNodesResponse
streaming response  async def watch(self, request, send) -> None

A streaming request is passed as an async iterator. `send` returns when gRPC can accept more data,
so a slow caller applies backpressure. Methods of node-facing services receive the calling `Peer`
before the request.
"""

import asyncio
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from functools import cache
from typing import Any, Protocol

import grpc
from google.protobuf.descriptor import MethodDescriptor, ServiceDescriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from swarmpy.concurrency.task_group import shielded
from swarmpy.errors import Unavailable
from swarmpy.manager.consent import REQUEST
from swarmpy.rpc.peer import Peer

type Context = grpc.aio.ServicerContext[Any, Any]
type Send = Callable[[Any], Awaitable[None]]

LAST_MESSAGE_TIMEOUT_S = 1.0
"""How long a cancelled call waits for a slow caller to accept the message in flight."""


@dataclass(frozen=True, slots=True)
class Method:
    """One RPC of a service and the function that handles it."""

    path: str
    """For example "/swarmpy.v1.Control/ListNodes"."""
    request: type[Message]
    streams_request: bool
    streams_response: bool
    handler: Callable[..., Awaitable[Any]]

    @property
    def name(self) -> str:
        return self.path.rpartition("/")[2]

    @property
    def is_read_only(self) -> bool:
        """Whether the RPC has no side effects, so that it is safe to retry."""
        prefixes = (
            "Get", "List", "Explain", "Watch", "Logs", "Check", "Resolve", "NodeWhatIf", "Read",
        )  # fmt: skip
        return self.name.startswith(prefixes)


type Behaviour = Callable[..., Awaitable[Any]]
"""(request or request iterator, context) -> the response, or None after streaming responses."""


def bind_methods(service: ServiceDescriptor, handler_objects: Iterable[object]) -> list[Method]:
    """Return every RPC of `service`, each bound to the one handler object that implements it."""
    handler_objects = list(handler_objects)
    return [_bind_method(service, method, handler_objects) for method in service.methods]


def _bind_method(
    service: ServiceDescriptor, method: MethodDescriptor, handler_objects: list[object]
) -> Method:
    name = snake_case(method.name)
    matches = [
        getattr(candidate, name) for candidate in handler_objects if hasattr(candidate, name)
    ]
    assert len(matches) == 1, f"{len(matches)} handlers implement {method.full_name}"
    return Method(
        path=f"/{service.full_name}/{method.name}",
        request=GetMessageClass(method.input_type),
        streams_request=method.client_streaming,
        streams_response=method.server_streaming,
        handler=matches[0],
    )


@cache
def snake_case(name: str) -> str:
    """Return "list_nodes" for "ListNodes"."""
    return re.sub(r"(?<!^)(?=[A-Z])", "_", name).lower()


def add_to_server(
    server: grpc.aio.Server,
    service: ServiceDescriptor,
    served: Iterable[Method],
    behaviour_of: Callable[[Method], Behaviour],
) -> None:
    """Register the methods. Behaviours take and return bytes and do their own serialization."""
    handlers = {method.name: _handler(method, behaviour_of(method)) for method in served}
    generic = grpc.method_handlers_generic_handler(service.full_name, handlers)
    server.add_generic_rpc_handlers((generic,))


def _handler(method: Method, behaviour: Behaviour) -> grpc.RpcMethodHandler[Any, Any]:
    factory = {
        (False, False): grpc.unary_unary_rpc_method_handler,
        (False, True): grpc.unary_stream_rpc_method_handler,
        (True, False): grpc.stream_unary_rpc_method_handler,
        (True, True): grpc.stream_stream_rpc_method_handler,
    }[method.streams_request, method.streams_response]
    return factory(behaviour)


class LeadershipScope(Protocol):
    """A scope for leader-only streams, which is cancelled when leadership is lost."""

    def enter(self) -> AbstractAsyncContextManager[None]: ...


async def invoke(
    leadership_scope: LeadershipScope, method: Method, request: Any, send: Send, *peer: Peer
) -> bytes | None:
    """Decode the request, call the method's handler and encode the response.

    A stream is aborted when leadership is lost. A unary call runs to completion, because only the
    Raft log can tell whether its write was committed.
    """
    if not method.streams_request and not method.streams_response:
        return await _call_handler(method, request, send, *peer)
    async with leadership_scope.enter():
        return await _call_handler(method, request, send, *peer)


async def _call_handler(method: Method, request: Any, send: Send, *peer: Peer) -> bytes | None:
    parse = method.request.FromString
    decoded = _parse_all(request, parse) if method.streams_request else parse(request)
    if method.streams_response:
        await method.handler(*peer, decoded, send)
        return None
    REQUEST.set(decoded)
    response: Message = await method.handler(*peer, decoded)
    return response.SerializeToString()


class ResponseWriter:
    """Writes the responses of a streaming call."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self.has_responded = False

    async def send(self, message: Message | bytes) -> None:
        """Write one response. Raises Unavailable if the caller has disconnected."""
        data = message if isinstance(message, bytes) else message.SerializeToString()
        self.has_responded = True
        writing = asyncio.create_task(self._write(data))  # noqa: TID251  awaited right here
        try:
            await shielded(writing)
        except asyncio.CancelledError:
            # gRPC cannot send the final status while a write is in flight. Without this wait, the
            # caller would hang forever.
            await asyncio.wait([writing], timeout=LAST_MESSAGE_TIMEOUT_S)
            writing.cancel()
            raise
        except grpc.aio.BaseError as error:
            raise Unavailable("the caller disconnected") from error

    async def _write(self, data: bytes) -> None:
        await self._context.write(data)


async def complete_stream(requests: AsyncIterator[bytes], context: Context) -> AsyncIterator[bytes]:
    """Yield the requests of a client-streaming call, and fail if the caller cancelled it.

    grpc.aio ends the iterator of a cancelled call as if the caller had finished sending. Sending
    the response headers distinguishes the two cases: it fails on a cancelled call.
    """
    async for request in requests:
        yield request
    await context.send_initial_metadata(())


async def prepended(first: bytes, rest: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    """Restore a request stream whose first message was already read."""
    yield first
    async for message in rest:
        yield message


async def _parse_all(
    requests: AsyncIterator[bytes], parse: Callable[[bytes], Message]
) -> AsyncIterator[Message]:
    try:
        async for request in requests:
            yield parse(request)
    except grpc.aio.BaseError as error:
        raise Unavailable("the caller disconnected") from error
