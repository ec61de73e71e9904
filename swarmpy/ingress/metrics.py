"""Shows Prometheus what the ingress router of this node counts."""

from __future__ import annotations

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

from swarmpy.core.routes.stats import DURATIONS_S
from swarmpy.interfaces import Ingress
from swarmpy.pb.http_pb2 import IngressReport

TIMEOUT_S: Final = 5.0
_BOUNDS: Final = (*(f"{bound:g}" for bound in DURATIONS_S), "+Inf")


class IngressMetrics(Collector):
    """Asks the router whenever somebody looks, from whatever thread."""

    def __init__(self, ingress: Ingress, loop: asyncio.AbstractEventLoop) -> None:
        """`loop` is the one that the router runs in."""
        self._ingress = ingress
        self._loop = loop

    def describe(self) -> Iterator[Metric]:
        """Return what there is without asking anybody."""
        return metrics_of(IngressReport())

    def collect(self) -> Iterator[Metric]:
        """Return nothing when the router does not answer: a gap says more than zeros."""
        asking = asyncio.run_coroutine_threadsafe(self._ingress.report(), self._loop)
        try:
            return metrics_of(asking.result(TIMEOUT_S))
        except concurrent.futures.TimeoutError:
            asking.cancel()
            return iter(())


def metrics_of(report: IngressReport) -> Iterator[Metric]:
    """Yield what a router counts, as Prometheus calls it."""
    requests = CounterMetricFamily(
        "swarmpy_ingress_requests",
        "HTTP requests answered, by service and class of the status; without a service, "
        "by the router itself.",
        labels=["service", "code"],
    )
    durations = HistogramMetricFamily(
        "swarmpy_ingress_request_duration_seconds",
        "From the head of a request to the end of its answer.",
        labels=["service"],
    )
    retries = CounterMetricFamily(
        "swarmpy_ingress_retries",
        "Requests that were sent to another task, because one did not answer.",
        labels=["service"],
    )
    ejected = GaugeMetricFamily(
        "swarmpy_ingress_ejected_endpoints",
        "Tasks that get no requests now, because they fail.",
        labels=["service"],
    )
    for one in report.services:
        for first, count in sorted(one.answers.items()):
            requests.add_metric([one.name, f"{first}xx"], count)
        sums = zip(_BOUNDS, accumulate(one.durations), strict=True)
        durations.add_metric([one.name], [(bound, float(n)) for bound, n in sums], one.took_s)
        retries.add_metric([one.name], one.retries)
        ejected.add_metric([one.name], one.ejected)
    connections = GaugeMetricFamily(
        "swarmpy_ingress_connections_open", "Clients that are connected now.", report.connections
    )
    yield from (requests, durations, retries, ejected, connections)
