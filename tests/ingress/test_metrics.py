"""The router's metrics, scraped as Prometheus would."""

import asyncio
import urllib.request

from prometheus_client.parser import text_string_to_metric_families

from swarmpy.agent.network.listeners import NodeListeners
from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.metrics.loopback_port import serve_metrics
from swarmpy.ingress.metrics import IngressMetrics
from swarmpy.observe.metrics import registered
from tests.ingress.support.environments import real_environment
from tests.ingress.support.tasks import free_port
from tests.support.conformance.ingress import SHOP, TASKS, table


def scrape(port: int) -> dict[tuple[str, ...], float]:
    """Return the samples, keyed by metric name and label values in label name order."""
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=10) as response:
        text = response.read().decode()
    return {
        (sample.name, *(value for _, value in sorted(sample.labels.items()))): sample.value
        for family in text_string_to_metric_families(text)
        for sample in family.samples
    }


async def test_prometheus_sees_requests_by_service_and_status() -> None:
    async with real_environment() as stage:
        metrics_port = free_port()
        serving = asyncio.create_task(serve_metrics(metrics_port, NodeListeners(), SystemClock()))
        tasks = [stage.upstream(name) for name in TASKS]
        await stage.ingress.install(table(1, SHOP, tasks))
        for _ in range(3):
            assert (await stage.ask("shop.example", "/cart"))[0] == 200
        assert (await stage.ask("nobody.example"))[0] == 404
        with registered([IngressMetrics(stage.ingress, asyncio.get_running_loop())]):
            seen = await asyncio.to_thread(scrape, metrics_port)
        name = table(1, SHOP, tasks).pools["p"].name
        assert seen["swarmpy_ingress_requests_total", "2xx", name] == 3
        assert seen["swarmpy_ingress_requests_total", "4xx", ""] == 1
        duration = "swarmpy_ingress_request_duration_seconds"
        assert seen[f"{duration}_bucket", "+Inf", name] == seen[f"{duration}_count", name] == 3
        assert 0 < seen[f"{duration}_sum", name] < 10
        assert seen["swarmpy_ingress_ejected_endpoints", name] == 0
        assert seen["swarmpy_ingress_retries_total", name] == 0
        assert seen["swarmpy_ingress_connections_open",] == 0
        for suffix in ("open", "total", "created"):
            assert f"swarmpy_mesh_connections_{suffix}" in {key[0] for key in seen}
        serving.cancel()
        await asyncio.wait([serving])
