"""Builds a worker's report of its counters and upstream statistics."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from swarmpy.core.routes.stats import Served
from swarmpy.ingress.http1.downstream import Client
from swarmpy.ingress.http1.upstream import Backend
from swarmpy.ingress.http2.downstream import Http2Client
from swarmpy.ingress.http2.upstream import Http2Backend
from swarmpy.ingress.worker.loop import Loop
from swarmpy.ingress.worker.pool import Pool
from swarmpy.ingress.worker.state import Router
from swarmpy.pb.http_pb2 import IngressReport, RouteReport, ServedReport, UpstreamReport


def report(router: Router) -> IngressReport:
    """Return this worker's report. The daemon merges the reports of all workers."""
    site, now = router.site, router.loop.now
    return IngressReport(
        table_version=site.version,
        upstreams=[
            UpstreamReport(
                upstream_id=one.id,
                requests=one.requests,
                failures=one.failures,
                in_flight=one.in_flight,
                latency_s=one.latency_s(now),
                score=one.cost(now),
                ejected=one.why_left_alone(now),
            )
            for one in site.upstreams.values()
        ],
        routes=[
            RouteReport(
                route_id=route_id,
                answers={first: count for first, count in enumerate(tally.answers) if count},
                bytes_in=tally.bytes_in,
                bytes_out=tally.bytes_out,
            )
            for route_id, tally in site.tallies.items()
        ],
        services=[_served("", site.itself), *_services(site.pools(), now)],
        connections=sum(isinstance(one, Client | Http2Client) for one in router.loop.handlers()),
    )


def owes_answers(loop: Loop) -> bool:
    """Return whether any request is waiting for a response from a removed upstream."""
    return any(
        isinstance(one, Backend | Http2Backend) and one.upstream.is_gone and one.is_awaited
        for one in loop.handlers()
    )


def _services(pools: Iterable[Pool], now: float) -> Iterator[ServedReport]:
    """Yield a report for each pool that has served requests or has ejected upstreams."""
    for pool in pools:
        ejected = pool.left_alone(now)
        if pool.served is not None or ejected:
            yield _served(pool.name, pool.served or Served(), pool.retries, ejected)


def _served(name: str, served: Served, retries: int = 0, ejected: int = 0) -> ServedReport:
    return ServedReport(
        name=name,
        answers={first: count for first, count in enumerate(served.answers) if count},
        durations=served.durations,
        took_s=served.took_s,
        retries=retries,
        ejected=ejected,
    )
