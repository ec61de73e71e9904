"""Handles membership RPCs: certificate renewal, joining the quorum, and forwarded joins."""

from collections.abc import Callable

import structlog

from swarmpy.core.auth.ca_rotation import trusted_roots
from swarmpy.core.cluster.recoveries import PING_TIMEOUT_S, history_id, recoveries_of
from swarmpy.core.cluster.restart import RESTART_GRACE_S
from swarmpy.errors import InvalidInput, Unavailable
from swarmpy.manager.auth.credential_check import require_valid
from swarmpy.manager.auth.join import Enrollment, sign_node_certificate
from swarmpy.manager.auth.oidc.sign_in import sign_in
from swarmpy.manager.auth.permission import require_manager, require_node
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.dispatcher.session import effective_role
from swarmpy.manager.events import record_node_event
from swarmpy.manager.leader import LeaderState
from swarmpy.pb.dispatcher_pb2 import (
    AnnounceRestartRequest,
    AnnounceRestartResponse,
    JoinQuorumRequest,
    JoinQuorumResponse,
    PingNodeRequest,
    PingNodeResponse,
    RenewCertificateRequest,
    RenewCertificateResponse,
    ReportCaRequest,
    ReportCaResponse,
)
from swarmpy.pb.join_pb2 import JoinRequest, JoinResponse
from swarmpy.pb.objects_pb2 import NodeCa
from swarmpy.pb.sign_in_pb2 import SignInRequest, SignInResponse
from swarmpy.pb.types_pb2 import NODE_STATE_READY
from swarmpy.rpc.address import split_address
from swarmpy.rpc.peer import Peer
from swarmpy.store.transaction import Transaction

log = structlog.get_logger()

NAME_MAX = 64
"""Maximum length of a common name (RFC 5280)."""


class Membership:
    """The dispatcher's unary RPCs."""

    def __init__(self, ctx: ManagerContext, leader_state: Callable[[], LeaderState]) -> None:
        self._ctx = ctx
        self._leader_state = leader_state

    async def renew_certificate(
        self, peer: Peer, request: RenewCertificateRequest
    ) -> RenewCertificateResponse:
        """Issue a certificate to the calling node, with the role that it should have now."""
        self._leader_state()
        view = await self._ctx.read()
        node = require_node(view, peer)
        require_valid(view, peer.certificate)
        certificate_pem = sign_node_certificate(
            self._ctx, request.csr_pem, node.id, effective_role(node)
        )
        log.info("certificate_renewed", node=node.id)
        return RenewCertificateResponse(
            certificate_pem=certificate_pem, ca_certificate_pem=trusted_roots(view.cluster)
        )

    async def report_ca(self, peer: Peer, request: ReportCaRequest) -> ReportCaResponse:
        """Record which roots a node trusts, and which CA issued the certificate of this call."""
        self._leader_state()
        if len(request.trusted) > 2 or any(len(name) > NAME_MAX for name in request.trusted):
            raise InvalidInput("trusted: expected the names of one or two CAs")
        reported = NodeCa(issuer=peer.certificate.issuer, trusted=sorted(request.trusted))

        def decide(tx: Transaction) -> None:
            require_valid(tx.view, peer.certificate)
            if require_node(tx.view, peer).status.ca != reported:
                with tx.nodes.edit(peer.node_id) as node:
                    node.status.ca.CopyFrom(reported)

        await self._ctx.write(decide)
        return ReportCaResponse()

    async def announce_restart(
        self, peer: Peer, _request: AnnounceRestartRequest
    ) -> AnnounceRestartResponse:
        """Begin the grace period in which the calling node stays ready without a session."""
        self._leader_state()

        def decide(tx: Transaction) -> None:
            require_valid(tx.view, peer.certificate)
            if require_node(tx.view, peer).status.state != NODE_STATE_READY:
                return
            with tx.nodes.edit(peer.node_id) as node:
                if not node.status.restart_announced_ms:
                    message = f"its daemon is restarting; its tasks stay for {RESTART_GRACE_S:g} s"
                    record_node_event(self._ctx, tx, node, "NodeRestarting", message)
                node.status.restart_announced_ms = self._ctx.now_ms

        await self._ctx.write(decide)
        return AnnounceRestartResponse()

    async def join_quorum(self, peer: Peer, request: JoinQuorumRequest) -> JoinQuorumResponse:
        """Add a manager to Raft as a voter. Idempotent."""
        duplicates = self._leader_state().sessions.duplicates
        manager = request.manager
        node = require_manager(await self._ctx.read(), peer)
        require_valid(self._ctx.store.view, peer.certificate)
        if not manager.raft_address or not manager.api_address:
            raise InvalidInput("joining the quorum requires a Raft address and an API address")
        consensus = self._ctx.consensus
        if consensus.members().get(node.id) != manager.raft_address:
            host = duplicates.connected_host(node.id)
            if host is not None and host.address != split_address(manager.raft_address)[0]:
                raise Unavailable(f"this node is still running at {host.address}")
            await consensus.add_member(node.id, manager.raft_address)

        def decide(tx: Transaction) -> None:
            with tx.nodes.edit(peer.node_id) as joined:
                if not joined.HasField("manager"):
                    record_node_event(
                        self._ctx, tx, joined, "ManagerJoined", "joined the quorum as a voter"
                    )
                joined.manager.CopyFrom(manager)
                joined.role = peer.role

        await self._ctx.write(decide)
        return JoinQuorumResponse()

    async def ping_node(self, peer: Peer, request: PingNodeRequest) -> PingNodeResponse:
        """Return whether a node responds over its session now.

        An open session is not enough, because the process that opened it may have ended.
        """
        leader_state, view = self._leader_state(), self._ctx.store.view
        require_manager(view, peer)
        require_valid(view, peer.certificate)
        if request.history_id != history_id(recoveries_of(view.cluster.recoveries)):
            return PingNodeResponse(is_live=False)
        is_live = await leader_state.stats.responds(request.node_id, PING_TIMEOUT_S)
        return PingNodeResponse(is_live=is_live)

    async def join(self, peer: Peer, request: JoinRequest) -> JoinResponse:
        """Admit a node whose join request another manager forwarded."""
        self._leader_state()
        require_manager(self._ctx.store.view, peer)
        require_valid(self._ctx.store.view, peer.certificate)
        return await Enrollment(self._ctx).admit(request)

    async def sign_in(self, peer: Peer, request: SignInRequest) -> SignInResponse:
        """Serve a step of a sign-in that another manager forwarded, and which that one audits."""
        self._leader_state()
        require_manager(self._ctx.store.view, peer)
        require_valid(self._ctx.store.view, peer.certificate)
        return await sign_in(self._ctx, request)
