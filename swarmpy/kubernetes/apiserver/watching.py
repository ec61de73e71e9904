"""Produces the events of a watch request, which are sent as one JSON object per line.

Source: https://kubernetes.io/docs/reference/using-api/api-concepts/#efficient-detection-of-changes
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Mapping
from contextlib import aclosing
from dataclasses import dataclass

from swarmpy.errors import SwarmPyError
from swarmpy.kubernetes.apiserver.reading import ADDED, DELETED, MODIFIED, Listing, diff_listings
from swarmpy.kubernetes.apiserver.status import failure, status_of
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.selectors import Selection
from swarmpy.kubernetes.update.resource import ResourcePath

DEFAULT_TIMEOUT_S = 3600.0
"""How long a watch lasts if the client sets no timeout. Clients then start another."""


@dataclass(frozen=True, slots=True)
class WatchEvent:
    type: str
    object: Object

    @property
    def is_object_change(self) -> bool:
        """Return whether the event reports an added, modified or deleted object."""
        return self.type in {ADDED, MODIFIED, DELETED}


@dataclass(frozen=True, slots=True)
class Watch:
    resource: ResourcePath
    selection: Selection
    since: Mapping[str, Object] | None
    """The objects that the client already has, by UID. None if its resourceVersion expired."""
    send_initial_events: bool
    """Whether to send the existing objects first, followed by a bookmark."""
    timeout_s: float
    since_index: int = 0
    """The resourceVersion of `since`, or 0 if the client has no objects."""
    on_change: Callable[[Listing], object] = lambda _listing: None
    """Receives each listing for which events are sent, so that a later watch can resume there."""

    async def events(
        self, listings: AsyncGenerator[Listing, None]
    ) -> AsyncGenerator[WatchEvent, None]:
        """Yield the events for the selected objects until the timeout."""
        if self.since is None:
            yield WatchEvent(
                "ERROR", failure(410, "Expired", "the resource version is too old; list again")
            )
            return
        known, known_index = self.since, self.since_index
        bookmark_sent = not self.send_initial_events
        try:
            async with asyncio.timeout(self.timeout_s), aclosing(listings):
                async for listing in listings:
                    changes = diff_listings(known, listing, self.selection, self.resource)
                    if changes or not bookmark_sent:
                        self.on_change(listing)
                    for event_type, obj in changes:
                        yield WatchEvent(event_type, _newer_than(obj, known_index, listing.index))
                    known, known_index = listing.by_uid, listing.index
                    if not bookmark_sent:
                        bookmark_sent = True
                        yield WatchEvent("BOOKMARK", self._bookmark(listing.index))
        except TimeoutError:
            return
        except SwarmPyError as error:
            yield WatchEvent("ERROR", status_of(error))

    def _bookmark(self, index: int) -> Object:
        annotations = {"k8s.io/initial-events-end": "true"}
        return {
            "kind": self.resource.kind.name,
            "apiVersion": self.resource.api_version,
            "metadata": {"resourceVersion": str(index), "annotations": annotations},
        }


def _newer_than(obj: Object, known_index: int, index: int) -> Object:
    """Give an object the version `index` if a change of its computed parts left its own as is."""
    if not known_index or int(obj["metadata"]["resourceVersion"]) > known_index:
        return obj
    return obj | {"metadata": obj["metadata"] | {"resourceVersion": str(index)}}
