"""A channel to one manager, and the detection of a manager that has stopped responding.

A frozen process or a black-holed network closes no connection, so calls would wait for their
deadline and watches for minutes. While a link is in use:

    1 s without a response ──> health check ──1 s──> new connection too ──3 s──> fail over

A busy manager is kept: gRPC completes a handshake on its own threads, even while the manager's
event loop is blocked. So is a manager for which no replacement accepts a connection.

HTTP/2 keepalive cannot do this: a gRPC server can close a connection (`too_many_pings`) after three
pings without a response between them. The health checks also provide those responses, so a remote
manager gets them even when there is no other to fail over to.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import cached_property
from typing import TYPE_CHECKING

import grpc

from swarmpy.client.transport.dialing import Dial, reachable
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.errors import DaemonUnreachable, SwarmPyError, Unavailable
from swarmpy.pb.control_pb2_grpc import ControlStub

if TYPE_CHECKING:
    from swarmpy.pb.control_pb2_grpc import ControlAsyncStub


HEALTH_CHECK = "/grpc.health.v1.Health/Check"
QUIET_S = 1.0
"""Time without a response after which the manager gets a health check."""
SUSPECT_S = 1.0
"""Time without a response to the health check after which a new connection is tried."""
CONFIRM_S = 3.0
"""Time for either of the two to succeed before the manager is given up."""
STEP_S = 0.25


class Link:
    """Owns its channel and its monitor task; `close` ends both."""

    def __init__(
        self,
        address: str,
        dial: Dial,
        managers: Callable[[], Sequence[str]],
        on_lost: Callable[[Link, str], None],
    ) -> None:
        """`on_lost` gets the address of a responding manager. Raises what `dial` raises."""
        self.address = address
        self.channel = dial(address)
        self.is_lost = False
        """The link could not connect, or its manager was given up; it takes no more calls."""
        self._dial = dial
        self._managers = managers
        self._on_lost = on_lost
        self._loop = asyncio.get_running_loop()
        self._calls = 0
        self._last_response_at = self._loop.time()
        self._checking = asyncio.Lock()
        self._monitor: asyncio.Task[None] | None = None

    @cached_property
    def stub(self) -> ControlAsyncStub:
        """Built once, because the constructor creates an object for every RPC of the service."""
        return ControlStub(self.channel)

    @property
    def is_idle(self) -> bool:
        return not self._calls

    @contextmanager
    def in_use(self) -> Iterator[None]:
        """Count a call for the length of a block, and monitor the manager meanwhile."""
        self._calls += 1
        if (self._monitor is None or self._monitor.done()) and self._is_monitored:
            self._monitor = self._loop.create_task(self._watch())
        try:
            yield
        finally:
            self._calls -= 1

    async def connect(self, *, verified: bool) -> None:
        """Return once connected, and if `verified`, once a quiet manager has been checked.

        Raises:
            DaemonUnreachable: the manager does not accept the connection, or was given up.
        """
        try:
            # The channel raises ValueError or UsageError if it is closed meanwhile.
            with suppress(ValueError, grpc.aio.UsageError):
                await reachable(self.channel, self.address)
        except DaemonUnreachable:
            self.is_lost = True
            raise
        if verified and self._others():
            await self._check()
        if self.is_lost:
            raise DaemonUnreachable(self._lost_message())

    async def receive[T](self, response: Awaitable[T]) -> T:
        """Await a response on this channel.

        Raises:
            Unavailable: the manager was given up first.
        """
        try:
            result = await response
        except asyncio.CancelledError:
            task = asyncio.current_task()
            if self.is_lost and task is not None and not task.cancelling():
                raise Unavailable(self._lost_message()) from None
            raise
        except grpc.aio.AioRpcError as error:
            if self.is_lost and error.code() == grpc.StatusCode.CANCELLED:
                raise Unavailable(self._lost_message()) from None
            raise
        self._last_response_at = self._loop.time()
        return result

    async def close(self) -> None:
        """Close the channel, which cancels its calls."""
        if self._monitor is not None:
            self._monitor.cancel()
        await self.channel.close(None)
        if self._monitor is not None:
            await asyncio.wait([self._monitor])

    @property
    def _is_monitored(self) -> bool:
        return not self.address.startswith("unix:") or bool(self._others())

    def _others(self) -> list[str]:
        return [address for address in self._managers() if address != self.address]

    def _lost_message(self) -> str:
        return f"the manager at {self.address} does not respond"

    async def _watch(self) -> None:
        while self._calls:
            await asyncio.sleep(max(STEP_S, self._last_response_at + QUIET_S - self._loop.time()))
            if self._calls:
                await self._check()

    async def _check(self) -> None:
        """Check a manager that has been quiet, and fail over if it does not respond."""
        async with self._checking:
            is_quiet = self._loop.time() - self._last_response_at >= QUIET_S
            if self.is_lost or not is_quiet or not self._is_monitored:
                return
            replacement = await self._find_replacement()
            self._last_response_at = self._loop.time()
            if replacement is not None:
                self.is_lost = True
                self._on_lost(self, replacement)
                await self.channel.close(None)

    async def _find_replacement(self) -> str | None:
        """Return another manager's address if that one responds and this one does not."""
        alive, responding, last_response_at = asyncio.Event(), set[str](), self._last_response_at

        async def check_health() -> None:
            # An error is a response too, or it means that the calls have failed by themselves.
            with suppress(grpc.RpcError, grpc.aio.UsageError):
                await self.channel.unary_unary(HEALTH_CHECK, None, None)(b"")
            alive.set()

        async def try_to_connect(address: str) -> None:
            with suppress(SwarmPyError):
                async with self._dial(address) as channel:
                    await reachable(channel, address)
                responding.add(address)
                if address == self.address:
                    alive.set()

        async with TaskGroup() as group:
            probes = [group.create_task(check_health())]
            if not await _is_set_within(alive, SUSPECT_S):
                addresses = (self.address, *self._others())
                probes += [group.create_task(try_to_connect(address)) for address in addresses]
                await _is_set_within(alive, CONFIRM_S)
            for probe in probes:
                probe.cancel()
        if alive.is_set() or self._last_response_at != last_response_at:
            return None
        return next((address for address in self._others() if address in responding), None)


async def _is_set_within(event: asyncio.Event, limit_s: float) -> bool:
    """Wait in steps, so that a pause of this process does not count against the manager."""
    for _ in range(round(limit_s / STEP_S)):
        with suppress(TimeoutError):
            async with asyncio.timeout(STEP_S):
                return await event.wait()
    return event.is_set()
