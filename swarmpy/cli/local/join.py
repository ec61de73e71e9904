"""`swarmpy join`: adds this host to a swarm."""

from typing import Annotated

import typer

from swarmpy.cli.flags import unsupported
from swarmpy.cli.flags.base import with_flags
from swarmpy.cli.flags.node import NodeFlags
from swarmpy.cli.lazy import command_app
from swarmpy.cli.output import render
from swarmpy.cli.output.prompts import prompt_secret
from swarmpy.core.findings.catalogue.nodes import TWO_MANAGERS
from swarmpy.daemon.settings import CLUSTER_PORT
from swarmpy.rpc.call_warnings import warn

app = command_app()


@app.command(cls=unsupported.command_with(unsupported.JOIN_AVAILABILITY))
@with_flags
def join(
    address: Annotated[
        str, typer.Argument(metavar="HOST[:PORT]", help="Address and cluster port of any manager.")
    ],
    token: Annotated[
        str,
        typer.Option(
            help="Join token, from swarmpy token create; - reads it from stdin.",
            envvar="SWARMPY_TOKEN",
        ),
    ],
    flags: NodeFlags,
) -> None:
    """Join a swarm as a worker or manager, depending on the token."""
    from swarmpy.cli.local.start import run_in_foreground, start_node  # noqa: PLC0415  keeps --help fast
    from swarmpy.daemon import addresses, bootstrap  # noqa: PLC0415
    from swarmpy.daemon.restore import recovery  # noqa: PLC0415

    address = recovery.with_port(address, CLUSTER_PORT)
    if flags.advertise_addr:
        settings = flags.settings()
    else:
        settings = addresses.as_detected(flags.settings(addresses.address_towards(address)))
    if token == "-":  # noqa: S105  not a token
        token = prompt_secret("join token")
    key_options = flags.key_options()
    prepared = bootstrap.prepare_joining(settings, address, token, key_options)
    if prepared.connect_error:
        render.warn(
            f"the manager cannot connect to this node at {settings.gossip_address} "
            f"({prepared.connect_error}), so traffic from other nodes may not arrive; open the "
            "ports that swarmpy doctor names, or run swarmpy start --advertise-addr ADDRESS"
        )
    if prepared.is_second_manager:
        warn(TWO_MANAGERS())
    if flags.foreground:
        run_in_foreground(prepared)
        return
    start_node(prepared, key_options)
    render.echo(f"✔ this node has joined the swarm at {address}")
