"""Produces the events of a watch request, which are sent as one JSON object per line.

Source: https://kubernetes.io/docs/reference/using-api/api-concepts/#efficient-detection-of-changes
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing
from dataclasses import dataclass

from swarmpy.errors import SwarmPyError
from swarmpy.kubernetes.apiserver.reading import ADDED, DELETED, MODIFIED, Listing, difference
from swarmpy.kubernetes.apiserver.request import Place
from swarmpy.kubernetes.apiserver.status import failure, status_of
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.selectors import Wanted

LONGEST_S = 3600.0
"""How long a watch lasts if the client sets no timeout. Clients then start another."""


@dataclass(frozen=True, slots=True)
class Event:
    type: str
    object: Object

    @property
    def is_of_object(self) -> bool:
        """Return whether the event reports an added, modified or deleted object."""
        return self.type in {ADDED, MODIFIED, DELETED}


@dataclass(frozen=True, slots=True)
class Watch:
    place: Place
    wanted: Wanted
    since: Mapping[str, Object] | None
    """The objects that the client already has, by UID. None if its resourceVersion expired."""
    is_told_all: bool
    """Whether to send the existing objects first, followed by a bookmark."""
    timeout_s: float

    async def events(self, listings: AsyncGenerator[Listing, None]) -> AsyncGenerator[Event, None]:
        """Yield the events for the selected objects until the timeout."""
        if self.since is None:
            yield Event(
                "ERROR", failure(410, "Expired", "the resource version is too old; list again")
            )
            return
        known = self.since
        is_marked = not self.is_told_all
        try:
            async with asyncio.timeout(self.timeout_s), aclosing(listings):
                async for listing in listings:
                    for what, one in difference(known, listing.by_uid, self.wanted, self.place):
                        yield Event(what, one)
                    known = listing.by_uid
                    if not is_marked:
                        is_marked = True
                        yield Event("BOOKMARK", self._mark(listing.index))
        except TimeoutError:
            return
        except SwarmPyError as error:
            yield Event("ERROR", status_of(error))

    def _mark(self, index: int) -> Object:
        notes = {"k8s.io/initial-events-end": "true"}
        return {
            "kind": self.place.kind.name,
            "apiVersion": self.place.kind.api_version,
            "metadata": {"resourceVersion": str(index), "annotations": notes},
        }
