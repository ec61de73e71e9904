"""Lists the certificates in use, and finds those that expire without being renewed."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from swarmpy.core.model.events import format_utc_time
from swarmpy.core.model.file_versions import newest_of
from swarmpy.core.routes.hosts.dns_providers import DELEGATE, refusal
from swarmpy.core.routes.hosts.host_certificates import hosts_to_certify
from swarmpy.core.status.problem import Problem
from swarmpy.errors import InvalidInput
from swarmpy.manager.dispatcher.certificates import CHAIN_KEY
from swarmpy.manager.queries.selectors import served_routes
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL, SEVERITY_WARNING
from swarmpy.pb.objects_pb2 import Cluster, Route
from swarmpy.security.certificates import read_certificate
from swarmpy.store.view import View

HOUR_MS: Final = 3_600_000
WARNING_MS: Final = 14 * 24 * HOUR_MS
CRITICAL_MS: Final = 3 * 24 * HOUR_MS


@dataclass(frozen=True, slots=True)
class CertificateState:
    source: str
    """One of "ca", "acme", "cluster" and "secret"."""
    id: str
    name: str
    """A host, a secret's name, or "cluster-ca"."""
    expires_at_ms: int
    remedy: str
    routes: tuple[Route, ...] = ()
    """The routes that use it."""
    renew_at_ms: int = 0
    """When it is renewed automatically; 0 if it is not, or if renewal is failing."""
    error: str = ""


def certificate_states(view: View) -> Iterator[CertificateState]:
    """Yield the cluster CA and the certificates of routes. Each node reports its own."""
    for cluster in view.clusters:
        if expiry_ms := _expiry_ms(cluster.ca_certificate_pem):
            yield CertificateState(
                "ca", cluster.id, "cluster-ca", expiry_ms, "swarmpy swarm ca --rotate"
            )
    by_host: dict[str, list[Route]] = {}
    by_secret: dict[str, list[Route]] = {}
    for route in served_routes(view):
        for host in hosts_to_certify([route]):
            by_host.setdefault(host, []).append(route)
        if route.spec.tls.secret:
            by_secret.setdefault(route.spec.tls.secret, []).append(route)
    is_acme = hosts_to_certify(served_routes(view))
    for row in view.certificates:
        if row.chain_pem and is_acme.get(row.host) == row.acme:
            yield CertificateState(
                "acme" if row.acme else "cluster",
                row.id,
                row.host,
                row.expires_at_ms,
                "check the host's DNS records and port 443, and the leader's log",
                tuple(by_host[row.host]),
                0 if row.error else row.renew_at_ms,
                row.error,
            )
    for name, routes in by_secret.items():
        secret = newest_of(view.secrets.by("family", name))
        if secret and (expiry_ms := _expiry_ms(secret.spec.entries.get(CHAIN_KEY, b""))):
            remedy = f"store a new certificate in the secret {name}"
            yield CertificateState("secret", secret.id, name, expiry_ms, remedy, tuple(routes))


def _expiry_ms(pem: bytes) -> int:
    """Return 0 for a malformed certificate, which is reported as a problem of its route."""
    try:
        return int(read_certificate(pem).not_valid_after_utc.timestamp() * 1000)
    except InvalidInput:
        return 0


def expiry_problems(state: CertificateState, now_ms: int) -> Iterator[Problem]:
    """Yield a problem if a certificate expires soon, unless its renewal is not overdue yet."""
    left_ms, when = state.expires_at_ms - now_ms, format_utc_time(state.expires_at_ms)
    detail = f"; renewal failed: {state.error}" if state.error else ""
    if left_ms <= 0:
        yield Problem(
            SEVERITY_CRITICAL, "CertificateExpired", f"expired {when}{detail}", state.remedy
        )
    elif left_ms < WARNING_MS and now_ms > state.renew_at_ms + HOUR_MS:
        severity = SEVERITY_CRITICAL if left_ms < CRITICAL_MS else SEVERITY_WARNING
        yield Problem(severity, "CertificateExpiring", f"expires {when}{detail}", state.remedy)


def dns_problems(cluster: Cluster) -> Iterator[Problem]:
    """Yield a problem if the DNS provider, which an earlier release accepted, is refused."""
    if reason := refusal(cluster.acme_dns.provider):
        cause = f"{reason}; the hosts of its domains get no new certificates"
        yield Problem(SEVERITY_WARNING, "DnsProviderRefused", cause, DELEGATE)
