"""SwarmPy's Prometheus metrics."""

from __future__ import annotations

from typing import Final

from prometheus_client import CollectorRegistry, Counter, Gauge, generate_latest

REGISTRY: Final = CollectorRegistry()
"""A separate registry, so that programs that embed SwarmPy keep the default one for themselves."""

RPCS_SERVED: Final = Counter(
    "swarmpy_rpcs_served",
    "RPCs served, by method and gRPC status.",
    ["method", "status"],
    registry=REGISTRY,
)
MESH_CONNECTIONS: Final = Counter(
    "swarmpy_mesh_connections",
    "Connections to published ports, by outcome.",
    ["outcome"],
    registry=REGISTRY,
)
MESH_CONNECTIONS_OPEN: Final = Gauge(
    "swarmpy_mesh_connections_open",
    "Connections that the mesh router currently has open.",
    registry=REGISTRY,
)


def exposition() -> bytes:
    """Return all metrics in the Prometheus text format."""
    return generate_latest(REGISTRY)
