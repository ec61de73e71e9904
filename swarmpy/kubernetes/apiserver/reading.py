"""Reads objects: what there is of a kind now, and what becomes of it.

A watch goes on from where a list ended, so lists are remembered for a while. Whoever comes too late
is told that his is too old, and lists anew, as clients of Kubernetes do.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import AsyncGenerator, Iterable, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass

from swarmpy.client.client import Client
from swarmpy.client.picture import Picture
from swarmpy.kubernetes.apiserver.request import Place
from swarmpy.kubernetes.encode.cluster import Object, Swarm
from swarmpy.kubernetes.encode.selectors import Wanted

REMEMBERED = 20_000
"""Objects of lists that a watch may go on from; the oldest lists are forgotten first."""
ADDED, MODIFIED, DELETED = "ADDED", "MODIFIED", "DELETED"


@dataclass(frozen=True, slots=True)
class Listing:
    """All objects of a kind at one moment."""

    index: int
    """Of the commit that was the last then; Kubernetes calls it `resourceVersion`."""
    by_uid: Mapping[str, Object]

    @classmethod
    def of(cls, picture: Picture, place: Place) -> Listing:
        objects = place.kind.objects(Swarm(picture))
        return cls(picture.index, {one["metadata"]["uid"]: one for one in objects})


class Listings:
    """The lists that were answered with lately."""

    def __init__(self) -> None:
        self._kept: OrderedDict[tuple[str, int], Listing] = OrderedDict()

    def keep(self, place: Place, listing: Listing) -> None:
        self._kept[place.kind.plural, listing.index] = listing
        while len(self._kept) > 1 and sum(map(_size, self._kept.values())) > REMEMBERED:
            self._kept.popitem(last=False)

    def find(self, place: Place, index: int) -> Listing | None:
        return self._kept.get((place.kind.plural, index))


def _size(listing: Listing) -> int:
    return len(listing.by_uid) + 1


async def look(client: Client, place: Place, verb: str, also: Iterable[str] = ()) -> Picture:
    """Return what the objects of a kind are made from now, and some more tables.

    Raises:
        PermissionDenied: whoever asks may not `verb` them.
    """
    picture = Picture()
    tables = sorted({*place.kind.tables, *also})
    async with aclosing(client.watch(tables, reads=[place.question(verb)])) as changes:
        picture.take(await anext(changes))
    return picture


async def listings(client: Client, place: Place) -> AsyncGenerator[Listing, None]:
    """Yield what there is, then again after each change."""
    picture = Picture()
    reads = [place.question("watch")]
    async with aclosing(client.watch(place.kind.tables, reads=reads)) as changes:
        async for one in changes:
            picture.take(one)
            yield Listing.of(picture, place)


def difference(
    before: Mapping[str, Object], after: Mapping[str, Object], wanted: Wanted, place: Place
) -> Sequence[tuple[str, Object]]:
    """Return what became of the objects that are meant, in the words of a watch."""
    old = {one["metadata"]["uid"]: one for one in wanted.filter(place.kind, before.values())}
    new = {one["metadata"]["uid"]: one for one in wanted.filter(place.kind, after.values())}
    return [
        *((DELETED, old[uid]) for uid in old if uid not in new),
        *((ADDED, new[uid]) for uid in new if uid not in old),
        *((MODIFIED, new[uid]) for uid in new if uid in old and old[uid] != new[uid]),
    ]
