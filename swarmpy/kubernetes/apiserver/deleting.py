"""Deletes an object or a collection according to the request's DeleteOptions."""

from __future__ import annotations

from swarmpy.client.client import Client
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.apiserver import reviews
from swarmpy.kubernetes.apiserver.options import DeleteOptions
from swarmpy.kubernetes.apiserver.reading import fetch_snapshot
from swarmpy.kubernetes.apiserver.request import ResourcePath
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.selectors import Selection, check_selectors, find_by_name
from swarmpy.kubernetes.update.delete import TABLES, check_removal, remove

HAS_DEPENDENTS = frozenset(
    {
        "CronJob", "DaemonSet", "Deployment", "Job", "Namespace", "ReplicaSet",
        "ReplicationController", "StatefulSet",
    }
)  # fmt: skip
"""Kinds whose deletion removes other objects, which cannot exist without their owner."""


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
    kind = resource.kind
    if options.orphan and kind.name in HAS_DEPENDENTS:
        raise InvalidInput(
            f"orphaning is not supported: the dependents of a {kind.name} cannot outlive it, "
            "so nothing was deleted",
            remedy="to delete them too, use --cascade=background or propagationPolicy: Background",
        )
    picture = await fetch_snapshot(client, resource, "get" if resource.name else "list", TABLES)
    objects = list(kind.objects(ClusterView(picture)))
    if resource.name:
        found = find_by_name(kind, resource.selection().filter(kind, objects), [resource.name])
    else:
        check_selectors(selection.labels, selection.fields, objects)
        found = selection.filter(kind, objects)
    if 0 < options.limit < len(found):
        raise InvalidInput(
            f"{len(found)} {kind.plural} match, which is more than limit={options.limit}",
            remedy="remove the limit or narrow the selector",
        )
    for obj in found:
        options.preconditions.check(obj)
        if options.dry_run:
            metadata = obj["metadata"]
            target = ResourcePath(kind, metadata.get("namespace"), metadata["name"])
            await reviews.require(client, target, "delete")
        if options.dry_run or len(found) > 1:
            await check_removal(client, picture, kind, obj)
    warnings: list[str] = []
    for obj in () if options.dry_run else found:
        await remove(client, picture, kind, obj, grace_s=options.grace_s, warn=warnings.append)
    return found, warnings
