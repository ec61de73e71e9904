"""`swarmpy rejoin`: gets an existing node a new certificate."""

from typing import Annotated

import typer

from swarmpy.cli.flags.node import ReadyTimeoutOption, StateDirOption, settings_of
from swarmpy.cli.lazy import command_app
from swarmpy.cli.local.unlock import prompt_for_key
from swarmpy.cli.output import render
from swarmpy.daemon.settings import CLUSTER_PORT

app = command_app()


@app.command()
def rejoin(
    address: Annotated[
        str, typer.Argument(metavar="HOST[:PORT]", help="Address and cluster port of any manager.")
    ],
    token: Annotated[
        str,
        typer.Option(
            help="Token from swarmpy token create --node. Not needed within the grace period.",
            envvar="SWARMPY_TOKEN",
        ),
    ] = "",
    state_dir: StateDirOption = None,
    timeout: ReadyTimeoutOption = None,
) -> None:
    """Restore the local node after its certificate has expired.

    The node keeps its ID, role and volumes. The command then starts the node and waits for it, like
    swarmpy start.
    """
    from swarmpy.cli.local.readiness import start_and_wait  # noqa: PLC0415  # keeps --help fast
    from swarmpy.daemon import bootstrap  # noqa: PLC0415
    from swarmpy.daemon.restore import recovery  # noqa: PLC0415

    settings = bootstrap.stored_settings(settings_of(state_dir))
    identity = recovery.rejoin(
        settings, recovery.with_port(address, CLUSTER_PORT), token, prompt_for_key
    )
    render.echo(f"node {identity.node_id} has a new certificate")
    start_and_wait(settings, timeout)
