"""Reads objects out of the swarm: one picture of it, and what of that a person asked for."""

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
    """Return the tables that have to be read for these."""
    return sorted({table for target in targets for table in target.kind.tables})


def reads_of(targets: Iterable[Target], wanted: Wanted, verb: str = "") -> list[AccessQuestion]:
    """Return what whoever asks for these must be allowed to; `verb` where it is another one."""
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
    """Return what is there now of what these are made from, and of other tables.

    Raises:
        PermissionDenied: whoever asks may not read them.
    """
    tables = sorted({*tables_of(targets), *also})
    return picture_of(client, tables, reads_of(targets, wanted))


def picture_of(
    client: SyncClient, tables: Sequence[str], reads: Sequence[AccessQuestion] = ()
) -> Picture:
    """Return what is there now, or of it what whoever asks may see."""
    picture = Picture()
    changes = client.watch(tables, reads=reads)
    picture.take(next(changes))
    changes.close()  # type: ignore[attr-defined]  # it is a generator
    return picture


def matching(
    picture: Picture, targets: Sequence[Target], wanted: Wanted
) -> list[tuple[Kind, Object]]:
    """Return all that is meant. Raises NotFound when something named is not there."""
    swarm = Swarm(picture)
    found: list[tuple[Kind, Object]] = []
    for target in targets:
        objects = wanted.filter(target.kind, target.kind.objects(swarm))
        if target.names:
            objects = pick(target.kind, objects, target.names)
        found.extend((target.kind, one) for one in objects)
    return found
