"""`swarmpy start`: starts the local node, optionally at a new address.

`init`, `join` and `restore` also use this module to start the node that they have prepared.
"""

import contextlib
import os
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import typer

from swarmpy.cli.flags.base import StringList, empty_list, repeatable, with_flags
from swarmpy.cli.flags.node import ReadyTimeoutOption, StateDirOption, settings_of
from swarmpy.cli.lazy import command_app
from swarmpy.cli.output import render
from swarmpy.client.transport.address import selected_context
from swarmpy.client.transport.local import LocalClient
from swarmpy.client.transport.targets import DEFAULT_CONTEXT, UNIX, default_socket
from swarmpy.daemon import bootstrap
from swarmpy.daemon.keys.key_choice import KeyOptions
from swarmpy.daemon.settings import Settings
from swarmpy.errors import SwarmPyError, WrongState
from swarmpy.pb.local_pb2 import LOCK_KIND_PASSPHRASE


def run_in_foreground(prepared: bootstrap.PreparedNode) -> None:
    """Run the daemon in this process."""
    _print_node_key(prepared)
    bootstrap.run_foreground(prepared.settings)


def start_node(prepared: bootstrap.PreparedNode, key_options: KeyOptions) -> None:
    """Start the daemon in the background, and return once it responds and is unlocked."""
    _print_node_key(prepared)
    bootstrap.start(prepared.settings)
    if key_options.passphrase:
        local = LocalClient(prepared.settings.socket_path)
        if local.lock() == LOCK_KIND_PASSPHRASE:
            local.unlock(key_options.passphrase)
            local.next_lock(LOCK_KIND_PASSPHRASE)
    _print_socket_hint(prepared.settings.socket_path)


def _print_socket_hint(socket_path: Path) -> None:
    """Print how to select this node if other commands would not use it."""
    default = default_socket(os.environ, root=os.geteuid() == 0)
    address = f"{UNIX}{socket_path}"
    if address != os.environ.get("SWARMPY_HOST", f"{UNIX}{default}"):
        render.echo(f"To use this node with other commands: export SWARMPY_HOST={address}")
        return
    with contextlib.suppress(SwarmPyError):  # the node runs, whatever the state of the contexts
        if context := selected_context():
            render.warn(
                f"other commands use the context {context.name}; to use this node, run: "
                f"swarmpy context use {DEFAULT_CONTEXT}"
            )


def _print_node_key(prepared: bootstrap.PreparedNode) -> None:
    if prepared.key_to_keep:
        render.echo(
            "This node is locked after each reboot, and swarmpy unlock requires the "
            "key below. Store it safely; it is shown only once:\n"
        )
        render.echo(f"    {prepared.key_to_keep}\n")


app = command_app()


@dataclass(frozen=True, slots=True)
class StartFlags:
    """Flags of `start`. Omitted addresses stay unchanged."""

    foreground: Annotated[
        bool,
        typer.Option(
            "--foreground", help="Run the node in the foreground, for example under an init system."
        ),
    ] = False
    state_dir: StateDirOption = None
    timeout: ReadyTimeoutOption = None
    advertise_addr: Annotated[
        str,
        typer.Option(
            help="New address to advertise to other nodes. The listen, data path and "
            "published addresses also change if they were equal to the old one."
        ),
    ] = ""
    listen_addr: Annotated[str, typer.Option(help="New address to listen on.")] = ""
    data_path_addr: Annotated[
        str,
        typer.Option("--data-path-addr", "--data-addr", help="New address for overlay networks."),
    ] = ""
    published_addr: Annotated[
        str, typer.Option(help="New address for published ports and HTTP ingress.")
    ] = ""
    manager: Annotated[
        StringList,
        repeatable("HOST[:API_PORT]", "New address of a manager that this node cannot find."),
    ] = empty_list()
    without_leader: Annotated[
        bool,
        typer.Option(
            "--without-leader",
            help="Start the tasks that this node holds back while it has no leader. Use it only if "
            "the swarm cannot have started them on another node.",
        ),
    ] = False
    ignore_recovery: Annotated[
        bool,
        typer.Option(
            "--ignore-recovery",
            help="Run this node and its swarm again although a recovery has superseded them. Stop "
            "the recovered swarm's tasks first, or both write to their own copies of the data.",
        ),
    ] = False


