"""Applies the ACME settings of an UpdateCluster request."""

from swarmpy.core.routes.hosts.dns_challenge import (
    dns_domain_of,
    newly_covered,
    validate_dns_settings,
)
from swarmpy.core.routes.hosts.dns_providers import DELEGATE, refusal
from swarmpy.core.routes.hosts.host_certificates import directory_of, hosts_to_certify
from swarmpy.errors import InvalidInput, WrongState
from swarmpy.manager.certs.acme_orders import row_of
from swarmpy.manager.certs.dns_provider import check_provider
from swarmpy.pb.control_pb2 import UpdateClusterRequest
from swarmpy.pb.objects_pb2 import Certificate, Cluster
from swarmpy.pb.specs_pb2 import AcmeDnsSettings
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

ROUTES_SHOWN = 50


def change_acme(tx: Transaction, cluster: Cluster, request: UpdateClusterRequest) -> None:
    """Update what depends on the ACME settings. `cluster` still has the old ones."""
    old, new = cluster.spec.acme, request.settings.acme
    is_changed = old != new
    if request.HasField("acme_external_account"):
        is_changed |= cluster.acme_external_account != request.acme_external_account
        cluster.acme_external_account.CopyFrom(request.acme_external_account)
    elif directory_of(old) != directory_of(new):
        cluster.ClearField("acme_external_account")
    for stored in [row for row in tx.view.certificates if row.acme and is_changed]:
        with tx.certificates.edit(stored.id) as row:
            if row.chain_pem and not row.directory:  # the first release did not record it
                row.directory = directory_of(old)
            _retry_now(row)


async def check_acme_dns(view: View, requested: AcmeDnsSettings) -> None:
    """Raise InvalidInput unless the requested DNS settings are valid."""
    if _completed(view.cluster.acme_dns, requested).ByteSize() and requested.credentials:
        await check_provider(requested)


def change_acme_dns(tx: Transaction, cluster: Cluster, request: UpdateClusterRequest) -> None:
    """Replace the DNS settings. Raises InvalidInput or WrongState."""
    old = tx.view.cluster.acme_dns
    new = _completed(old, request.acme_dns)
    if not request.acme_dns_approve_routes:
        _reject_unproven_routes(tx.view, old, new)
    for stored in [row for row in tx.view.certificates if row.failures and old != new]:
        if dns_domain_of(stored.host, old) or dns_domain_of(stored.host, new):
            with tx.certificates.edit(stored.id) as row:
                _retry_now(row)
    cluster.ClearField("acme_dns")
    if new.provider:
        cluster.acme_dns.CopyFrom(new)


def _completed(old: AcmeDnsSettings, requested: AcmeDnsSettings) -> AcmeDnsSettings:
    """Return the settings to store, with the old credentials if none are given. Validates them."""
    new = AcmeDnsSettings()
    new.CopyFrom(requested)
    if new.ByteSize():
        if not new.credentials and new.provider == old.provider:
            new.credentials.update(old.credentials)
        validate_dns_settings(new)
        # A provider that an earlier release accepted gets no further domains.
        is_extended = new.provider == old.provider and set(new.domains) - set(old.domains)
        if is_extended and (reason := refusal(new.provider)):
            raise InvalidInput(reason, remedy=DELEGATE)
    return new


def _reject_unproven_routes(view: View, old: AcmeDnsSettings, new: AcmeDnsSettings) -> None:
    """Routes in a DNS-01 domain need a permission, which those that predate it did not need.

    A host that has a certificate has shown that it points here. Without accounts, a cluster
    administrator has written every route.
    """
    unproven = sorted(
        f"{host} (route {route.spec.name})"
        for route in view.routes
        if route.spec.tls.acme and len(view.accounts)
        for host in newly_covered(hosts_to_certify([route]), old, new)
        if not (row_of(view, host) or Certificate()).chain_pem
    )
    if unproven:
        more = f" and {len(unproven) - ROUTES_SHOWN} more" if unproven[ROUTES_SHOWN:] else ""
        raise WrongState(
            "these hosts would get a certificate without having shown that they point at this "
            f"swarm: {', '.join(unproven[:ROUTES_SHOWN])}{more}",
            remedy="remove the routes that should not get one, and add --acme-dns-approve-routes",
        )


def _retry_now(row: Certificate) -> None:
    """A change of settings may have removed the cause of a failure."""
    if row.failures:
        row.failures, row.error, row.renew_at_ms = 0, "", 0
