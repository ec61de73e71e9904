"""Resolves resource arguments to objects, and waits for objects to change.

Arguments have the forms `pods`, `pod a b`, `pod/a deploy/b`, `po,svc` and `all`.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from swarmpy import SyncClient
from swarmpy.cli.kubectl.targets import Target
from swarmpy.client.picture import Picture
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.selectors import Selection, find_by_name
from swarmpy.pb.access_pb2 import AccessQuestion


def required_tables(targets: Iterable[Target]) -> list[str]:
    """Return the store tables that the targets are built from."""
    return sorted({table for target in targets for table in target.kind.tables})


def required_permissions(
    targets: Iterable[Target], selection: Selection, verb: str = ""
) -> list[AccessQuestion]:
    """Return the permissions needed to read the targets. `verb` overrides get or list."""
    return [
        AccessQuestion(
            verb=verb or ("get" if target.names else "list"),
            resource=target.kind.plural,
            namespace=(selection.namespace or "") if target.kind.has_namespace else "",
            name=name,
        )
        for target in targets
        for name in target.names or ("",)
    ]


def fetch_snapshot(
    client: SyncClient,
    targets: Sequence[Target],
    selection: Selection,
    extra_tables: Iterable[str] = (),
) -> Picture:
    """Return a snapshot of the tables that the targets are built from, plus `extra_tables`.

    Raises:
        PermissionDenied: the caller may not read the targets.
    """
    tables = sorted({*required_tables(targets), *extra_tables})
    return fetch_tables(client, tables, required_permissions(targets, selection))


def fetch_tables(
    client: SyncClient, tables: Sequence[str], reads: Sequence[AccessQuestion] = ()
) -> Picture:
    """Return a snapshot of the tables, limited to what the caller may read."""
    picture = Picture()
    changes = client.watch(tables, reads=reads)
    picture.take(next(changes))
    changes.close()  # type: ignore[attr-defined]  # it is a generator
    return picture


def select_objects(
    picture: Picture, targets: Sequence[Target], selection: Selection
) -> list[tuple[ResourceType, Object]]:
    """Return the objects that match. Raises NotFound if a named object does not exist."""
    swarm = ClusterView(picture)
    found: list[tuple[ResourceType, Object]] = []
    for target in targets:
        objects = selection.filter(target.kind, target.kind.objects(swarm))
        if target.names:
            objects = find_by_name(target.kind, objects, target.names)
        found.extend((target.kind, obj) for obj in objects)
    return found
