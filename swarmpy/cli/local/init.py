"""`swarmpy init`: creates a swarm, or recovers one from quorum loss with --force-new-cluster."""

from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.commands.node import AVAILABILITIES
from swarmpy.cli.flags import unsupported
from swarmpy.cli.flags.base import parse_choice, with_flags
from swarmpy.cli.flags.cluster import ClusterFlags
from swarmpy.cli.flags.node import ALL_ADDRESSES, NodeFlags
from swarmpy.cli.lazy import command_app
from swarmpy.cli.local import unlock_key
from swarmpy.cli.local.unlock import prompt_for_key
from swarmpy.cli.output import render
from swarmpy.cli.output.volumes import warn_about_old_managers
from swarmpy.client.transport.identity import read_stored_identity
from swarmpy.client.transport.local import LocalClient
from swarmpy.daemon.settings import Settings
from swarmpy.errors import InvalidInput, NoLeader, SwarmPyError
from swarmpy.pb.local_pb2 import LOCK_KIND_NONE, LOCK_KIND_UNLOCK_KEY
from swarmpy.pb.types_pb2 import AVAILABILITY_ACTIVE, NODE_ROLE_MANAGER, NODE_ROLE_WORKER


def force_new_cluster(settings: Settings, advertise_address: str, *, foreground: bool) -> None:
    """Make the manager in `settings.state_dir` the only manager, and start it.

    A running daemon is stopped first if it is locked or has no leader. A non-empty
    `advertise_address` replaces the stored one.

    Raises:
        WrongState: the daemon is running and has a leader, or the node is not a manager.
        PermissionDenied, InvalidInput: the key is wrong.
    """
    from swarmpy.daemon import bootstrap  # noqa: PLC0415  keeps --help fast
    from swarmpy.daemon.addresses import AddressChange  # noqa: PLC0415
    from swarmpy.daemon.keys import offline  # noqa: PLC0415
    from swarmpy.daemon.restore import disaster_recovery, recovery  # noqa: PLC0415
    from swarmpy.daemon.state_lock import lock_state_dir  # noqa: PLC0415

    settings = bootstrap.stored_settings(settings)
    changed = AddressChange(advertise_address).applied_to(settings)
    is_locked = _is_locked(settings)
    lacks_leader = _lacks_leader(settings)
    must_stop = is_locked or lacks_leader
    if not must_stop and read_stored_identity(settings.state_dir).role == NODE_ROLE_MANAGER:
        with lock_state_dir(settings.state_dir):
            pass  # raises if the daemon is running, before any prompt
    manager = offline.open_manager(settings, prompt_for_key)
    if not lacks_leader:  # otherwise the daemon has read its log, and still has it open
        manager.read()  # fail before the daemon is stopped, not after
    if must_stop:
        bootstrap.stop(settings)
        bootstrap.stop_foreground(settings)
    lost = disaster_recovery.force_new_cluster(manager)
    render.echo(
        f"✔ this node is now the only manager; removed managers: {', '.join(lost) or 'none'}"
    )
    if lost:
        warn_about_old_managers()
        render.echo("swarmpy status shows the steps for the data that they had.")
        render.echo("To add a host again: swarmpy machine add --replace NODE USER@HOST")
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


def _lacks_leader(settings: Settings) -> bool:
    """Return whether the daemon runs, and has had no leader for longer than an election takes."""
    try:
        with SyncClient.connect(f"unix://{settings.socket_path}") as client:
            client.cluster()
    except SwarmPyError as error:
        return isinstance(error, NoLeader)
    return False


def _unlock(local: LocalClient, unlock_key: str) -> None:
    """Unlock the manager with the known unlock key, and prompt for any other key."""
    kind = local.lock()
    while kind != LOCK_KIND_NONE:
        local.unlock(unlock_key if kind == LOCK_KIND_UNLOCK_KEY else prompt_for_key(kind))
        kind = local.next_lock(kind)


