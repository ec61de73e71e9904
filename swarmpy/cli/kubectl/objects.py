"""Resolves resource arguments to objects, and waits for objects to change.

Arguments have the forms `pods`, `pod a b`, `pod/a deploy/b`, `po,svc` and `all`.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from swarmpy import SyncClient
from swarmpy.cli.kubectl.targets import Target
from swarmpy.client.picture import Picture
from swarmpy.kubernetes.encode.cluster import Object, Swarm
from swarmpy.kubernetes.encode.kind import Kind
from swarmpy.kubernetes.encode.selectors import Wanted, pick
from swarmpy.pb.access_pb2 import AccessQuestion


def tables_of(targets: Iterable[Target]) -> list[str]:
    """Return the store tables that the targets are built from."""
    return sorted({table for target in targets for table in target.kind.tables})


def reads_of(targets: Iterable[Target], wanted: Wanted, verb: str = "") -> list[AccessQuestion]:
    """Return the permissions needed to read the targets. `verb` overrides get or list."""
    return [
        AccessQuestion(
            verb=verb or ("get" if target.names else "list"),
            resource=target.kind.plural,
            namespace=(wanted.namespace or "") if target.kind.has_namespace else "",
            name=name,
        )
        for target in targets
        for name in target.names or ("",)
    ]


def look(
    client: SyncClient, targets: Sequence[Target], wanted: Wanted, also: Iterable[str] = ()
) -> Picture:
    """Return a snapshot of the tables that the targets are built from, plus `extra_tables`.

    Raises:
        PermissionDenied: the caller may not read the targets.
    """
    tables = sorted({*tables_of(targets), *also})
    return picture_of(client, tables, reads_of(targets, wanted))


def picture_of(
    client: SyncClient, tables: Sequence[str], reads: Sequence[AccessQuestion] = ()
) -> Picture:
    """Return a snapshot of the tables, limited to what the caller may read."""
    picture = Picture()
    changes = client.watch(tables, reads=reads)
    picture.take(next(changes))
    changes.close()  # type: ignore[attr-defined]  # it is a generator
    return picture


def matching(
    picture: Picture, targets: Sequence[Target], wanted: Wanted
) -> list[tuple[Kind, Object]]:
    """Return the objects that match. Raises NotFound if a named object does not exist."""
    swarm = Swarm(picture)
    found: list[tuple[Kind, Object]] = []
    for target in targets:
        objects = wanted.filter(target.kind, target.kind.objects(swarm))
        if target.names:
            objects = pick(target.kind, objects, target.names)
        found.extend((target.kind, one) for one in objects)
    return found
