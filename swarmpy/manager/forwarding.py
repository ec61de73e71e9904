"""Lets any manager serve the control API: a follower forwards calls to the leader.

    caller ──> follower ──(the same bytes, plus a forwarded-by header)──> leader
                  └ waits up to 5 s while there is no leader

The header prevents loops: a manager never forwards a call that carries it. Callers are checked
before forwarding, because the leader sees only the follower's certificate.

A forwarded call is abandoned when Raft has deposed its leader and cannot reach it. A frozen leader
keeps its connections open, so the call would otherwise wait for its deadline.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from functools import partial
from typing import Any

import grpc

from swarmpy.core.auth.audit import ADMINISTRATOR
from swarmpy.core.cluster.capabilities import (
    CAPABILITIES,
    has_capability,
    missing_capability,
)
from swarmpy.core.model.events import node_display_name
from swarmpy.core.model.field_search import can_have, has_any
from swarmpy.errors import NoLeader, NotLeader, OutcomeUnknown, SwarmPyError
from swarmpy.interfaces import Transport
from swarmpy.manager.auth.admission import ACTOR, RPC
from swarmpy.manager.auth.calls import authorize_call
from swarmpy.manager.auth.credential_check import (
    FOR_CREDENTIAL,
    certificate_of,
    require_valid,
    while_valid,
)
from swarmpy.manager.auth.permission import require_control
from swarmpy.manager.auth.rbac import Subject
from swarmpy.manager.cancel_scope import run_until_first_done
from swarmpy.manager.client_version import require_supported_client
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.health.slow_disks import slow_disk_error
from swarmpy.manager.server import (
    Behaviour,
    Context,
    LeadershipScope,
    Method,
    ResponseWriter,
    invoke,
    prepended,
)
from swarmpy.pb.control_pb2 import DeployStackRequest
from swarmpy.rpc import call_warnings
from swarmpy.rpc.call_metadata import IMPERSONATE, impersonation_in
from swarmpy.rpc.grpc_errors import error_of, is_outcome_unknown
from swarmpy.rpc.peer import Peer

FORWARDED = "swarmpy-forwarded-by"
FOR_ACCOUNT = "swarmpy-for-account"
"""The account on whose behalf a call is made. It is trusted only from callers with full access:
forwarding managers and users of the local socket. The leader authorizes the account.
"""
AUDITED = "swarmpy-audited"
"""Set by a follower that records the call in its own audit log."""
LOCAL = ""
"""The value of the leader's address when this manager is the leader."""
RETRY_S = 0.05
CONNECT_TIMEOUT_S = 1.0
"""Timeout for connecting to the leader."""
LOST_CHECK_S = 0.25
LOST_CHECKS = 4
"""Consecutive checks that must find the leader deposed and unreachable to abandon a call."""


