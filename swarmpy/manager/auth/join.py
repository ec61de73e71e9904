"""The join protocol ("swarmpy-join/1" on the cluster port): issues certificates to nodes.

joiner                          manager
  <── JoinOffer (CA certificate)    the joiner checks it against the digest in its token
  ──> JoinRequest (token, CSR)      before it sends the token's secret
  <── JoinResponse                  a certificate or an error

A member whose certificate has expired sends that certificate and a proof of possession instead of a
token, or together with a token that was created for it.

Expired tokens are kept for a day, so that `token ls` can show why one was rejected.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Coroutine, Iterable
from typing import Any, Protocol

import grpc
import structlog

from swarmpy.core.auth.audit import ANONYMOUS, printable, set_outcome
from swarmpy.core.auth.ca_rotation import other_root, trusted_roots
from swarmpy.core.cluster.capabilities import capabilities_of, require_supported_release
from swarmpy.core.cluster.protocol_versions import (
    SUPPORTED,
    from_wire,
    protocols_with_leader,
    require_compatible,
)
from swarmpy.core.cluster.settings import DAY_S, certificate_grace_s
from swarmpy.core.model.actions import NO_ACTION, Decision, DeleteRow
from swarmpy.core.model.events import node_display_name
from swarmpy.core.network.address_checks import require_own_nat_address
from swarmpy.errors import (
    NoLeader,
    PermissionDenied,
    SwarmPyError,
    TokenRefused,
    Unavailable,
    WrongState,
    wire_name,
)
from swarmpy.interfaces import Clock, Transport
from swarmpy.manager.auth.permission import require_member
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.dispatcher.session import effective_role
from swarmpy.manager.events import record_node_event
from swarmpy.manager.version_gate import require_can_manage
from swarmpy.pb.audit_pb2 import AUDIT_OUTCOME_DENIED, AuditEntry
from swarmpy.pb.dispatcher_pb2_grpc import DispatcherStub
from swarmpy.pb.join_pb2 import JoinOffer, JoinRequest, JoinResponse, QuorumMember
from swarmpy.pb.objects_pb2 import JoinToken, Node, NodeStatus
from swarmpy.pb.specs_pb2 import NodeSpec
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_ACTIVE,
    NODE_ROLE_MANAGER,
    NODE_STATE_UNKNOWN,
    NodeRole,
)
from swarmpy.rpc.dial import connect_error
from swarmpy.rpc.frames import read_frame, write_frame
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from swarmpy.rpc.peer import Peer
from swarmpy.security.possession import ProvenNode, verify_possession
from swarmpy.security.tokens import matches
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange

EXPIRED_TOKEN_RETENTION_MS = 24 * 3600 * 1000


class TokenExpiryController(Controller):
    """Deletes join tokens a day after they expire. Keys are token ids."""

    tables = ("join_tokens",)

    def keys(self, view: View) -> Iterable[str]:
        return [token.id for token in view.join_tokens]

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        return (change.id,)

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        token = view.join_tokens.find(key)
        if token is None:
            return NO_ACTION
        delete_at_ms = token.expires_at_ms + EXPIRED_TOKEN_RETENTION_MS
        if now_ms < delete_at_ms:
            return Decision(requeue_at_ms=delete_at_ms)
        return Decision((DeleteRow("join_tokens", key),))


CERTIFICATE_TTL_S = 90 * 86400.0
REMEDY = "create a new token on a manager: swarmpy token create"


class Enrollment:
    """Issues node certificates. Runs on the leader; followers forward joins to it."""

    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def admit(self, request: JoinRequest) -> JoinResponse:
        """Return a certificate for a new node, or for the member whose certificate is presented.

        A successful request consumes one use of the token. A rejected request writes nothing.

        Raises:
            TokenRefused: the token is unknown, expired, used up, or meant for another node.
            PermissionDenied: the proof of possession is invalid, the node was removed, or the grace
                period is over and there is no token.
            WrongState: the clock skew is too large, or the node's version is incompatible.
            InvalidInput: the certificate signing request is invalid.
            NotLeader, OutcomeUnknown: as for any write.
        """
        self._check_clock(request)
        require_supported_release("this node", request)
        if request.expired_certificate_pem:
            return await self._renew(request)
        return await self._add(request)

    async def _add(self, request: JoinRequest) -> JoinResponse:
        ctx = self._ctx
        node_id = ctx.ids.new_id()
        role = usable_token(ctx.store.view, request, ctx.now_ms).role
        require_compatible(
            protocols_with_leader(is_manager=role == NODE_ROLE_MANAGER),
            ("the joining node", from_wire(request.protocols)),
            ("the leader", SUPPORTED),
        )

        def decide(tx: Transaction) -> JoinResponse:
            token = usable_token(tx.view, request, ctx.now_ms)
            require_own_nat_address(tx.view.nodes, request.nat_address, request.private_address)
            if role == NODE_ROLE_MANAGER:
                require_can_manage(tx.view, "the joining node", capabilities_of(request))
            certificate_pem = sign_node_certificate(ctx, request.csr_pem, node_id, role)
            with tx.join_tokens.edit(token.id) as used:
                used.uses_left -= 1
            node = tx.nodes.create(_new_node(node_id, role, ctx.now_ms))
            record_node_event(ctx, tx, node, "NodeJoined", f"joined with token {token.id}")
            return self._response(node_id, role, certificate_pem)

        return await ctx.write(decide)

    async def _renew(self, request: JoinRequest) -> JoinResponse:
        ctx = self._ctx
        view = await ctx.read()
        proven = verify_possession(
            trusted_roots(view.cluster),
            request.expired_certificate_pem,
            request.csr_pem,
            request.csr_signature,
        )

        def decide(tx: Transaction) -> JoinResponse:
            node = require_member(tx.view, proven.node_id)
            if request.token_id:
                token = usable_token(tx.view, request, ctx.now_ms, node.id)
                with tx.join_tokens.edit(token.id) as used:
                    used.uses_left -= 1
                how = f"with token {token.id}"
            else:
                _check_grace(tx.view, node, proven, ctx.clock.now())
                how = "with its previous key"
            role = effective_role(node)
            certificate_pem = sign_node_certificate(ctx, request.csr_pem, node.id, role)
            record_node_event(ctx, tx, node, "NodeRejoined", f"renewed its certificate {how}")
            return self._response(node.id, role, certificate_pem)

        return await ctx.write(decide)

    def _response(
        self, node_id: str, role: NodeRole.ValueType, certificate_pem: bytes
    ) -> JoinResponse:
        ctx = self._ctx
        return JoinResponse(
            node_id=node_id,
            cluster_id=ctx.store.view.cluster.id,
            role=role,
            certificate_pem=certificate_pem,
            trusted_pem=trusted_roots(ctx.store.view.cluster),
            api_addresses=ctx.api_addresses(),
            members=self._members() if role == NODE_ROLE_MANAGER else (),
        )

    def _check_clock(self, request: JoinRequest) -> None:
        skew_s = (request.now_ms - self._ctx.now_ms) / 1000
        limit_s = self._ctx.settings.join_clock_skew_s
        if abs(skew_s) > limit_s:
            raise WrongState(
                f"the joining node's clock is {abs(skew_s):.0f} s "
                f"{'ahead of' if skew_s > 0 else 'behind'} the manager's; the limit is "
                f"{limit_s:.0f} s, because certificate validation depends on the clock",
                remedy="synchronize both clocks (NTP), then join again; the token is still valid",
            )

    def _members(self) -> list[QuorumMember]:
        members = self._ctx.consensus.members()
        return [
            QuorumMember(node_id=node_id, raft_address=address)
            for node_id, address in sorted(members.items())
        ]


def _check_grace(view: View, node: Node, proven: ProvenNode, now_s: float) -> None:
    late_s, grace_s = now_s - proven.expires_at_s, certificate_grace_s(view.cluster.spec)
    if late_s > grace_s:
        raise PermissionDenied(
            f"the certificate of node {node_display_name(node)} "
            f"expired {late_s / DAY_S:.1f} days ago, "
            f"and the grace period for renewing it is {grace_s / DAY_S:g} days",
            remedy=f"on a manager: swarmpy token create --node {node.id}; then run the "
            "swarmpy rejoin command that it prints on this node",
        )


def usable_token(view: View, request: JoinRequest, now_ms: int, node_id: str = "") -> JoinToken:
    """Return the token that a request presents. Raises TokenRefused.

    `node_id` is the member that wants to rejoin, or empty for a new node. The reason for a
    rejection is revealed only to a caller that has the token's secret.
    """
    token = view.join_tokens.find(request.token_id)
    if token is None or not matches(request.secret, token.secret_hash):
        raise TokenRefused("this join token is unknown or was revoked", remedy=REMEDY)
    if now_ms >= token.expires_at_ms:
        late_s = (now_ms - token.expires_at_ms) // 1000
        late = f"{late_s // 60} min" if late_s >= 60 else f"{late_s} s"
        raise TokenRefused(f"this join token expired {late} ago", remedy=REMEDY)
    if not token.uses_left:
        raise TokenRefused("this join token is used up", remedy=REMEDY)
    if token.node_id and token.node_id != node_id:
        raise TokenRefused(
            f"this token only restores the existing node {token.node_id}",
            remedy="use it with swarmpy rejoin on that node",
        )
    if node_id and not token.node_id:
        raise TokenRefused(
            "this token adds a new node and cannot restore an existing one",
            remedy=f"on a manager: swarmpy token create --node {node_id}",
        )
    return token


def sign_node_certificate(
    ctx: ManagerContext, csr_pem: bytes, node_id: str, role: NodeRole.ValueType
) -> bytes:
    """Sign a node certificate with the cluster CA. Raises InvalidInput for an invalid CSR."""
    cluster = ctx.store.view.cluster
    return ctx.authority().sign(
        csr_pem,
        node_id=node_id,
        role=role,
        cluster_id=cluster.id,
        ttl_s=cluster.spec.node_certificate_ttl_s or CERTIFICATE_TTL_S,
        now_s=ctx.clock.now(),
    )


def _new_node(node_id: str, role: NodeRole.ValueType, now_ms: int) -> Node:
    return Node(
        id=node_id,
        spec=NodeSpec(role=role, availability=AVAILABILITY_ACTIVE),
        status=NodeStatus(
            state=NODE_STATE_UNKNOWN,
            message="joined; waiting for the agent to connect",
            since_ms=now_ms,
        ),
        role=role,
    )


log = structlog.get_logger()


MAX_FAILURES = 5
FAILURE_WINDOW_S = 60.0
MAX_TRACKED_HOSTS = 1024


class JoinRateLimiter:
    """Rate-limits joins: a host with five failures within a minute must wait."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._failures: OrderedDict[str, list[float]] = OrderedDict()

    def record_failure(self, host: str) -> None:
        """Record a failed join from `host`."""
        self._failures[host] = [*self._recent(host), self._clock.monotonic()]
        self._failures.move_to_end(host)
        if len(self._failures) > MAX_TRACKED_HOSTS:
            self._failures.popitem(last=False)

    def check(self, host: str) -> None:
        """Raise PermissionDenied while `host` has failed too often."""
        if len(self._recent(host)) >= MAX_FAILURES:
            raise PermissionDenied(
                f"{MAX_FAILURES} joins from {host} were refused within a minute",
                remedy="wait a minute, then join with a valid token",
            )

    def _recent(self, host: str) -> list[float]:
        since = self._clock.monotonic() - FAILURE_WINDOW_S
        return [at for at in self._failures.get(host, ()) if at > since]


