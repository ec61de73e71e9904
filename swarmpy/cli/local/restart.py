"""`swarmpy restart`: restarts the local node's daemon without touching its tasks."""

from typing import Annotated

import typer

from swarmpy.cli.flags.node import StateDirOption, settings_of
from swarmpy.cli.flags.parse import duration_s
from swarmpy.cli.lazy import command_app
from swarmpy.cli.output import render

DEFAULT_TIMEOUT_S = 45.0
"""Less than the managers' grace period, so that a failed upgrade can be undone within it."""

TimeoutOption = Annotated[
    float | None,
    typer.Option(
        parser=duration_s,
        metavar="DURATION",
        help="Maximum time to wait for the node to become ready. Default: 45s.",
        show_default=False,
    ),
]

app = command_app()


@app.command()
def restart(state_dir: StateDirOption = None, timeout: TimeoutOption = None) -> None:
    """Restart the local node's daemon and wait until the node is ready.

    Tasks are neither moved nor restarted, and the node keeps serving traffic while it has no
    daemon. The new daemon runs the same SwarmPy installation as this command. A stopped
    node is started.

    Exit codes: 1 the node needs operator action, such as swarmpy unlock; 5 the daemon failed to
    start or the node is not ready in time.
    """
    from swarmpy.cli.local.readiness import wait_and_report  # noqa: PLC0415  # keeps --help fast
    from swarmpy.daemon import bootstrap  # noqa: PLC0415
    from swarmpy.daemon.lifecycle.restart import restart_daemon  # noqa: PLC0415

    settings = bootstrap.stored_settings(settings_of(state_dir))
    restart_daemon(settings, render.warn)
    wait_and_report(settings, DEFAULT_TIMEOUT_S if timeout is None else timeout)