@app.command()
@with_flags
def start(flags: StartFlags) -> None:
    """Start the local node and wait until it is ready.

    With systemd, the node starts at every boot. Changing an address restarts a running daemon; the
    node keeps its ID and volumes.

    Exit codes: 1 the node needs operator action, 5 it is not ready in time. Without --timeout, a
    node that is only waiting for swarmpy unlock or for other managers reports that and exits with
    0.
    """
    from swarmpy.cli.local.readiness import start_and_wait  # noqa: PLC0415  # keeps --help fast
    from swarmpy.daemon import bootstrap  # noqa: PLC0415

    if flags.foreground and flags.timeout is not None:
        raise typer.BadParameter("--timeout cannot be combined with --foreground")
    if flags.without_leader and (flags.foreground or flags.timeout is not None):
        raise typer.BadParameter(
            "--without-leader cannot be combined with --foreground or --timeout"
        )
    if flags.ignore_recovery and (flags.foreground or flags.without_leader):
        raise typer.BadParameter(
            "--ignore-recovery cannot be combined with --foreground or --without-leader"
        )
    settings = _reconfigure(bootstrap.stored_settings(settings_of(flags.state_dir)), flags)
    if flags.foreground and not bootstrap.running_pid(settings.state_dir):
        bootstrap.run_foreground(settings)
    if flags.without_leader:
        _start_held_tasks(settings)
    elif flags.ignore_recovery:
        _ignore_recovery(settings, flags.timeout)
    else:
        start_and_wait(settings, flags.timeout)


def _ignore_recovery(settings: Settings, timeout_s: float | None) -> None:
    from swarmpy.cli.local.readiness import wait_and_report  # noqa: PLC0415  # keeps --help fast
    from swarmpy.daemon.restore import recovery  # noqa: PLC0415

    if not recovery.is_running(settings):
        bootstrap.start(settings)
    LocalClient(settings.socket_path).ignore_recovery()
    render.warn(
        "this node starts its tasks again on its own data, which lacks what the recovered swarm "
        "has written; if that swarm still runs, run swarmpy leave --force on its hosts, "
        "which deletes their swarm state"
    )
    wait_and_report(settings, timeout_s)


def _start_held_tasks(settings: Settings) -> None:
    from swarmpy.daemon.restore import recovery  # noqa: PLC0415  # keeps --help fast

    if not recovery.is_running(settings):
        bootstrap.start(settings)
    response = LocalClient(settings.socket_path).start_held_tasks()
    if response.service_names:
        render.echo(f"starting the tasks of {', '.join(response.service_names)}")
    elif not response.held:
        render.echo("this node holds no task back")
    if response.held:
        causes = "; ".join(item.message for item in response.held)
        raise WrongState(causes, remedy=response.held[0].remedy)


def _reconfigure(settings: Settings, flags: StartFlags) -> Settings:
    """Store the addresses that the flags change, with the daemon stopped; return the settings."""
    from swarmpy.daemon import config  # noqa: PLC0415  # keeps --help fast
    from swarmpy.daemon.addresses import AddressChange, is_on_host  # noqa: PLC0415
    from swarmpy.daemon.restore import recovery  # noqa: PLC0415

    changed = AddressChange(
        flags.advertise_addr, flags.listen_addr, flags.data_path_addr, flags.published_addr
    ).applied_to(settings)
    managers = [recovery.with_port(address, settings.api_port) for address in flags.manager]
    config.check(changed)
    if changed == settings and not managers:
        return settings
    if not flags.foreground:
        bootstrap.stop(settings)
    recovery.reconfigure(settings, changed, managers)
    old, new = settings.advertise_address, changed.advertise_address
    if new != old:
        render.echo(f"the advertised address is now {new} (was {old})")
        if not is_on_host(new):
            render.warn(f"{new} is not an address of this host, which is correct only behind NAT")
    return changed