class StoreLoopRunner(Protocol):
    """Runs a coroutine on the event loop that owns the store."""

    async def __call__[T](self, coroutine: Coroutine[Any, Any, T], /) -> T: ...


async def run_inline[T](coroutine: Coroutine[Any, Any, T]) -> T:
    """Await a coroutine directly, for when the store's event loop also serves the port."""
    return await coroutine


class JoinServer:
    """Serves the join protocol on every manager. Followers forward requests to the leader."""

    def __init__(
        self, ctx: ManagerContext, transport: Transport, on_store_loop: StoreLoopRunner = run_inline
    ) -> None:
        """If `handle` runs on another event loop, `on_store_loop` must switch to the store's."""
        self._ctx = ctx
        self._transport = transport
        self._on_store_loop = on_store_loop
        self._rate_limiter = JoinRateLimiter(ctx.clock)

    async def handle(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, _peer: Peer | None
    ) -> None:
        """Serve one connection. The caller closes it.

        Raises:
            OSError, asyncio.IncompleteReadError: the joining node disconnected.
            SwarmPyError: it sent an invalid frame, or timed out.
        """
        host = host_of(writer)
        try:
            async with asyncio.timeout(self._ctx.settings.join_timeout_s):
                await write_frame(writer, await self._on_store_loop(self._offer()))
                request = await read_frame(reader, JoinRequest)
                response = await self._on_store_loop(self._respond(host, request))
                if request.gossip_address and request.token_id and not response.error:
                    response.connect_error = await connect_error(request.gossip_address)
                await write_frame(writer, response)
        except TimeoutError as error:
            raise Unavailable(f"the join from {host} timed out") from error

    async def _offer(self) -> JoinOffer:
        cluster = self._ctx.store.view.cluster
        return JoinOffer(
            ca_certificate_pem=cluster.ca_certificate_pem,
            other_ca_certificate_pem=other_root(cluster),
        )

    async def _respond(self, host: str, request: JoinRequest) -> JoinResponse:
        # Renewals cannot guess a secret and daemons retry them, so they are not rate-limited.
        # Otherwise they could lock out `rejoin`.
        is_limited = bool(request.token_id) or not request.expired_certificate_pem
        try:
            if is_limited:
                self._rate_limiter.check(host)
            response = await self._admit(request)
        except SwarmPyError as error:
            if is_limited and not isinstance(error, Unavailable):
                self._rate_limiter.record_failure(host)
            self._audit(host, request, "node", error)
            log.warning("join_refused", host=host, token=request.token_id, error=str(error))
            return JoinResponse(
                error=error.message, remedy=error.remedy, error_class=wire_name(type(error))
            )
        self._audit(host, request, f"node/{response.node_id}", None)
        log.info("join_granted", host=host, node=response.node_id, token=request.token_id)
        return response

    def _audit(self, host: str, request: JoinRequest, node: str, error: Exception | None) -> None:
        verb = "rejoin" if request.expired_certificate_pem else "join"
        entry = AuditEntry(api="join", user=ANONYMOUS, source=host, verb=verb, objects=[node])
        entry.credential = printable(request.token_id)
        set_outcome(entry, error)
        if error is not None:
            # Unauthenticated clients can cause these, and denials are rotated separately.
            entry.outcome = AUDIT_OUTCOME_DENIED
        self._ctx.record_audit(entry)

    async def _admit(self, request: JoinRequest) -> JoinResponse:
        if self._ctx.is_leader:
            return await Enrollment(self._ctx).admit(request)
        leader = self._ctx.leader_address()
        if not leader:
            consensus = self._ctx.consensus
            up = len(consensus.reachable() | {self._ctx.node_id})
            raise NoLeader.counted(up, len(consensus.members()))
        channel: grpc.aio.Channel = self._transport.channel(leader)
        try:
            with convert_grpc_errors():
                join: Any = DispatcherStub(channel).Join
                response: JoinResponse = await join(request, timeout=5.0)
                return response
        finally:
            await channel.close(None)


def host_of(writer: asyncio.StreamWriter) -> str:
    peername = writer.get_extra_info("peername")
    return str(peername[0]) if isinstance(peername, tuple) else str(peername or "")
