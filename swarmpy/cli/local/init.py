"""`swarmpy init`: a swarm of one.

`swarmpy init --force-new-cluster`: one manager goes on when most are lost for good.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import with_flags
from swarmpy.cli.flags.cluster import ClusterFlags
from swarmpy.cli.flags.node import NodeFlags
from swarmpy.cli.lazy import verb
from swarmpy.cli.local import unlock_key
from swarmpy.cli.local.unlock import ask_for
from swarmpy.cli.output import render
from swarmpy.client.local import LocalClient
from swarmpy.daemon.settings import Settings
from swarmpy.errors import SwarmPyError
from swarmpy.pb.local_pb2 import LOCK_KIND_NONE, LOCK_KIND_UNLOCK_KEY
from swarmpy.pb.types_pb2 import NODE_ROLE_WORKER


def go_on_alone(settings: Settings, advertise_address: str, *, foreground: bool) -> None:
    """Make the manager in `settings.state_dir` the only one, and start it. A daemon that runs and
    is locked is stopped first; any other one is left alone. A non-empty `advertise_address`
    replaces the stored one.

    Raises:
        WrongState: its daemon runs, or it is no manager.
        PermissionDenied, InvalidInput: the key that was given is another one.
    """
    from swarmpy.daemon import bootstrap, recovery, rescue  # noqa: PLC0415  keeps --help fast
    from swarmpy.daemon.addresses import AddressChange  # noqa: PLC0415
    from swarmpy.daemon.claim import claimed  # noqa: PLC0415
    from swarmpy.daemon.keys import at_rest

    settings = bootstrap.settings_here(settings)
    changed = AddressChange(advertise_address).applied_to(settings)
    is_locked = _is_locked(settings)
    if not is_locked:
        with claimed(settings.state_dir):
            pass  # it says so where the daemon runs, before anything is asked
    manager = at_rest.open_manager(settings, ask_for)
    manager.read()  # what would fail shall fail before the daemon is stopped
    if is_locked:
        bootstrap.stop(settings)
    lost = rescue.go_on_alone(manager)
    render.say(f"✔ this manager is the only one now; given up: {', '.join(lost) or 'nobody'}")
    if lost:
        render.say("Should one of them come back: swarmpy leave --force on it, then join anew.")
    if changed != settings:
        recovery.reconfigure(settings, changed, [])
    if foreground:
        bootstrap.run_foreground(settings)
        return
    bootstrap.start(settings)
    _unlock(LocalClient(settings.socket_path), manager.unlock_key)


def _is_locked(settings: Settings) -> bool:
    try:
        return LocalClient(settings.socket_path).lock() != LOCK_KIND_NONE
    except SwarmPyError:
        return False


def _unlock(local: LocalClient, unlock_key: str) -> None:
    """Open the manager with the keys that are known already, or that people are asked for."""
    kind = local.lock()
    while kind != LOCK_KIND_NONE:
        local.unlock(unlock_key if kind == LOCK_KIND_UNLOCK_KEY else ask_for(kind))
        kind = local.next_lock(kind)


app = verb()


@dataclass(frozen=True, slots=True)
class InitFlags(NodeFlags, ClusterFlags):
    """The first node, and its swarm."""

    autolock: Annotated[
        bool,
        typer.Option("--autolock", help="Managers that start again wait for swarmpy unlock."),
    ] = False
    force_new_cluster: Annotated[
        bool,
        typer.Option(
            "--force-new-cluster",
            help="On a manager that is left when most are lost for good: go on without them.",
        ),
    ] = False


@app.command()
@with_flags
def init(flags: InitFlags) -> None:
    """Start a swarm on this machine: it becomes the first manager."""
    from swarmpy.cli.local.start import become_node, start_node  # noqa: PLC0415  --help needs no engines
    from swarmpy.daemon import bootstrap  # noqa: PLC0415

    settings = flags.settings()
    if flags.force_new_cluster:
        go_on_alone(settings, flags.advertise_addr, foreground=flags.foreground)
        return
    wish = flags.key_wish()
    prepared = bootstrap.prepare_first(
        settings, wish, autolock=flags.autolock, told=flags.cluster_settings()
    )
    if flags.foreground:
        become_node(prepared)
        return
    start_node(prepared, wish)
    render.say(f"✔ this machine is the first manager of a new swarm ({settings.raft_address})")
    with SyncClient.connect(f"unix://{settings.socket_path}") as client:
        if flags.autolock:
            unlock_key.show(client.unlock_key())
        token = client.create_token(NODE_ROLE_WORKER)
    address = next(iter(token.join_addresses), settings.raft_address)
    render.say("\nOn another machine, within the hour, add one worker:\n")
    render.say(f"    swarmpy join {address} --token {token.secret}\n")
    render.say("More: swarmpy token create --role manager|worker; then: swarmpy stack deploy")
