"""Exports the ingress router's counters to Prometheus."""

import asyncio
import concurrent.futures
from collections.abc import Iterator
from itertools import accumulate
from typing import Final

from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    Metric,
)
from prometheus_client.registry import Collector

from swarmpy.core.routes.reports.stats import DURATIONS_S
from swarmpy.interfaces import Ingress
from swarmpy.pb.http_pb2 import IngressReport

TIMEOUT_S: Final = 5.0
_BOUNDS: Final = (*(f"{bound:g}" for bound in DURATIONS_S), "+Inf")


class IngressMetrics(Collector):
    """Requests a report from the router on each scrape. Can be called from any thread."""

    def __init__(self, ingress: Ingress, loop: asyncio.AbstractEventLoop) -> None:
        """`loop` is the event loop that runs the router."""
        self._ingress = ingress
        self._loop = loop

    def describe(self) -> Iterator[Metric]:
        """Describe the metrics without querying the router."""
        return metrics_of(IngressReport())

    def collect(self) -> Iterator[Metric]:
        """Return the metrics, or none on timeout: a gap is less misleading than zeros."""
        future = asyncio.run_coroutine_threadsafe(self._ingress.report(), self._loop)
        try:
            return metrics_of(future.result(TIMEOUT_S))
        except concurrent.futures.TimeoutError:
            future.cancel()
            return iter(())


def metrics_of(report: IngressReport) -> Iterator[Metric]:
    """Convert a report to Prometheus metric families."""
    requests = CounterMetricFamily(
        "swarmpy_ingress_requests",
        "HTTP requests by service and status class. The service is empty for responses "
        "that the router generated itself.",
        labels=["service", "code"],
    )
    durations = HistogramMetricFamily(
        "swarmpy_ingress_request_duration_seconds",
        "Time from the request head to the end of the response.",
        labels=["service"],
    )
    retries = CounterMetricFamily(
        "swarmpy_ingress_retries",
        "Requests that were retried because a task did not respond.",
        labels=["service"],
    )
    ejected = GaugeMetricFamily(
        "swarmpy_ingress_ejected_endpoints",
        "Tasks that are currently ejected or unhealthy.",
        labels=["service"],
    )
    for service in report.services:
        for status_class, count in sorted(service.answers.items()):
            requests.add_metric([service.name, f"{status_class}xx"], count)
        sums = zip(_BOUNDS, accumulate(service.durations), strict=True)
        durations.add_metric(
            [service.name], [(bound, float(n)) for bound, n in sums], service.took_s
        )
        retries.add_metric([service.name], service.retries)
        ejected.add_metric([service.name], service.ejected)
    refusals = CounterMetricFamily(
        "swarmpy_ingress_refusals",
        "Requests and connections that the router refused.",
        labels=["reason"],
    )
    for code, count in sorted(report.refusals.items()):
        refusals.add_metric([code], count)
    connections = GaugeMetricFamily(
        "swarmpy_ingress_connections_open", "Open client connections.", report.connections
    )
    yield from (requests, durations, retries, ejected, refusals, connections)
