"""Opens the TLS metrics port, for a Prometheus server on another host.

The HTTP server is imported and started on the first connection. It has its own event loop, so that
handshakes and large responses do not delay the node.
"""

import socket
import ssl
from collections.abc import Callable
from functools import lru_cache, partial
from typing import Final

import structlog

from swarmpy.agent.network.listeners import NodeListeners
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.network.reserved_ports import METRICS
from swarmpy.daemon.keys.renewal import Renewal
from swarmpy.daemon.metrics.access import ScrapeAccess
from swarmpy.daemon.roles.listeners import listen, wait_for_connection
from swarmpy.daemon.roles.threads import LoopThread
from swarmpy.daemon.settings import Settings
from swarmpy.errors import SwarmPyError
from swarmpy.interfaces import Clock
from swarmpy.security.certificates import dns_names
from swarmpy.security.names import ANY_NODE_NAME
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.security.tls_context import server_context

log = structlog.get_logger()

RETRY_FIRST_S: Final = 2.0
RETRY_MAX_S: Final = 300.0


async def serve_metrics_over_tls(
    settings: Settings,
    renewal: Renewal,
    access: ScrapeAccess,
    listeners: NodeListeners,
    clock: Clock,
) -> None:
    """Serve until cancelled. Return at once if the port is disabled."""
    host, port = settings.listen_address, settings.metrics_tls_port
    if not port:
        return
    bind = partial(listen, host, port)
    with await listeners.bind(METRICS, port, bind, clock, "metrics_port_not_opened") as listener:
        async with TaskGroup() as group:
            group.create_task(obtain_common_name(renewal, clock))
            await wait_for_connection(listener)
            thread = LoopThread("metrics")
            async with thread.running():
                await thread.run(_serve(listener, lambda: renewal.identity, access, thread, clock))


async def _serve(
    listener: socket.socket,
    identity: Callable[[], NodeIdentity],
    access: ScrapeAccess,
    thread: LoopThread,
    clock: Clock,
) -> None:
    from swarmpy.daemon.metrics.app import MetricsApp  # noqa: PLC0415
    from swarmpy.httpapi.server import ClientCertificateProtocol, serve_http  # noqa: PLC0415

    @lru_cache(maxsize=1)
    def context_of(current: NodeIdentity) -> ssl.SSLContext:
        return server_context(current, ["http/1.1"])

    def use_current(connection: ssl.SSLObject, _name: str | None, _context: ssl.SSLContext) -> None:
        connection.context = context_of(identity())

    context = server_context(identity(), ["http/1.1"])
    context.sni_callback = use_current
    app = MetricsApp(
        lambda credential, source: thread.run_on_main(access.authorize(credential, source)),
        lambda: thread.run_on_main(access.targets()),
        lambda: identity().ca_certificate_pem,
        clock.now,
    )
    await serve_http(
        listener,
        app.asgi(),
        http=ClientCertificateProtocol,
        ssl_context_factory=lambda _config, _default: context,
        ws="none",
    )


async def obtain_common_name(renewal: Renewal, clock: Clock) -> None:
    """Renew a certificate from the first release, which lacks the name that Prometheus verifies."""
    delay_s = RETRY_FIRST_S
    while ANY_NODE_NAME not in dns_names(renewal.identity.certificate_pem):
        await clock.sleep(delay_s)
        delay_s = min(2 * delay_s, RETRY_MAX_S)
        try:
            await renewal.renew()
        except SwarmPyError as error:
            log.warning("certificate_not_renewed", error=str(error))