app = command_app()


@dataclass(frozen=True, slots=True)
class InitFlags(NodeFlags, ClusterFlags):
    """Flags of `init`: settings of the first node and of the swarm."""

    autolock: Annotated[
        bool,
        typer.Option("--autolock", help="Require swarmpy unlock after a manager restarts."),
    ] = False
    availability: Annotated[
        str, typer.Option(metavar="active|pause|drain", help="Availability of the node.")
    ] = "active"
    no_token: Annotated[
        bool, typer.Option("--no-token", help="Do not create a join token or print next steps.")
    ] = False
    force_new_cluster: Annotated[
        bool,
        typer.Option(
            "--force-new-cluster",
            help="Recover from the permanent loss of quorum: make this manager the only "
            "one, keeping its current state.",
        ),
    ] = False


def _warn_about_kept_settings(flags: InitFlags) -> None:
    """Warn about the flags that --force-new-cluster does not apply."""
    if flags.autolock or flags.cluster_settings().ListFields():
        render.warn("--force-new-cluster keeps the swarm's settings; use swarmpy swarm update")
    if flags.data_path_addr or flags.listen_addr != ALL_ADDRESSES:
        render.warn(
            "--force-new-cluster ignores --listen-addr and --data-path-addr; pass them to "
            "swarmpy start"
        )


@app.command(
    cls=unsupported.command_with(
        unsupported.EXTERNAL_CA,
        unsupported.DATA_PATH_PORT,
        unsupported.POOL_MASK_LENGTH,
        *unsupported.SNAPSHOTS,
    )
)
@with_flags
def init(flags: InitFlags) -> None:
    """Initialize a swarm with this host as its first manager."""
    from swarmpy.cli.local.start import run_in_foreground, start_node  # noqa: PLC0415  keeps --help fast
    from swarmpy.daemon import addresses, bootstrap  # noqa: PLC0415

    settings = flags.settings()
    if not flags.advertise_addr:
        settings = addresses.as_detected(settings)
    availability = parse_choice(AVAILABILITIES, flags.availability.lower(), "--availability")
    if availability != AVAILABILITY_ACTIVE and (flags.foreground or flags.force_new_cluster):
        raise InvalidInput(
            "--availability cannot be combined with --foreground or --force-new-cluster",
            remedy=f"afterwards, run swarmpy node update --availability {flags.availability} self",
        )
    if flags.force_new_cluster:
        _warn_about_kept_settings(flags)
        advertised = settings.advertise_address if flags.advertise_addr else ""
        force_new_cluster(settings, advertised, foreground=flags.foreground)
        return
    key_options = flags.key_options()
    prepared = bootstrap.prepare_first(
        settings, key_options, autolock=flags.autolock, cluster_spec=flags.cluster_settings()
    )
    if flags.foreground:
        run_in_foreground(prepared)
        return
    start_node(prepared, key_options)
    render.echo(f"✔ swarm initialized: this node is its first manager ({settings.raft_address})")
    with SyncClient.connect(f"unix://{settings.socket_path}") as client:
        if flags.autolock:
            unlock_key.show(client.unlock_key())
        if availability != AVAILABILITY_ACTIVE:
            node_id = read_stored_identity(settings.state_dir).node_id
            client.update_node(node_id, availability=availability)
        if flags.no_token:
            return
        token = client.create_token(NODE_ROLE_WORKER)
    address = next(iter(token.join_addresses), settings.raft_address)
    render.echo("\nTo add one worker, run this command on another host within an hour:\n")
    render.echo(f"    swarmpy join {address} --token {token.secret}\n")
    render.echo(
        "For each further node, run swarmpy token create --role manager|worker.\n"
        "To deploy a Compose project, run swarmpy stack deploy in its directory."
    )
    render.echo("To use the docker CLI, run swarmpy docker-context.")
    if settings.kubernetes_port:
        render.echo("To use kubectl and helm, run swarmpy kubeconfig.")
