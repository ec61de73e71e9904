"""Serves Prometheus metrics on the loopback address, without authentication."""

import asyncio
from functools import partial

from prometheus_client import start_http_server

from swarmpy.agent.network.listeners import NodeListeners
from swarmpy.core.network.reserved_ports import METRICS
from swarmpy.daemon.roles.listeners import LOOPBACK
from swarmpy.interfaces import Clock
from swarmpy.observe.metrics import REGISTRY


async def serve_metrics(port: int, listeners: NodeListeners, clock: Clock) -> None:
    """Serve the registry's metrics until cancelled. Return at once if the port is 0."""
    if not port:
        return
    start = partial(start_http_server, port, LOOPBACK, REGISTRY)
    server, thread = await listeners.bind(METRICS, port, start, clock, "metrics_port_not_opened")
    try:
        await asyncio.Event().wait()
    finally:
        server.shutdown()
        server.server_close()
        thread.join()
