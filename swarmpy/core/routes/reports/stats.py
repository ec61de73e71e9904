"""Request statistics per service, and merging of the reports of a node's workers."""

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable
from itertools import zip_longest
from typing import Final

from swarmpy.pb.http_pb2 import (
    IngressReport,
    PoolAnswers,
    RouteReport,
    ServedReport,
    UpstreamReport,
)

DURATIONS_S: Final = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
"""Upper bounds of the histogram buckets. One more bucket counts longer requests."""


class RequestStats:
    """Request statistics of one service since the worker started."""

    __slots__ = (
        "durations",
        "local_replies",
        "responses",
        "task_bad_gateway",
        "task_errors",
        "task_unavailable",
        "took_s",
    )

    def __init__(self) -> None:
        self.responses: list[int] = [0] * 10
        """Response counts, indexed by the first digit of the status."""
        self.local_replies: dict[int, int] = {}
        """Counts of the responses that no task sent, by `GatewayError`."""
        self.task_errors: int = 0
        self.task_unavailable: int = 0
        self.task_bad_gateway: int = 0
        self.durations: list[int] = [0] * (len(DURATIONS_S) + 1)
        self.took_s: float = 0.0
        """Sum of all durations."""

    def record(self, status: int, took_s: float) -> None:
        """Record one request, timed from its head to the end of its response."""
        self.responses[status // 100] += 1
        self.durations[bisect_left(DURATIONS_S, took_s)] += 1
        self.took_s += took_s


def merge_reports(reports: Iterable[IngressReport]) -> IngressReport:
    """Merge reports: add up the counts and keep the worst latency and score."""
    upstreams: dict[str, UpstreamReport] = {}
    routes: dict[str, RouteReport] = {}
    services: dict[str, ServedReport] = {}
    pool_answers: list[PoolAnswers] = []
    refusals: Counter[str] = Counter()
    connections = 0
    for report in reports:
        refusals.update(dict(report.refusals))
        connections += report.connections
        pool_answers += report.pool_answers
        for one in report.upstreams:
            total = upstreams.setdefault(
                one.upstream_id, UpstreamReport(upstream_id=one.upstream_id)
            )
            total.requests += one.requests
            total.failures += one.failures
            total.server_errors += one.server_errors
            total.in_flight += one.in_flight
            total.latency_s = max(total.latency_s, one.latency_s)
            total.score = max(total.score, one.score)
            total.ejected = total.ejected or one.ejected
        for route in report.routes:
            sums = routes.setdefault(route.route_id, RouteReport(route_id=route.route_id))
            for status_class, count in route.answers.items():
                sums.answers[status_class] += count
            sums.bytes_in += route.bytes_in
            sums.bytes_out += route.bytes_out
        for served in report.services:
            _add(services.setdefault(served.name, ServedReport(name=served.name)), served)
    return IngressReport(
        upstreams=upstreams.values(),
        routes=routes.values(),
        services=services.values(),
        pool_answers=pool_answers,
        connections=connections,
        refusals=refusals,
    )


def _add(total: ServedReport, part: ServedReport) -> None:
    for status_class, count in part.answers.items():
        total.answers[status_class] += count
    for error, count in part.local_replies.items():
        total.local_replies[error] += count
    longest = zip_longest(total.durations, part.durations, fillvalue=0)
    total.durations[:] = [one + other for one, other in longest]
    total.took_s += part.took_s
    total.task_errors += part.task_errors
    total.task_unavailable += part.task_unavailable
    total.task_bad_gateway += part.task_bad_gateway
    total.retries += part.retries
    total.ejected = max(total.ejected, part.ejected)