class ControlForwarder:
    """Serves each control API call locally or forwards it to the leader."""

    def __init__(
        self,
        ctx: ManagerContext,
        transport: Transport,
        leadership_scope: Callable[[], LeadershipScope],
        peer_of: Callable[[Context], Peer],
    ) -> None:
        """`leadership_scope` raises NotLeader unless this manager is the leader."""
        self._ctx = ctx
        self._transport = transport
        self._leadership_scope = leadership_scope
        self._peer_of = peer_of
        self._channels: dict[tuple[str, int], grpc.aio.Channel] = {}
        """Keyed by address and identity version, because a channel keeps its initial
        certificates.
        """

    async def close(self) -> None:
        """Close the channels to other managers."""
        for channel in self._channels.values():
            await channel.close(None)
        self._channels.clear()

    def behaviour_of(self, method: Method) -> Behaviour:
        """Return the gRPC behaviour for `method`."""

        async def behaviour(request: Any, context: Context) -> bytes | None:
            serve = self._dispatch(method, request, context)
            return await call_warnings.sent_to_caller(context, serve)

        return behaviour

    async def _dispatch(self, method: Method, request: Any, context: Context) -> bytes | None:
        """Serve or forward a call. Retry if leadership changed before the call had any effect."""
        caller, peer = ResponseWriter(context), self._peer_of(context)
        metadata = dict(context.invocation_metadata() or ())
        may_forward = FORWARDED not in metadata
        if may_forward and method.request is DeployStackRequest:
            require_supported_client(metadata, DeployStackRequest.FromString(request))
        deadline = self._ctx.clock.monotonic() + self._ctx.settings.leader_wait_s
        while True:
            leader = await self._wait_for_leader(deadline, may_forward=may_forward)
            # Check only now: a manager that has just started has no nodes in its store yet.
            require_control(self._ctx.store.view, peer)
            account_id = peer.account_id
            if peer.is_manager:
                account_id = str(metadata.get(FOR_ACCOUNT, ""))
            certificate = certificate_of(peer, metadata)
            impersonated = impersonation_in(metadata)
            try:
                if leader != LOCAL:
                    first = request
                    if method.streams_request:
                        first = await anext(aiter(request), b"")
                        request = prepended(first, request)
                    self._check_leader(method, first)
                    on_behalf = (
                        call_warnings.READS_FINDINGS,
                        (FOR_ACCOUNT, account_id),
                        (FOR_CREDENTIAL, certificate.encode()),
                        *([] if impersonated is None else [(IMPERSONATE, impersonated.encode())]),
                    )
                    return await self._forward(method, leader, request, caller, context, on_behalf)
                for presented in (peer.certificate, certificate):
                    require_valid(self._ctx.store.view, presented)
                served = method
                ACTOR.set(ADMINISTRATOR)
                RPC.set(method.name)
                if account_id or impersonated:
                    subject = Subject(account_id, impersonated)
                    served, request = await authorize_call(self._ctx, subject, method, request)
                serve = partial(self._serve_locally, served, request, caller)
                return await while_valid(self._ctx, certificate, method, serve)
            except NotLeader:
                done = caller.has_responded or method.streams_request or not may_forward
                if done or self._ctx.clock.monotonic() >= deadline:
                    raise
            await self._ctx.clock.sleep(RETRY_S)

    def _check_leader(self, method: Method, request: bytes) -> None:
        """Raise WrongState if the leader would ignore a part of a call's first message."""
        view = self._ctx.store.view
        leader = view.nodes.find(self._ctx.consensus.leadership.leader_id or "")
        if leader is None:
            return
        for capability in CAPABILITIES.values():
            if (
                can_have(method.request.DESCRIPTOR, capability.fields)
                and capability.name not in view.cluster.required_capabilities
                and not has_capability(leader, capability)
                and has_any(method.request.FromString(request), capability.fields)
            ):
                raise missing_capability([node_display_name(leader)], capability)

    async def _serve_locally(
        self, method: Method, request: Any, caller: ResponseWriter
    ) -> bytes | None:
        leadership_scope = self._leadership_scope()
        try:
            return await invoke(leadership_scope, method, request, caller.send)
        except NotLeader as error:
            if method.streams_request and not caller.has_responded:
                # After NotLeader the client would run the command again; it may have started.
                raise self._leader_lost_error(method) from error
            raise

    async def _wait_for_leader(self, deadline: float, *, may_forward: bool) -> str:
        """Return the leader's address, or LOCAL. Wait while there is no leader.

        Raises:
            NoLeader: no leader was elected in time.
            NotLeader: another manager is the leader, and the call was already forwarded.
        """
        ctx = self._ctx
        while True:
            if ctx.is_leader:
                return LOCAL
            leadership = ctx.consensus.leadership
            address = ctx.leader_address()
            if address and leadership.leader_id != ctx.node_id:
                if not may_forward:
                    raise NotLeader.ask(address)
                return address
            if ctx.clock.monotonic() >= deadline:
                members = ctx.consensus.members()
                up = len(ctx.consensus.reachable() | {ctx.node_id})
                error = NoLeader.counted(up, len(members))
                if up > len(members) // 2:
                    error.remedy = (
                        "try again; if it persists, free disk space on the managers: "
                        "a manager with a full disk cannot vote"
                    )
                raise slow_disk_error(ctx) or error
            await ctx.clock.sleep(RETRY_S)

    async def _forward(
        self,
        method: Method,
        leader: str,
        request: Any,
        caller: ResponseWriter,
        context: Context,
        on_behalf: tuple[tuple[str, str], ...],
    ) -> bytes | None:
        leader_id = self._ctx.consensus.leadership.leader_id
        multicallable = await self._multicallable(method, leader)
        call = multicallable(
            request,
            metadata=((FORWARDED, self._ctx.node_id), (AUDITED, "1"), *on_behalf),
            timeout=context.time_remaining(),
        )
        results: list[bytes | None] = []

        async def relay() -> None:
            try:
                if not method.streams_response:
                    results.append(await call_warnings.received(call))
                    return
                responses: AsyncIterator[bytes] = call
                async for response in responses:
                    await caller.send(response)
                results.append(None)
            except grpc.aio.AioRpcError as error:
                raise self._translate_error(method, error) from error

        try:
            await run_until_first_done(relay(), self._until_lost(method, leader_id))
        finally:
            call.cancel()
        if not results:  # this manager is stopping: closing the channel cancelled the call
            raise self._leader_lost_error(method)
        return results[0]

    async def _until_lost(self, method: Method, leader_id: str | None) -> None:
        """Raise once the leader is deposed and unreachable. A deposed leader that is still
        reachable ends the call itself, and can report whether a write was applied.
        """
        consensus, failed = self._ctx.consensus, 0
        while failed < LOST_CHECKS:
            await self._ctx.clock.sleep(LOST_CHECK_S)
            is_alive = consensus.leadership.leader_id == leader_id or (
                leader_id in consensus.reachable()
            )
            failed = 0 if is_alive else failed + 1
        raise self._leader_lost_error(method)

    async def _multicallable(self, method: Method, leader: str) -> Callable[..., Any]:
        """Return the gRPC multicallable for `method` on the leader.

        Raises:
            NotLeader: the connection failed, so nothing was sent. The leader may have changed.
        """
        key = leader, self._transport.identity_version
        if key not in self._channels:
            self._channels[key] = self._transport.channel(leader)
        channel = self._channels[key]
        if channel.get_state(try_to_connect=True) is not grpc.ChannelConnectivity.READY:
            await self._connect(channel, leader)
        request_kind = "stream" if method.streams_request else "unary"
        response_kind = "stream" if method.streams_response else "unary"
        multicallable: Callable[[str], Callable[..., Any]] = getattr(
            channel, f"{request_kind}_{response_kind}"
        )
        return multicallable(method.path)

    async def _connect(self, channel: grpc.aio.Channel, leader: str) -> None:
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                await run_until_first_done(
                    channel.channel_ready(), self._until_leader_changes(leader)
                )
        except TimeoutError:
            raise NotLeader.ask(leader) from None

    async def _until_leader_changes(self, leader: str) -> None:
        while self._ctx.leader_address() == leader:
            await self._ctx.clock.sleep(RETRY_S)
        raise self._ctx.not_leader()

    def _translate_error(self, method: Method, error: grpc.aio.AioRpcError) -> SwarmPyError:
        """Translate a forwarding failure. After a broken connection a write's outcome is
        unknown.
        """
        is_broken = error.code() == grpc.StatusCode.UNAVAILABLE or not method.is_read_only
        if is_broken and is_outcome_unknown(error):
            return self._leader_lost_error(method)
        return error_of(error)

    def _leader_lost_error(self, method: Method) -> SwarmPyError:
        if method.is_read_only:
            return NotLeader.ask(self._ctx.leader_address())
        return OutcomeUnknown(
            f"lost the leader during {method.name}: the operation may have been applied",
            remedy="check the current state, and repeat the command if it had no effect",
        )
