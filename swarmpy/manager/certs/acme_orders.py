"""What ACME orders share, whatever their challenge: the account, and the stored result."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

import structlog
from cryptography.hazmat.primitives.asymmetric import ec

from swarmpy.core.routes.hosts.host_certificates import (
    OrderFailed,
    directory_of,
    hosts_to_certify,
    next_renewal_info_ms,
    renewal_ms,
    retry_ms,
)
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.queries.selectors import served_routes
from swarmpy.pb.objects_pb2 import Certificate
from swarmpy.pb.specs_pb2 import AcmeDnsSettings, AcmeExternalAccount, AcmeSettings
from swarmpy.security.host_certificate import read_host_certificate
from swarmpy.security.keys import pem_of_key
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

if TYPE_CHECKING:
    from swarmpy.errors import SwarmPyError
    from swarmpy.manager.certs.acme import Order, RenewalInfo

log = structlog.get_logger()

FIRST_RENEWAL_INFO_S = 3600.0
"""The age of a certificate at the first request for its renewal window."""


@dataclass(frozen=True, slots=True)
class AccountConfig:
    """The cluster's settings that an order depends on."""

    settings: AcmeSettings
    external: AcmeExternalAccount
    dns: AcmeDnsSettings

    @property
    def directory(self) -> str:
        return directory_of(self.settings)

    def replaced_chain(self, row: Certificate) -> bytes:
        """Return a host's current chain if this CA issued it, and otherwise b""."""
        return row.chain_pem if row.directory in {"", self.directory} else b""


class Account(Protocol):
    """An ACME account. Its methods block."""

    def order(
        self, host: str, key_pem: bytes, *, by_http: bool, replaces: bytes = b""
    ) -> Order: ...

    def order_by_dns(self, host: str, key_pem: bytes, *, replaces: bytes = b"") -> Order: ...

    def finish(self, order: Order, now_s: float) -> bytes: ...

    def renewal_info(self, chain_pem: bytes) -> RenewalInfo: ...


type AccountFactory = Callable[[AccountConfig, bytes], Account]


def acme_account(config: AccountConfig, key_pem: bytes) -> Account:
    # Imported lazily: most swarms never need the acme library.
    from swarmpy.manager.certs.acme import AcmeAccount  # noqa: PLC0415

    return AcmeAccount(config.settings, key_pem, config.external)


def config_of(view: View) -> AccountConfig:
    cluster = view.cluster
    return AccountConfig(cluster.spec.acme, cluster.acme_external_account, cluster.acme_dns)


def row_of(view: View, host: str) -> Certificate | None:
    return next((row for row in view.certificates.by("host", host) if row.acme), None)


def acme_hosts(view: View) -> list[str]:
    """Return the hosts of the routes that request an ACME certificate."""
    return [host for host, is_acme in hosts_to_certify(served_routes(view)).items() if is_acme]


def new_key() -> bytes:
    return pem_of_key(ec.generate_private_key(ec.SECP256R1()))


class Orders:
    """Orders under one version of the settings."""

    def __init__(self, ctx: ManagerContext, account: AccountFactory) -> None:
        self.config = config_of(ctx.store.view)
        self._ctx = ctx
        self._account = account

    async def account(self) -> Account:
        """Return the swarm's ACME account, generating its key for the first order."""
        key_pem = new_key()

        def decide(tx: Transaction) -> bytes:
            cluster = tx.view.cluster
            if cluster.acme_key_pem:
                return cluster.acme_key_pem
            with tx.clusters.edit(cluster.id) as edited:
                edited.acme_key_pem = key_pem
            return key_pem

        return self._account(self.config, await self._ctx.write(decide))

    async def finish(self, account: Account, order: Order, key_pem: bytes) -> None:
        """Have the CA validate the host, and store the certificate.

        Raises Unavailable or InvalidInput.
        """
        ctx, host, directory = self._ctx, order.host, self.config.directory
        chain_pem = await asyncio.to_thread(account.finish, order, ctx.clock.now())
        expires_at_s = read_host_certificate(chain_pem, key_pem, ctx.clock.now()).expires_at_s
        log.info("acme_certificate_issued", host=host, directory=directory)

        def store(row: Certificate) -> None:
            for field in ("challenge", "failures", "error"):
                row.ClearField(field)
            row.chain_pem, row.key_pem, row.directory = chain_pem, key_pem, directory
            row.expires_at_ms = int(expires_at_s * 1000)
            row.renew_at_ms = renewal_ms(host, ctx.now_ms, row.expires_at_ms)
            # A CA that always suggests renewing at once must not cause an order every second.
            row.renewal_info_at_ms = next_renewal_info_ms(ctx.now_ms, FIRST_RENEWAL_INFO_S)

        await self.write(host, store)

    async def fail(self, host: str, error: SwarmPyError, remedy: str = "") -> None:
        """Store why an order failed, and when to retry it."""
        reason = f"{error.message}; {remedy}" if remedy else error.message
        delay_s = error.retry_after_s if isinstance(error, OrderFailed) else None
        log.warning("acme_order_failed", host=host, error=reason, retry_after_s=delay_s)

        def record(row: Certificate) -> None:
            row.ClearField("challenge")
            if self.config == config_of(self._ctx.store.view):  # new settings are tried at once
                row.failures += 1
                row.error = reason
                row.renew_at_ms = retry_ms(row.failures, self._ctx.now_ms, delay_s)

        await self.write(host, record)

    async def write(self, host: str, change: Callable[[Certificate], None]) -> None:
        """Change a host's Certificate object, creating it if needed."""

        def decide(tx: Transaction) -> None:
            if (stored := row_of(tx.view, host)) is not None:
                with tx.certificates.edit(stored.id) as row:
                    change(row)
                return
            new = Certificate(id=self._ctx.ids.new_id(), host=host, acme=True)
            change(new)
            tx.certificates.create(new)

        await self._ctx.write(decide)
