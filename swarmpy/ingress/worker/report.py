"""Builds a worker's report of its counters and upstream statistics."""

from collections.abc import Iterable, Iterator

from swarmpy.core.routes.reports.stats import RequestStats
from swarmpy.core.routes.reports.traffic import merge_traffic
from swarmpy.core.routes.reports.unanswered import Waits
from swarmpy.ingress.http1.downstream import Http1Downstream
from swarmpy.ingress.http1.upstream import Http1Upstream
from swarmpy.ingress.http2.downstream import Http2Downstream
from swarmpy.ingress.http2.upstream import Http2Upstream
from swarmpy.ingress.worker.loop import Loop
from swarmpy.ingress.worker.pool import NOT_ANSWERED, Pool
from swarmpy.ingress.worker.state import WorkerState
from swarmpy.pb.http_pb2 import (
    IngressReport,
    PoolAnswers,
    RouteReport,
    ServedReport,
    TaskTraffic,
    UpstreamReport,
)


def build_report(router: WorkerState) -> IngressReport:
    """Return this worker's report. The daemon merges the reports of all workers."""
    config, now = router.config, router.loop.now
    handlers = router.loop.handlers()
    clients = [one for one in handlers if isinstance(one, Http1Downstream | Http2Downstream)]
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
        pool_answers=_pool_answers(config.pools(), _waiting_by_pool(clients), now),
        refusals=router.refusals,
        connections=len(clients),
    )


def draining_traffic(loop: Loop) -> list[TaskTraffic]:
    """Return the requests and streams to removed upstreams, by task."""
    found: list[TaskTraffic] = []
    for one in loop.handlers():
        if isinstance(one, Http1Upstream | Http2Upstream) and one.upstream.is_removed:
            task_id = one.upstream.task_id
            if count := one.request_count:
                ports = [one.local_port] * count
                found.append(TaskTraffic(task_id=task_id, has_requests=True, request_ports=ports))
            elif one.has_stream:
                found.append(TaskTraffic(task_id=task_id, stream_ports=[one.local_port]))
    return merge_traffic(found)


def _waiting_by_pool(
    clients: Iterable[Http1Downstream | Http2Downstream],
) -> dict[Pool, list[float]]:
    """Return when each request was sent that still waits, and is newer than its pool's answers."""
    found: dict[Pool, list[float]] = {}
    for client in clients:
        for exchange in client.exchanges():
            pool, sent_at = exchange.pool, exchange.forwarded_at
            if pool is not None and exchange.is_unanswered and sent_at >= pool.answered_at:
                found.setdefault(pool, []).append(sent_at)
    return found


def _pool_answers(
    pools: Iterable[Pool], waiting: dict[Pool, list[float]], now: float
) -> Iterator[PoolAnswers]:
    """Yield a report for each pool whose tasks have had a request."""
    for pool in pools:
        has_answered = pool.answered_at != NOT_ANSWERED
        if not (has_answered or pool.abandoned is not None or pool in waiting):
            continue
        report = PoolAnswers(name=pool.name)
        if has_answered:
            report.answered_ago_s = now - pool.answered_at
        current = Waits()
        for sent_at in sorted(waiting.get(pool, [])):
            current.add(sent_at, now)
        ended = [] if pool.abandoned is None else pool.abandoned.times
        for sent_at, until in ended + current.times:
            report.unanswered.add(sent_ago_s=now - sent_at, waited_s=until - sent_at)
        yield report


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
