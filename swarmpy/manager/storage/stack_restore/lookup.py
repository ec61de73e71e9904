"""Finds the restore point or the snapshots that a request selects in the repositories."""

from swarmpy.core.model.events import format_utc_time
from swarmpy.core.storage.backups.repositories import repository_to_read
from swarmpy.core.storage.backups.snapshots import (
    visible_snapshots,
    volume_selector,
    volume_snapshot,
)
from swarmpy.core.storage.stack_restore.selection import Owner, select_point, select_snapshots
from swarmpy.errors import NotFound
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.storage.backups.listing import list_snapshots
from swarmpy.manager.storage.restore_points.members import stack_data
from swarmpy.manager.storage.restore_points.points import RestorePoints
from swarmpy.pb.restore_points_pb2 import RestorePoint, RestorePointMember
from swarmpy.pb.stack_restore_pb2 import RestoreStackRequest


async def find_point(
    ctx: ManagerContext, points: RestorePoints, source: str, request: RestoreStackRequest
) -> RestorePoint:
    """Return the data of the stack `source`. Raises NotFound, Ambiguous or StorageCorrupt."""
    view = ctx.store.view
    owner = Owner(view.cluster.id, {row.owner_id for row in view.repositories})
    needs_newest = not request.point_id
    point = select_point(await points.list(source, needs_newest=needs_newest), request, owner)
    if point is None:
        snapshots = await _snapshots_of(ctx, source, needs_newest=needs_newest)
        point = select_snapshots(snapshots, request, owner)
    if point is None:
        wanted = f" {request.point_id}" if request.point_id else ""
        if request.not_after_ms:
            wanted = f" up to {format_utc_time(request.not_after_ms)}"
        remedy = f"swarmpy stack backup {source} --list"
        if request.source and not wanted:
            remedy = f"to copy its current data, first run: swarmpy stack backup {source}"
        raise NotFound(f"stack {source!r} has no restore point or snapshot{wanted}", remedy=remedy)
    point.stack = source
    return point


async def _snapshots_of(
    ctx: ManagerContext, name: str, *, needs_newest: bool
) -> list[RestorePointMember]:
    """Return every snapshot with the files of one of a stack's current volumes."""
    view = ctx.store.view
    members = []
    for stack in view.stacks.by("name", name):
        for key, row in stack_data(view, stack).volumes.items():
            repository = repository_to_read(row, view.repositories)
            selector = volume_selector(row.spec.name)
            listing = await list_snapshots(ctx, repository, selector)
            if needs_newest:
                command = f"swarmpy volume snapshots {row.spec.name}"
                listing.require_complete(f"name a snapshot from {command}")
            listing.warn_if_incomplete()
            for stored in visible_snapshots(listing.for_caller(view, name).snapshots, name, row.id):
                snapshot = volume_snapshot(stored, repository.name)
                members.append(RestorePointMember(volume=row.spec.name, key=key, snapshot=snapshot))
    return [member for member in members if not member.snapshot.is_output]
