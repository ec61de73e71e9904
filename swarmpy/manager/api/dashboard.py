"""Handlers for the dashboard's login links and sessions, and the checks for its settings."""

from typing import Final

from swarmpy.core.cluster.dashboard import dashboard_route, dashboard_urls, port_of
from swarmpy.core.model.events import node_display_name
from swarmpy.core.network.reserved_ports import listeners_of
from swarmpy.core.routes.rate_limit import RateLimit
from swarmpy.errors import InvalidInput, PermissionDenied, StateConflict, WrongState
from swarmpy.manager.auth.admission import CALLER
from swarmpy.manager.auth.credential_check import PRESENTED, authenticate_token
from swarmpy.manager.auth.dashboard_tickets import check_ticket, issue_ticket
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.queries.route_status import certificate_problems
from swarmpy.pb.dashboard_pb2 import (
    CreateDashboardLinkRequest,
    DashboardLink,
    DashboardSettings,
    RevokeDashboardTicketRequest,
    RevokeDashboardTicketResponse,
)
from swarmpy.pb.objects_pb2 import Cluster
from swarmpy.pb.types_pb2 import PROTOCOL_TCP
from swarmpy.rpc.peer import PeerCertificate
from swarmpy.security.certificates import CLOCK_SKEW_S
from swarmpy.security.dashboard_tickets import LINK
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

REVOKED_MAX: Final = 4096
"""With more unexpired revocations, the signing key is replaced, which ends all sessions."""
LINKS_PER_S, LINKS_BURST = 0.5, 60
"""For each user, so that none can fill the list of revocations."""


class Dashboard:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx
        self._links = RateLimit(LINKS_PER_S, LINKS_BURST)

    async def create_dashboard_link(self, request: CreateDashboardLinkRequest) -> DashboardLink:
        """Sign a link. Its code is in the URL fragment, which browsers do not send to servers."""
        ctx, view = self._ctx, await self._ctx.read()
        settings, now_s = view.cluster.spec.dashboard, ctx.clock.now()
        if not settings.enabled:
            raise WrongState(
                "the dashboard is not enabled on the managers",
                remedy="swarmpy dashboard enable, or serve it on this host: swarmpy ui",
            )
        if request.token:
            credential = authenticate_token(view, request.token, now_s)
        else:
            credential = PRESENTED.get() or PeerCertificate()
        link = issue_ticket(view, LINK, ctx.ids.new_id(), credential, now_s)
        call = CALLER.get()
        if not request.token and call and (call.author.user != link.user or call.author.groups):
            raise PermissionDenied(
                "a login link cannot be created for an impersonated user",
                remedy="swarmpy dashboard login --account NAMESPACE:NAME",
            )
        if self._links.wait_s(link.user, ctx.clock.monotonic()):
            raise WrongState(f"too many login links for {link.user}", remedy="wait a minute")
        nodes = list(view.nodes) if settings.host else ctx.managers()
        return DashboardLink(
            urls=[f"{url}#/login?code={link.text}" for url in dashboard_urls(settings, nodes)],
            user=link.user,
            expires_at_ms=link.ticket.expires_at_s * 1000,
        )

    async def revoke_dashboard_ticket(
        self, request: RevokeDashboardTicketRequest
    ) -> RevokeDashboardTicketResponse:
        """Record a ticket until it expires. Of concurrent calls, only one succeeds."""
        ctx = self._ctx

        def decide(tx: Transaction) -> None:
            now_s = ctx.clock.now()
            ticket = check_ticket(tx.view, request.ticket, now_s).ticket
            with tx.clusters.edit(tx.view.cluster.id) as cluster:
                revoked = cluster.dashboard_tickets.revoked
                for key in [key for key in revoked if revoked[key] + CLOCK_SKEW_S < now_s]:
                    del revoked[key]
                revoked[ticket.id] = ticket.expires_at_s
                if len(revoked) > REVOKED_MAX:
                    _invalidate_tickets(ctx, cluster)

        await ctx.write(decide)
        return RevokeDashboardTicketResponse()


def change_dashboard(
    ctx: ManagerContext, view: View, cluster: Cluster, settings: DashboardSettings
) -> None:
    """Check new settings against the swarm. `cluster` still has the old ones.

    Raises:
        StateConflict: the port or the host is in use.
        InvalidInput: the secret has no certificate for the host.
    """
    if settings.enabled != cluster.spec.dashboard.enabled:
        _invalidate_tickets(ctx, cluster)
    if not settings.enabled:
        return
    _require_free_port(view, port_of(settings))
    if (route := dashboard_route(settings)) is None:
        return
    host = settings.host.lower()
    for other in view.routes:
        if any(host == name.lower() for match in other.spec.matches for name in match.hosts):
            raise StateConflict(
                f"host {host} is used by route {other.spec.name}",
                remedy="give the dashboard a host of its own",
            )
    if route.spec.tls.secret:
        for problem in certificate_problems(view, route.spec, ctx.clock.now()):
            raise InvalidInput(
                f"the dashboard's host {problem}",
                remedy="name a secret that has the keys tls.crt and tls.key for this host",
            )


def _require_free_port(view: View, port: int) -> None:
    users = [
        f"service {service.spec.name}"
        for service in view.services
        if any(published.published == port for published in service.ports)
    ]
    users += (
        f"manager {node_display_name(node)}"
        for node in view.nodes.by("manager", "yes")
        if (PROTOCOL_TCP, port) in listeners_of(node) or port in node.description.ingress_ports
    )
    if users:
        raise StateConflict(
            f"port {port} is used by {users[0]}", remedy="choose another with --port"
        )


def _invalidate_tickets(ctx: ManagerContext, cluster: Cluster) -> None:
    cluster.dashboard_tickets.Clear()
    cluster.dashboard_tickets.epoch = ctx.ids.new_id()
