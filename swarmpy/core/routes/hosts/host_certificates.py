"""Decides which hosts need a managed certificate, and when to renew or retry."""

import zlib
from collections.abc import Iterable
from ipaddress import IPv4Address

from swarmpy.errors import Unavailable
from swarmpy.pb.objects_pb2 import Certificate, Route
from swarmpy.pb.specs_pb2 import AcmeSettings

LETS_ENCRYPT = "https://acme-v02.api.letsencrypt.org/directory"
RETRY_MIN_S = 60.0
RETRY_MAX_S = 6 * 3600.0
"""ACME servers rate-limit failed attempts."""
RETRY_AFTER_MAX_S = 8 * 86400.0
"""Limits a server's Retry-After. Let's Encrypt's longest rate limit lasts a week."""
RENEWAL_INFO_MIN_S, RENEWAL_INFO_DEFAULT_S, RENEWAL_INFO_MAX_S = 60.0, 6 * 3600.0, 86400.0
"""The interval between requests for a certificate's renewal window. Source: RFC 9773, 4.3."""


class OrderFailed(Unavailable):
    """The ACME server refused a request, or could not be reached."""

    retry_after_s: float | None = None
    """The delay that the server requested with Retry-After."""


def address_of(host: str) -> IPv4Address | None:
    """Return the address that a route's host is, or None if it is a name."""
    try:
        return IPv4Address(host)
    except ValueError:
        return None


def hosts_to_certify(routes: Iterable[Route]) -> dict[str, bool]:
    """Map each host that needs a certificate to whether it is obtained through ACME.

    ACME wins if one route requests it and another requests the cluster CA.
    """
    hosts: dict[str, bool] = {}
    for route in routes:
        source = route.spec.tls.WhichOneof("certificate")
        if source in {"acme", "cluster"}:
            for match in route.spec.matches:
                for host in match.hosts:
                    hosts[host.lower()] = hosts.get(host.lower(), False) or source == "acme"
    return hosts


def hosts_for_cluster_ca(routes: Iterable[Route], certificates: Iterable[Certificate]) -> list[str]:
    """Return the hosts whose certificate the cluster CA signs.

    An ACME host has one until its first order is done: behind a proxy that redirects to HTTPS,
    the HTTP-01 challenge arrives over TLS.
    """
    issued = {row.host for row in certificates if row.acme and row.chain_pem}
    hosts = hosts_to_certify(routes)
    return [host for host, is_acme in hosts.items() if not (is_acme and host in issued)]


def certificates_in_use(
    routes: Iterable[Route], certificates: Iterable[Certificate]
) -> list[Certificate]:
    """Return the certificates that routes need. The store also keeps unused ACME certificates."""
    rows = list(certificates)
    hosts = hosts_to_certify(routes) if rows else {}
    return [row for row in rows if hosts.get(row.host) == row.acme]


def is_worth_keeping(unused: Certificate, now_ms: int) -> bool:
    """Return whether deleting an unused certificate could cost an order with a rate-limited CA.

    A failed order is kept until its retry time, so that a new deployment does not retry earlier.
    So is one whose DNS records have yet to be deleted.
    """
    is_current = now_ms < max(unused.expires_at_ms, unused.renew_at_ms)
    return unused.acme and (is_current or bool(unused.dns_records))


def directory_of(settings: AcmeSettings) -> str:
    """Return the URL of the ACME directory."""
    return settings.directory or LETS_ENCRYPT


def is_order_due(row: Certificate | None, directory: str, now_ms: int) -> bool:
    """Return whether to order a host's certificate from this ACME directory now."""
    if row is None or now_ms >= row.renew_at_ms:
        return True
    return not row.failures and row.directory not in {"", directory}


def is_renewal_info_due(row: Certificate, now_ms: int) -> bool:
    """Return whether to request the renewal window of a certificate that is not due yet."""
    return not row.failures and row.renewal_info_at_ms <= now_ms < row.expires_at_ms


def renewal_ms(host: str, now_ms: int, expires_at_ms: int) -> int:
    """Return when to renew: after two thirds of the lifetime, minus a per-host jitter."""
    life_ms = max(0, expires_at_ms - now_ms)
    return now_ms + int(life_ms * (2 / 3 - _jitter(host) / 10))


def renewal_in_window_ms(row: Certificate, start_ms: int, end_ms: int) -> int:
    """Return when to renew within the window that the CA suggests.

    The time is the same for every request, and leaves a tenth of the window or more for retries.
    A window that lies after the certificate's expiry is ignored.
    """
    end_ms = min(end_ms, row.expires_at_ms)
    if end_ms <= start_ms:
        return row.renew_at_ms
    return start_ms + int((end_ms - start_ms) * 0.9 * _jitter(row.host))


def next_renewal_info_ms(now_ms: int, retry_after_s: float | None) -> int:
    """Return when to request the renewal window again."""
    delay_s = RENEWAL_INFO_DEFAULT_S if retry_after_s is None else retry_after_s
    return now_ms + int(min(max(delay_s, RENEWAL_INFO_MIN_S), RENEWAL_INFO_MAX_S) * 1000)


def retry_ms(failures: int, now_ms: int, retry_after_s: float | None = None) -> int:
    """Return when to retry after this many consecutive failures, and not before Retry-After."""
    backoff_s = min(RETRY_MAX_S, RETRY_MIN_S * 2.0 ** min(failures - 1, 20))
    return now_ms + int(max(backoff_s, min(retry_after_s or 0, RETRY_AFTER_MAX_S)) * 1000)


def _jitter(host: str) -> float:
    """Return a number from 0 to 1 that depends only on the host."""
    return (zlib.crc32(host.encode()) % 1000) / 1000
