"""Starts an existing node if necessary, waits until it is ready, and reports the outcome."""

import time
from collections.abc import Sequence

from swarmpy.cli.output import render
from swarmpy.daemon import bootstrap
from swarmpy.daemon.diagnostics.conditions import Reason
from swarmpy.daemon.diagnostics.readiness import wait_until_ready
from swarmpy.daemon.lifecycle.startup_log import StartupLog
from swarmpy.daemon.restore import recovery
from swarmpy.daemon.settings import Settings
from swarmpy.errors import TimedOut, WrongState
from swarmpy.pb.local_pb2 import GetStatusResponse, NodeCondition
from swarmpy.rpc.grpc_transport import is_listening

DEFAULT_TIMEOUT_S = 30.0
QUIET_S = 3.0
"""An ordinary start passes through several conditions; they are printed only after this long."""
NEXT_STEP = frozenset({Reason.LOCKED, Reason.NO_LEADER, Reason.MANAGER_UNREACHABLE})
"""Conditions that a boot script resolves next, by unlocking or by starting other nodes."""


def start_and_wait(settings: Settings, timeout_s: float | None) -> None:
    """Return when the node is ready.

    Without `timeout_s`, also return when it only waits for `NEXT_STEP`, after printing that.

    Raises:
        WrongState: the node needs an operator.
        TimedOut: it is not ready in time; the daemon keeps trying.
    """
    if not recovery.is_running(settings):
        bootstrap.start(settings)
    wait_and_report(settings, timeout_s)


def wait_and_report(settings: Settings, timeout_s: float | None) -> None:
    """Like `start_and_wait`, for a daemon that has been started."""
    wait_s = DEFAULT_TIMEOUT_S if timeout_s is None else timeout_s
    status = wait_until_ready(settings, wait_s, _Progress(settings))
    if status.ready:
        render.echo("✔ the node is ready")
    elif timeout_s is None and _is_next_step(status.conditions):
        render.echo("the daemon is running, but the node is not ready yet:")
        for condition in status.conditions:
            render.echo(
                f"  {condition.message}" + (f"\n  → {condition.remedy}" if condition.remedy else "")
            )
    else:
        _raise_for_operator(status.conditions)
        raise TimedOut(
            f"the node is not ready after {wait_s:g} s; the daemon keeps trying\n"
            + "\n".join(condition.message for condition in status.conditions),
            remedy=_first_remedy(status.conditions) or "wait longer with --timeout",
        )


def _is_next_step(conditions: Sequence[NodeCondition]) -> bool:
    reasons = {condition.reason for condition in conditions}
    if Reason.LOCKED in reasons:  # a manager renews its certificate once it is unlocked
        reasons -= {Reason.CERTIFICATE_INVALID, Reason.ENGINE_UNAVAILABLE}
    return reasons <= NEXT_STEP


def _raise_for_operator(conditions: Sequence[NodeCondition]) -> None:
    if blocking := [condition for condition in conditions if condition.needs_operator]:
        raise WrongState(
            "the node is not ready: " + "\n".join(condition.message for condition in blocking),
            remedy=_first_remedy(blocking),
        )


def _first_remedy(conditions: Sequence[NodeCondition]) -> str:
    return next((condition.remedy for condition in conditions if condition.remedy), "")


class _Progress:
    """Prints each reason for waiting once. Raises TimedOut if the daemon exits."""

    def __init__(self, settings: Settings) -> None:
        self._socket_path = settings.socket_path
        self._startup_log = StartupLog(settings.state_dir)
        self._quiet_until_s = time.monotonic() + QUIET_S
        self._printed: set[str] = set()

    def __call__(self, status: GetStatusResponse) -> None:
        if not is_listening(self._socket_path):
            self._startup_log.raise_if_exited()
        for condition in status.conditions:
            if time.monotonic() >= self._quiet_until_s and condition.reason not in self._printed:
                self._printed.add(condition.reason)
                render.echo(f"waiting: {condition.message}")
