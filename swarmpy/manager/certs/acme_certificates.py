"""Obtains and renews the ACME certificates whose challenge the routers serve, one at a time.

The challenge is distributed through the store to every router, so the ACME server may reach any
node. Routers serve the old certificate until the new one is issued. The hosts that use DNS-01 are
ordered by dns_certificates.py; only their renewal windows are requested here.
"""

import asyncio

import structlog

from swarmpy.core.routes.hosts.dns_challenge import dns_domain_of, is_wildcard
from swarmpy.core.routes.hosts.host_certificates import (
    is_order_due,
    is_renewal_info_due,
    next_renewal_info_ms,
    renewal_in_window_ms,
)
from swarmpy.errors import InvalidInput, Unavailable
from swarmpy.manager.certs.acme_orders import (
    AccountFactory,
    Orders,
    acme_account,
    acme_hosts,
    new_key,
    row_of,
)
from swarmpy.manager.certs.host_certificates import run_checks
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.http_pb2 import ServerCertificate
from swarmpy.pb.objects_pb2 import Certificate

log = structlog.get_logger()

CHALLENGE_PROPAGATION_S = 2.0
"""Time for a stored challenge to reach every router."""


class AcmeIssuer:
    """A periodic task rather than a controller, because it calls a server and generates keys."""

    def __init__(self, ctx: ManagerContext, account: AccountFactory = acme_account) -> None:
        self._ctx = ctx
        self._account = account

    async def run(self) -> None:
        """Issue and renew certificates until cancelled."""
        await run_checks(self._ctx, self.run_once, "acme_check_failed")

    async def run_once(self) -> None:
        """Obtain the next certificate that is due, or else update one renewal window."""
        view, now_ms = self._ctx.store.view, self._ctx.now_ms
        rows = {host: row_of(view, host) for host in acme_hosts(view)}
        if not rows:
            return
        orders = Orders(self._ctx, self._account)
        config = orders.config
        for host, row in rows.items():
            if is_order_due(row, config.directory, now_ms) and not (
                is_wildcard(host) or dns_domain_of(host, config.dns)
            ):
                await self._order(orders, row or Certificate(host=host))
                return
        for row in rows.values():
            if row is not None and is_renewal_info_due(row, now_ms):
                await self._update_renewal_time(orders, row)
                return

    async def _order(self, orders: Orders, old: Certificate) -> None:
        key_pem = new_key()
        try:
            account = await orders.account()
            order = await asyncio.to_thread(
                account.order,
                old.host,
                key_pem,
                by_http=old.failures % 2 == 1,  # port 80 may be reachable when port 443 is not
                replaces=orders.config.replaced_chain(old),
            )
            if order.challenge is not None:
                challenge: ServerCertificate = order.challenge
                await orders.write(old.host, lambda row: row.challenge.CopyFrom(challenge))
                await self._ctx.clock.sleep(CHALLENGE_PROPAGATION_S)
            await orders.finish(account, order, key_pem)
        except (Unavailable, InvalidInput) as error:
            await orders.fail(old.host, error)

    async def _update_renewal_time(self, orders: Orders, current: Certificate) -> None:
        """Move the renewal into the window that the CA suggests, if it suggests one."""
        account = await orders.account()
        info = await asyncio.to_thread(account.renewal_info, current.chain_pem)
        if info.error:
            log.warning("acme_renewal_info_failed", host=current.host, error=info.error)

        def update(row: Certificate) -> None:
            row.renewal_info_at_ms = next_renewal_info_ms(self._ctx.now_ms, info.retry_after_s)
            if info.window_ms is not None:
                row.renew_at_ms = renewal_in_window_ms(row, *info.window_ms)

        await orders.write(current.host, update)
