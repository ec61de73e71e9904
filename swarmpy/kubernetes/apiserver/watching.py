"""Tells of objects as they change, one JSON object a line.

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
"""How long a watch lasts for whom says nothing; clients begin another one."""


@dataclass(frozen=True, slots=True)
class Event:
    type: str
    object: Object

    @property
    def is_of_object(self) -> bool:
        """Say whether an object has come about, changed or gone."""
        return self.type in {ADDED, MODIFIED, DELETED}


@dataclass(frozen=True, slots=True)
class Watch:
    place: Place
    wanted: Wanted
    since: Mapping[str, Object] | None
    """What whoever watches knows already, by uid; None where that is forgotten here."""
    is_told_all: bool
    """Whether what is there comes first, and a mark behind it."""
    timeout_s: float

    async def events(self, listings: AsyncGenerator[Listing, None]) -> AsyncGenerator[Event, None]:
        """Yield what becomes of the objects that are meant, until time is up."""
        if self.since is None:
            yield Event("ERROR", failure(410, "Expired", "that is too old; list anew"))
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
