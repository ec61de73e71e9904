"""The connection to the managers: selects one, follows the leader and retries when it is safe.

A read is retried whenever the managers are unavailable. A write is retried only when the failure
proves that nothing was written: no connection was made, or the manager is not the leader. Any other
interrupted write raises `OutcomeUnknown`, and the caller must check the state before retrying.

Before its first call, a connection checks that the leader's release is supported. No other code in
the client has to allow for an older one.

Failover from an unresponsive manager is in link.py.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import aclosing, asynccontextmanager, contextmanager, suppress
from typing import TYPE_CHECKING, Any

import grpc

from swarmpy.client.transport.consent import add_accepted
from swarmpy.client.transport.dialing import OTHER_MANAGERS_HINT, Dial
from swarmpy.client.transport.link import Link
from swarmpy.client.transport.preview import Previewed, effects_request, is_previewing
from swarmpy.concurrency.task_group import raising_first_error
from swarmpy.core.cluster.capabilities import (
    CAPABILITIES,
    MINIMUM,
    RISK_CONSENT,
    has_capability,
    missing_capability,
)
from swarmpy.core.cluster.client_endpoints import client_endpoints
from swarmpy.core.model.field_search import has_any
from swarmpy.errors import (
    DaemonUnreachable,
    EngineUnavailable,
    NoLeader,
    NotLeader,
    OutcomeUnknown,
    StateConflict,
    SwarmPyError,
    TimedOut,
    Unavailable,
    WrongState,
)
from swarmpy.pb.control_pb2 import GetCapabilitiesRequest, ListNodesRequest
from swarmpy.rpc import call_metadata, call_warnings
from swarmpy.rpc.grpc_errors import UNSUPPORTED_CALL, convert_grpc_errors, is_outcome_unknown

if TYPE_CHECKING:
    from swarmpy.pb.control_pb2_grpc import ControlAsyncStub
    from swarmpy.pb.objects_pb2 import Node

type Unary[Q, A] = Callable[[ControlAsyncStub], grpc.aio.UnaryUnaryMultiCallable[Q, A]]
type Streaming[Q, A] = Callable[[ControlAsyncStub], grpc.aio.UnaryStreamMultiCallable[Q, A]]
type Both[Q, A] = Callable[[ControlAsyncStub], grpc.aio.StreamStreamMultiCallable[Q, A]]
type Stream[Q, A] = grpc.aio.UnaryStreamCall[Q, A] | grpc.aio.StreamStreamCall[Q, A]

CALL_S = 30.0
"""Deadline of one call. A group commit on a slow disk takes well under a second."""
PATIENCE_S = 15.0
"""How long a call is retried; longer than a leader election."""
DISCOVER_S = 1.0
"""How long connecting waits for the list of managers."""
FIRST_DELAY_S = 0.05
LAST_DELAY_S = 2.0
FOR_ANY_RELEASE = frozenset({"GetBackupRequest", "ListNodesRequest", "AcceptInvitationRequest"})
"""The requests that are sent without a check of the leader. An upgrade needs the first two, and
the holder of an invitation may make no other call.
"""


def delays() -> Iterator[float]:
    """Yield retry delays in seconds: exponential backoff up to `LAST_DELAY_S`."""
    delay_s = FIRST_DELAY_S
    while True:
        yield delay_s
        delay_s = min(2 * delay_s, LAST_DELAY_S)


def nothing_was_written(error: SwarmPyError) -> bool:
    """Return whether a write that failed with `error` can be retried without applying twice."""
    return isinstance(error, NotLeader | NoLeader | DaemonUnreachable)


def may_pass(error: SwarmPyError) -> bool:
    """Return whether `error` is transient, so that retrying a read may succeed."""
    return isinstance(error, Unavailable) and not isinstance(error, EngineUnavailable)


class Connection:
    """Uses one channel at a time, to one of `addresses` or to the leader that they report."""

    cluster_id = ""
    """The swarm's ID, if the connection has to check it because no certificate does."""
    context_name = "default"
    """The context that selected the addresses."""

    def __init__(
        self,
        addresses: Sequence[str],
        dial: Dial,
        *,
        patience_s: float = PATIENCE_S,
        metadata: Sequence[tuple[str, str]] = (),
    ) -> None:
        """`metadata` is sent with every call."""
        assert addresses, "a connection needs at least one address"
        self._addresses = tuple(addresses)
        self._dial = dial
        self._retry_timeout_s = patience_s
        self._fixed_metadata = tuple(metadata)
        self._address = addresses[0]
        self._link: Link | None = None
        self._links: set[Link] = set()
        """The current link, and earlier ones that still carry calls."""
        self._reached = False
        self._is_leader_supported = False
        """False until the leader has been asked."""
        self._leader_refuses_risks = False

    @property
    def _metadata(self) -> call_metadata.Metadata:
        return (*self._fixed_metadata, *call_metadata.current(), call_warnings.READS_FINDINGS)

    @property
    def address(self) -> str:
        """The address that the next call is sent to."""
        return self._address

    @property
    def is_local(self) -> bool:
        """Whether it leads to the node on this host."""
        return self._address.startswith("unix:")

    # --- calls

    async def open(self) -> None:
        """Connect to the first address that responds. Raises DaemonUnreachable."""

        async def attempt_once() -> None:
            async with self._connected():
                pass

        await self._retry(attempt_once, nothing_was_written)

    async def discover(self) -> None:
        """Add the swarm's other managers to the addresses to fail over to, if they can be listed.

        Never raises: an account may lack the permission, and the swarm may have no leader.
        """
        await self.discover_nodes()

    async def discover_nodes(self) -> Sequence[Node]:
        """Do what `discover` does, and return the swarm's nodes; none if they cannot be listed."""
        with suppress(SwarmPyError):
            async with self._connected() as link, raising_first_error() as group:
                if not self._is_leader_supported:  # this saves the first call a round trip
                    group.create_task(self._leader_capabilities(link, DISCOVER_S))
                with convert_grpc_errors():
                    listed = await link.stub.ListNodes(
                        ListNodesRequest(if_allowed=True),
                        timeout=DISCOVER_S,
                        metadata=self._metadata,
                    )
            found = self.manager_addresses(listed.nodes)
            self._addresses = tuple(dict.fromkeys([*self._addresses, *found]))
            return listed.nodes
        return ()

    def connected_node_id(self, nodes: Sequence[Node]) -> str:
        """Return the ID of the node whose host this connection has logged in to, if any."""
        return ""

    def manager_addresses(self, nodes: Sequence[Node]) -> list[str]:
        """Return the addresses at which this kind of connection reaches the managers."""
        return [one.api_address for one in client_endpoints(nodes) if one.api_address]

    async def read[Q, A](self, pick: Unary[Q, A], request: Q, *, extra_s: float = 0) -> A:
        """Make a read-only call. Raises the manager's error, or Unavailable once retries
        time out. `extra_s` extends the time limit, for a call that waits for other systems.
        """

        async def attempt_once() -> A:
            async with self._connected() as link:
                await self._check_leader(link, request)
                call = pick(link.stub)
                with convert_grpc_errors():
                    sent = call(request, timeout=CALL_S + extra_s, metadata=self._metadata)
                    return await link.receive(call_warnings.received(sent))

        return await self._retry(attempt_once, may_pass)

    async def write[Q, A](self, pick: Unary[Q, A], request: Q, *, extra_s: float = 0) -> A:
        """Make a mutating call, which is applied at most once.

        Raises:
            OutcomeUnknown: the connection broke before the response; the write may be applied.
            TimedOut: no response arrived in time; the write may be applied.
            StateConflict: the write has a risk that is not accepted.
        """
        add_accepted(request)
        if is_previewing():
            asked = effects_request(request)
            raise Previewed(await self.read(lambda c: c.ListEffects, asked, extra_s=extra_s))
        if hasattr(request, "accept") and not await self.leader_refuses_risks():
            from swarmpy.client.transport.old_leader import refuse_risks  # noqa: PLC0415  rarely needed

            await refuse_risks(self.read, pick, request)

        async def attempt_once() -> A:
            async with self._connected(verified=True) as link:
                await self._check_leader(link, request)
                call = pick(link.stub)
                with _errors_after_sending():
                    sent = call(request, timeout=CALL_S + extra_s, metadata=self._metadata)
                    return await link.receive(call_warnings.received(sent))

        try:
            return await self._retry(attempt_once, nothing_was_written)
        except StateConflict as error:
            error.remedy = error.fields.pop("remedy", error.remedy)  # that one is for 0.7
            raise

    async def leader_refuses_risks(self) -> bool:
        """Return False if the leader runs 0.7. A leader that does is asked again each time."""

        async def attempt_once() -> None:
            async with self._connected() as link:
                await self._leader_capabilities(link, CALL_S)

        if not self._leader_refuses_risks:
            await self._retry(attempt_once, may_pass)
        return self._leader_refuses_risks

    async def stream[Q, A](self, pick: Streaming[Q, A], request: Q) -> AsyncGenerator[A]:
        """Make a server-streaming call. It is retried only until the first item arrives."""

        def begin(stub: ControlAsyncStub) -> Stream[Q, A]:
            return pick(stub)(request, metadata=self._metadata)

        async with aclosing(self._open(begin, request, repeatable=True)) as items:
            async for item in items:
                yield item

    async def converse[Q, A](
        self,
        pick: Both[Q, A],
        frames: Callable[[], AsyncIterator[Q]],
        *,
        writes: bool = True,
        first: Q | None = None,
    ) -> AsyncGenerator[A]:
        """Make a bidirectional streaming call that sends `frames()`. It starts at most once.

        If the first of the frames can have a field of a capability, also pass it as `first`.
        """

        def begin(stub: ControlAsyncStub) -> Stream[Q, A]:
            return pick(stub)(frames(), metadata=self._metadata)

        async with aclosing(self._open(begin, first, repeatable=False, writes=writes)) as items:
            async for item in items:
                yield item

    async def close(self) -> None:
        """Close all channels, which cancels calls in flight. Idempotent."""
        links, self._links, self._link = self._links, set(), None
        for link in links:
            await link.close()

    async def _check_leader(self, link: Link, request: Any) -> None:
        """Raise WrongState if the leader's release is not supported, or would ignore a field.

        `request` is None for a stream whose first frame needs no check.
        """
        needed = []
        if request is not None:
            if request.DESCRIPTOR.name in FOR_ANY_RELEASE:
                return
            newer = (one for one in CAPABILITIES.values() if one.name not in MINIMUM)
            needed = [one for one in newer if has_any(request, one.fields)]
        # During an upgrade, the next leader can lack a newer capability, so that is never cached.
        if self._is_leader_supported and not needed:
            return
        available = await self._leader_capabilities(link, CALL_S)
        if not MINIMUM.issubset(available):
            raise WrongState(
                "the swarm's leader runs a version of SwarmPy before 0.7, which this client "
                "does not support",
                remedy="upgrade the swarm to 0.7 first, with swarmpy upgrade on each host "
                "(docs/operations/upgrades.md); this client's swarmpy backup still works",
            )
        for capability in needed:
            if capability.name not in available:
                names = [
                    node.description.hostname or node.id
                    for node in await self.discover_nodes()
                    if node.HasField("manager") and not has_capability(node, capability)
                ]
                raise missing_capability(names or [f"{link.address} or its leader"], capability)

    async def _leader_capabilities(self, link: Link, timeout_s: float) -> Sequence[str]:
        """Ask for the leader's capabilities, and record whether its release is supported."""
        available: Sequence[str] = ()
        try:
            with convert_grpc_errors():
                sent = link.stub.GetCapabilities(
                    GetCapabilitiesRequest(), timeout=timeout_s, metadata=self._metadata
                )
                available = (await link.receive(sent)).capabilities
        except WrongState as error:
            if UNSUPPORTED_CALL not in error.fields:  # the first releases lack the call
                raise
        self._is_leader_supported = MINIMUM.issubset(available)
        self._leader_refuses_risks = RISK_CONSENT.name in available
        return available

    # --- retries and links

    async def _open[Q, A](
        self,
        begin: Callable[[ControlAsyncStub], Stream[Q, A]],
        request: Q | None,
        *,
        repeatable: bool,
        writes: bool = False,
    ) -> AsyncGenerator[A]:
        async def attempt() -> AsyncGenerator[A]:
            async with self._connected(verified=not repeatable) as link:
                await self._check_leader(link, request)
                call = begin(link.stub)
                items = aiter(call)
                try:
                    with _errors_after_sending() if writes else convert_grpc_errors():
                        item = await link.receive(anext(items, None))
                    while item is not None:
                        yield item
                        with convert_grpc_errors():
                            item = await link.receive(anext(items, None))
                finally:
                    call.cancel()

        async def attempt_once() -> tuple[AsyncGenerator[A], A | None]:
            items = attempt()
            return items, await anext(items, None)

        items, first = await self._retry(
            attempt_once, may_pass if repeatable else nothing_was_written
        )
        async with aclosing(items):
            if first is not None:
                yield first
                async for item in items:
                    yield item

    async def _retry[R](
        self, attempt_once: Callable[[], Awaitable[R]], is_retryable: Callable[[SwarmPyError], bool]
    ) -> R:
        """Return the result of `attempt_once`, retrying while `is_retryable` and time remains."""
        loop = asyncio.get_running_loop()
        give_up_at = loop.time() + self._retry_timeout_s
        no_leader: NoLeader | None = None
        for tries, delay_s in enumerate(delays(), start=1):
            address = self._address
            try:
                return await attempt_once()
            except SwarmPyError as error:
                if address == self._address:  # otherwise a concurrent call has moved on already
                    self._address = self._next_address(error)
                if isinstance(error, NoLeader):
                    no_leader = error
                    self._suggest_other_managers(error)
                none_reachable = not self._reached and tries >= len(self._addresses)
                if not is_retryable(error) or none_reachable or loop.time() + delay_s > give_up_at:
                    if no_leader is not None and isinstance(error, DaemonUnreachable):
                        raise no_leader from error  # what a manager has reported says more
                    raise
            await asyncio.sleep(delay_s)
        raise AssertionError("delays() is infinite")

    def _suggest_other_managers(self, error: NoLeader) -> None:
        """The only known manager may be cut off from a majority that works."""
        if len(self._addresses) == 1 and not self.is_local:
            error.remedy = f"{OTHER_MANAGERS_HINT}; {error.remedy}"

    def _next_address(self, error: SwarmPyError) -> str:
        """Return the address to try after an error: the leader that it names, or the next one."""
        is_socket = self._address.startswith(("unix:", "ssh:"))
        if isinstance(error, NotLeader) and error.leader and not is_socket:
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
    """Like `convert_grpc_errors`, for a request that changes something and may have arrived."""
    try:
        with convert_grpc_errors():
            yield
    except SwarmPyError as error:
        cause = error.__cause__
        is_unknown = isinstance(cause, grpc.aio.AioRpcError) and is_outcome_unknown(cause)
        if is_unknown or type(error) in {Unavailable, DaemonUnreachable}:
            # A deadline stays a TimedOut: programs rely on that class and on exit code 5.
            raised = TimedOut if isinstance(error, TimedOut) else OutcomeUnknown
            raise raised(
                f"the call ended before a response arrived: {error.message}",
                remedy="the change may have been applied: check, and repeat the command if it was "
                "not",
            ) from error
        raise
