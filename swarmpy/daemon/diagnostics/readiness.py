"""Waits for the local daemon to report that its node is ready."""

import time
from collections.abc import Callable

from swarmpy.client.transport.local import LocalClient
from swarmpy.daemon.diagnostics.conditions import Reason, condition
from swarmpy.daemon.lifecycle.startup_log import log_location
from swarmpy.daemon.settings import Settings
from swarmpy.errors import TimedOut, Unavailable
from swarmpy.pb.local_pb2 import GetStatusResponse

POLL_S = 0.2


def wait_until_ready(
    settings: Settings,
    timeout_s: float,
    on_waiting: Callable[[GetStatusResponse], None] = lambda _status: None,
) -> GetStatusResponse:
    """Return the status once the node is ready, needs an operator, or the time is up."""
    deadline_s = time.monotonic() + timeout_s
    while True:
        status = _status(settings)
        if status.ready or any(item.needs_operator for item in status.conditions):
            return status
        if time.monotonic() >= deadline_s:
            return status
        on_waiting(status)
        time.sleep(POLL_S)


def _status(settings: Settings) -> GetStatusResponse:
    try:
        return LocalClient(settings.socket_path).status()
    except Unavailable, TimedOut:  # also for a moment after an unlock or a change of role
        where = log_location(settings.state_dir)
        starting = condition(Reason.STARTING, "the daemon is not responding", f"check {where}")
        return GetStatusResponse(conditions=[starting])
