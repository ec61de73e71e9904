"""Obtains and renews the ACME certificates of the hosts that use DNS-01.

It is a task of its own, because a provider can take minutes. The hosts that are due form a batch:

    order each host -> store its record -> create it -> wait for all -> validate -> delete

A batch waits for propagation once, and a wildcard and its apex have their two values under one name
at the same time. A record is stored before it is created. So whatever is stored outside a batch is
left over, from a failure or an earlier leader, and is deleted before the next batch starts.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

import structlog

from swarmpy.concurrency.task_group import raising_first_error
from swarmpy.core.routes.hosts.dns_challenge import base_name, dns_domain_of
from swarmpy.core.routes.hosts.dns_providers import SINGLE_VALUE
from swarmpy.core.routes.hosts.host_certificates import OrderFailed, is_order_due
from swarmpy.errors import InvalidInput, Unavailable
from swarmpy.manager.certs.acme_orders import (
    Account,
    AccountFactory,
    Orders,
    acme_account,
    acme_hosts,
    config_of,
    new_key,
    row_of,
)
from swarmpy.manager.certs.dns_provider import DnsProvider, dns_provider
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.base import run_periodically
from swarmpy.pb.objects_pb2 import Certificate, DnsChallengeRecord
from swarmpy.pb.specs_pb2 import AcmeDnsSettings

if TYPE_CHECKING:
    from swarmpy.manager.certs.acme import Order

log = structlog.get_logger()

BATCH_MAX: Final = 20
POLL_S: Final = 5.0
"""Also the time from seeing a record to validation, because one anycast address is many servers."""
PROPAGATION_TIMEOUT_S: Final = 1200.0
"""Some providers publish their changes only every 15 minutes."""
UNOBSERVED_PROPAGATION_S: Final = 120.0
"""The wait if no name server answers, as behind a firewall that allows only the local resolver."""
CLEAN_UP_RETRY_MS: Final = 3_600_000
CLEAN_UP_LIMIT_MS: Final = 24 * 3_600_000


@dataclass(frozen=True, slots=True)
class _Pending:
    order: Order
    key_pem: bytes
    record: DnsChallengeRecord


class DnsIssuer:
    """A periodic task rather than a controller, because it calls servers and generates keys."""

    def __init__(
        self,
        ctx: ManagerContext,
        account: AccountFactory = acme_account,
        provider: Callable[
            [AcmeDnsSettings], AbstractAsyncContextManager[DnsProvider]
        ] = dns_provider,
    ) -> None:
        self._ctx = ctx
        self._account = account
        self._provider = provider
        self._clean_up_at_ms = 0

    async def run(self) -> None:
        """Issue and renew certificates until cancelled."""
        ctx = self._ctx
        await ctx.store.until(
            lambda view: (
                any(cluster.HasField("acme_dns") for cluster in view.clusters)
                or any(row.dns_records for row in view.certificates)
            ),
            ("clusters",),
        )
        interval_s = ctx.settings.host_certificates_check_s
        await run_periodically(self.run_once, ctx.clock, interval_s, "acme_dns_check_failed")

    async def run_once(self) -> None:
        """Order one batch and delete its records. A change of settings interrupts this."""
        orders, store = Orders(self._ctx, self._account), self._ctx.store
        due = self._due(orders)
        if not due and not (self._ctx.now_ms >= self._clean_up_at_ms and self._stored_records()):
            return
        self._clean_up_at_ms = 0
        async with raising_first_error() as group:
            race = [
                group.create_task(self._work(orders, due)),
                group.create_task(
                    store.until(lambda view: config_of(view) != orders.config, ("clusters",))
                ),
            ]
            await asyncio.wait(race, return_when=asyncio.FIRST_COMPLETED)
            for task in race:
                task.cancel()

    def _due(self, orders: Orders) -> list[Certificate]:
        view, config = self._ctx.store.view, orders.config
        hosts = [host for host in acme_hosts(view) if dns_domain_of(host, config.dns)]
        rows = (
            row_of(view, host) or Certificate(host=host) for host in sorted(hosts, key=base_name)
        )
        due = [row for row in rows if is_order_due(row, config.directory, self._ctx.now_ms)]
        return due[: 1 if config.dns.provider in SINGLE_VALUE else BATCH_MAX]

    async def _work(self, orders: Orders, due: list[Certificate]) -> None:
        await self._clean_up(orders)
        if due:
            account = await orders.account()
            async with self._provider(orders.config.dns) as provider:
                pending = []
                for old in due:
                    async with _recording_failure(orders, old.host):
                        pending += await self._start(orders, account, provider, old)
                await self._finish(orders, account, provider, pending)
            await self._clean_up(orders)
        if self._stored_records():
            self._clean_up_at_ms = self._ctx.now_ms + CLEAN_UP_RETRY_MS

    async def _start(
        self, orders: Orders, account: Account, provider: DnsProvider, old: Certificate
    ) -> list[_Pending]:
        """Order a certificate and create its record, or finish the order if it needs none."""
        key_pem, replaces = new_key(), orders.config.replaced_chain(old)
        order = await asyncio.to_thread(account.order_by_dns, old.host, key_pem, replaces=replaces)
        if not order.txt_value:
            await orders.finish(account, order, key_pem)
            return []
        record = await provider.locate(f"_acme-challenge.{base_name(old.host)}", order.txt_value)
        record.created_at_ms = self._ctx.now_ms
        await orders.write(old.host, lambda row: row.dns_records.append(record))
        await provider.create(record)
        return [_Pending(order, key_pem, record)]

    async def _finish(
        self, orders: Orders, account: Account, provider: DnsProvider, pending: list[_Pending]
    ) -> None:
        """Finish each order as soon as its record has propagated."""
        clock = self._ctx.clock
        started_s = clock.monotonic()
        while pending:
            waited_s = clock.monotonic() - started_s
            ready: list[_Pending] = []
            waiting: list[_Pending] = []
            for one in pending:
                async with _recording_failure(orders, one.order.host):
                    is_ready = await _has_propagated(provider, one.record, waited_s)
                    (ready if is_ready else waiting).append(one)
            await clock.sleep(POLL_S)
            for one in ready:
                async with _recording_failure(orders, one.order.host):
                    await orders.finish(account, one.order, one.key_pem)
            pending = waiting

    def _stored_records(self) -> list[tuple[str, DnsChallengeRecord]]:
        certificates = self._ctx.store.view.certificates
        return [(row.host, record) for row in certificates for record in row.dns_records]

    async def _clean_up(self, orders: Orders) -> None:
        """Delete the stored records, and give up on those that can no longer be deleted."""
        records, settings = self._stored_records(), orders.config.dns
        if records and settings.provider:
            async with self._provider(settings) as provider:
                for host, record in records:
                    try:
                        await provider.delete(record)
                    except Unavailable as error:
                        log.warning("acme_dns_clean_up_failed", host=host, error=error.message)
                    else:
                        await _forget(orders, host, record)
        for host, record in self._stored_records():
            age_ms = self._ctx.now_ms - record.created_at_ms
            if not settings.provider or age_ms >= CLEAN_UP_LIMIT_MS:
                log.warning("acme_dns_record_abandoned", name=record.name, value=record.value)
                await _forget(orders, host, record)


async def _has_propagated(
    provider: DnsProvider, record: DnsChallengeRecord, waited_s: float
) -> bool:
    """Raises Unavailable after the timeout, so that no failed validation counts at the CA."""
    lagging = await provider.lagging_servers(record)
    if lagging is None:
        return waited_s >= UNOBSERVED_PROPAGATION_S
    if lagging and waited_s >= PROPAGATION_TIMEOUT_S:
        raise Unavailable(
            f"the TXT record {record.name} did not appear on {', '.join(lagging)} within "
            f"{PROPAGATION_TIMEOUT_S / 60:g} minutes",
            remedy="check that the DNS provider runs these name servers; if they are internal "
            "ones, name a public resolver with swarmpy cluster update --acme-dns-resolver ADDRESS",
        )
    return not lagging


@asynccontextmanager
async def _recording_failure(orders: Orders, host: str) -> AsyncIterator[None]:
    """Store an error of the block as the host's failure, so that the batch can continue."""
    try:
        yield
    except (Unavailable, InvalidInput) as error:
        # The remedy of OrderFailed is about ports, which DNS-01 does not use.
        await orders.fail(host, error, "" if isinstance(error, OrderFailed) else error.remedy)


async def _forget(orders: Orders, host: str, record: DnsChallengeRecord) -> None:
    def remove(row: Certificate) -> None:
        if record in row.dns_records:
            row.dns_records.remove(record)

    await orders.write(host, remove)
