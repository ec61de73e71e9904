"""Serves Prometheus metrics on the loopback address."""

from __future__ import annotations

import asyncio

import structlog
from prometheus_client import start_http_server

from swarmpy.ingress.metrics import IngressMetrics
from swarmpy.interfaces import Ingress
from swarmpy.observe.metrics import REGISTRY

log = structlog.get_logger()

HOST = "127.0.0.1"


async def serve_metrics(port: int, ingress: Ingress | None) -> None:
    """Serve the node's metrics, including those of its ingress router, until cancelled.

    Return at once if the port is 0.
    """
    if not port:
        return
    try:
        server, thread = start_http_server(port, HOST, REGISTRY)
    except OSError as error:
        log.warning("metrics_port_not_opened", port=port, error=str(error))
        return
    collector = ingress and IngressMetrics(ingress, asyncio.get_running_loop())
    if collector:
        REGISTRY.register(collector)
    try:
        await asyncio.Event().wait()
    finally:
        server.shutdown()
        server.server_close()
        thread.join()
        if collector:
            REGISTRY.unregister(collector)
