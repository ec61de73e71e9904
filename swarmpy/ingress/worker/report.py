"""Builds a worker's report of its counters and upstream statistics."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from swarmpy.core.routes.reports.stats import RequestStats
from swarmpy.core.routes.reports.traffic import merge_traffic
from swarmpy.ingress.http1.downstream import Http1Downstream
from swarmpy.ingress.http1.upstream import Http1Upstream
from swarmpy.ingress.http2.downstream import Http2Downstream
from swarmpy.ingress.http2.upstream import Http2Upstream
from swarmpy.ingress.worker.loop import Loop
from swarmpy.ingress.worker.pool import Pool
from swarmpy.ingress.worker.state import WorkerState
from swarmpy.pb.http_pb2 import (
    IngressReport,
    RouteReport,
    ServedReport,
    TaskTraffic,
    UpstreamReport,
)


def build_report(router: WorkerState) -> IngressReport:
    """Return this worker's report. The daemon merges the reports of all workers."""
    config, now = router.config, router.loop.now
    return IngressReport(
        table_version=config.version,
        upstreams=[
            UpstreamReport(
                upstream_id=one.id,
                requests=one.requests,
                failures=one.failures,
                server_errors=one.server_errors,
                in_flight=one.in_flight,
                latency_s=one.latency_s(now),
                score=one.cost(now),
                ejected=one.ejection_reason(now),
            )
            for one in config.upstreams.values()
        ],
        routes=[
            RouteReport(
                route_id=route_id,
                answers={
                    status_class: count
                    for status_class, count in enumerate(counters.responses)
                    if count
                },
                bytes_in=counters.bytes_in,
                bytes_out=counters.bytes_out,
            )
            for route_id, counters in config.route_counters.items()
        ],
        services=[_service_report("", config.local_stats), *_services(config.pools(), now)],
        refusals=router.refusals,
        connections=sum(
            isinstance(one, Http1Downstream | Http2Downstream) for one in router.loop.handlers()
        ),
    )


def draining_traffic(loop: Loop) -> list[TaskTraffic]:
    """Return the requests and streams to removed upstreams, by task."""
    found: list[TaskTraffic] = []
    for one in loop.handlers():
        if isinstance(one, Http1Upstream | Http2Upstream) and one.upstream.is_removed:
            task_id = one.upstream.task_id
            if one.has_request:
                found.append(TaskTraffic(task_id=task_id, has_requests=True))
            elif one.has_stream:
                found.append(TaskTraffic(task_id=task_id, stream_ports=[one.local_port]))
    return merge_traffic(found)


def _services(pools: Iterable[Pool], now: float) -> Iterator[ServedReport]:
    """Yield a report for each pool that has served requests or has ejected upstreams."""
    for pool in pools:
        ejected = pool.ejected_count(now)
        if pool.stats is not None or ejected:
            yield _service_report(pool.name, pool.stats or RequestStats(), pool.retries, ejected)


def _service_report(
    name: str, stats: RequestStats, retries: int = 0, ejected: int = 0
) -> ServedReport:
    return ServedReport(
        name=name,
        answers={
            status_class: count for status_class, count in enumerate(stats.responses) if count
        },
        local_replies=stats.local_replies,
        task_errors=stats.task_errors,
        task_unavailable=stats.task_unavailable,
        task_bad_gateway=stats.task_bad_gateway,
        durations=stats.durations,
        took_s=stats.took_s,
        retries=retries,
        ejected=ejected,
    )
