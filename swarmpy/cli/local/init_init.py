"""`swarmpy init`: a swarm of one."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.cluster import ClusterFlags
from swarmpy.cli.flags.flags import with_flags
from swarmpy.cli.flags.node import NodeFlags
from swarmpy.cli.local import init as forced
from swarmpy.cli.local import unlock_key
from swarmpy.cli.noun import verb
from swarmpy.cli.output import render
from swarmpy.pb.types_pb2 import NODE_ROLE_WORKER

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
    from swarmpy.cli.local.started import become_node, start_node  # noqa: PLC0415  --help needs no engines
    from swarmpy.daemon import bootstrap  # noqa: PLC0415

    settings = flags.settings()
    if flags.force_new_cluster:
        forced.go_on_alone(settings, flags.advertise_addr, foreground=flags.foreground)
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
