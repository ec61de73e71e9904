"""SwarmPy's Prometheus metrics."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import Final

from prometheus_client import CollectorRegistry, Counter, Histogram, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from swarmpy.observe.mesh_counts import CARRIED, COUNTS, CREATED_AT_S, OPEN, REFUSED

REGISTRY: Final = CollectorRegistry()
"""A separate registry, so that programs that embed SwarmPy keep the default one for themselves."""

RPCS_SERVED: Final = Counter(
    "swarmpy_rpcs_served",
    "RPCs served, by method and gRPC status.",
    ["method", "status"],
    registry=REGISTRY,
)
RAFT_COMMIT_DURATION: Final = Histogram(
    "swarmpy_raft_commit_duration_seconds",
    "Time from proposing a transaction until it is durable on a majority and applied here.",
    buckets=(0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10),
    registry=REGISTRY,
)


def gauge(
    name: str, text: str, labels: Sequence[str], samples: Iterable[tuple[Sequence[str], float]]
) -> GaugeMetricFamily:
    """Return the gauge swarmpy_NAME for one scrape. A sample is its label values and its value."""
    family = GaugeMetricFamily(f"swarmpy_{name}", text, labels=labels)
    for values, value in samples:
        family.add_metric(values, float(value))
    return family


class _MeshCollector(Collector):
    def collect(self) -> Iterator[Metric]:
        text = "Connections to published ports, by outcome."
        total = CounterMetricFamily("swarmpy_mesh_connections", text, labels=["outcome"])
        for outcome in (CARRIED, REFUSED):
            total.add_metric([outcome], COUNTS[outcome], created=COUNTS[CREATED_AT_S])
        yield total
        text = "Connections that the mesh router currently has open."
        yield GaugeMetricFamily("swarmpy_mesh_connections_open", text, COUNTS[OPEN])

    describe = collect


REGISTRY.register(_MeshCollector())


@contextmanager
def registered(collectors: Iterable[Collector]) -> Iterator[None]:
    """Include collectors in every scrape for the duration of the block."""
    with ExitStack() as stack:
        for collector in collectors:
            REGISTRY.register(collector)
            stack.callback(REGISTRY.unregister, collector)
        yield


def exposition() -> bytes:
    """Return all metrics in the Prometheus text format."""
    return generate_latest(REGISTRY)
