"""Deletes an object or a collection according to the request's DeleteOptions."""

import asyncio
from contextlib import aclosing

from swarmpy.client.client import Client
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.errors import InvalidInput, TimedOut
from swarmpy.kubernetes.apiserver import reviews
from swarmpy.kubernetes.apiserver.options import DeleteOptions
from swarmpy.kubernetes.encode.built_in import is_kept_by_swarm
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.selectors import Selection, check_selectors, find_by_name
from swarmpy.kubernetes.update.delete import TABLES, RowRef, are_gone, check_removal, remove
from swarmpy.kubernetes.update.resource import Preconditions, ResourcePath, entry_of, fetch_snapshot
from swarmpy.kubernetes.update.writer import retrying

FOREGROUND_TIMEOUT_S = 120


async def delete(
    client: Client, resource: ResourcePath, selection: Selection, options: DeleteOptions
) -> tuple[list[Object], list[str]]:
    """Start deleting the named object or all selected objects. Return them and any warnings.

    A collection is checked completely before its first object is deleted.

    Raises:
        Conflict: a precondition failed.
        InvalidInput: an option cannot be honoured.
        NotFound, InUse, PermissionDenied
    """
    found, warnings, rows = await retrying(lambda: _delete(client, resource, selection, options))
    if options.foreground:
        await _wait_for_pods(client, [row for row in rows if row[0] == "services"])
    return found, warnings


async def _wait_for_pods(client: Client, services: list[RowRef]) -> None:
    """A stored workload is gone at once, so a foreground deletion delays its reply instead."""
    cache = ObjectCache()
    try:
        async with (
            asyncio.timeout(FOREGROUND_TIMEOUT_S),
            aclosing(client.watch(["services"])) as watch,
        ):
            async for changes in watch:
                cache.take(changes)
                if are_gone(cache, services):
                    return
    except TimeoutError:
        raise TimedOut("the object was deleted, but its pods are still stopping") from None


async def _delete(
    client: Client, resource: ResourcePath, selection: Selection, options: DeleteOptions
) -> tuple[list[Object], list[str], list[RowRef]]:
    kind = resource.kind
    cache = await fetch_snapshot(client, resource, "get" if resource.name else "list", TABLES)
    objects = list(kind.objects(ClusterView(cache)))
    if resource.name:
        found = find_by_name(kind, resource.selection().filter(kind, objects), [resource.name])
    else:
        check_selectors(selection.labels, selection.fields, objects, kind)
        found = selection.filter(kind, objects)
        found = [obj for obj in found if not is_kept_by_swarm(ClusterView(cache), obj)]
    if 0 < options.limit < len(found):
        raise InvalidInput(
            f"{len(found)} {kind.plural} match, which is more than limit={options.limit}",
            remedy="remove the limit or narrow the selector",
        )
    requested = [{**obj, "apiVersion": resource.api_version} for obj in found]  # for webhooks
    for obj in requested:
        options.preconditions.check(entry_of(cache, kind, obj), cache.index)
        if options.dry_run:
            metadata = obj["metadata"]
            target = ResourcePath(kind, metadata.get("namespace"), metadata["name"])
            await reviews.require(client, target, "delete")
        if options.dry_run or len(found) > 1:
            await check_removal(client, cache, kind, obj, orphan=options.orphan)
    warnings: list[str] = []
    rows: list[RowRef] = []
    for obj in () if options.dry_run else requested:
        removed = await remove(
            client,
            cache,
            kind,
            obj,
            grace_s=options.grace_s,
            orphan=options.orphan,
            if_unchanged=options.preconditions != Preconditions(),
            warn=warnings.append,
        )
        rows += removed if entry_of(cache, kind, obj).row else ()
    return found, warnings, rows
