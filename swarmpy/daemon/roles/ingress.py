"""Makes the node's ingress router, if it is to have one."""

from __future__ import annotations

import os

from swarmpy.daemon.settings import Settings
from swarmpy.ingress.http_router import HttpRouter
from swarmpy.ingress.ports import Port
from swarmpy.interfaces import Clock, Ingress


def make_ingress(settings: Settings, clock: Clock) -> Ingress | None:
    """Return a router for the ports of the settings, not started; None when there are none."""
    host = settings.published_on
    ports = [
        Port(number, is_tls=is_tls, host=host, proxies=tuple(settings.proxy_protocol_from))
        for number, is_tls in ((settings.http_port, False), (settings.https_port, True))
        if number
    ]
    if not ports:
        return None
    # Half of the cores are for the tasks.
    return HttpRouter(ports, clock, workers=max(1, (os.cpu_count() or 1) // 2))
