"""The way to the managers: finds one that answers, follows the leader, retries what is safe.

A read is asked again whenever the managers were not available. A write is sent again only
when the failure says that nothing was written: no connection was made, or the manager that
was asked does not lead. Every other broken write is `OutcomeUnknown`: look, then decide.

A manager that stops responding is replaced by another one: see link.py.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import aclosing, asynccontextmanager, contextmanager, suppress
from typing import TYPE_CHECKING, TypeAlias, TypeVar

import grpc

from swarmpy.client.dialing import Dial
from swarmpy.client.link import Link
from swarmpy.errors import (
    DaemonUnreachable,
    EngineUnavailable,
    NoLeader,
    NotLeader,
    OutcomeUnknown,
    SwarmPyError,
    TimedOut,
    Unavailable,
)
from swarmpy.pb.control_pb2 import ListNodesRequest
from swarmpy.pb.control_pb2_grpc import ControlStub
from swarmpy.rpc import call_metadata, call_warnings
from swarmpy.rpc.errors_on_the_wire import errors_from_the_wire, leaves_outcome_open

if TYPE_CHECKING:
    from swarmpy.pb.control_pb2_grpc import ControlAsyncStub

Q = TypeVar("Q")
A = TypeVar("A")
R = TypeVar("R")
Unary: TypeAlias = "Callable[[ControlAsyncStub], grpc.aio.UnaryUnaryMultiCallable[Q, A]]"
Streaming: TypeAlias = "Callable[[ControlAsyncStub], grpc.aio.UnaryStreamMultiCallable[Q, A]]"
Both: TypeAlias = "Callable[[ControlAsyncStub], grpc.aio.StreamStreamMultiCallable[Q, A]]"
Stream: TypeAlias = "grpc.aio.UnaryStreamCall[Q, A] | grpc.aio.StreamStreamCall[Q, A]"

CALL_S = 30.0
"""How long one call may take; a group commit on a slow disk takes well under a second."""
PATIENCE_S = 15.0
"""How long a call is tried again: an election takes less."""
DISCOVER_S = 1.0
"""How long connecting waits for the list of managers."""
FIRST_DELAY_S = 0.05
LAST_DELAY_S = 2.0


def delays() -> Iterator[float]:
    """Yield how long to wait before each new try, in seconds: doubling, then level."""
    delay_s = FIRST_DELAY_S
    while True:
        yield delay_s
        delay_s = min(2 * delay_s, LAST_DELAY_S)


def nothing_was_written(error: SwarmPyError) -> bool:
    """Whether a write that failed so may be sent again without happening twice."""
    return isinstance(error, NotLeader | NoLeader | DaemonUnreachable)


def may_pass(error: SwarmPyError) -> bool:
    """Whether asking again, without having written anything, may succeed."""
    return isinstance(error, Unavailable) and not isinstance(error, EngineUnavailable)


class Connection:
    """One channel at a time, to one of `addresses` or to the leader they name."""

    def __init__(
        self,
        addresses: Sequence[str],
        dial: Dial,
        *,
        patience_s: float = PATIENCE_S,
        metadata: Sequence[tuple[str, str]] = (),
    ) -> None:
        """`metadata` goes with every call."""
        assert addresses, "a connection needs somebody to call"
        self._addresses = tuple(addresses)
        self._dial = dial
        self._patience_s = patience_s
        self._fixed_metadata = tuple(metadata)
        self._address = addresses[0]
        self._link: Link | None = None
        self._links: set[Link] = set()
        """The current link, and earlier ones that still carry calls."""
        self._reached = False

    @property
    def _metadata(self) -> call_metadata.Metadata:
        return (*self._fixed_metadata, *call_metadata.current())

    # --- calls

    async def open(self) -> None:
        """Connect to the first address that answers. Raises DaemonUnreachable."""

        async def once() -> None:
            async with self._connected():
                pass

        await self._persist(once, nothing_was_written)

    async def discover(self) -> None:
        """Add the swarm's other managers to the addresses to fail over to, if they can be listed.

        Never raises: an account may lack the permission, and the swarm may have no leader.
        """
        with suppress(SwarmPyError):
            async with self._connected() as link:
                with errors_from_the_wire():
                    listed = await ControlStub(link.channel).ListNodes(
                        ListNodesRequest(), timeout=DISCOVER_S, metadata=self._metadata
                    )
            found = [node.manager.api_address for node in listed.nodes]
            self._addresses = tuple(dict.fromkeys([*self._addresses, *filter(None, found)]))

    async def read(self, pick: Unary[Q, A], request: Q) -> A:
        """Return the answer. Raises what the manager raised, or Unavailable after a while."""

        async def once() -> A:
            async with self._connected() as link:
                call = pick(ControlStub(link.channel))
                with errors_from_the_wire():
                    sent = call(request, timeout=CALL_S, metadata=self._metadata)
                    return await link.receive(call_warnings.received(sent))

        return await self._persist(once, may_pass)

    async def write(self, pick: Unary[Q, A], request: Q) -> A:
        """Return the answer to a call that changes something; it happens at most once.

        Raises:
            OutcomeUnknown: the connection broke before the answer; it may have happened.
            TimedOut: there was no answer in time; it may have happened too.
        """

        async def once() -> A:
            async with self._connected(verified=True) as link:
                call = pick(ControlStub(link.channel))
                with _errors_after_sending():
                    sent = call(request, timeout=CALL_S, metadata=self._metadata)
                    return await link.receive(call_warnings.received(sent))

        return await self._persist(once, nothing_was_written)

    async def stream(self, pick: Streaming[Q, A], request: Q) -> AsyncGenerator[A, None]:
        """Yield what the manager sends. Opened again only until the first item is there."""

        def begin(stub: ControlAsyncStub) -> Stream[Q, A]:
            return pick(stub)(request, metadata=self._metadata)

        async with aclosing(self._open(begin, repeatable=True)) as items:
            async for item in items:
                yield item

    async def converse(
        self, pick: Both[Q, A], frames: Callable[[], AsyncIterator[Q]]
    ) -> AsyncGenerator[A, None]:
        """Send `frames()` and yield the answers. Never begun twice."""

        def begin(stub: ControlAsyncStub) -> Stream[Q, A]:
            return pick(stub)(frames(), metadata=self._metadata)

        async with aclosing(self._open(begin, repeatable=False)) as items:
            async for item in items:
                yield item

    async def close(self) -> None:
        """Drop the channels; calls under way are cancelled. May be called twice."""
        links, self._links, self._link = self._links, set(), None
        for link in links:
            await link.close()

    # --- how

    async def _open(
        self, begin: Callable[[ControlAsyncStub], Stream[Q, A]], *, repeatable: bool
    ) -> AsyncGenerator[A, None]:
        async def attempt() -> AsyncGenerator[A, None]:
            async with self._connected(verified=not repeatable) as link:
                call = begin(ControlStub(link.channel))
                items = aiter(call)
                try:
                    with errors_from_the_wire() if repeatable else _errors_after_sending():
                        item = await link.receive(anext(items, None))
                    while item is not None:
                        yield item
                        with errors_from_the_wire():
                            item = await link.receive(anext(items, None))
                finally:
                    call.cancel()

        async def once() -> tuple[AsyncGenerator[A, None], A | None]:
            items = attempt()
            return items, await anext(items, None)

        items, first = await self._persist(once, may_pass if repeatable else nothing_was_written)
        async with aclosing(items):
            if first is not None:
                yield first
                async for item in items:
                    yield item

    async def _persist(
        self, once: Callable[[], Awaitable[R]], again: Callable[[SwarmPyError], bool]
    ) -> R:
        """Return what `once` returns, tried until `again` says no or patience ends."""
        loop = asyncio.get_running_loop()
        give_up_at = loop.time() + self._patience_s
        for tries, delay_s in enumerate(delays(), start=1):
            address = self._address
            try:
                return await once()
            except SwarmPyError as error:
                if address == self._address:  # otherwise a concurrent call has moved on already
                    self._address = self._next_address(error)
                pointless = not self._reached and tries >= len(self._addresses)
                if not again(error) or pointless or loop.time() + delay_s > give_up_at:
                    raise
            await asyncio.sleep(delay_s)
        raise AssertionError("delays() has no end")

    def _next_address(self, error: SwarmPyError) -> str:
        """Return the address to try after an error: the leader that it names, or the next one."""
        local = self._address.startswith("unix:")
        if isinstance(error, NotLeader) and error.leader and not local:
            return error.leader
        if isinstance(error, DaemonUnreachable | NoLeader):
            known = self._addresses
            at = known.index(self._address) if self._address in known else -1
            return known[(at + 1) % len(known)]
        return self._address

    def _fail_over(self, link: Link, address: str) -> None:
        if link.address == self._address:
            self._address = address

    @asynccontextmanager
    async def _connected(self, *, verified: bool = False) -> AsyncIterator[Link]:
        """Provide a connected link for one call. `verified`: if the link has been idle, check
        first that the manager responds, so that a write is not sent to a frozen one.

        Raises:
            DaemonUnreachable: nothing was sent.
        """
        link = self._link
        if link is None or link.address != self._address or link.is_lost:
            link = Link(self._address, self._dial, lambda: self._addresses, self._fail_over)
            self._link = link
            self._links.add(link)
        try:
            with link.in_use():
                await link.connect(verified=verified)
                self._reached = True
                yield link
        finally:
            await self._close_unused()

    async def _close_unused(self) -> None:
        """Close earlier links once their calls have ended; closing would cancel those calls."""
        for link in list(self._links):
            if link.is_idle and (link is not self._link or link.is_lost):
                self._links.discard(link)
                await link.close()


@contextmanager
def _errors_after_sending() -> Iterator[None]:
    """Like `errors_from_the_wire`, for a request that changes something and may have arrived."""
    try:
        with errors_from_the_wire():
            yield
    except SwarmPyError as error:
        cause = error.__cause__
        is_open = isinstance(cause, grpc.aio.AioRpcError) and leaves_outcome_open(cause)
        if is_open or type(error) in {Unavailable, DaemonUnreachable}:
            # A deadline stays a TimedOut: programs rely on that class and on exit code 5.
            raised = TimedOut if isinstance(error, TimedOut) else OutcomeUnknown
            raise raised(
                f"the call ended before the answer came: {error.message}",
                remedy="it may have happened: look, and repeat the command if it did not",
            ) from error
        raise
