"""Deletes an object or a collection according to the request's DeleteOptions."""

from __future__ import annotations

from swarmpy.client.client import Client
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.apiserver import reviews
from swarmpy.kubernetes.apiserver.options import DeleteOptions
from swarmpy.kubernetes.apiserver.reading import look
from swarmpy.kubernetes.apiserver.request import Place
from swarmpy.kubernetes.encode.cluster import Object, Swarm
from swarmpy.kubernetes.encode.selectors import Wanted, check_selectors, pick
from swarmpy.kubernetes.update.delete import TABLES, check_removal, remove

HAS_DEPENDENTS = frozenset(
    {
        "CronJob", "DaemonSet", "Deployment", "Job", "Namespace", "ReplicaSet",
        "ReplicationController", "StatefulSet",
    }
)  # fmt: skip
"""Kinds whose deletion removes other objects, which cannot exist without their owner."""


async def delete(
    client: Client, place: Place, wanted: Wanted, options: DeleteOptions
) -> tuple[list[Object], list[str]]:
    """Start deleting the named object or all selected objects. Return them and any warnings.

    A collection is checked completely before its first object is deleted.

    Raises:
        Conflict: a precondition failed.
        InvalidInput: an option cannot be honoured.
        NotFound, InUse, PermissionDenied
    """
    kind = place.kind
    if options.orphan and kind.name in HAS_DEPENDENTS:
        raise InvalidInput(
            f"orphaning is not supported: the dependents of a {kind.name} cannot outlive it, "
            "so nothing was deleted",
            remedy="to delete them too, use --cascade=background or propagationPolicy: Background",
        )
    picture = await look(client, place, "get" if place.name else "list", TABLES)
    objects = list(kind.objects(Swarm(picture)))
    if place.name:
        found = pick(kind, place.wanted().filter(kind, objects), [place.name])
    else:
        check_selectors(wanted.labels, wanted.fields, objects)
        found = wanted.filter(kind, objects)
    if 0 < options.limit < len(found):
        raise InvalidInput(
            f"{len(found)} {kind.plural} match, which is more than limit={options.limit}",
            remedy="remove the limit or narrow the selector",
        )
    for one in found:
        options.preconditions.check(one)
        if options.dry_run:
            metadata = one["metadata"]
            target = Place(kind, metadata.get("namespace"), metadata["name"])
            await reviews.require(client, target, "delete")
        if options.dry_run or len(found) > 1:
            await check_removal(client, picture, kind, one)
    warnings: list[str] = []
    for one in () if options.dry_run else found:
        await remove(client, picture, kind, one, grace_s=options.grace_s, warn=warnings.append)
    return found, warnings
