"""Issues and renews the route certificates that the cluster CA signs.

This is a periodic task rather than a controller, because a pure decision cannot generate keys.
core/routes/hosts/host_certificates.py decides which certificates are due.
"""

from collections.abc import Awaitable, Callable, Iterator

import structlog

from swarmpy.core.routes.hosts.host_certificates import (
    hosts_for_cluster_ca,
    hosts_to_certify,
    is_worth_keeping,
    renewal_ms,
)
from swarmpy.errors import InvalidInput
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.base import run_periodically
from swarmpy.manager.queries.selectors import served_routes
from swarmpy.pb.objects_pb2 import Certificate
from swarmpy.security.trust import issuer_of
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

log = structlog.get_logger()

LIFETIME_S = 90 * 86400.0


async def run_checks(ctx: ManagerContext, check: Callable[[], Awaitable[None]], event: str) -> None:
    """Run `check` periodically, except while the swarm neither has nor needs a certificate."""
    with ctx.store.watching(("routes", "clusters", "certificates"), limit=1) as changes:

        async def step() -> None:
            view = ctx.store.view
            if not (len(view.certificates) or hosts_to_certify(served_routes(view))):
                await changes.ready()
            changes.take()
            await check()

        await run_periodically(step, ctx.clock, ctx.settings.host_certificates_check_s, event)


class HostCertificateIssuer:
    """Polls the routes, so that a new host gets its certificate within a second."""

    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx
        self._reserved: set[str] = set()
        """The hosts that the CA has refused to sign."""

    async def run(self) -> None:
        """Issue and renew certificates until cancelled."""
        await run_checks(self._ctx, self.run_once, "host_certificate_check_failed")

    async def run_once(self) -> None:
        """Issue and renew the certificates that are due, and delete obsolete ones."""
        view = self._ctx.store.view
        if not any(self._due(view)) and not any(self._obsolete(view)):
            return
        signed = []
        for host in self._due(view):
            try:
                signed.append(self._issue(host))
            except InvalidInput as error:
                self._reserved.add(host)
                log.warning("host_certificate_refused", host=host, error=error.message)

        def decide(tx: Transaction) -> None:
            for row in list(self._obsolete(tx.view)):
                tx.certificates.delete(row.id)
            for new in signed:
                for old in _signed_by_cluster(tx.view, new.host):
                    tx.certificates.delete(old.id)
                tx.certificates.create(new)
                log.info("host_certificate_signed", host=new.host)

        await self._ctx.write(decide)

    def _due(self, view: View) -> Iterator[str]:
        """Yield the hosts that need a new certificate now."""
        for host in hosts_for_cluster_ca(served_routes(view), view.certificates):
            rows = _signed_by_cluster(view, host)
            if host not in self._reserved and not (rows and self._is_current(view, rows[0])):
                yield host

    def _obsolete(self, view: View) -> Iterator[Certificate]:
        """Yield the certificates that no route needs, except ACME ones that are still valid."""
        routes = list(served_routes(view)) if len(view.certificates) else []
        is_acme, own = (
            hosts_to_certify(routes),
            set(hosts_for_cluster_ca(routes, view.certificates)),
        )
        for row in view.certificates:
            is_needed = is_acme.get(row.host) if row.acme else row.host in own
            if not is_needed and not is_worth_keeping(row, self._ctx.now_ms):
                yield row

    def _is_current(self, view: View, row: Certificate) -> bool:
        """Return whether a certificate is from the current CA and not yet due for renewal."""
        if not row.chain_pem or self._ctx.now_ms >= row.renew_at_ms:
            return False
        return issuer_of(row.chain_pem) == issuer_of(view.cluster.ca_certificate_pem)

    def _issue(self, host: str) -> Certificate:
        ctx = self._ctx
        now_s = ctx.clock.now()
        chain_pem, key_pem = ctx.authority().sign_host(host, ttl_s=LIFETIME_S, now_s=now_s)
        expires_at_ms = int((now_s + LIFETIME_S) * 1000)
        return Certificate(
            id=ctx.ids.new_id(),
            host=host,
            chain_pem=chain_pem,
            key_pem=key_pem,
            expires_at_ms=expires_at_ms,
            renew_at_ms=renewal_ms(host, ctx.now_ms, expires_at_ms),
        )


def _signed_by_cluster(view: View, host: str) -> list[Certificate]:
    return [row for row in view.certificates.by("host", host) if not row.acme]
