"""Lists objects and computes the differences between listings.

A watch resumes from the resourceVersion of a list, so recent listings are cached. A client whose
version is no longer cached gets 410 Expired and lists again, as in Kubernetes.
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
"""Total number of objects in cached listings. The oldest listings are evicted first."""
ADDED, MODIFIED, DELETED = "ADDED", "MODIFIED", "DELETED"


@dataclass(frozen=True, slots=True)
class Listing:
    """All objects of a kind at one moment."""

    index: int
    """The index of the latest commit, which Kubernetes calls `resourceVersion`."""
    by_uid: Mapping[str, Object]

    @classmethod
    def of(cls, picture: Picture, place: Place) -> Listing:
        objects = place.kind.objects(Swarm(picture))
        return cls(picture.index, {one["metadata"]["uid"]: one for one in objects})


class Listings:
    """Recently served listings, from which a watch can resume."""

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
    """Return a snapshot of the tables that a kind is built from, plus `extra_tables`.

    Raises:
        PermissionDenied: the caller may not `verb` the resource.
    """
    picture = Picture()
    tables = sorted({*place.kind.tables, *also})
    async with aclosing(client.watch(tables, reads=[place.question(verb)])) as changes:
        picture.take(await anext(changes))
    return picture


async def listings(client: Client, place: Place) -> AsyncGenerator[Listing, None]:
    """Yield the current listing, then a new one after each change."""
    picture = Picture()
    reads = [place.question("watch")]
    async with aclosing(client.watch(place.kind.tables, reads=reads)) as changes:
        async for one in changes:
            picture.take(one)
            yield Listing.of(picture, place)


def difference(
    before: Mapping[str, Object], after: Mapping[str, Object], wanted: Wanted, place: Place
) -> Sequence[tuple[str, Object]]:
    """Return the watch events between two listings, for the selected objects."""
    old = {one["metadata"]["uid"]: one for one in wanted.filter(place.kind, before.values())}
    new = {one["metadata"]["uid"]: one for one in wanted.filter(place.kind, after.values())}
    return [
        *((DELETED, old[uid]) for uid in old if uid not in new),
        *((ADDED, new[uid]) for uid in new if uid not in old),
        *((MODIFIED, new[uid]) for uid in new if uid in old and old[uid] != new[uid]),
    ]
