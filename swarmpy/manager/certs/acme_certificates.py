"""Obtains and renews the ACME certificates that routes need, one at a time.

The challenge is distributed through the store to every router, so the ACME server may reach any
node. Routers serve the old certificate until the new one is issued.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

import structlog
from cryptography.hazmat.primitives.asymmetric import ec

from swarmpy.core.routes.host_certificates import (
    OrderFailed,
    directory_of,
    hosts_to_certify,
    is_order_due,
    is_renewal_info_due,
    next_renewal_info_ms,
    renewal_in_window_ms,
    renewal_ms,
    retry_ms,
)
from swarmpy.errors import InvalidInput, Unavailable
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.base import run_periodically
from swarmpy.manager.queries.selectors import served_routes
from swarmpy.pb.http_pb2 import ServerCertificate
from swarmpy.pb.objects_pb2 import Certificate
from swarmpy.pb.specs_pb2 import AcmeExternalAccount, AcmeSettings
from swarmpy.security.host_certificate import read_host_certificate
from swarmpy.security.keys import pem_of_key
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

if TYPE_CHECKING:
    from swarmpy.manager.certs.acme import Order, RenewalInfo

log = structlog.get_logger()

CHALLENGE_PROPAGATION_S = 2.0
"""Time for a stored challenge to reach every router."""
FIRST_RENEWAL_INFO_S = 3600.0
"""The age of a certificate at the first request for its renewal window."""


@dataclass(frozen=True, slots=True)
class AccountConfig:
    """The cluster's settings that an order depends on."""

    settings: AcmeSettings
    external: AcmeExternalAccount

    @property
    def directory(self) -> str:
        return directory_of(self.settings)


class Account(Protocol):
    """An ACME account. Its methods block."""

    def order(
        self, host: str, key_pem: bytes, *, by_http: bool, replaces: bytes = b""
    ) -> Order: ...

    def finish(self, order: Order, now_s: float) -> bytes: ...

    def renewal_info(self, chain_pem: bytes) -> RenewalInfo: ...


def _acme_account(config: AccountConfig, key_pem: bytes) -> Account:
    # Imported lazily: most swarms never need the acme library.
    from swarmpy.manager.certs.acme import AcmeAccount  # noqa: PLC0415

    return AcmeAccount(config.settings, key_pem, config.external)


def _config_of(view: View) -> AccountConfig:
    return AccountConfig(view.cluster.spec.acme, view.cluster.acme_external_account)


def _row_of(view: View, host: str) -> Certificate | None:
    return next((row for row in view.certificates.by("host", host) if row.acme), None)


class AcmeIssuer:
    """A periodic task rather than a controller, because it calls a server and generates keys."""

    def __init__(
        self,
        ctx: ManagerContext,
        account: Callable[[AccountConfig, bytes], Account] = _acme_account,
    ) -> None:
        self._ctx = ctx
        self._account = account

    async def run(self) -> None:
        """Issue and renew certificates until cancelled."""
        interval_s = self._ctx.settings.host_certificates_check_s
        await run_periodically(self.run_once, self._ctx.clock, interval_s, "acme_check_failed")

    async def run_once(self) -> None:
        """Obtain the next certificate that is due, or else update one renewal window."""
        view, now_ms = self._ctx.store.view, self._ctx.now_ms
        hosts = [host for host, is_acme in hosts_to_certify(served_routes(view)).items() if is_acme]
        if not hosts:
            return
        config, rows = _config_of(view), {host: _row_of(view, host) for host in hosts}
        for host, row in rows.items():
            if is_order_due(row, config.directory, now_ms):
                await self._order(config, row or Certificate(host=host))
                return
        for row in rows.values():
            if row is not None and is_renewal_info_due(row, now_ms):
                await self._update_renewal_time(config, row)
                return

    async def _order(self, config: AccountConfig, old: Certificate) -> None:
        host, key_pem = old.host, pem_of_key(ec.generate_private_key(ec.SECP256R1()))
        try:
            chain_pem = await self._obtain(config, old, key_pem)
            now_s = self._ctx.clock.now()
            expires_at_s = read_host_certificate(chain_pem, key_pem, now_s).expires_at_s
        except (Unavailable, InvalidInput) as error:
            reason = error.message
            delay_s = error.retry_after_s if isinstance(error, OrderFailed) else None
            log.warning("acme_order_failed", host=host, error=reason, retry_after_s=delay_s)
            await self._write(host, lambda row: self._record_failure(row, config, reason, delay_s))
            return
        log.info("acme_certificate_issued", host=host, directory=config.directory)

        def store(row: Certificate) -> None:
            for field in ("challenge", "failures", "error"):
                row.ClearField(field)
            row.chain_pem, row.key_pem, row.directory = chain_pem, key_pem, config.directory
            row.expires_at_ms = int(expires_at_s * 1000)
            row.renew_at_ms = renewal_ms(host, self._ctx.now_ms, row.expires_at_ms)
            # A CA that always suggests renewing at once must not cause an order every second.
            row.renewal_info_at_ms = next_renewal_info_ms(self._ctx.now_ms, FIRST_RENEWAL_INFO_S)

        await self._write(host, store)

    async def _obtain(self, config: AccountConfig, old: Certificate, key_pem: bytes) -> bytes:
        """Return a new certificate's chain. Raises Unavailable."""
        account = self._account(config, await self._account_key())
        order = await asyncio.to_thread(
            account.order,
            old.host,
            key_pem,
            by_http=old.failures % 2 == 1,  # port 80 may be reachable when port 443 is not
            replaces=old.chain_pem if old.directory in {"", config.directory} else b"",
        )
        if order.challenge is not None:
            challenge: ServerCertificate = order.challenge
            await self._write(old.host, lambda row: row.challenge.CopyFrom(challenge))
            await self._ctx.clock.sleep(CHALLENGE_PROPAGATION_S)
        return await asyncio.to_thread(account.finish, order, self._ctx.clock.now())

    async def _update_renewal_time(self, config: AccountConfig, current: Certificate) -> None:
        """Move the renewal into the window that the CA suggests, if it suggests one."""
        account = self._account(config, await self._account_key())
        info = await asyncio.to_thread(account.renewal_info, current.chain_pem)
        if info.error:
            log.warning("acme_renewal_info_failed", host=current.host, error=info.error)

        def update(row: Certificate) -> None:
            row.renewal_info_at_ms = next_renewal_info_ms(self._ctx.now_ms, info.retry_after_s)
            if info.window_ms is not None:
                row.renew_at_ms = renewal_in_window_ms(row, *info.window_ms)

        await self._write(current.host, update)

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
            if (stored := _row_of(tx.view, host)) is not None:
                with tx.certificates.edit(stored.id) as row:
                    change(row)
                return
            new = Certificate(id=self._ctx.ids.new_id(), host=host, acme=True)
            change(new)
            tx.certificates.create(new)

        await self._ctx.write(decide)

    def _record_failure(
        self, row: Certificate, config: AccountConfig, reason: str, retry_after_s: float | None
    ) -> None:
        row.ClearField("challenge")
        if config == _config_of(self._ctx.store.view):  # otherwise, try the new settings at once
            row.failures += 1
            row.error = reason
            row.renew_at_ms = retry_ms(row.failures, self._ctx.now_ms, retry_after_s)
