"""Accepts the sign-ins of anonymous clients on every manager, and passes them to the leader.

The dashboard calls it directly. `swarmpy login` reaches it on the cluster port, where the client
verifies the manager as a joining node does.
"""

import asyncio
from typing import Any, Final

from swarmpy.core.auth import sso
from swarmpy.core.auth.audit import ANONYMOUS, printable
from swarmpy.core.auth.ca_rotation import other_root
from swarmpy.core.routes.rate_limit import RateLimit
from swarmpy.errors import InvalidInput, NoLeader, SwarmPyError, WrongState, wire_name
from swarmpy.interfaces import Transport
from swarmpy.manager.auth.join import StoreLoopRunner, host_of
from swarmpy.manager.auth.oidc.sign_in import sign_in
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.audit_pb2 import AUDIT_OUTCOME_DENIED, AUDIT_OUTCOME_SUCCEEDED, AuditEntry
from swarmpy.pb.dispatcher_pb2_grpc import DispatcherStub
from swarmpy.pb.join_pb2 import JoinOffer
from swarmpy.pb.sign_in_pb2 import SignInRequest, SignInResponse
from swarmpy.rpc.frames import read_frame, write_frame
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from swarmpy.rpc.peer import Peer, PeerCertificate

STEPS_PER_S, STEPS_BURST = 1.0, 60
"""For each client address, because every step causes requests to the provider."""
FORWARD_TIMEOUT_S: Final = 25.0


class SignInGateway:
    def __init__(
        self, ctx: ManagerContext, transport: Transport, on_store_loop: StoreLoopRunner
    ) -> None:
        self._ctx = ctx
        self._transport = transport
        self._on_store_loop = on_store_loop
        self._steps = RateLimit(STEPS_PER_S, STEPS_BURST)

    async def serve(self, request: SignInRequest, api: str, source: str) -> SignInResponse:
        """Serve and audit one step. Runs on the store's loop, and raises as `sign_in`."""
        ctx = self._ctx
        if self._steps.wait_s(source, ctx.clock.monotonic()):
            raise WrongState(f"too many sign-ins from {source}", remedy="wait a minute")
        entry = AuditEntry(api=api, user=ANONYMOUS, source=source, verb="login", objects=["sso"])
        try:
            response = await self._on_leader(request)
        except SwarmPyError as error:
            # Anonymous clients can cause these, and denials are rotated separately.
            entry.outcome, entry.error = AUDIT_OUTCOME_DENIED, printable(error.message)
            ctx.record_audit(entry)
            raise
        if response.user:
            entry.outcome, entry.user = AUDIT_OUTCOME_SUCCEEDED, response.user
            entry.credential = PeerCertificate.decode(response.credential).serial
            ctx.record_audit(entry)
        return response

    async def handle(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, _peer: Peer | None
    ) -> None:
        """Serve one connection to the cluster port, which limits its duration and closes it."""
        await write_frame(writer, await self._on_store_loop(self._offer()))
        request = await read_frame(reader, SignInRequest)
        try:
            if request.HasField("begin") and not sso.is_loopback_url(request.begin.redirect_uri):
                raise InvalidInput("invalid redirect URI: expected http on this host")
            response = await self._on_store_loop(self.serve(request, "login", host_of(writer)))
        except SwarmPyError as error:
            response = SignInResponse(
                error=printable(error.message),
                remedy=error.remedy,
                error_class=wire_name(type(error)),
            )
        await write_frame(writer, response, sso.FRAME_MAX_BYTES)

    async def _offer(self) -> JoinOffer:
        cluster = self._ctx.store.view.cluster
        return JoinOffer(
            ca_certificate_pem=cluster.ca_certificate_pem,
            other_ca_certificate_pem=other_root(cluster),
        )

    async def _on_leader(self, request: SignInRequest) -> SignInResponse:
        ctx = self._ctx
        sso.require_enabled(ctx.store.view.cluster.sso)
        if ctx.is_leader:
            return await sign_in(ctx, request)
        if not (leader := ctx.leader_address()):
            up = len(ctx.consensus.reachable() | {ctx.node_id})
            raise NoLeader.counted(up, len(ctx.consensus.members()))
        channel = self._transport.channel(leader)
        try:
            with convert_grpc_errors():
                call: Any = DispatcherStub(channel).SignIn
                response: SignInResponse = await call(request, timeout=FORWARD_TIMEOUT_S)
                return response
        finally:
            await channel.close(None)
