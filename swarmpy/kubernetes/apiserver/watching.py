"""Produces the events of a watch request, which are sent as one JSON object per line.

Source: https://kubernetes.io/docs/reference/using-api/api-concepts/#efficient-detection-of-changes
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing
from dataclasses import dataclass

from swarmpy.errors import SwarmPyError
from swarmpy.kubernetes.apiserver.reading import ADDED, DELETED, MODIFIED, Listing, diff_listings
from swarmpy.kubernetes.apiserver.request import ResourcePath
from swarmpy.kubernetes.apiserver.status import failure, status_of
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.selectors import Selection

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

    async def events(
        self, listings: AsyncGenerator[Listing, None]
    ) -> AsyncGenerator[WatchEvent, None]:
        """Yield the events for the selected objects until the timeout."""
        if self.since is None:
            yield WatchEvent(
                "ERROR", failure(410, "Expired", "the resource version is too old; list again")
            )
            return
        known = self.since
        bookmark_sent = not self.send_initial_events
        try:
            async with asyncio.timeout(self.timeout_s), aclosing(listings):
                async for listing in listings:
                    for event_type, obj in diff_listings(
                        known, listing.by_uid, self.selection, self.resource
                    ):
                        yield WatchEvent(event_type, obj)
                    known = listing.by_uid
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
            "apiVersion": self.resource.kind.api_version,
            "metadata": {"resourceVersion": str(index), "annotations": annotations},
        }
