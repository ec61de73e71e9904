"""Serves Prometheus metrics on the loopback address, without authentication."""

from __future__ import annotations

import asyncio

import structlog
from prometheus_client import start_http_server

from swarmpy.observe.metrics import REGISTRY

log = structlog.get_logger()

HOST = "127.0.0.1"


async def serve_metrics(port: int) -> None:
    """Serve the registry's metrics until cancelled. Return at once if the port is 0."""
    if not port:
        return
    try:
        server, thread = start_http_server(port, HOST, REGISTRY)
    except OSError as error:
        log.warning("metrics_port_not_opened", port=port, error=str(error))
        return
    try:
        await asyncio.Event().wait()
    finally:
        server.shutdown()
        server.server_close()
        thread.join()
