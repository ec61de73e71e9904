"""Maps the RPCs of a gRPC service to plain methods by name: ListNodes is `list_nodes`.

unary response      async def list_nodes(self, request) -> ListNodesResponse
streaming response  async def watch(self, request, send) -> None

A streaming request is passed as an async iterator. `send` returns when gRPC can accept more data,
so a slow caller applies backpressure. Methods of node-facing services receive the calling `Peer`
before the request.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from typing import Any, Protocol, TypeAlias

import grpc
from google.protobuf.descriptor import MethodDescriptor, ServiceDescriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from swarmpy.errors import Unavailable
from swarmpy.rpc.peer import Peer

Context: TypeAlias = grpc.aio.ServicerContext[Any, Any]
Send: TypeAlias = Callable[[Any], Awaitable[None]]

LAST_MESSAGE_S = 1.0
"""How long a cancelled call waits for a slow caller to accept the message in flight."""


@dataclass(frozen=True, slots=True)
class Method:
    """One RPC of a service and the function that handles it."""

    path: str
    """For example "/swarmpy.v1.Control/ListNodes"."""
    request: type[Message]
    streams_request: bool
    streams_answer: bool
    answer: Callable[..., Awaitable[Any]]

    @property
    def name(self) -> str:
        return self.path.rpartition("/")[2]

    @property
    def only_reads(self) -> bool:
        """Whether the RPC has no side effects, so that it is safe to retry."""
        return self.name.startswith(("Get", "List", "Explain", "Watch", "Logs", "Check", "Resolve"))


Behaviour: TypeAlias = Callable[..., Awaitable[Any]]
"""(request or request iterator, context) -> the response, or None after streaming responses."""


def methods(service: ServiceDescriptor, parts: Iterable[object]) -> list[Method]:
    """Return every RPC of `service`, each bound to the one handler object that implements it."""
    parts = list(parts)
    return [_method(service, method, parts) for method in service.methods]


def _method(service: ServiceDescriptor, method: MethodDescriptor, parts: list[object]) -> Method:
    name = snake(method.name)
    answers = [getattr(part, name) for part in parts if hasattr(part, name)]
    assert len(answers) == 1, f"{len(answers)} handlers implement {method.full_name}"
    return Method(
        path=f"/{service.full_name}/{method.name}",
        request=GetMessageClass(method.input_type),
        streams_request=method.client_streaming,
        streams_answer=method.server_streaming,
        answer=answers[0],
    )


def snake(name: str) -> str:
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
    make = {
        (False, False): grpc.unary_unary_rpc_method_handler,
        (False, True): grpc.unary_stream_rpc_method_handler,
        (True, False): grpc.stream_unary_rpc_method_handler,
        (True, True): grpc.stream_stream_rpc_method_handler,
    }[method.streams_request, method.streams_answer]
    return make(behaviour)


class Ground(Protocol):
    """A scope for leader-only streams, which is cancelled when leadership is lost."""

    def held(self) -> AbstractAsyncContextManager[None]: ...


async def answer_on(
    ground: Ground, method: Method, request: Any, send: Send, *who: Peer
) -> bytes | None:
    """Decode the request, call the method's handler and encode the response.

    A stream is aborted when leadership is lost. A unary call runs to completion, because only the
    Raft log can tell whether its write was committed.
    """
    if not method.streams_request and not method.streams_answer:
        return await _answer(method, request, send, *who)
    async with ground.held():
        return await _answer(method, request, send, *who)


async def _answer(method: Method, request: Any, send: Send, *who: Peer) -> bytes | None:
    read = method.request.FromString
    wanted = _read_all(request, read) if method.streams_request else read(request)
    if method.streams_answer:
        await method.answer(*who, wanted, send)
        return None
    answer: Message = await method.answer(*who, wanted)
    return answer.SerializeToString()


class Caller:
    """Writes the responses of a streaming call."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self.was_answered = False

    async def send(self, message: Message | bytes) -> None:
        """Write one response. Raises Unavailable if the caller has disconnected."""
        data = message if isinstance(message, bytes) else message.SerializeToString()
        self.was_answered = True
        writing = asyncio.create_task(self._write(data))  # noqa: TID251  awaited right here
        try:
            await asyncio.shield(writing)
        except asyncio.CancelledError:
            # gRPC cannot send the final status while a write is in flight. Without this wait, the
            # caller would hang forever.
            await asyncio.wait([writing], timeout=LAST_MESSAGE_S)
            writing.cancel()
            raise
        except grpc.aio.BaseError as error:
            raise Unavailable("the caller disconnected") from error

    async def _write(self, data: bytes) -> None:
        await self._context.write(data)


async def whole_stream(requests: AsyncIterator[bytes], context: Context) -> AsyncIterator[bytes]:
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
    async for one in rest:
        yield one


async def _read_all(
    requests: AsyncIterator[bytes], read: Callable[[bytes], Message]
) -> AsyncIterator[Message]:
    try:
        async for request in requests:
            yield read(request)
    except grpc.aio.BaseError as error:
        raise Unavailable("the caller disconnected") from error
