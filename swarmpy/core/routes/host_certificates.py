"""Decides which hosts need a managed certificate, and when to renew or retry."""

from __future__ import annotations

import zlib
from collections.abc import Iterable

from swarmpy.pb.objects_pb2 import Route

RETRY_MIN_S = 60.0
RETRY_MAX_S = 6 * 3600.0
"""ACME servers rate-limit failed attempts."""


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


def renewal_ms(host: str, now_ms: int, expires_at_ms: int) -> int:
    """Return when to renew: after two thirds of the lifetime, minus a per-host jitter."""
    life_ms = max(0, expires_at_ms - now_ms)
    earlier = (zlib.crc32(host.encode()) % 1000) / 10_000
    return now_ms + int(life_ms * (2 / 3 - earlier))


def retry_ms(failures: int, now_ms: int) -> int:
    """Return when to retry after this many consecutive failures."""
    return now_ms + int(min(RETRY_MAX_S, RETRY_MIN_S * 2.0 ** min(failures - 1, 20)) * 1000)
