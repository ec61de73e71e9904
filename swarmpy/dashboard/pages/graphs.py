"""The last hour of metrics of a service, task or node."""

from __future__ import annotations

import math

from swarmpy.dashboard.views import Json, View, ViewContext

FIELDS = (
    "cpu_cores", "memory_bytes", "requests_per_s", "errors_per_s", "latency_p50_s", "latency_p95_s",
)  # fmt: skip
REFRESH_S = 5.0


async def graphs(ctx: ViewContext) -> Json:
    """Return the sample times and a list for each field that has values. A gap is null."""
    history = await ctx.client.metric_history(
        service=ctx.params.text("service", ""),
        task=ctx.params.text("task", ""),
        node=ctx.params.text("node", ""),
    )
    values = {
        name: [float(f"{value:.5g}") if math.isfinite(value) else None for value in column]
        for series in history.series
        for name in FIELDS
        if (column := getattr(series, name))
    }
    return {"at_ms": list(history.at_ms), "values": values}


VIEWS = {"graphs": View(graphs, refresh_s=REFRESH_S)}
