"""Keeps `machine rm` from taking the data of volumes out of the swarm unnoticed."""

from swarmpy import SyncClient
from swarmpy.cli.machine import inventory
from swarmpy.cli.output.what_if import paths_only_on, report_loss, volumes_on
from swarmpy.core.findings.catalogue.nodes import MACHINE_KEEPS_PATHS, MACHINE_KEEPS_VOLUMES
from swarmpy.core.model.events import start_hint
from swarmpy.core.model.node import is_ready
from swarmpy.core.model.volumes import (
    follows_tasks,
    has_external_storage,
    has_separate_copies,
    is_bound,
)
from swarmpy.errors import InUse
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.rpc.call_warnings import warn


def check_volumes(client: SyncClient, node: Node, *, force: bool, will_move: bool) -> None:
    """Raise InUse if data would leave with the node. With `will_move`, a drain is yet to come."""
    report_loss(client, node.id, is_drain=will_move)
    staying = [
        volume
        for volume in _volumes_on(client, node)
        if (is_bound(volume) or has_separate_copies(volume))
        and not (will_move and follows_tasks(volume))
    ]
    names = ", ".join(sorted(volume.spec.name for volume in staying))
    name = inventory.node_name(node)
    replicated = [volume.spec.name for volume in staying if volume.standby.snapshot.id]
    if replicated and not (force or is_ready(node)):
        raise InUse(
            f"{name} holds volumes, whose data would leave the swarm with it: {names}",
            remedy=f"{start_hint(node, node.id)}; or first use the standby copy and lose the "
            f"later writes: swarmpy volume failover {min(replicated)}",
        )
    if names and not force:
        is_movable = is_ready(node) and any(
            is_bound(volume) and not has_external_storage(volume) for volume in staying
        )
        raise InUse(
            f"{name} holds volumes, whose data would leave the swarm with it: {names}",
            remedy=f"move them first with swarmpy node drain --move-volumes {name}"
            if is_movable
            else "these cannot be moved; save what you need with swarmpy volume backup --node "
            f"{name}, then add --force, and their data leaves the swarm",
        )
    if names:
        warn(MACHINE_KEEPS_VOLUMES(name, volumes=names))
    _check_bind_sources(client, node, force=force)


def _check_bind_sources(client: SyncClient, node: Node, *, force: bool) -> None:
    paths = ", ".join(paths_only_on(client, node.id))
    name = inventory.node_name(node)
    if paths and not force:
        raise InUse(
            f"only {name} has these sources of bind mounts, which would leave the swarm: {paths}",
            remedy="copy them to another node, constrain their services to it and deploy them; or "
            "add --force, and that data leaves the swarm",
        )
    if paths:
        warn(MACHINE_KEEPS_PATHS(name, paths=paths))


def _volumes_on(client: SyncClient, node: Node) -> list[Volume]:
    """Return the volumes whose data must not leave unasked. An optional one may."""
    rows = (item.volume for item in volumes_on(client, node.id))
    return [
        row
        for row in rows
        if not (row.removing or (row.anonymous.optional and not row.anonymous.stranded))
    ]


def check_moved(client: SyncClient, node: Node, *, force: bool) -> None:
    """Raise InUse if a drain has left a volume behind that it was expected to move."""
    left = ", ".join(
        sorted(row.spec.name for row in _volumes_on(client, node) if follows_tasks(row))
    )
    name = inventory.node_name(node)
    if left and not force:
        raise InUse(
            f"these volumes have not moved off {name}: {left}",
            remedy="move them with swarmpy volume move; or add --force, and their data leaves "
            "the swarm",
        )
    if left:
        warn(MACHINE_KEEPS_VOLUMES(name, volumes=left))


def stuck_services(client: SyncClient, node: Node, *, force: bool) -> set[str]:
    """Return the services whose volumes cannot leave the node. Raises InUse without `force`."""
    summaries = volumes_on(client, node.id)
    users = {name for item in summaries if follows_tasks(item.volume) for name in item.users}
    services = client.services().services if users else ()
    stuck = [row for row in services if row.volume_error and row.spec.name in users]
    if stuck and not force:
        raise InUse(
            f"{stuck[0].spec.name}: {stuck[0].volume_error}",
            remedy="correct that and run this command again; or add --force, and the data leaves "
            "the swarm",
        )
    return {row.spec.name for row in stuck}


def awaits_moves(client: SyncClient, node: Node, stuck: set[str]) -> bool:
    """Return whether the drain is still moving a volume. It moves those that have users."""
    return any(
        follows_tasks(item.volume) and item.users and stuck.isdisjoint(item.users)
        for item in volumes_on(client, node.id)
    )
