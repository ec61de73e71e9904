"""Puts the reports of all workers of a node together."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import zip_longest

from swarmpy.pb.http_pb2 import IngressReport, RouteReport, ServedReport, UpstreamReport


def sum_of(reports: Iterable[IngressReport]) -> IngressReport:
    """Return one report: counts added up, latencies and scores from whoever knows the worst."""
    upstreams: dict[str, UpstreamReport] = {}
    routes: dict[str, RouteReport] = {}
    services: dict[str, ServedReport] = {}
    connections = 0
    for report in reports:
        connections += report.connections
        for one in report.upstreams:
            whole = upstreams.setdefault(
                one.upstream_id, UpstreamReport(upstream_id=one.upstream_id)
            )
            whole.requests += one.requests
            whole.failures += one.failures
            whole.in_flight += one.in_flight
            whole.latency_s = max(whole.latency_s, one.latency_s)
            whole.score = max(whole.score, one.score)
            whole.ejected = whole.ejected or one.ejected
        for route in report.routes:
            sums = routes.setdefault(route.route_id, RouteReport(route_id=route.route_id))
            for first, count in route.answers.items():
                sums.answers[first] += count
            sums.bytes_in += route.bytes_in
            sums.bytes_out += route.bytes_out
        for served in report.services:
            _add(services.setdefault(served.name, ServedReport(name=served.name)), served)
    return IngressReport(
        upstreams=upstreams.values(),
        routes=routes.values(),
        services=services.values(),
        connections=connections,
    )


def _add(whole: ServedReport, part: ServedReport) -> None:
    for first, count in part.answers.items():
        whole.answers[first] += count
    longest = zip_longest(whole.durations, part.durations, fillvalue=0)
    whole.durations[:] = [one + other for one, other in longest]
    whole.took_s += part.took_s
    whole.retries += part.retries
    whole.ejected = max(whole.ejected, part.ejected)
