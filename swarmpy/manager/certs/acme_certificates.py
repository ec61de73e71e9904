"""Obtains and renews the ACME certificates that routes need, one at a time.

The challenge is distributed through the store to every router, so the ACME server may reach any
node. Routers serve the old certificate until the new one is issued.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING, Protocol

import structlog
from cryptography.hazmat.primitives.asymmetric import ec

from swarmpy.core.routes.host_certificates import hosts_to_certify, renewal_ms, retry_ms
from swarmpy.errors import Unavailable
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.base import run_periodically
from swarmpy.pb.http_pb2 import ServerCertificate
from swarmpy.pb.objects_pb2 import Certificate
from swarmpy.pb.specs_pb2 import AcmeSettings
from swarmpy.security.host_certificate import read_host_certificate
from swarmpy.security.keys import pem_of_key
from swarmpy.store.transaction import Transaction

if TYPE_CHECKING:
    from swarmpy.manager.certs.acme import Order

log = structlog.get_logger()

CHALLENGE_PROPAGATION_S = 2.0
"""Time for a stored challenge to reach every router."""


class Account(Protocol):
    """An ACME account. Its methods block."""

    def order(self, host: str, key_pem: bytes, *, by_http: bool) -> Order: ...

    def finish(self, order: Order, now_s: float) -> bytes: ...


def _acme_account(settings: AcmeSettings, key_pem: bytes) -> Account:
    # Imported lazily: most swarms never need the acme library.
    from swarmpy.manager.certs.acme import AcmeAccount  # noqa: PLC0415

    return AcmeAccount(settings, key_pem)


class AcmeIssuer:
    """A periodic task rather than a controller, because it calls a server and generates keys."""

    def __init__(
        self, ctx: ManagerContext, account: Callable[[AcmeSettings, bytes], Account] = _acme_account
    ) -> None:
        self._ctx = ctx
        self._account = account

    async def run(self) -> None:
        """Issue and renew certificates until cancelled."""
        interval_s = self._ctx.settings.host_certificates_check_s
        await run_periodically(self.run_once, self._ctx.clock, interval_s, "acme_check_failed")

    async def run_once(self) -> None:
        """Obtain the next certificate that is due, if any."""
        host = self._next_due_host()
        if host is None:
            return
        key_pem = pem_of_key(ec.generate_private_key(ec.SECP256R1()))
        try:
            chain_pem = await self._obtain(host, key_pem)
            now_s = self._ctx.clock.now()
            expires_at_s = read_host_certificate(chain_pem, key_pem, now_s).expires_at_s
        except Unavailable as error:
            reason = error.message
            log.warning("acme_order_failed", host=host, error=reason)
            await self._write(host, lambda row: self._record_failure(row, reason))
            return
        log.info("acme_certificate_issued", host=host)
        await self._write(
            host, lambda row: self._store_certificate(row, chain_pem, key_pem, expires_at_s)
        )

    def _next_due_host(self) -> str | None:
        view = self._ctx.store.view
        for host, is_acme in hosts_to_certify(view.routes).items():
            rows = view.certificates.by("host", host)
            if is_acme and not (rows and self._ctx.now_ms < rows[0].renew_at_ms):
                return host
        return None

    async def _obtain(self, host: str, key_pem: bytes) -> bytes:
        """Return a new certificate's chain. Raises Unavailable."""
        view = self._ctx.store.view
        account = self._account(view.cluster.spec.acme, await self._account_key())
        # Port 80 may be reachable when port 443 is not, so alternate challenges after each failure.
        failures = sum(row.failures for row in view.certificates.by("host", host))
        order = await asyncio.to_thread(account.order, host, key_pem, by_http=failures % 2 == 1)
        if order.challenge is not None:
            challenge: ServerCertificate = order.challenge
            await self._write(host, lambda row: row.challenge.CopyFrom(challenge))
            await self._ctx.clock.sleep(CHALLENGE_PROPAGATION_S)
        return await asyncio.to_thread(account.finish, order, self._ctx.clock.now())

    async def _account_key(self) -> bytes:
        """Return the swarm's ACME account key, generating it for the first order."""
        new_key = pem_of_key(ec.generate_private_key(ec.SECP256R1()))

        def decide(tx: Transaction) -> bytes:
            cluster = tx.view.cluster
            if cluster.acme_key_pem:
                return cluster.acme_key_pem
            with tx.clusters.edit(cluster.id) as edited:
                edited.acme_key_pem = new_key
            return new_key

        return await self._ctx.write(decide)

    async def _write(self, host: str, change: Callable[[Certificate], None]) -> None:
        """Change a host's Certificate object, creating it if needed."""

        def decide(tx: Transaction) -> None:
            rows = tx.view.certificates.by("host", host)
            if rows and rows[0].acme:
                with tx.certificates.edit(rows[0].id) as row:
                    change(row)
                return
            for row in rows:
                tx.certificates.delete(row.id)
            new = Certificate(id=self._ctx.ids.new_id(), host=host, acme=True)
            change(new)
            tx.certificates.create(new)

        await self._ctx.write(decide)

    def _record_failure(self, row: Certificate, reason: str) -> None:
        row.ClearField("challenge")
        row.failures += 1
        row.error = reason
        row.renew_at_ms = retry_ms(row.failures, self._ctx.now_ms)

    def _store_certificate(
        self, row: Certificate, chain_pem: bytes, key_pem: bytes, expires_at_s: float
    ) -> None:
        for field in ("challenge", "failures", "error"):
            row.ClearField(field)
        row.chain_pem, row.key_pem = chain_pem, key_pem
        row.expires_at_ms = int(expires_at_s * 1000)
        row.renew_at_ms = renewal_ms(row.host, self._ctx.now_ms, row.expires_at_ms)
